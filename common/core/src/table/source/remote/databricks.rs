//! The parameters of a `databricks:` source: a Delta table that Unity Catalog names.
use std::time::Duration;

use super::{
    Declaration, Problem, Remote, lake,
    rules::{self, Rule},
};
use crate::{
    runtime::error::{Error, Result},
    table::source::secret::lookup,
};

const ENDPOINT: &str = "databricks_endpoint";
const TOKEN: &str = "databricks_token";
const CLIENT_ID: &str = "databricks_client_id";
const CLIENT_SECRET: &str = "databricks_client_secret";
const VENDING: &str = "databricks_credential_vending";

pub(super) const DECLARATION: Declaration = Declaration {
    modes: &["full", "append", "disabled"],
    is_database: true,
    problems,
    is_ignored,
    local_paths: lake::credential_files,
};

/// How Unity Catalog is reached, with the secrets resolved.
pub struct Workspace {
    /// Without a slash at the end.
    pub url: String,
    pub is_loopback: bool,
    pub token: Option<String>,
    /// The ID and the secret of a service principal.
    pub client: Option<(String, String)>,
    /// Whether the catalog gives the credentials of the store.
    pub vends: bool,
    pub timeout: Duration,
}

impl Workspace {
    /// The credentials of the environment go only to the workspace of the environment.
    pub fn resolve(remote: &Remote) -> Result<Self> {
        let is_stated = [ENDPOINT, TOKEN, CLIENT_ID].iter().any(|key| remote.params.contains_key(*key));
        let credential = |key: &str| if is_stated { rules::text(remote, key) } else { Ok(lookup(&key.to_uppercase())) };
        let Some(endpoint) = rules::text(remote, ENDPOINT)?.or_else(|| lookup("DATABRICKS_HOST")) else {
            return Err(Error::invalid(
                "no workspace is named: set `databricks_endpoint`, or DATABRICKS_HOST on all nodes",
            ));
        };
        let url = rules::endpoint(&endpoint)?;
        Ok(Self {
            url: url.as_str().trim_end_matches('/').to_owned(),
            is_loopback: rules::is_loopback(&url),
            token: credential(TOKEN)?,
            client: credential(CLIENT_ID)?.zip(credential(CLIENT_SECRET)?),
            vends: rules::text(remote, VENDING)?.map_or(!lake::states_credentials(remote), |value| value == "enabled"),
            timeout: lake::timeout(remote),
        })
    }
}

/// `catalog.schema.table`, with Databricks' defaults for the parts that are left out. No part can contain a period.
pub fn full_name(remote: &Remote) -> Result<String> {
    let parts: Vec<&str> = remote.target().split('.').map(|part| part.trim_matches(['"', '`'])).collect();
    let is_valid = |part: &&str| !part.is_empty() && !part.contains(|c: char| c.is_control() || matches!(c, ' ' | '/'));
    if parts.len() > 3 || !parts.iter().all(is_valid) {
        return Err(Error::invalid("name a table, as in databricks:catalog.schema.table"));
    }
    Ok(["main", "default"].into_iter().take(3 - parts.len()).chain(parts).collect::<Vec<_>>().join("."))
}

/// No Databricks compute is used.
fn is_ignored(key: &str) -> bool {
    ["databricks_cluster_id", "databricks_sql_warehouse_id", "databricks_use_ssl"].contains(&key)
}

fn rule(key: &str) -> Option<Rule> {
    Some(match key {
        "mode" => Rule::OneOf(&["delta_lake"]),
        ENDPOINT => Rule::Endpoint,
        TOKEN | CLIENT_SECRET => Rule::Secret,
        VENDING => Rule::OneOf(&["enabled", "disabled"]),
        _ if key == CLIENT_ID || is_ignored(key) => Rule::Text,
        _ => return None,
    })
}

fn problems(remote: &Remote) -> Vec<Problem> {
    let (own, of_store) = remote.params.clone().into_iter().partition(|(key, _)| rule(key).is_some());
    let mut problems = rules::problems(&Remote { params: own, ..remote.clone() }, rule);
    problems.extend(lake::problems(&Remote { params: of_store, ..remote.clone() }));
    problems.extend(rules::needs(remote, CLIENT_ID, CLIENT_SECRET));
    problems.extend(rules::needs(remote, CLIENT_SECRET, CLIENT_ID));
    problems.extend(rules::excludes(remote, TOKEN, CLIENT_ID));
    problems.extend(full_name(remote).err().map(|error| Problem { param: None, message: error.message }));
    problems
}
