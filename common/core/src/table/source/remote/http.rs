//! The parameters of an HTTP source: a file at a URL, or an API whose requests a query chooses.
mod headers;
pub mod pagination;
mod requests;
mod retries;
#[cfg(test)]
mod tests;

use std::{ops::RangeInclusive, time::Duration};

use percent_encoding::percent_decode_str;
use url::Url;

use self::pagination::Pagination;
pub use self::{
    headers::Headers,
    requests::{Request, RequestRules},
    retries::{Backoff, Retries},
};
use super::{Problem, Remote};
use crate::{
    runtime::{
        duration,
        error::{Error, Result},
    },
    table::source::{
        Format, Secret,
        json_path::{JSON_PATH, JsonPath},
    },
};

/// The parameters of the client.
const CLIENT_KEYS: &[&str] = &[
    "http_port",
    "http_username",
    "http_password",
    "http_headers",
    "http_root_certificate",
    "client_timeout",
    "connect_timeout",
    "pool_max_idle_per_host",
    "pool_idle_timeout",
    "max_retries",
    "retry_backoff_method",
    "retry_max_duration",
    "retry_jitter",
    "max_response_bytes",
    PAGINATION,
];

/// The parameters that only an API has.
const API_KEYS: &[&str] = &[
    "allowed_request_paths",
    "request_query_filters",
    "request_body_filters",
    "max_request_query_length",
    "max_request_body_bytes",
    "max_requests_per_scan",
    "max_concurrent_requests",
    "health_probe",
    MAX_PAGES,
];

const PAGINATION: &str = "pagination";
const MAX_PAGES: &str = "pagination_max_pages";
const DEFAULT_MAX_PAGES: usize = 100;

const LONGEST_TIME: Duration = Duration::from_secs(86_400);

/// The checked parameters, with their defaults.
#[derive(Debug, Clone)]
pub struct Options {
    /// `from` without user name, query and fragment.
    pub url: Url,
    /// The query of `from`.
    pub query: Option<Secret>,
    pub port: Option<Secret>,
    pub username: Option<Secret>,
    pub password: Option<Secret>,
    pub headers: Headers,
    /// The path of a PEM file.
    pub root_certificate: Option<Secret>,
    /// `client_timeout`
    pub timeout: Duration,
    pub connect_timeout: Duration,
    pub pool_max_idle: usize,
    pub pool_idle_timeout: Duration,
    pub retries: Retries,
    /// Files and APIs have different defaults.
    pub max_response_bytes: Option<u64>,
    pub requests: RequestRules,
    pub max_concurrent_requests: usize,
    /// A path below `url`.
    pub health_probe: Option<String>,
    /// `file_format: text`: a response is one row, even if it is a JSON array.
    pub is_text: bool,
    /// Where the responses of an API have their rows.
    pub json_path: Option<JsonPath>,
    pub pagination: Pagination,
}

impl Options {
    /// Those of a source.
    ///
    /// # Errors
    /// `Invalid`, with the first of its [`problems`].
    pub fn of(remote: &Remote) -> Result<Self> {
        Self::read(remote).map_err(|problems| match problems.into_iter().next() {
            Some(Problem { param: Some(key), message }) => Error::invalid(format!("{key}: {message}")),
            problem => Error::invalid(problem.map(|problem| problem.message).unwrap_or_default()),
        })
    }

    fn read(remote: &Remote) -> Result<Self, Vec<Problem>> {
        let mut options = Self::at(&remote.from).map_err(|message| vec![Problem { param: None, message }])?;
        let mut problems = Vec::new();
        let mut refuse = |key: &str, message: String| problems.push(Problem { param: Some(key.to_owned()), message });
        for (key, value) in remote.own_params() {
            if let Err(message) = value.check().and_then(|()| options.set(key, value)) {
                refuse(key, message);
            }
        }
        if options.password.is_some() && options.username.is_none() {
            refuse("http_password", "it needs `http_username`, or a user name in the URL".to_owned());
        }
        if options.is_text && options.json_path.is_some() {
            refuse(JSON_PATH, "with `file_format: text` a response is one row: remove one of them".to_owned());
        }
        if options.username.is_some() && options.headers.has("authorization") {
            refuse("http_headers", "give an Authorization header or a user name, not both".to_owned());
        }
        if problems.is_empty() { Ok(options) } else { Err(problems) }
    }

    /// The defaults.
    fn at(from: &str) -> Result<Self, String> {
        let from = from.split_once('#').map_or(from, |(from, _)| from);
        let (address, query) = from.split_once('?').unwrap_or((from, ""));
        if address.contains("${") {
            return Err("only the query of the URL can have references".to_owned());
        }
        let query = (!query.is_empty()).then(|| Secret::new(query));
        query.as_ref().map_or(Ok(()), Secret::check)?;
        let mut url = Url::parse(address).map_err(|error| format!("{error}: write https://HOST/PATH"))?;
        let username = percent_decode_str(url.username()).decode_utf8_lossy().into_owned();
        url.set_username("").map_err(|()| "the URL has no host".to_owned())?;
        Ok(Self {
            url,
            query,
            port: None,
            username: (!username.is_empty()).then(|| Secret::new(username)),
            password: None,
            headers: Headers::default(),
            root_certificate: None,
            timeout: Duration::from_secs(30),
            connect_timeout: Duration::from_secs(10),
            pool_max_idle: 10,
            pool_idle_timeout: Duration::from_secs(90),
            retries: Retries::default(),
            max_response_bytes: None,
            requests: RequestRules::default(),
            max_concurrent_requests: 8,
            health_probe: None,
            is_text: false,
            json_path: None,
            pagination: Pagination::UpTo(DEFAULT_MAX_PAGES),
        })
    }

