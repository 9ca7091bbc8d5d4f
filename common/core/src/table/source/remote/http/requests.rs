//! The requests that a query may send to an API, and their URLs.
use glob::{MatchOptions, Pattern};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use url::{Url, form_urlencoded};

use crate::runtime::error::{Error, Result};

const MAX_PATH_BYTES: usize = 2048;

/// The values of the request columns. Those that the query does not choose are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Request {
    /// Appended to the path of `from`.
    pub path: String,
    /// Appended to the query of `from`.
    pub query: String,
    /// With one, the method is POST.
    pub body: String,
}

impl Request {
    /// Its URL, which has the origin of `base` and is below its path.
    ///
    /// # Errors
    /// `Invalid` for a path that could lead elsewhere, or a query that sets a parameter of `base` again.
    pub fn url(&self, base: &Url) -> Result<Url> {
        let mut url = base.clone();
        if !self.path.is_empty() {
            decoded_path(&self.path).map_err(|message| Error::invalid(format!("request_path: {message}")))?;
            url.set_path(&format!("{}{}", base.path().trim_end_matches('/'), self.path));
        }
        if self.query.is_empty() {
            return Ok(url);
        }
        if self.query.contains(char::is_control) {
            return Err(Error::invalid("request_query: it has a control character"));
        }
        let query = self.query.strip_prefix('?').unwrap_or(&self.query);
        let is_declared = |name: &str| base.query_pairs().any(|(declared, _)| declared == name);
        if let Some((name, _)) = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| is_declared(name)) {
            return Err(Error::invalid(format!("request_query: the dataset's URL sets `{name}`; remove it")));
        }
        let declared = base.query().map(|declared| format!("{declared}&")).unwrap_or_default();
        url.set_query(Some(&format!("{declared}{query}")));
        Ok(url)
    }
}

/// What a dataset allows.
#[derive(Debug, Clone)]
pub struct RequestRules {
    paths: Vec<Pattern>,
    pub(super) allows_query: bool,
    pub(super) allows_body: bool,
    pub(super) max_query_length: usize,
    pub(super) max_body_bytes: usize,
    pub(super) max_per_scan: usize,
}

impl Default for RequestRules {
    fn default() -> Self {
        Self {
            paths: Vec::new(),
            allows_query: false,
            allows_body: false,
            max_query_length: 1024,
            max_body_bytes: 16 << 10,
            max_per_scan: 100,
        }
    }
}

impl RequestRules {
    pub(super) fn allow_paths(&mut self, patterns: &str) -> Result<(), String> {
        for pattern in patterns.split(',').map(str::trim).filter(|pattern| !pattern.is_empty()) {
            let decoded = decoded_path(pattern).map_err(|message| format!("`{pattern}`: {message}"))?;
            self.paths.push(Pattern::new(&decoded).map_err(|error| format!("`{pattern}`: {}", error.msg))?);
        }
        if self.paths.is_empty() { Err("write paths such as `/users, /users/*`".to_owned()) } else { Ok(()) }
    }

    /// Checks the requests of one scan.
    ///
    /// # Errors
    /// `Invalid`, naming the parameter that forbids one of them.
    pub fn check(&self, requests: &[Request]) -> Result<()> {
        if requests.len() > self.max_per_scan {
            return Err(Error::invalid(format!(
                "the filters choose {} requests, and `max_requests_per_scan` is {}",
                requests.len(),
                self.max_per_scan
            )));
        }
        requests.iter().try_for_each(|request| self.check_one(request).map_err(Error::invalid))
    }

    fn check_one(&self, Request { path, query, body }: &Request) -> Result<(), String> {
        if !path.is_empty() {
            let decoded = decoded_path(path).map_err(|message| format!("request_path: {message}"))?;
            let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
            if !self.paths.iter().any(|pattern| pattern.matches_with(&decoded, options)) {
                return Err(format!("request_path: `{path}` is not among the dataset's `allowed_request_paths`"));
            }
        }
        Err(if !query.is_empty() && !self.allows_query {
            "request_query: the dataset needs `request_query_filters: enabled`".to_owned()
        } else if query.chars().count() > self.max_query_length {
            format!("request_query: it is longer than `max_request_query_length`, {}", self.max_query_length)
        } else if !body.is_empty() && !self.allows_body {
            "request_body: the dataset needs `request_body_filters: enabled`".to_owned()
        } else if body.len() > self.max_body_bytes {
            format!("request_body: it is longer than `max_request_body_bytes`, {}", self.max_body_bytes)
        } else {
            return Ok(());
        })
    }
}

/// The path as a server may understand it. Proxies decode paths too, so it is decoded until it stays the same.
pub(super) fn decoded_path(path: &str) -> Result<String, String> {
    if !path.starts_with('/') || path.len() > MAX_PATH_BYTES {
        return Err(format!("a path starts with `/` and has at most {MAX_PATH_BYTES} bytes"));
    }
    if path.contains(['?', '#']) {
        return Err("a path cannot contain `?` or `#`".to_owned());
    }
    let mut decoded = path.to_owned();
    loop {
        let next = percent_decode_str(&decoded).decode_utf8().map_err(|_| "its escapes are not UTF-8")?.into_owned();
        if next == decoded {
            break;
        }
        decoded = next;
    }
    // Some servers ignore what follows a semicolon in a segment.
    let is_dots = |segment: &str| matches!(segment.split(';').next().map(str::trim), Some("." | ".."));
    if decoded.contains("//")
        || decoded.contains(|c: char| c.is_control() || c == '\\')
        || decoded.split('/').any(is_dots)
    {
        return Err("a path cannot contain `.` or `..` segments, `//`, backslashes or control characters".to_owned());
    }
    Ok(decoded)
}
