//! A client of a REST catalog.
use ancho_core::{
    error::{Error, ErrorKind, Result},
    object_stores::AwsClient,
    source::{
        Secret,
        remote::{
            Remote,
            lake::{self, Catalog},
        },
    },
};
use futures::future::BoxFuture;
use serde::Deserialize;
use serde_json::{Value, value::RawValue};

use super::{credentials::Access, metadata::Metadata};
use crate::lake::{
    blocking,
    rest::Rest,
    storage::Storage,
    vending::{self, Grant},
};

pub(super) struct Session {
    pub rest: Rest,
    /// The URL up to `/namespaces`.
    pub url: String,
    /// The catalog's `defaults` and `overrides`.
    config: Value,
}

#[derive(Deserialize)]
struct LoadedTable {
    metadata: Box<RawValue>,
}

pub(super) async fn load(remote: &Remote, catalog: &Catalog) -> Result<(Storage, Metadata)> {
    let Session { rest, url, .. } = Session::open(remote, catalog).await?;
    let table: LoadedTable = rest.json(rest.client.get(format!("{url}/{}", catalog.table))).await?;
    let metadata = blocking(move || Metadata::parse(table.metadata.get().as_bytes())).await?;
    let location = metadata.location.as_str();
    let is_vended =
        !rest.is_local(location)? && lake::resolved(remote, "credential_vending")?.as_deref() == Some("enabled");
    let storage = vending::storage(remote, location, is_vended.then_some(location), grant).await?;
    Ok((storage, metadata))
}

/// Credentials for the table at `location`.
pub(super) fn grant<'a>(remote: &'a Remote, location: &'a str) -> BoxFuture<'a, Result<Grant>> {
    Box::pin(async move {
        let catalog = Catalog::of(remote).map_err(Error::invalid)?;
        let catalog = catalog.ok_or_else(|| Error::internal("a table without a catalog asks for credentials"))?;
        let Session { rest, url, config } = Session::open(remote, &catalog).await?;
        let request = rest.client.get(format!("{url}/{}", catalog.table));
        let access: Access = rest.json(request.header("x-iceberg-access-delegation", "vended-credentials")).await?;
        access.grant(location, &config).ok_or_else(|| {
            Error::invalid("the catalog gives no credentials for the table: remove `iceberg_credential_vending`")
        })
    })
}

impl Session {
    pub(super) async fn open(remote: &Remote, catalog: &Catalog) -> Result<Self> {
        let rest = authenticate(remote, catalog)?;
        let config = match catalog.prefix {
            Some(_) => Value::Null,
            None => config(&rest, catalog, catalog.warehouse.clone().or(lake::resolved(remote, "warehouse")?)).await?,
        };
        let wanted = config["overrides"]["prefix"].as_str().or(config["defaults"]["prefix"].as_str());
        let url = match catalog.prefix.as_deref().or(wanted).unwrap_or_default().trim_matches('/') {
            "" => catalog.base.clone(),
            prefix => format!("{}/{prefix}", catalog.base),
        };
        Ok(Self { rest, url, config })
    }
}

fn authenticate(remote: &Remote, catalog: &Catalog) -> Result<Rest> {
    if let Some((service, options)) = lake::signing(remote)? {
        let mut rest =
            Rest::new(catalog.timeout, catalog.is_loopback, "the AWS credentials and `iceberg_signing_name`")?;
        rest.signer = Some(AwsClient::new(&service, "catalog", &options, catalog.timeout)?);
        return Ok(rest);
    }
    let mut rest = Rest::new(catalog.timeout, catalog.is_loopback, "`iceberg_token` or `iceberg_oauth2_credential`")?;
    let resolve = |value: &Option<Secret>| value.as_ref().map(Secret::resolve).transpose();
    let Some(credential) = resolve(&catalog.oauth2_credential)? else {
        rest.token = resolve(&catalog.token)?;
        return Ok(rest);
    };
    let url = resolve(&catalog.oauth2_server_url)?.unwrap_or_else(|| format!("{}/oauth/tokens", catalog.base));
    let scope = resolve(&catalog.oauth2_scope)?.unwrap_or_else(|| "catalog".to_owned());
    let mut form = vec![("grant_type", "client_credentials"), ("scope", scope.as_str())];
    match credential.split_once(':') {
        Some((id, secret)) => form.extend([("client_id", id), ("client_secret", secret)]),
        None => form.push(("client_secret", credential.as_str())),
    }
    let request = rest.client.post(url).form(&form);
    rest.log_in_with(request)?;
    Ok(rest)
}

async fn config(rest: &Rest, catalog: &Catalog, warehouse: Option<String>) -> Result<Value> {
    let mut request = rest.client.get(format!("{}/config", catalog.base));
    if let Some(warehouse) = &warehouse {
        request = request.query(&[("warehouse", warehouse)]);
    }
    match rest.json::<Value>(request).await {
        Err(error) if error.kind == ErrorKind::NotFound && warehouse.is_none() => Ok(Value::Null),
        response => response,
    }
}
