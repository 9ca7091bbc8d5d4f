//! The actions that list catalogs, follow a database or a topic by its URL, and stop following it.
mod password;
mod topic;
mod url;

use std::{collections::BTreeMap, time::Duration};

use ancho_control::state::{
    ClusterState,
    source_catalogs::{SourceCatalog, SourceCatalogChange},
};
use ancho_core::{
    error::{Error, Result},
    spec::{CatalogSpec, ClusterSpec},
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use self::{password::Password, url::DatabaseUrl};
use super::read;
use crate::{
    context::StatementContext,
    datasets::{
        catalogs::{Plan, admit, change, inspect},
        streams::{server_warnings, triggers_notice},
    },
};

/// How long a stop waits for the source to release the next table.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Follow {
    /// Its URL. The audit log would record a field named `url`.
    database: String,
    name: Option<String>,
    schema: Option<String>,
    include: Vec<String>,
    exclude: Vec<String>,
    params: BTreeMap<String, String>,
    check: bool,
    /// Of a topic: names and SQL types.
    columns: Vec<(String, String)>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Unfollow {
    /// Or the URL that it was followed by.
    name: String,
    #[serde(default)]
    drop: bool,
}

pub(super) async fn list(engine: &StatementContext) -> Result<Value> {
    let state = engine.node().linearizable().await?;
    state.source_catalogs().values().map(|catalog| describe(&state, catalog)).collect()
}

fn describe(state: &ClusterState, catalog: &SourceCatalog) -> Result<Value> {
    let tables = catalog.table_statuses(state).into_iter().map(|table| {
        json!({
            "source_table": table.entry.source, "name": table.entry.dataset, "status": table.status,
            "refresh_mode": table.refresh_mode, "rows": table.rows, "problem": table.problem,
            "remedy": table.entry.remedy, "warnings": table.entry.warnings,
        })
    });
    let (spec, tables) = (&catalog.spec, Vec::from_iter(tables));
    let from = spec.template()?.source.from.to_string();
    Ok(json!({
        "name": spec.name, "from": from.trim_end_matches(':'), "description": spec.description,
        "status": catalog.status(), "error_message": catalog.error, "tables": tables,
    }))
}

/// Checks the source, and stores its catalog unless there are `obstacles`. It does not wait for the copies.
pub(super) async fn follow(engine: &StatementContext, body: &[u8]) -> Result<Value> {
    let asked: Follow = read("follow", body)?;
    let url = DatabaseUrl::parse(&asked.database)?;
    if url.is_topic() {
        return Box::pin(topic::follow(engine, &asked, &url)).await;
    }
    if !asked.columns.is_empty() {
        return Err(Error::invalid("only the columns of a topic can be declared"));
    }
    // A wrong password must not replace the one in use, so it has another name until it has worked.
    let password = url.literal_password().map(Password::on_trial).transpose()?;
    let trial = asked.spec(&url, password.as_ref().map(Password::reference).as_deref())?;
    admit(engine, std::slice::from_ref(&trial)).await?;
    let former = engine.node().state().source_catalogs().get(&trial.name).cloned();
    if former.is_some_and(|former| former.spec.description != trial.description) {
        return Err(Error::already_exists(format!(
            "catalog {} is of another database, or comes from a spec; choose another name with --name",
            trial.name
        )));
    }
    let (findings, plan) = Box::pin(inspect(engine.node(), &trial, &Plan::default())).await?;
    let notice = triggers_notice(&engine.node().state(), &[], std::slice::from_ref(&trial));
    let obstacles = findings.obstacles;
    let warnings = match findings.warnings {
        Some(warnings) => warnings,
        None => Box::pin(server_warnings(&[], std::slice::from_ref(&trial))).await,
    };
    if obstacles.is_empty() && !asked.check {
        let reference = password.map(|password| password.keep(&url.account())).transpose()?;
        let spec = asked.spec(&url, reference.as_deref())?;
        change(engine.node(), SourceCatalogChange::Apply(spec)).await?;
    }
    let obstacles = Vec::from_iter(obstacles.iter().map(|it| json!({ "problem": it.problem, "remedy": it.remedy })));
    let tables = plan.tables.values().map(|table| {
        json!({ "source_table": table.source, "name": table.dataset, "problem": table.problem, "remedy": table.remedy })
    });
    Ok(json!({
        "name": trial.name, "notice": notice, "warnings": warnings, "obstacles": obstacles,
        "tables": Vec::from_iter(tables),
    }))
}

impl Follow {
    fn spec(&self, url: &DatabaseUrl<'_>, password: Option<&str>) -> Result<CatalogSpec> {
        let mut params = url.params(password);
        params.extend(self.params.clone());
        let name = self.name.clone().unwrap_or_else(|| url.catalog_name());
        let document = json!({ "catalogs": [{
            "from": url.connector, "name": name, "description": url.location(), "schema": self.schema,
            "include": self.include, "exclude": self.exclude, "params": params,
            "acceleration": { "refresh_mode": "changes" },
        }] });
        let mut document = ClusterSpec::parse(&document.to_string()).map_err(|problems| {
            let lines = problems.iter().map(|problem| problem.to_string().replacen("catalogs[0].", "", 1));
            Error::invalid(Vec::from_iter(lines).join("; "))
        })?;
        document.catalogs.pop().ok_or_else(|| Error::internal("the spec has no catalog"))
    }
}

/// Stops or drops a catalog, and waits until the source has released its tables.
pub(super) async fn unfollow(engine: &StatementContext, body: &[u8]) -> Result<Value> {
    let Unfollow { mut name, drop } = read("unfollow", body)?;
    let (node, state) = (engine.node(), engine.node().linearizable().await?);
    if let Some(spec) = topic::find(&state, &name)? {
        return Box::pin(topic::unfollow(engine, spec, drop)).await;
    }
    if name.contains("://") {
        let location = DatabaseUrl::parse(&name)?.location();
        let found = state.source_catalogs().values().filter(|it| it.spec.description.as_ref() == Some(&location));
        name = match Vec::from_iter(found).as_slice() {
            [only] => only.spec.name.clone(),
            _ => return Err(Error::not_found(format!("no single catalog follows {location}; give its name"))),
        };
    }
    let datasets = state.datasets_of_catalog(&name);
    let order = match drop {
        true => SourceCatalogChange::Drop { name: name.clone() },
        false => SourceCatalogChange::Stop { name: name.clone() },
    };
    change(node, order).await?;
    let held =
        |state: &ClusterState| state.subscriptions().values().filter(|it| datasets.contains_key(&it.dataset)).count();
    let (mut states, mut left) = (node.watch(), held(&node.state()));
    while left > 0
        && timeout(RELEASE_TIMEOUT, states.wait_for(|now| held(now) < left)).await.is_ok_and(|seen| seen.is_ok())
    {
        left = held(&node.state());
    }
    Ok(json!({ "name": name, "tables": datasets.len(), "released": left == 0 }))
}
