//! The parameters that say how an S3 bucket is reached.
use serde_norway::Value;

use super::{Location, Secret};
use crate::table::fields::{Fields, KeyPath, Problems};

/// How an S3 bucket is reached. What is not set comes from the environment of the process that reads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct S3Options {
    /// Region of the bucket.
    pub region: Option<String>,
    /// URL of an S3-compatible server.
    pub endpoint: Option<String>,
    /// `s3_auth: public`: requests are not signed.
    pub is_public: bool,
    /// Access key id.
    pub key: Option<Secret>,
    /// Secret access key.
    pub secret: Option<Secret>,
    /// Token of temporary credentials.
    pub session_token: Option<Secret>,
    /// Plain HTTP is fine. Default: only where the endpoint says `http://`.
    pub allow_http: bool,
    /// Longest time of one request, as `30s`.
    pub client_timeout: Option<String>,
}

pub(super) const NOT_FOR_SNAPSHOTS: &str = "`public` is not supported for snapshots: write `key` or `iam_role`";

const S3_KEYS: [&str; 10] = [
    "s3_region",
    "region",
    "s3_endpoint",
    "s3_auth",
    "s3_key",
    "s3_secret",
    "s3_session_token",
    "allow_http",
    "s3_allow_http",
    "client_timeout",
];

/// How a bucket is reached, by the names that datasets have for it.
///
/// # Errors
/// Every problem found, each with the name of its parameter.
pub fn s3_options(params: &std::collections::BTreeMap<String, String>) -> Result<S3Options, String> {
    let text = |text: &String| Value::String(text.clone());
    let document = Value::Mapping(params.iter().map(|(name, value)| (text(name), text(value))).collect());
    let mut problems = Problems::default();
    let options = Fields::open(KeyPath::root(), &document, "the parameters", &mut problems).and_then(|mut fields| {
        let options = read_s3(&mut fields, None, &mut problems);
        if options.as_ref().is_some_and(|s3| s3.is_public) {
            problems.add(&fields.path("s3_auth"), NOT_FOR_SNAPSHOTS);
        }
        fields.finish(&[], &mut problems);
        options
    });
    let problems: Vec<String> = problems.into_errors().iter().map(ToString::to_string).collect();
    options.filter(|_| problems.is_empty()).ok_or_else(|| problems.join("; "))
}

pub(super) fn read_s3(params: &mut Fields<'_>, from: Option<&Location>, problems: &mut Problems) -> Option<S3Options> {
    let given: Vec<KeyPath> = S3_KEYS.iter().filter_map(|&key| params.get(key)).map(|(path, _)| path).collect();
    if let Some(from @ (Location::File(_) | Location::Cloud(_))) = from {
        let place = if matches!(from, Location::File(_)) { "local" } else { "in another store" };
        for path in given {
            problems.add(&path, format!("this is a setting for s3:// sources, but the files are {place}: remove it"));
        }
        return None;
    }
    let region = aliased(params, "s3_region", "region", problems);
    let endpoint = read_endpoint(params, problems);
    let key = read_variable(params, "s3_key", problems);
    let secret = read_secret(params, "s3_secret", problems);
    let session_token = read_secret(params, "s3_session_token", problems);
    let is_public = read_auth(params, key.is_some(), secret.is_some(), problems);
    let allow_http = params.boolean("allow_http", problems).or(params.boolean("s3_allow_http", problems));
    let plain = endpoint.as_ref().is_some_and(|url| url.starts_with("http://"));
    if let (true, Some((path, false))) = (plain, &allow_http) {
        problems.add(path, "the endpoint is plain HTTP: write true, or an https:// endpoint");
    }
    let client_timeout = params.scalar("client_timeout", problems).and_then(|(path, text)| {
        let valid = is_duration(&text);
        if !valid {
            problems.add(&path, format!("`{text}` is not a time: write for example 30s or 2m"));
        }
        valid.then_some(text)
    });
    let allow_http = plain || allow_http.is_some_and(|(_, value)| value);
    Some(S3Options { region, endpoint, is_public, key, secret, session_token, allow_http, client_timeout })
}

/// A setting with two names.
fn aliased(
    params: &mut Fields<'_>,
    name: &'static str,
    alias: &'static str,
    problems: &mut Problems,
) -> Option<String> {
    let first = params.text(name, problems);
    let second = params.text(alias, problems);
    if let (Some((_, a)), Some((path, b))) = (&first, &second)
        && a != b
    {
        problems.add(path, format!("`{b}` contradicts `{name}: {a}`, which is the same setting: keep one of them"));
    }
    first.or(second).map(|(_, text)| text.to_owned())
}

fn read_endpoint(params: &mut Fields<'_>, problems: &mut Problems) -> Option<String> {
    let (path, text) = params.text("s3_endpoint", problems)?;
    let url = url::Url::parse(text).ok().filter(|u| matches!(u.scheme(), "http" | "https") && u.has_host());
    if url.as_ref().is_some_and(|u| !u.username().is_empty() || u.password().is_some()) {
        problems.add(&path, "a URL with a user or a password would be kept in the log: give `s3_key` and `s3_secret`");
        return None;
    }
    let valid = url.is_some();
    if !valid {
        problems.add(&path, format!("`{text}` is not a URL of a server: write for example https://s3.example.com"));
    }
    valid.then(|| text.to_owned())
}

/// A text that may name environment variables.
fn read_variable(params: &mut Fields<'_>, key: &'static str, problems: &mut Problems) -> Option<Secret> {
    let (path, text) = params.text(key, problems)?;
    let secret = Secret::new(text);
    secret.check().map_err(|message| problems.add(&path, message)).ok().map(|()| secret)
}

/// A text that must name its value, since definitions are kept in the schedulers' log.
fn read_secret(params: &mut Fields<'_>, key: &'static str, problems: &mut Problems) -> Option<Secret> {
    let secret = read_variable(params, key, problems)?;
    if !secret.is_reference() {
        problems.add(
            &params.path(key),
            "a secret that is written out would be kept in the log of the schedulers: write ${env:NAME}, and set the \
             variable NAME where schedulers and executors run",
        );
    }
    Some(secret)
}

/// Whether the bucket is public.
fn read_auth(params: &mut Fields<'_>, has_key: bool, has_secret: bool, problems: &mut Problems) -> bool {
    let auth = params.one_of("s3_auth", &["iam_role", "key", "public"], problems);
    let path = params.path("s3_auth");
    match (auth, has_key, has_secret) {
        (Some("key"), false, _) | (Some("key"), _, false) => {
            problems.add(&path, "`key` needs both `s3_key` and `s3_secret`");
        }
        (Some("public"), ..) if has_key || has_secret => {
            problems.add(&path, "`public` sends no credentials: remove `s3_key` and `s3_secret`");
        }
        (_, true, false) => problems.add(&params.path("s3_secret"), "missing: `s3_key` needs it"),
        (_, false, true) => problems.add(&params.path("s3_key"), "missing: `s3_secret` needs it"),
        (Some("iam_role"), true, true) => {
            problems.add(&path, "`iam_role` takes the credentials of the machine: remove `s3_key` and `s3_secret`");
        }
        _ => {}
    }
    auth == Some("public")
}

/// A whole number of `ms`, `s`, `m` or `h`, above zero.
fn is_duration(text: &str) -> bool {
    !text.contains(char::is_whitespace)
        && crate::runtime::duration::parse_with(text, &["ms", "s", "m", "h"], false).is_some_and(|time| !time.is_zero())
}
