//! Where a Delta Lake or Iceberg table is, and how its object store and its catalog are reached.
use std::{collections::BTreeMap, time::Duration};

use url::Url;

use super::{
    Problem, Remote, RemoteKind,
    rules::{self, Rule},
};
use crate::{
    runtime::{
        duration,
        error::{Error, Result},
    },
    table::source::{Location, S3Options, Secret, SourceSpec},
};

/// Of one request to a catalog.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The settings of catalogs that need cluster version 3.
const NEWER_SETTINGS: [&str; 5] =
    ["sigv4_enabled", "signing_region", "signing_name", "credential_vending", "warehouse"];

/// What a parameter configures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// Every kind of store.
    Any,
    Local,
    S3,
    Gcs,
    Azure,
    Catalog,
}

impl Scope {
    fn of(location: &Location) -> Self {
        match location.root().split_once(':') {
            Some(("file", _)) => Self::Local,
            Some(("s3", _)) => Self::S3,
            Some(("gs", _)) => Self::Gcs,
            _ => Self::Azure,
        }
    }
}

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
#[doc(hidden)]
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
fn aws_host(remote: &Remote) -> Option<(String, String)> {
    let url = Url::parse(remote.target()).ok()?;
    let (service, region) = url.host_str()?.trim_end_matches(".cn").strip_suffix(".amazonaws.com")?.split_once('.')?;
    ["glue", "s3tables"].contains(&service).then(|| (service.to_owned(), region.to_owned()))
}

fn has_bearer(remote: &Remote) -> bool {
    param(remote, "token").is_some() || param(remote, "oauth2_credential").is_some()
}

/// The value of a setting, by its name without a prefix.
#[doc(hidden)]
pub fn resolved(remote: &Remote, name: &str) -> Result<Option<String>> {
    param(remote, name).as_ref().map(Secret::resolve).transpose()
}

fn is(remote: &Remote, name: &str, value: &str) -> bool {
    param(remote, name) == Some(Secret::new(value))
}

pub(super) fn timeout(remote: &Remote) -> Duration {
    param(remote, "client_timeout").and_then(|value| duration::parse(&as_written(&value))).unwrap_or(DEFAULT_TIMEOUT)
}

