//! The state of datasets, and refreshes on request.
use ancho_common::{
    error::{Error, Result},
    spec::DatasetSpec,
};
use ancho_control::state::{
    ClusterState, TableName,
    lookup::{awaited, existing},
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::read;
use crate::{
    context::QueryEngine,
    datasets::{apply::Applier, note, standing},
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
    let done = Applier::new(engine).dataset(&DatasetSpec { keeps_columns: true, ..spec }, true).await;
    note(engine.node(), &name.table, done.as_ref().err()).await;
    done
}
