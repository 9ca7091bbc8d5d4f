//! The parameters of a `flightsql:` or `spice.ai/` source.
use std::time::Duration;

use url::Url;

use super::{
    Declaration, Problem, Remote,
    rules::{self, Rule},
};
use crate::{
    runtime::error::{Error, Result},
    table::source::secret::lookup,
};

const ENDPOINT: &str = "flightsql_endpoint";
const USERNAME: &str = "flightsql_username";
const PASSWORD: &str = "flightsql_password";
const TOKEN: &str = "flightsql_token";
const CA: &str = "flightsql_tls_ca_certificate_file";
const SPICE_CA: &str = "spiceai_tls_ca_certificate_file";

pub(super) const DECLARATION: Declaration = Declaration {
    modes: &["full", "append", "disabled"],
    is_database: true,
    problems,
    is_ignored: |_| false,
    local_paths: |remote| root_certificate(remote).map(Vec::from_iter),
};

/// How the server is reached, with the secrets resolved.
pub struct Server {
    /// With the scheme `http` or `https`.
    pub endpoint: Url,
    pub root_certificate: Option<String>,
    /// The user and the password.
    pub login: Option<(String, String)>,
    pub token: Option<String>,
    pub headers: Vec<(&'static str, String)>,
    /// The longest wait for a response, or for the next rows.
    pub timeout: Duration,
}

impl Server {
    /// Fails if a reference cannot be resolved, or the settings name no server.
    pub fn resolve(remote: &Remote) -> Result<Self> {
        let (endpoint, login) = if spice_path(remote).is_some() {
            let (endpoint, key) = spice_endpoint(remote)?;
            (endpoint, key.map(|key| (String::new(), key)))
        } else {
            let password = rules::text(remote, PASSWORD)?.unwrap_or_default();
            (
                rules::text(remote, ENDPOINT)?.unwrap_or_default(),
                rules::text(remote, USERNAME)?.map(|user| (user, password)),
            )
        };
        let headers = match spice_path(remote).as_deref() {
            Some(&[org, app, ..]) => vec![("spiceai-org", org.to_owned()), ("spiceai-app", app.to_owned())],
            _ => Vec::new(),
        };
        Ok(Self {
            endpoint: rules::endpoint(&endpoint)?,
            root_certificate: root_certificate(remote)?,
            login,
            token: rules::text(remote, TOKEN)?,
            headers,
            timeout: rules::time(remote, "client_timeout", Duration::from_secs(300))?,
        })
    }

    /// Whether the endpoint is written as `localhost` or as a loopback address.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        rules::is_loopback(&self.endpoint)
    }
}

/// The table's name, as SQL.
pub fn table(remote: &Remote) -> Result<&str> {
    let spice_usage = "write spice.ai/ORG/APP/datasets/TABLE, or spice.ai/TABLE with `spiceai_endpoint`";
    let (name, usage) = match spice_path(remote).as_deref() {
        None => (remote.target(), "name a table, as in flightsql:sales.orders or flightsql:\"Order Lines\""),
        Some(&[name] | &[_, _, "datasets", name]) => (name, spice_usage),
        Some(_) => return Err(Error::invalid(spice_usage)),
    };
    if is_table_name(name) { Ok(name) } else { Err(Error::invalid(usage)) }
}

/// Words or quoted identifiers, joined by periods. Some servers take a backslash for an escape.
fn is_table_name(name: &str) -> bool {
    let part = r#"([\p{L}_][\p{L}0-9_]*|"([^"\\\x00]|"")+")"#;
    regex::Regex::new(&format!(r"^{part}(\.{part})*$")).is_ok_and(|pattern| pattern.is_match(name))
}

fn spice_path(remote: &Remote) -> Option<Vec<&str>> {
    Some(remote.from.strip_prefix("spice.ai")?.get(1..)?.split('/').collect())
}

/// With the API key. That of the environment is not sent to an endpoint that the dataset states.
fn spice_endpoint(remote: &Remote) -> Result<(String, Option<String>)> {
    let key = rules::text(remote, "spiceai_api_key")?;
    if let Some(endpoint) = rules::text(remote, "spiceai_endpoint")? {
        return Ok((endpoint, key));
    }
    let (key, region) = (key.or_else(|| lookup("SPICEAI_API_KEY")), rules::text(remote, "spiceai_region")?);
    if let Some(endpoint) = lookup("SPICEAI_ENDPOINT").filter(|_| region.is_none()) {
        return Ok((endpoint, key));
    }
    if key.is_none() {
        return Err(Error::invalid(
            "Spice.ai needs an API key: set `spiceai_api_key`, or SPICEAI_API_KEY on all nodes",
        ));
    }
    let region = region.as_deref().unwrap_or("us-east-1");
    if !region.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        return Err(Error::invalid("`spiceai_region` is not a region such as us-east-1"));
    }
    Ok((format!("https://{region}-prod-aws-flight.spiceai.io"), key))
}

fn root_certificate(remote: &Remote) -> Result<Option<String>> {
    Ok(rules::text(remote, CA)?.or(rules::text(remote, SPICE_CA)?))
}

fn problems(remote: &Remote) -> Vec<Problem> {
    let is_spice = spice_path(remote).is_some();
    let mut problems = rules::problems(remote, |key| {
        Some(match (is_spice, key) {
            (false, ENDPOINT) | (true, "spiceai_endpoint") => Rule::Endpoint,
            (false, PASSWORD | TOKEN) | (true, "spiceai_api_key") => Rule::Secret,
            (false, USERNAME | CA) | (true, "spiceai_region" | SPICE_CA) => Rule::Text,
            (_, "client_timeout") => Rule::Duration,
            _ => return None,
        })
    });
    if !is_spice && !remote.params.contains_key(ENDPOINT) {
        problems.push(rules::at(ENDPOINT, "missing: write grpc+tls://HOST:PORT, or grpc://HOST:PORT without TLS"));
    }
    problems.extend(rules::needs(remote, PASSWORD, USERNAME));
    problems.extend(rules::excludes(remote, TOKEN, USERNAME));
    problems.extend(table(remote).err().map(|error| Problem { param: None, message: error.message }));
    problems
}
