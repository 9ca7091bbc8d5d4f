//! How an Iceberg REST catalog is reached.
use std::time::Duration;

use url::Url;

use super::{
    location, resolved,
    settings::{is, param},
    store_source, timeout,
};
use crate::{
    runtime::error::{Error, Result},
    table::source::{
        S3Options, Secret,
        remote::{Remote, RemoteKind, rules},
    },
};

/// A table in an Iceberg REST catalog.
#[derive(Debug, Clone)]
pub struct Catalog {
    /// The URL up to and including `/v1`.
    pub base: String,
    /// The path between `/v1/` and `/namespaces`. Without one, the catalog is asked for it.
    pub prefix: Option<String>,
    /// `namespaces/NAMESPACE/tables/TABLE`, percent-encoded.
    pub table: String,
    /// The URL's `warehouse` parameter.
    pub warehouse: Option<String>,
    /// Whether it runs on the machine that asks.
    pub is_loopback: bool,
    /// A bearer token.
    pub token: Option<Secret>,
    /// `client_id:client_secret`, to be exchanged for a token.
    pub oauth2_credential: Option<Secret>,
    /// Where to exchange it, if not at the catalog.
    pub oauth2_server_url: Option<Secret>,
    pub oauth2_scope: Option<Secret>,
    /// Of one request.
    pub timeout: Duration,
}

impl Catalog {
    /// `None` if the source names a location instead.
    ///
    /// # Errors
    /// The URL is not that of a table.
    pub fn of(remote: &Remote) -> Result<Option<Self>, String> {
        let target = remote.target();
        if remote.kind != RemoteKind::Iceberg || !(target.starts_with("http://") || target.starts_with("https://")) {
            return Ok(None);
        }
        let usage = || "write iceberg:https://HOST/v1/namespaces/NAMESPACE/tables/TABLE".to_owned();
        let url = Url::parse(target).map_err(|error| format!("{error}: {}", usage()))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err("the URL must not contain credentials: use `iceberg_token`".to_owned());
        }
        if url.query_pairs().any(|(name, _)| name != "warehouse") {
            return Err("`warehouse` is the only query parameter that the URL can have".to_owned());
        }
        let segments: Vec<&str> = url.path().split('/').filter(|segment| !segment.is_empty()).collect();
        let [head @ .., "namespaces", namespace, "tables", table] = segments.as_slice() else { return Err(usage()) };
        let version = head.iter().rposition(|segment| *segment == "v1").ok_or_else(usage)?;
        let (base, prefix) = head.split_at(version + 1);
        Ok(Some(Self {
            base: format!("{}/{}", url.origin().ascii_serialization(), base.join("/")),
            prefix: (!prefix.is_empty()).then(|| prefix.join("/")),
            table: format!("namespaces/{namespace}/tables/{table}"),
            warehouse: url.query_pairs().next().map(|(_, value)| value.into_owned()),
            is_loopback: rules::is_loopback(&url),
            token: param(remote, "token"),
            oauth2_credential: param(remote, "oauth2_credential"),
            oauth2_server_url: param(remote, "oauth2_server_url"),
            oauth2_scope: param(remote, "oauth2_scope"),
            timeout: timeout(remote),
        }))
    }
}

/// The service's name, and the region and credentials, with which requests to the catalog are signed.
pub fn signing(remote: &Remote) -> Result<Option<(String, S3Options)>> {
    let (service, region) = aws_host(remote).unzip();
    let is_implied = service.is_some() && !has_bearer(remote) && !is(remote, "sigv4_enabled", "false");
    if !is_implied && !is(remote, "sigv4_enabled", "true") {
        return Ok(None);
    }
    let mut options = store_source(remote, &location("s3://bucket/").map_err(Error::invalid)?)?.s3.unwrap_or_default();
    options.region = resolved(remote, "signing_region")?.or(region).or(options.region);
    Ok(Some((resolved(remote, "signing_name")?.or(service).unwrap_or_else(|| "glue".to_owned()), options)))
}

/// The service and the region of a catalog of AWS.
pub(super) fn aws_host(remote: &Remote) -> Option<(String, String)> {
    let url = Url::parse(remote.target()).ok()?;
    let (service, region) = url.host_str()?.trim_end_matches(".cn").strip_suffix(".amazonaws.com")?.split_once('.')?;
    ["glue", "s3tables"].contains(&service).then(|| (service.to_owned(), region.to_owned()))
}

pub(super) fn has_bearer(remote: &Remote) -> bool {
    param(remote, "token").is_some() || param(remote, "oauth2_credential").is_some()
}
