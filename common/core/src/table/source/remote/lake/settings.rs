//! The names of the parameters, and what each configures.
use std::collections::BTreeMap;

use crate::table::source::{
    Location, Secret,
    remote::{Remote, RemoteKind},
};

/// What a parameter configures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Every kind of store.
    Any,
    Local,
    S3,
    Gcs,
    Azure,
    Catalog,
}

impl Scope {
    pub(super) fn of(location: &Location) -> Self {
        match location.root().split_once(':') {
            Some(("file", _)) => Self::Local,
            Some(("s3", _)) => Self::S3,
            Some(("gs", _)) => Self::Gcs,
            _ => Self::Azure,
        }
    }
}

/// The parameters of one kind of store, by the names that file sources have for them.
pub(super) fn store_params(remote: &Remote, store: Scope) -> BTreeMap<String, String> {
    let mut params = BTreeMap::new();
    for (key, value) in &remote.params {
        let Some((scope, name)) = setting(remote.kind, key) else { continue };
        if store == Scope::Local || (scope != store && scope != Scope::Any) {
            continue;
        }
        let name = if name == "client_timeout" && store != Scope::S3 { "timeout".to_owned() } else { name };
        params.insert(name, as_written(value));
    }
    params
}

/// The scope and the canonical name of a parameter, which may have the connector's name as a prefix.
pub(super) fn setting(kind: RemoteKind, key: &str) -> Option<(Scope, String)> {
    let prefix = match kind {
        RemoteKind::Iceberg => "iceberg_",
        RemoteKind::Databricks => "databricks_",
        _ => "delta_lake_",
    };
    let key = key.strip_prefix(prefix).unwrap_or(key);
    let (scope, name) = match (key, key.split_once('_')) {
        ("client_timeout", _) => (Scope::Any, key),
        ("allow_http" | "aws_allow_http" | "s3_allow_http", _) => (Scope::Any, "allow_http"),
        ("token" | "oauth2_credential" | "oauth2_server_url" | "oauth2_scope", _) => (Scope::Catalog, key),
        ("sigv4_enabled" | "signing_region" | "signing_name" | "credential_vending" | "warehouse", _) => {
            (Scope::Catalog, key)
        }
        ("region", _) | (_, Some(("s3" | "aws", "region"))) => (Scope::S3, "s3_region"),
        (_, Some(("s3" | "aws", "endpoint"))) => (Scope::S3, "s3_endpoint"),
        (_, Some(("s3" | "aws", "key" | "access_key_id"))) => (Scope::S3, "s3_key"),
        (_, Some(("s3" | "aws", "secret" | "secret_access_key"))) => (Scope::S3, "s3_secret"),
        (_, Some(("s3" | "aws", "session_token"))) => (Scope::S3, "s3_session_token"),
        ("s3_auth", _) => (Scope::S3, key),
        (_, Some(("gcs" | "google", rest))) => return Some((Scope::Gcs, format!("gcs_{rest}"))),
        (_, Some(("azure", _))) => (Scope::Azure, key),
        _ => return None,
    };
    Some((scope, name.to_owned()))
}

pub(super) fn param(remote: &Remote, name: &str) -> Option<Secret> {
    let is_named = |key: &str| setting(remote.kind, key).is_some_and(|(_, found)| found == name);
    remote.params.iter().find(|(key, _)| is_named(key)).map(|(_, value)| value.clone())
}

/// The text with its references unresolved.
pub(super) fn as_written(value: &Secret) -> String {
    value.resolve_with(|name| Some(format!("${{env:{name}}}"))).unwrap_or_default()
}

pub(super) fn is(remote: &Remote, name: &str, value: &str) -> bool {
    param(remote, name) == Some(Secret::new(value))
}
