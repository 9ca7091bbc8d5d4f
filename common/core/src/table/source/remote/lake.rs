//! Where a Delta Lake or Iceberg table is, and how its object store is reached.
mod catalog;
mod checks;
mod settings;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, time::Duration};

pub use self::catalog::signing;
pub use self::{catalog::Catalog, checks::problems};
use self::{
    catalog::aws_host,
    settings::{Scope, as_written, param, setting, store_params},
};
use super::Remote;
use crate::{
    runtime::{
        duration,
        error::{Error, Result},
    },
    table::source::{Location, Secret, SourceSpec},
};

/// Of one request to a catalog.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// The value of a setting, by its name without a prefix.
pub fn resolved(remote: &Remote, name: &str) -> Result<Option<String>> {
    param(remote, name).as_ref().map(Secret::resolve).transpose()
}

pub(super) fn timeout(remote: &Remote) -> Duration {
    param(remote, "client_timeout").and_then(|value| duration::parse(&as_written(&value))).unwrap_or(DEFAULT_TIMEOUT)
}

/// Whether a parameter says how to authenticate to a store.
pub(super) fn states_credentials(remote: &Remote) -> bool {
    let ends = ["key", "secret", "token", "auth", "service_account", "credentials", "path", "file", "signature"];
    let mut settings = remote.params.keys().filter_map(|key| setting(remote.kind, key));
    settings.any(|(scope, name)| scope != Scope::Catalog && ends.iter().any(|end| name.ends_with(end)))
}

/// The local files that the parameters name, for a table that may be in any store.
pub(super) fn credential_files(remote: &Remote) -> Result<Vec<String>> {
    let mut files = Vec::new();
    for root in ["gs://bucket/", "abfs://container/"] {
        files.extend(store_source(remote, &location(root).map_err(Error::invalid)?)?.from.local_paths()?);
    }
    Ok(files)
}

/// Reads a location as specs and table metadata write it: also `/path`, `file:/path` and Hadoop's names for S3.
///
/// # Errors
/// Says what to write.
pub fn location(text: &str) -> Result<Location, String> {
    let url = match text.split_once(':') {
        _ if text.starts_with('/') => format!("file://{text}"),
        Some(("file", path)) if !path.starts_with("//") => format!("file://{path}"),
        Some(("s3a" | "s3n", rest)) => format!("s3:{rest}"),
        Some(("s3" | "gs" | "abfs" | "abfss" | "file", _)) => text.to_owned(),
        _ => return Err("a location is an absolute path, or a file://, s3://, gs:// or abfss:// URL".to_owned()),
    };
    Location::parse(&url)
}

/// The source whose store holds `location`, with the parameters for that kind of store.
///
/// # Errors
/// `Invalid` if the parameters are wrong, or name a variable that is not set.
pub fn store_source(remote: &Remote, location: &Location) -> Result<SourceSpec> {
    let mut params = store_params(remote, Scope::of(location));
    for name in ["s3_region", "s3_endpoint"] {
        if let Some(value) = params.get_mut(name) {
            *value = Secret::new(value.as_str()).resolve()?;
        }
    }
    if let (Location::S3 { .. }, Some((_, region))) = (location, aws_host(remote)) {
        params.entry("s3_region".to_owned()).or_insert(region);
    }
    checked(&location.root(), params).map_err(|(_, error)| error)
}

pub(super) fn local_paths(remote: &Remote) -> Result<Vec<String>> {
    if Catalog::of(remote).map_err(Error::invalid)?.is_some() {
        return Ok(Vec::new());
    }
    match location(remote.target()).map_err(Error::invalid)? {
        Location::File(path) => Ok(vec![path]),
        other => store_source(remote, &other)?.from.local_paths(),
    }
}

fn checked(root: &str, mut params: BTreeMap<String, String>) -> Result<SourceSpec, (Option<String>, Error)> {
    if let Some(endpoint) = params.get_mut("s3_endpoint").filter(|endpoint| !endpoint.contains("://")) {
        endpoint.insert_str(0, "https://");
    }
    params.insert("file_format".to_owned(), "parquet".to_owned());
    SourceSpec::checked(root, params)
}