    fn set(&mut self, key: &str, value: &Secret) -> Result<(), String> {
        let written = as_written(value);
        let text = written.trim();
        match key {
            "http_port" if value.is_reference() || text.parse::<u16>().is_ok() => self.port = Some(value.clone()),
            "http_port" => return Err("write a port number".to_owned()),
            "http_username" => self.username = Some(value.clone()),
            "http_password" if value.is_reference() => self.password = Some(value.clone()),
            "http_password" => {
                return Err("a password must be a reference: write ${secrets:NAME} or ${env:NAME}".to_owned());
            }
            "http_headers" => self.headers = Headers::parse(text)?,
            "http_root_certificate" => self.root_certificate = Some(value.clone()),
            "client_timeout" => self.timeout = time(text)?,
            "connect_timeout" => self.connect_timeout = time(text)?,
            "pool_max_idle_per_host" => self.pool_max_idle = number(text, 0..=1000)?,
            "pool_idle_timeout" => self.pool_idle_timeout = time(text)?,
            "max_retries" => self.retries.max = number(text, 0..=100)?,
            "retry_backoff_method" => self.retries.backoff = Backoff::named(text)?,
            "retry_max_duration" => self.retries.max_duration = Some(time(text)?),
            "retry_jitter" => {
                let jitter = text.parse::<f64>().ok().filter(|jitter| (0.0..=1.0).contains(jitter));
                self.retries.jitter = jitter.ok_or("write a number from 0 to 1")?;
            }
            "max_response_bytes" => self.max_response_bytes = Some(number(text, 1..=1 << 40)? as u64),
            "allowed_request_paths" => self.requests.allow_paths(text)?,
            "request_query_filters" => self.requests.allows_query = switch(text)?,
            "request_body_filters" => self.requests.allows_body = switch(text)?,
            "max_request_query_length" => self.requests.max_query_length = number(text, 1..=4096)?,
            "max_request_body_bytes" => self.requests.max_body_bytes = number(text, 1..=64 << 10)?,
            "max_requests_per_scan" => self.requests.max_per_scan = number(text, 1..=10_000)?,
            "max_concurrent_requests" => self.max_concurrent_requests = number(text, 1..=256)?,
            "health_probe" => self.health_probe = Some(requests::decoded_path(text).map(|_| text.to_owned())?),
            "file_format" if ["auto", "json", "text"].contains(&text) => self.is_text = text == "text",
            "file_format" => return Err("with request filters, write `json` or `text`".to_owned()),
            JSON_PATH if JsonPath::parse(text)?.has_members() => {
                return Err("`*` is only for files: name the object, and take it apart with json_each".to_owned());
            }
            JSON_PATH => self.json_path = Some(JsonPath::parse(text)?),
            PAGINATION if text == "auto" || switch(text)? => self.pagination = Pagination::UpTo(DEFAULT_MAX_PAGES),
            PAGINATION => self.pagination = Pagination::Disabled,
            // The keys are sorted, so this comes after `pagination`.
            MAX_PAGES => {
                let most = number(text, 1..=100_000)?;
                if self.pagination != Pagination::Disabled {
                    self.pagination = Pagination::UpTo(most);
                }
            }
            "auth_token_url" => return Err("OAuth 2.0 is not supported: give a token in `http_headers`".to_owned()),
            _ => return Err("unknown parameter for an HTTP API".to_owned()),
        }
        Ok(())
    }
}

/// Checks `from` and `params`. The options of a file's format are not among them.
#[must_use]
pub fn problems(remote: &Remote) -> Vec<Problem> {
    Options::read(remote).err().unwrap_or_default()
}

/// The path of the URL, if the source is a file and not an API.
pub(crate) fn file_path(remote: &Remote) -> Option<String> {
    let param = |key: &str| remote.params.get(key).map(|value| as_written(value).trim().to_owned());
    let is_enabled = |key: &str| param(key).is_some_and(|text| switch(&text) != Ok(false));
    if param("allowed_request_paths").is_some()
        || is_enabled("request_query_filters")
        || is_enabled("request_body_filters")
    {
        return None;
    }
    let path = Url::parse(&remote.from).ok()?.path().to_owned();
    let is_file = match param("file_format").as_deref() {
        None | Some("auto" | "json") => Format::of_path(&path).is_some() || param("file_extension").is_some(),
        Some(format) => format != "text",
    };
    is_file.then_some(path)
}

pub(crate) fn is_client_key(key: &str) -> bool {
    CLIENT_KEYS.contains(&key)
}

pub(crate) fn is_api_key(key: &str) -> bool {
    API_KEYS.contains(&key)
}

/// The text with its references unresolved.
fn as_written(value: &Secret) -> String {
    value.resolve_with(|name| Some(format!("${{env:{name}}}"))).unwrap_or_default()
}

fn time(text: &str) -> Result<Duration, String> {
    duration::parse_long(text)
        .filter(|time| !time.is_zero() && *time <= LONGEST_TIME)
        .ok_or_else(|| "write a duration from 1ms to 1d, for example 30s".to_owned())
}

fn number(text: &str, range: RangeInclusive<usize>) -> Result<usize, String> {
    let number = text.parse::<usize>().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("write a whole number from {} to {}", range.start(), range.end()))
}

fn switch(text: &str) -> Result<bool, String> {
    match text {
        "enabled" | "true" => Ok(true),
        "disabled" | "false" => Ok(false),
        _ => Err("write `enabled` or `disabled`".to_owned()),
    }
}
