//! The parameters of a schema registry, which `kafka:`, `debezium:` and `cdc:` have under their own prefixes.
use url::Url;

use super::{Problem, Remote, RemoteKind};
use crate::{
    runtime::error::{Error, Result},
    table::source::Secret,
};

/// What follows the prefix, and the parameter of an HTTP source with the same meaning.
const CLIENT_KEYS: [(&str, &str); 3] =
    [("username", "http_username"), ("password", "http_password"), ("ca_location", "http_root_certificate")];

/// The full name of a parameter, such as `url`.
#[must_use]
pub fn key(kind: RemoteKind, name: &str) -> String {
    let prefix = match kind {
        RemoteKind::Cdc => "cdc",
        RemoteKind::Kafka => "kafka",
        _ => "debezium",
    };
    format!("{prefix}_schema_registry_{name}")
}

pub(super) fn is_key(kind: RemoteKind, given: &str) -> bool {
    given == key(kind, "url") || CLIENT_KEYS.iter().any(|(name, _)| given == key(kind, name))
}

fn param<'a>(remote: &'a Remote, name: &str) -> Option<&'a Secret> {
    remote.params.get(&key(remote.kind, name))
}

/// The registry of a source as an HTTP API, if it has one.
///
/// # Errors
/// The URL is a reference that is not set, or that is no URL.
pub fn api(remote: &Remote) -> Result<Option<Remote>> {
    let Some(from) = param(remote, "url").map(Secret::resolve).transpose()? else { return Ok(None) };
    check_url(&from).map_err(|message| Error::invalid(format!("`{}`: {message}", key(remote.kind, "url"))))?;
    let params = CLIENT_KEYS.iter().filter_map(|(name, http)| Some(((*http).to_owned(), param(remote, name)?.clone())));
    Ok(Some(Remote { kind: RemoteKind::Http, from, params: params.collect() }))
}

fn check_url(text: &str) -> Result<(), String> {
    match Url::parse(text) {
        Ok(url) if matches!(url.scheme(), "http" | "https") && url.password().is_none() => Ok(()),
        _ => Err("write https://HOST:PORT, without a password".to_owned()),
    }
}

pub(super) fn local_paths(remote: &Remote) -> Result<Vec<String>> {
    param(remote, "ca_location").into_iter().map(Secret::resolve).collect()
}

pub(super) fn problems(remote: &Remote) -> Vec<Problem> {
    let needs =
        |other: &str| param(remote, other).map(drop).ok_or_else(|| format!("it needs `{}`", key(remote.kind, other)));
    let problem = |name: &str| {
        let value = param(remote, name)?;
        let checked = value.check().and_then(|()| match name {
            "url" => value.resolve_with(|_| None).map_or(Ok(()), |url| check_url(&url)),
            "password" if !value.is_reference() => {
                Err("a secret must be a reference: write ${secrets:NAME}".to_owned())
            }
            "password" => needs("username"),
            _ => needs("url"),
        });
        Some(Problem { param: Some(key(remote.kind, name)), message: checked.err()? })
    };
    ["url", "username", "password", "ca_location"].into_iter().filter_map(problem).collect()
}
