//! The parameters of a `dynamodb:` source.
use std::time::Duration;

use url::Url;

use super::{
    Declaration, Problem, Remote,
    rules::{self, Rule},
};
use crate::{
    runtime::error::Result,
    table::source::{S3Options, Secret},
};

const AUTH: &str = "dynamodb_aws_auth";
const KEY: &str = "dynamodb_aws_access_key_id";
const SECRET: &str = "dynamodb_aws_secret_access_key";
const TOKEN: &str = "dynamodb_aws_session_token";
pub const MAX_SEGMENTS: usize = 1000;

pub(super) const DECLARATION: Declaration = Declaration {
    modes: &["full", "append", "changes", "disabled"],
    is_database: true,
    problems,
    is_ignored,
    local_paths: |_| Ok(Vec::new()),
};

#[derive(Debug, Clone)]
pub struct Options {
    pub table: String,
    /// The region and the credentials.
    pub aws: S3Options,
    /// Instead of the region's.
    pub endpoint: Option<Url>,
    /// Items from which the columns are inferred.
    pub sample: usize,
    pub unnest_depth: usize,
    /// `None` to choose by the table's size.
    pub segments: Option<usize>,
    /// Between polls of the table's stream.
    pub poll_interval: Duration,
    pub timeout: Duration,
}

impl Options {
    /// Fails if a reference cannot be resolved.
    pub fn resolve(remote: &Remote) -> Result<Self> {
        let number = |key: &str| rules::text(remote, key).map(|text| text.and_then(|text| text.parse::<usize>().ok()));
        let endpoint = rules::text(remote, "endpoint_url")?.as_deref().map(rules::endpoint).transpose()?;
        let aws = S3Options {
            region: rules::text(remote, "dynamodb_aws_region")?,
            key: remote.params.get(KEY).cloned(),
            secret: remote.params.get(SECRET).cloned(),
            session_token: remote.params.get(TOKEN).cloned(),
            allow_http: endpoint.as_ref().is_some_and(|url| url.scheme() == "http"),
            ..S3Options::default()
        };
        Ok(Self {
            table: remote.target().to_owned(),
            aws,
            endpoint,
            sample: number("schema_infer_max_records")?.unwrap_or(400),
            unnest_depth: number("unnest_depth")?.unwrap_or(0),
            segments: number("scan_segments")?,
            poll_interval: rules::time(remote, "scan_interval", Duration::from_millis(500))?,
            timeout: rules::time(remote, "client_timeout", Duration::from_secs(30))?,
        })
    }
}

fn is_ignored(key: &str) -> bool {
    ["ready_lag", "lag_exceeds_shard_retention_behavior", "write_parallelism"].contains(&key)
}

fn problems(remote: &Remote) -> Vec<Problem> {
    let is = |key: &str, value: &str| remote.params.get(key) == Some(&Secret::new(value));
    let mut problems = rules::problems(remote, |key| {
        Some(match key {
            "dynamodb_aws_region" | KEY => Rule::Text,
            SECRET | TOKEN => Rule::Secret,
            AUTH => Rule::OneOf(&["iam_role", "key"]),
            "endpoint_url" => Rule::Endpoint,
            "schema_infer_max_records" => Rule::Number(1, 1_000_000),
            "unnest_depth" => Rule::Number(0, 32),
            "scan_segments" if is(key, "auto") => Rule::Text,
            "scan_segments" => Rule::Number(1, MAX_SEGMENTS),
            "scan_interval" | "client_timeout" => Rule::Duration,
            _ if is_ignored(key) => Rule::Text,
            _ => return None,
        })
    });
    for (key, other) in [(KEY, SECRET), (SECRET, KEY), (TOKEN, KEY)] {
        problems.extend(rules::needs(remote, key, other));
    }
    if is(AUTH, "key") {
        problems.extend(rules::needs(remote, AUTH, KEY));
    } else if is(AUTH, "iam_role") {
        problems.extend(rules::excludes(remote, AUTH, KEY));
    }
    // With the characters of an ARN.
    let table = remote.target();
    if table.is_empty() || !table.chars().all(|c| c.is_ascii_alphanumeric() || "_-.:/".contains(c)) {
        problems.push(Problem { param: None, message: "name a table, as in dynamodb:orders".to_owned() });
    }
    problems
}
