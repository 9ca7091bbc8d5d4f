//! Loads a table's metadata from a REST catalog.
use std::collections::HashMap;

use ancho_common::{
    error::{Error, ErrorKind, Result},
    source::{
        Secret,
        remote::{Remote, lake::Catalog},
    },
};
use reqwest::{Client, RequestBuilder, redirect::Policy};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::value::RawValue;

use super::{
    directory::{MAX_METADATA_BYTES, too_large},
    metadata::Metadata,
};
use crate::{
    http::connections::transport_error,
    lake::{blocking, storage::Storage},
};

#[derive(Deserialize)]
struct Token {
    access_token: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Config {
    defaults: HashMap<String, serde_json::Value>,
    overrides: HashMap<String, serde_json::Value>,
}

#[derive(Deserialize)]
struct LoadedTable {
    metadata: Box<RawValue>,
}

pub(super) async fn load(remote: &Remote, catalog: &Catalog) -> Result<(Storage, Metadata)> {
    // A redirect could take the credentials elsewhere.
    let builder = Client::builder().timeout(catalog.timeout).redirect(Policy::none());
    let client = if catalog.is_loopback { builder.no_proxy() } else { builder }.build().map_err(request_error)?;
    let token = token(&client, catalog).await?;
    let get = |path: &str| {
        let request = client.get(format!("{}/{path}", catalog.base));
        match &token {
            Some(token) => request.bearer_auth(token),
            None => request,
        }
    };
    let prefix = match &catalog.prefix {
        Some(prefix) => Some(prefix.clone()),
        None => prefix(get("config"), catalog.warehouse.as_deref()).await?,
    };
    let path = prefix.map_or_else(|| catalog.table.clone(), |prefix| format!("{prefix}/{}", catalog.table));
    let table: LoadedTable = parse(&send(get(&path)).await?)?;
    let metadata = blocking(move || Metadata::parse(table.metadata.get().as_bytes())).await?;
    let storage = Storage::new(remote, &metadata.location)?;
    if storage.root.starts_with("file:") && !catalog.is_loopback {
        return Err(Error::unsupported("the table is in local files, which only a catalog on localhost may name"));
    }
    Ok((storage, metadata))
}

/// The given token, or one from OAuth 2.0's client credentials grant.
async fn token(client: &Client, catalog: &Catalog) -> Result<Option<String>> {
    let resolve = |value: &Option<Secret>| value.as_ref().map(Secret::resolve).transpose();
    let Some(credential) = resolve(&catalog.oauth2_credential)? else { return resolve(&catalog.token) };
    let url = resolve(&catalog.oauth2_server_url)?.unwrap_or_else(|| format!("{}/oauth/tokens", catalog.base));
    let scope = resolve(&catalog.oauth2_scope)?.unwrap_or_else(|| "catalog".to_owned());
    let mut form = vec![("grant_type", "client_credentials"), ("scope", scope.as_str())];
    match credential.split_once(':') {
        Some((id, secret)) => form.extend([("client_id", id), ("client_secret", secret)]),
        None => form.push(("client_secret", credential.as_str())),
    }
    let response = send(client.post(url).form(&form)).await.map_err(|error| error.context("request an OAuth token"))?;
    Ok(Some(parse::<Token>(&response)?.access_token))
}

/// The prefix that the catalog wants in paths.
async fn prefix(request: RequestBuilder, warehouse: Option<&str>) -> Result<Option<String>> {
    let request = match warehouse {
        Some(warehouse) => request.query(&[("warehouse", warehouse)]),
        None => request,
    };
    let config: Config = match send(request).await {
        Err(error) if error.kind == ErrorKind::NotFound && warehouse.is_none() => return Ok(None),
        response => parse(&response?)?,
    };
    let prefix = config.overrides.get("prefix").or(config.defaults.get("prefix")).and_then(serde_json::Value::as_str);
    Ok(prefix.map(|prefix| prefix.trim_matches('/').to_owned()).filter(|prefix| !prefix.is_empty()))
}

/// Errors leave out the response's body, which may repeat credentials.
async fn send(request: RequestBuilder) -> Result<Vec<u8>> {
    let mut response = request.send().await.map_err(request_error)?;
    let status = response.status();
    if !status.is_success() {
        let (kind, advice) = match status.as_u16() {
            401 | 403 => (ErrorKind::Invalid, ": check `iceberg_token` or `iceberg_oauth2_credential`"),
            404 => (ErrorKind::NotFound, ""),
            408 | 429 | 500.. => (ErrorKind::Unavailable, ""),
            _ => (ErrorKind::Invalid, ""),
        };
        return Err(Error::new(kind, format!("the catalog answers {status}{advice}")));
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(request_error)? {
        body.extend_from_slice(&chunk);
        if body.len() as u64 > MAX_METADATA_BYTES {
            return Err(too_large("the catalog's response"));
        }
    }
    Ok(body)
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|error| {
        Error::invalid(format!("the response is not that of an Iceberg REST catalog (line {})", error.line()))
    })
}

fn request_error(error: reqwest::Error) -> Error {
    transport_error("the catalog cannot be reached", error)
}
