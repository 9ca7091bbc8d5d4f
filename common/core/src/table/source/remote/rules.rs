//! Checks and reads the parameters of a source by a table of their names.
use std::time::Duration;

use url::{Host, Url};

use super::{Problem, Remote};
use crate::{
    runtime::{
        duration,
        error::{Error, Result},
    },
    table::{fields::alternatives, source::Secret},
};

pub(super) const NOT_A_REFERENCE: &str = "a secret must be a reference: write ${secrets:NAME} or ${env:NAME}";

/// The values of a parameter.
#[derive(Clone, Copy)]
pub(super) enum Rule {
    Text,
    /// Only a reference.
    Secret,
    OneOf(&'static [&'static str]),
    /// Both bounds are included.
    Number(usize, usize),
    Duration,
    Endpoint,
}

impl Rule {
    pub(super) fn check(self, value: &Secret) -> Result<(), String> {
        value.check()?;
        // A reference is resolved later, and may stand only for a string.
        let text = value.resolve_with(|_| None).ok();
        let literal = text.as_deref().unwrap_or_default();
        match self {
            Self::Secret if !value.is_reference() => Err(NOT_A_REFERENCE.to_owned()),
            Self::OneOf(values) if !values.contains(&literal) => Err(format!("write {}", alternatives(values))),
            Self::Number(min, max) if !literal.parse::<usize>().is_ok_and(|number| (min..=max).contains(&number)) => {
                Err(format!("write a number from {min} to {max}"))
            }
            Self::Duration if duration::parse(literal).is_none_or(|time| time.is_zero()) => {
                Err("this is not a duration: write for example 30s or 2m".to_owned())
            }
            Self::Endpoint if text.is_some() => endpoint(literal).map(drop).map_err(|error| error.message),
            _ => Ok(()),
        }
    }
}

/// The unknown parameters and the wrong values.
pub(super) fn problems(remote: &Remote, rule: impl Fn(&str) -> Option<Rule>) -> Vec<Problem> {
    checked(remote, None, |key, value| rule(key).ok_or("unknown parameter")?.check(value))
}

/// The error of `from`, if it has one, and then the parameters that `check` refuses.
pub(super) fn checked(
    remote: &Remote,
    from: Option<Error>,
    check: impl Fn(&str, &Secret) -> Result<(), String>,
) -> Vec<Problem> {
    let params = remote.params.iter().filter_map(|(key, value)| Some(at(key, &check(key, value).err()?)));
    from.map(|error| Problem { param: None, message: error.message }).into_iter().chain(params).collect()
}

pub(super) fn at(key: &str, message: &str) -> Problem {
    Problem { param: Some(key.to_owned()), message: message.to_owned() }
}

/// A problem if `key` is given without `other`.
pub(super) fn needs(remote: &Remote, key: &str, other: &str) -> Option<Problem> {
    let is_missing = remote.params.contains_key(key) && !remote.params.contains_key(other);
    is_missing.then(|| at(other, &format!("missing: `{key}` needs it")))
}

/// A problem if both are given.
pub(super) fn excludes(remote: &Remote, key: &str, other: &str) -> Option<Problem> {
    let has_both = remote.params.contains_key(key) && remote.params.contains_key(other);
    has_both.then(|| at(key, &format!("give it or `{other}`, not both")))
}

/// The value with its references resolved.
pub(super) fn text(remote: &Remote, key: &str) -> Result<Option<String>> {
    remote.params.get(key).map(Secret::resolve).transpose()
}

pub(super) fn time(remote: &Remote, key: &str, default: Duration) -> Result<Duration> {
    Ok(text(remote, key)?.and_then(|text| duration::parse(&text)).unwrap_or(default))
}

/// The `http` or `https` URL of a server. A host alone has TLS.
pub(super) fn endpoint(text: &str) -> Result<Url> {
    let invalid = || Error::invalid("an endpoint is https://HOST[:PORT] or http://HOST[:PORT], without credentials");
    let url = match text.split_once("://").unwrap_or(("https", text)) {
        ("https" | "grpc+tls", rest) => format!("https://{rest}"),
        ("http" | "grpc" | "grpc+tcp", rest) => format!("http://{rest}"),
        _ => return Err(invalid()),
    };
    let is_plain = |url: &Url| url.username().is_empty() && url.password().is_none() && url.query().is_none();
    Url::parse(&url).ok().filter(is_plain).ok_or_else(invalid)
}

pub(super) fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}
