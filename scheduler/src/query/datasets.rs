//! Datasets after they were applied: how each stands, and loads that are asked for or become necessary.
use ancho_common::{
    error::{Error, ErrorKind, Result},
    spec::DatasetSpec,
};
use arrow::temporal_conversions::timestamp_ms_to_datetime;
use futures::future::BoxFuture;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    apply::Applier,
    assigner::propose,
    engine::{QueryEngine, existing},
    members::read,
};
use crate::{
    planner::table::awaited,
    raft::RaftNode,
    sessions::unserved,
    state::{ClusterState, Command, Table, TableName},
};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Refresh {
    table: String,
}

/// Every table, and every dataset that is none yet: whether it is `ready` for queries, and what is wrong with it.
pub(super) fn list(state: &ClusterState) -> Value {
    let waiting = state.awaited.keys().map(TableName::public).filter_map(|name| {
        let dataset = state.awaited(&name)?;
        let why = state.troubles.get(&name.table).cloned().unwrap_or_else(|| awaited(&name, dataset).message);
        Some(json!({
            "name": name.table, "from": dataset.from, "ready": false, "status": "Error",
            "error_message": format!("Not served: {why}"),
        }))
    });
    state
        .listed()
        .filter(|table| !table.name.is_pinned_copy())
        .map(|table| standing(state, table))
        .chain(waiting)
        .collect()
}

fn standing(state: &ClusterState, table: &Table) -> Value {
    let shown = state.pinned_copy(table).map_or(table, AsRef::as_ref);
    let lacking = shown.partitions.values().find(|p| p.version > 0 && state.serving_owner(p).is_none());
    let error = lacking.map(|partition| format!("Not served: {}", unserved(state, shown, partition).message));
    let error = error.or_else(|| state.troubles.get(&table.name.to_string()).cloned());
    let status = match (&error, table.load) {
        (Some(_), _) => "Error",
        (None, Some(_)) => "Initializing",
        (None, None) => "Ready",
    };
    let dataset = table.dataset.as_ref();
    let refreshed = dataset.and_then(|dataset| timestamp_ms_to_datetime(dataset.refreshed_at_ms?.try_into().ok()?));
    json!({
        "name": table.name.to_string(),
        "from": dataset.map(|dataset| &dataset.from),
        "ready": lacking.is_none() && table.load.is_none(),
        "status": status,
        "error_message": error,
        "last_refresh": refreshed.map(|at| at.and_utc().to_rfc3339()),
    })
}

/// Loads a dataset from its source now, as it was applied; one that shows what is published looks for a newer snapshot.
///
/// # Errors
/// `NotFound`; `Invalid` for a table that is no dataset; those of the load, after which it has the rows that it had.
pub(super) async fn refresh(engine: &QueryEngine, body: &[u8]) -> Result<Value> {
    let name = TableName::public(read::<Refresh>("refresh", body)?.table);
    let state = engine.node().linearizable().await?;
    let spec = match state.awaited(&name) {
        Some(dataset) => {
            DatasetSpec::from_definition(&dataset.definition).map_err(|e| Error::internal(e.to_string()))?
        }
        None => {
            let sourceless = || {
                Error::invalid(format!("table {name} was made by CREATE TABLE, and has no source to be refreshed from"))
            };
            existing(&state, &name)?.dataset.as_ref().ok_or_else(sourceless)?.spec()?
        }
    };
    // Other columns are for whoever applies the spec to decide on.
    let done =
        Applier::new(engine).dataset(&DatasetSpec { keeps_columns: true, ..spec }, true).await.and_then(|done| {
            match done["action"] == "blocked" {
                true => Err(Error::invalid(format!(
                    "the columns of the source of {name} have changed; apply the dataset again to take them"
                ))),
                false => Ok(done),
            }
        });
    note(engine.node(), &name.table, done.as_ref().err()).await;
    done
}

/// Makes a dataset anew that has lost a partition.
pub(crate) fn reloaded<'a>(engine: &'a QueryEngine, lost: &'a Table) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move { Applier::new(engine).reload(lost).await })
}

/// Lets all schedulers know how the latest load of a dataset ended. That another load came between says nothing.
pub(crate) async fn note(node: &RaftNode, dataset: &str, failure: Option<&Error>) {
    let (state, name, trouble) =
        (node.state(), TableName::of_dataset(dataset), failure.map(|error| error.message.clone()));
    let news = state.is_dataset(&name) && state.troubles.get(dataset) != trouble.as_ref();
    if news
        && failure.is_none_or(|error| error.kind != ErrorKind::Conflict)
        && let Err(error) = propose(node, Command::NoteTrouble { name, trouble }).await
    {
        tracing::debug!(dataset, %error, "how a load ended could not be noted");
    }
}
