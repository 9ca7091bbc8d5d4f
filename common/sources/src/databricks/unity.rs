//! A client of Unity Catalog's REST API.
use ancho_core::{
    error::{Error, ErrorKind, Result},
    object_stores::Credential,
    source::remote::{Remote, databricks::Workspace},
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    delta::Ratified,
    lake::{
        rest::{Paging, Rest, segment},
        vending::Grant,
    },
};

const PAGING: Paging = Paging { parameter: "page_token", next: "next_page_token" };
const VENDING: &str = "request storage credentials, which needs EXTERNAL USE SCHEMA and external data access";

pub(super) struct Unity {
    pub rest: Rest,
    pub vends: bool,
    url: String,
}

#[derive(Deserialize)]
struct Schema {
    name: String,
}

#[derive(Deserialize)]
pub(super) struct Table {
    pub name: String,
    pub table_id: Option<String>,
    table_type: Option<String>,
    data_source_format: Option<String>,
    storage_location: Option<String>,
    row_filter: Option<Value>,
    columns: Option<Vec<Column>>,
    #[serde(default)]
    properties: Value,
}

#[derive(Deserialize)]
struct Column {
    mask: Option<Value>,
}

impl Table {
    pub(super) fn is_view(&self) -> bool {
        self.table_type.as_ref().is_some_and(|kind| kind.ends_with("VIEW"))
    }

    /// The second name is that of the feature's preview.
    pub(super) fn is_catalog_managed(&self) -> bool {
        ["delta.feature.catalogManaged", "delta.feature.catalogOwned-preview"]
            .into_iter()
            .any(|feature| self.properties[feature] == "supported")
    }

    /// Where its Delta log is, or why its files do not have the rows that Databricks shows.
    pub(super) fn location(&self) -> Result<&str, String> {
        let kind = self.table_type.as_deref().unwrap_or("unknown");
        if !kind.starts_with("MANAGED") && !kind.starts_with("EXTERNAL") {
            return Err(format!("its type is {kind}; only managed and external tables can be read"));
        }
        let format = self.data_source_format.as_deref().unwrap_or("unknown");
        if format != "DELTA" {
            return Err(format!("its format is {format}; only Delta tables can be read"));
        }
        if self.row_filter.is_some() || self.columns.iter().flatten().any(|column| column.mask.is_some()) {
            return Err("it has a row filter or a column mask, which reading its files would bypass".to_owned());
        }
        self.storage_location.as_deref().ok_or_else(|| "the catalog does not tell its location".to_owned())
    }
}

impl Unity {
    pub(super) fn new(remote: &Remote) -> Result<Self> {
        let Workspace { url, is_loopback, token, client, vends, timeout } = Workspace::resolve(remote)?;
        let mut rest =
            Rest::new(timeout, is_loopback, "`databricks_token` or `databricks_client_secret`, and the grants")?;
        match client {
            Some((id, secret)) => {
                let request = rest.client.post(format!("{url}/oidc/v1/token")).basic_auth(id, Some(secret));
                let request = request.form(&[("grant_type", "client_credentials"), ("scope", "all-apis")]);
                rest.log_in_with(request)?;
            }
            None => rest.token = token,
        }
        Ok(Self { rest, vends, url })
    }

    pub(super) async fn table(&self, full_name: &str) -> Result<Table> {
        let request = self.rest.client.get(self.path("2.1", &format!("tables/{}", segment(full_name))));
        self.rest.json(request).await.map_err(|error| error.context(&format!("look up {full_name}")))
    }

    pub(super) async fn schemas(&self, catalog: &str) -> Result<Vec<String>> {
        let query = [("catalog_name", catalog), ("max_results", "0")];
        let schemas: Vec<Schema> = self.rest.list(&self.path("2.1", "schemas"), &query, "schemas", &PAGING).await?;
        Ok(schemas.into_iter().map(|schema| schema.name).filter(|name| name != "information_schema").collect())
    }

    pub(super) async fn tables(&self, catalog: &str, schema: &str) -> Result<Vec<Table>> {
        let query = [("catalog_name", catalog), ("schema_name", schema), ("max_results", "0")];
        self.rest.list(&self.path("2.1", "tables"), &query, "tables", &PAGING).await
    }

