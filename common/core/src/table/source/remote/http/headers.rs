//! `http_headers`: pairs of `Name: value`, separated by commas or semicolons.
use ::http::{HeaderMap, HeaderName, HeaderValue};

use crate::{
    runtime::error::{Error, Result},
    table::source::Secret,
};

/// A header with one of these in its name carries a credential.
const SECRET_WORDS: &[&str] = &["auth", "cookie", "key", "password", "secret", "token"];

/// The client sets these itself.
const RESERVED: &[&str] = &["accept-encoding", "content-length", "if-match", "range", "transfer-encoding"];

const USAGE: &str = "write headers as `Name: value, Other-Name: value`";

/// The headers of all requests to a source's origin.
#[derive(Debug, Clone, Default)]
pub struct Headers {
    pairs: Vec<(HeaderName, Secret)>,
    /// A reference to the whole list.
    list: Option<Secret>,
}

impl Headers {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if Secret::new(text).is_reference() {
            return Ok(Self { pairs: Vec::new(), list: Some(Secret::new(text)) });
        }
        let mut pairs = Vec::new();
        for (name, value) in split(text)? {
            if SECRET_WORDS.iter().any(|word| name.as_str().contains(word)) && !value.contains("${") {
                return Err(format!("the value of `{name}` would be stored: write its secret as ${{secrets:NAME}}"));
            }
            header_value(&name, value)?;
            pairs.push((name, Secret::new(value)));
        }
        Ok(Self { pairs, list: None })
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.pairs.iter().any(|(known, _)| known.as_str() == name)
    }

    /// With the secrets of this process.
    ///
    /// # Errors
    /// `Invalid` if a variable is not set, or cannot be part of a header.
    pub fn resolve(&self) -> Result<HeaderMap> {
        let invalid = |message: String| Error::invalid(format!("http_headers: {message}"));
        let mut headers = HeaderMap::new();
        let mut add = |name: HeaderName, value: &str| {
            let value = header_value(&name, value).map_err(invalid)?;
            headers.try_append(name, value).map(drop).map_err(|_| invalid("there are too many".to_owned()))
        };
        for (name, value) in &self.pairs {
            add(name.clone(), &value.resolve()?)?;
        }
        let list = self.list.as_ref().map(Secret::resolve).transpose()?.unwrap_or_default();
        for (name, value) in split(&list).map_err(invalid)? {
            add(name, value)?;
        }
        Ok(headers)
    }
}

fn header_value(name: &HeaderName, text: &str) -> Result<HeaderValue, String> {
    let value = HeaderValue::from_str(text.trim());
    let mut value = value.map_err(|_| format!("the value of `{name}` has a control character"))?;
    value.set_sensitive(true);
    Ok(value)
}

/// A separator ends a value only before another name, so that `text/html; charset=utf-8` stays whole.
fn split(text: &str) -> Result<Vec<(HeaderName, &str)>, String> {
    fn named(text: &str) -> Option<(HeaderName, &str)> {
        let (name, rest) = text.split_at(text.find([':', ',', ';'])?);
        Some((name.trim().parse().ok()?, rest.strip_prefix(':')?))
    }
    let (mut pairs, mut rest) = (Vec::new(), text.trim().trim_end_matches([',', ';']));
    while !rest.is_empty() {
        let (name, tail) = named(rest).ok_or(USAGE)?;
        if RESERVED.contains(&name.as_str()) {
            return Err(format!("`{name}` cannot be set"));
        }
        let end = tail.match_indices([',', ';']).map(|(at, _)| at).find(|at| named(&tail[at + 1..]).is_some());
        let (value, next) = end.map_or((tail, ""), |at| (&tail[..at], &tail[at + 1..]));
        pairs.push((name, value.trim()));
        rest = next;
    }
    Ok(pairs)
}
