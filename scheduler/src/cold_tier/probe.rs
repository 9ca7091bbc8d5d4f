//! Tries the store of a cold tier before a table gets it, so that a wrong bucket, endpoint or key fails the statement.
use std::{collections::BTreeMap, time::Duration};

use ancho_control::state::{ClusterState, Table};
use ancho_core::{
    cold_tier::{ColdLocation, ColdSettings, PROBES_FOLDER},
    error::{Error, Result},
    snapshot::SnapshotStore,
    table_options::TableOptions,
};
use bytes::Bytes;
use tokio::time::timeout;
use uuid::Uuid;

const TIMEOUT: Duration = Duration::from_secs(10);
const CONTENT: &[u8] = b"ancho\n";

/// Puts, gets, lists and deletes an object. A store that a table uses already is not asked, so that its outage fails no
/// refresh and no unrelated change.
pub(crate) async fn check_store(state: &ClusterState, params: &BTreeMap<String, String>) -> Result<()> {
    let Some(location) = location_of(params) else { return Ok(()) };
    let is_in_use = state.cold_tiers().any(|(id, known)| known.location == location && state.tables.contains_key(&id));
    if is_in_use {
        return Ok(());
    }
    let named = |error: Error| error.context("the store of the cold tier cannot be used");
    let store = location.open().map_err(named)?;
    timeout(TIMEOUT, exercise(&store)).await.unwrap_or_else(|_| Err(late(&store))).map_err(named)
}

/// Refuses settings that lead a table to a store without its cold files.
pub(crate) async fn check_same_store(
    state: &ClusterState,
    table: &Table,
    params: &BTreeMap<String, String>,
) -> Result<()> {
    let (Some(old), Some(new)) = (location_of(&table.params), location_of(params)) else { return Ok(()) };
    let folders = state.cold_folders(table.id);
    if old == new || has_objects(&new, &folders).await? {
        return Ok(());
    }
    // The old settings may not work any more, which is a reason to change them.
    if has_objects(&old, &folders).await.unwrap_or(false) {
        return Err(Error::invalid(format!(
            "the store that these options name does not have the cold files of table {}; copy them there first",
            table.name
        )));
    }
    Ok(())
}

/// Options that are wrong in themselves are refused elsewhere.
fn location_of(params: &BTreeMap<String, String>) -> Option<ColdLocation> {
    let options = TableOptions::parse(params);
    let settings = ColdSettings::of(&options).ok()??;
    (!options.in_memory).then_some(settings.location)
}

async fn exercise(store: &SnapshotStore) -> Result<()> {
    let key = format!("{PROBES_FOLDER}/{}", Uuid::new_v4());
    store.write(&key, Bytes::from_static(CONTENT)).await?;
    let (read, listed) = (store.read(&key).await, store.list(PROBES_FOLDER).await);
    let removed = store.remove(&key).await;
    if read? != CONTENT || !listed?.iter().any(|object| object.key == key) {
        return Err(Error::invalid(format!("{}: the store does not return what was written to it", store.place())));
    }
    removed
}

async fn has_objects(location: &ColdLocation, folders: &[String]) -> Result<bool> {
    let store = location.open()?;
    for folder in folders {
        if !timeout(TIMEOUT, store.list(folder)).await.map_err(|_| late(&store))??.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn late(store: &SnapshotStore) -> Error {
    Error::unavailable(format!("{}: no answer within {TIMEOUT:?}; check the endpoint", store.place()))
}