    pub(super) async fn grant(&self, table_id: &str) -> Result<Grant> {
        let request = |version: &str| {
            let request = self.rest.client.post(self.path(version, "temporary-table-credentials"));
            let body = json!({ "table_id": table_id, "operation": "READ" });
            request.header("content-type", "application/json").body(body.to_string())
        };
        // Databricks documents the first version, and the open-source server the second.
        let response = match self.rest.json::<Value>(request("2.0")).await {
            Err(error) if error.kind == ErrorKind::NotFound => self.rest.json(request("2.1")).await,
            response => response,
        };
        let response = response.map_err(|error| error.context(VENDING))?;
        let (credential, expires_ms) =
            (credential(&response).ok_or_else(no_credentials)?, response["expiration_time"].as_u64());
        Ok(Grant { credential, expires_ms, region: None, endpoint: None })
    }

    /// The newest commits of a table that the catalog manages.
    pub(super) async fn ratified(&self, full_name: &str, table_id: &str) -> Result<Ratified> {
        let doing = "ask the catalog's Delta API for the commits of a table with catalogManaged";
        let request = self.rest.client.get(self.delta_path(full_name));
        let response: Value = self.rest.json(request).await.map_err(|error| error.context(doing))?;
        if response["metadata"]["table-uuid"].as_str().is_some_and(|id| id != table_id) {
            return Err(Error::unavailable("the table was replaced while it was opened"));
        }
        Ratified::deserialize(&response).map_err(|_| Error::invalid("the response lacks them").context(doing))
    }

    /// As [`grant`](Self::grant), for such a table.
    pub(super) async fn managed_grant(&self, full_name: &str, location: &str) -> Result<Grant> {
        let request = self.rest.client.get(format!("{}/credentials?operation=READ", self.delta_path(full_name)));
        let response: Value = self.rest.json(request).await.map_err(|error| error.context(VENDING))?;
        grant_for(&response, location).ok_or_else(no_credentials)
    }

    fn delta_path(&self, full_name: &str) -> String {
        let parts = ["catalogs", "schemas", "tables"].into_iter().zip(full_name.split('.'));
        let parts: Vec<String> = parts.map(|(level, name)| format!("{level}/{}", segment(name))).collect();
        self.path("2.1", &format!("delta/v1/{}", parts.join("/")))
    }

    fn path(&self, version: &str, path: &str) -> String {
        format!("{}/api/{version}/unity-catalog/{path}", self.url)
    }
}

fn no_credentials() -> Error {
    Error::invalid("the catalog gives no credentials for S3, Azure or GCS: state them in `params`")
}

/// Of the Delta API's credentials, that with the longest prefix of `location`.
fn grant_for(response: &Value, location: &str) -> Option<Grant> {
    let directory = format!("{location}/");
    let covering = response["storage-credentials"].as_array()?.iter().filter_map(|entry| {
        let prefix = entry["prefix"].as_str()?;
        directory.starts_with(prefix).then_some((prefix.len(), entry))
    });
    let (_, entry) = covering.max_by_key(|(length, _)| *length)?;
    let text = |name: &str| entry["config"][name].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    let credential = match text("s3.access-key-id").zip(text("s3.secret-access-key")) {
        Some((key_id, secret_key)) => Credential::Aws { key_id, secret_key, token: text("s3.session-token") },
        None => {
            text("azure.sas-token").map(Credential::Signature).or(text("gcs.oauth-token").map(Credential::Bearer))?
        }
    };
    Some(Grant { credential, expires_ms: entry["expiration-time-ms"].as_u64(), region: None, endpoint: None })
}

fn credential(response: &Value) -> Option<Credential> {
    let text =
        |group: &str, name: &str| response[group][name].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    let aws = |name: &str| text("aws_temp_credentials", name);
    if let Some((key_id, secret_key)) = aws("access_key_id").zip(aws("secret_access_key")) {
        return Some(Credential::Aws { key_id, secret_key, token: aws("session_token") });
    }
    let bearer = text("gcp_oauth_token", "oauth_token").or_else(|| text("azure_aad", "aad_token"));
    text("azure_user_delegation_sas", "sas_token").map(Credential::Signature).or(bearer.map(Credential::Bearer))
}