pub(super) fn needs_version_3(remote: &Remote) -> bool {
    is(remote, "s3_auth", "public") || NEWER_SETTINGS.iter().any(|name| param(remote, name).is_some())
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
    checked(&location.root(), params)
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

/// Checks `from` and `params`.
#[must_use]
pub fn problems(remote: &Remote) -> Vec<Problem> {
    // A catalog's table may be in any store.
    let scopes = match Catalog::of(remote) {
        Ok(Some(_)) => Ok(vec![Scope::Catalog, Scope::S3, Scope::Gcs, Scope::Azure]),
        Ok(None) if remote.kind == RemoteKind::Databricks => Ok(vec![Scope::S3, Scope::Gcs, Scope::Azure]),
        Ok(None) => location(remote.target()).map(|location| vec![Scope::of(&location)]),
        Err(message) => Err(message),
    };
    let mut problems = Vec::new();
    // The `from` of an entry of `catalogs` names no table, and its parameters are checked all the same.
    let scopes = scopes.unwrap_or_else(|message| {
        problems.push(Problem { param: None, message });
        vec![Scope::Catalog, Scope::S3, Scope::Gcs, Scope::Azure]
    });
    let mut keys: BTreeMap<String, &String> = BTreeMap::new();
    for (key, value) in &remote.params {
        let message = match setting(remote.kind, key) {
            None => Some("unknown parameter".to_owned()),
            Some((scope, _)) if scope != Scope::Any && !scopes.contains(&scope) => {
                Some("this parameter does not apply to the table's location: remove it".to_owned())
            }
            Some((_, name)) => match keys.insert(name.clone(), key) {
                Some(other) => Some(format!("`{other}` is the same setting: keep one of them")),
                None => check_value(&name, value).err(),
            },
        };
        problems.extend(message.map(|message| Problem { param: Some(key.clone()), message }));
    }
    if let (Some(key), true) = (keys.get("token"), keys.contains_key("oauth2_credential")) {
        let message = "give a token or `iceberg_oauth2_credential`, not both".to_owned();
        problems.push(Problem { param: Some((*key).clone()), message });
    }
    if let Some(key) = keys.get("sigv4_enabled").filter(|_| is(remote, "sigv4_enabled", "true") && has_bearer(remote)) {
        problems.push(rules::at(key, "a signed request has no token: remove one of them"));
    }
    if problems.iter().all(|problem| problem.param.is_none()) {
        problems.extend(scopes.iter().filter_map(|scope| store_problem(remote, *scope, &keys)));
    }
    problems
}

fn check_value(name: &str, value: &Secret) -> Result<(), String> {
    let rule = match name {
        "token" | "oauth2_credential" => Rule::Secret,
        "client_timeout" => Rule::Duration,
        "sigv4_enabled" => Rule::OneOf(&["true", "false"]),
        "credential_vending" => Rule::OneOf(&["enabled", "disabled"]),
        _ => Rule::Text,
    };
    rule.check(value)
}

/// What the checks of file sources find. `keys` has the declared name of each setting.
fn store_problem(remote: &Remote, scope: Scope, keys: &BTreeMap<String, &String>) -> Option<Problem> {
    let root = match scope {
        Scope::S3 => "s3://bucket/",
        Scope::Gcs => "gs://bucket/",
        Scope::Azure => "abfs://container/",
        Scope::Any | Scope::Local | Scope::Catalog => return None,
    };
    let mut params = store_params(remote, scope);
    params.retain(|name, value| name != "s3_endpoint" || !value.contains("${"));
    let message = checked(root, params).err()?.message;
    let key = message.split_once(':').and_then(|(name, _)| keys.get(name));
    let key = key.or_else(|| keys.values().find(|key| setting(remote.kind, key).is_some_and(|(of, _)| of == scope)));
    Some(Problem { param: key.map(|key| (*key).clone()), message })
}

fn checked(root: &str, mut params: BTreeMap<String, String>) -> Result<SourceSpec, Error> {
    if let Some(endpoint) = params.get_mut("s3_endpoint").filter(|endpoint| !endpoint.contains("://")) {
        endpoint.insert_str(0, "https://");
    }
    params.insert("file_format".to_owned(), "parquet".to_owned());
    SourceSpec::of(root, params)
}

/// The parameters of one kind of store, by the names that file sources have for them.
fn store_params(remote: &Remote, store: Scope) -> BTreeMap<String, String> {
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
fn setting(kind: RemoteKind, key: &str) -> Option<(Scope, String)> {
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
        _ if NEWER_SETTINGS.contains(&key) => (Scope::Catalog, key),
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

fn param(remote: &Remote, name: &str) -> Option<Secret> {
    let is_named = |key: &str| setting(remote.kind, key).is_some_and(|(_, found)| found == name);
    remote.params.iter().find(|(key, _)| is_named(key)).map(|(_, value)| value.clone())
}

/// The text with its references unresolved.
fn as_written(value: &Secret) -> String {
    value.resolve_with(|name| Some(format!("${{env:{name}}}"))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const REST: &str = "iceberg:https://host/api/v1/namespaces/n/tables/t";

    fn remote(from: &str, params: &[(&str, &str)]) -> Remote {
        let kind = if from.starts_with("iceberg") { RemoteKind::Iceberg } else { RemoteKind::DeltaLake };
        let params = params.iter().map(|(key, value)| ((*key).to_owned(), Secret::new(*value))).collect();
        Remote { kind, from: from.to_owned(), params }
    }

    #[test]
    fn prefixed_names_configure_the_store() {
        let params = [
            ("delta_lake_aws_region", "eu-west-1"),
            ("delta_lake_aws_endpoint", "s3.example.com"),
            ("delta_lake_aws_access_key_id", "id"),
            ("delta_lake_aws_secret_access_key", "${secrets:KEY}"),
            ("delta_lake_aws_session_token", "${secrets:TOKEN}"),
            ("client_timeout", "5s"),
        ];
        let remote = remote("delta_lake:s3a://b/t", &params);
        assert_eq!(problems(&remote), []);
        let s3 = store_source(&remote, &location(remote.target()).unwrap()).unwrap().s3.unwrap();
        assert_eq!(s3.region.as_deref(), Some("eu-west-1"));
        assert_eq!(s3.endpoint.as_deref(), Some("https://s3.example.com"));
        assert_eq!((s3.key, s3.secret), (Some(Secret::new("id")), Some(Secret::new("${env:KEY}"))));
        assert_eq!(s3.session_token, Some(Secret::new("${env:TOKEN}")));
        assert_eq!(s3.client_timeout.as_deref(), Some("5s"));
    }

    #[test]
    fn a_problem_names_its_parameter() {
        for (from, key, value, is_valid) in [
            ("delta_lake:gs://b/t", "delta_lake_google_service_account", "/key.json", true),
            ("delta_lake:abfs://c/t", "delta_lake_azure_storage_account_key", "${env:K}", true),
            ("delta_lake:abfs://c/t", "delta_lake_azure_storage_account_key", "literal", false),
            ("delta_lake:/t", "delta_lake_aws_region", "r", false),
            ("delta_lake:/t", "client_timeout", "soon", false),
            ("iceberg:s3://b/t", "iceberg_token", "${env:T}", false),
            (REST, "iceberg_s3_endpoint", "${env:E}", true),
            (REST, "client_timeout", "5s", true),
            (REST, "iceberg_token", "literal", false),
            (REST, "iceberg_tokens", "${env:T}", false),
        ] {
            let found: Vec<_> = problems(&remote(from, &[(key, value)])).into_iter().map(|p| p.param).collect();
            assert_eq!(found, if is_valid { Vec::new() } else { vec![Some(key.to_owned())] }, "{key}: {value}");
        }
        for from in
            ["delta_lake:t", "delta_lake:https://host/t", "iceberg:https://host/t", &REST.replace("host", "u:p@h")]
        {
            assert_eq!(problems(&remote(from, &[])).len(), 1, "{from}");
        }
    }

    #[test]
    fn the_catalogs_of_aws_are_signed_for_their_region() {
        let signed = |host: &str| signing(&remote(&REST.replace("host", host), &[])).unwrap();
        let (service, options) = signed("s3tables.eu-west-1.amazonaws.com").unwrap();
        assert_eq!((service.as_str(), options.region.as_deref()), ("s3tables", Some("eu-west-1")));
        assert!(signed("glue.eu-west-1.amazonaws.com.example").is_none());
    }

    #[test]
    fn a_catalog_url_is_taken_apart() {
        let from = "iceberg:http://127.0.0.1:81/api/v1/main/namespaces/a%1Fb/tables/v1?warehouse=w";
        let catalog = Catalog::of(&remote(from, &[])).unwrap().unwrap();
        assert_eq!((catalog.base.as_str(), catalog.prefix.as_deref()), ("http://127.0.0.1:81/api/v1", Some("main")));
        assert_eq!((catalog.table.as_str(), catalog.warehouse.as_deref()), ("namespaces/a%1Fb/tables/v1", Some("w")));
        assert!(catalog.is_loopback && !Catalog::of(&remote(REST, &[])).unwrap().unwrap().is_loopback);
    }
}
