//! Opens snapshots and former versions for the planner, and finds the files of a former version.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Table, undo::Point};
use ancho_core::{
    clock::now_ms,
    error::{Error, ErrorKind, Result},
    ids::TableId,
};
use ancho_exec::plan::difference_call::StoredPart;
use ancho_planner::catalog::past::{Lookup, Past, PastOpener, PastTables};
use arrow::datatypes::SchemaRef;
use futures::future::BoxFuture;
use uuid::Uuid;

use super::{contents::Contents, filed, history::table_at};

/// The extension for a session that reads `state`.
pub(crate) fn tables(state: &Arc<ClusterState>) -> Arc<PastTables> {
    Arc::new(PastTables::new(Box::new(Opener), Arc::clone(state)))
}

/// The ID of a snapshot.
///
/// # Errors
/// `Invalid` for what is none.
pub(crate) fn snapshot_id(text: &str) -> Result<Uuid> {
    Uuid::parse_str(text)
        .map_err(|_| Error::invalid(format!("{text:?} is no id of a snapshot; system.snapshots lists those that are")))
}

/// A former version as the journals of its table have it.
pub(crate) struct Journaled {
    /// The table, or the former layout of it, that has these partitions.
    pub(crate) layout: Arc<Table>,
    pub(crate) schema: SchemaRef,
    pub(crate) parts: Vec<StoredPart>,
}

/// `None` if the journals do not have this version, or cannot be read now; the executors may still keep it.
pub(crate) async fn journaled(state: &ClusterState, table: &Table, version: u64) -> Result<Option<Journaled>> {
    let point = Point::Version(version);
    let owner = state.layout_at(table, point)?.map_or(table, |(former, _)| former.as_ref());
    let Some(layout) = state.stored_table(owner.id).filter(|_| state.keeps_history(table)) else { return Ok(None) };
    let found = match table_at(state, owner, point, now_ms()).await {
        Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Unavailable | ErrorKind::Corrupt) => {
            tracing::debug!(table = %table.name, version, %error, "the files of a former version are not at hand");
            return Ok(None);
        }
        found => found?,
    };
    let parts = found.files(&state.cluster_id, layout);
    Ok(parts.map(|parts| Journaled { layout: Arc::clone(layout), schema: found.schema, parts }))
}

#[derive(Debug)]
struct Opener;

impl PastOpener for Opener {
    fn open<'a>(&'a self, state: &'a ClusterState, lookup: &'a Lookup) -> BoxFuture<'a, Result<Past>> {
        match lookup {
            Lookup::History(table, point) => Box::pin(Self::history(state, *table, *point)),
            Lookup::Snapshot(name, id) => Box::pin(async move {
                let Contents { set, rows, .. } = filed::open(state, name, snapshot_id(id)?).await?;
                let table = state.live_or_dropped(TableId(set.table_id)).filter(|_| set.cluster_id == state.cluster_id);
                Ok(Past { rows, version: set.table_version, table: table.cloned(), snapshot: Some(Arc::new(set)) })
            }),
        }
    }
}

impl Opener {
    async fn history(state: &ClusterState, id: TableId, point: Point) -> Result<Past> {
        let table = state.live_or_dropped(id).ok_or_else(|| Error::internal("the history of an unknown table"))?;
        // Messages call a former layout by the name of its table.
        let owner = table.layout_owner().and_then(|owner| state.live_or_dropped(owner));
        let renamed = owner.map(|owner| Arc::new(Table { name: owner.name.clone(), ..Table::clone(table) }));
        let table = renamed.as_ref().unwrap_or(table);
        let found = table_at(state, table, point, now_ms()).await?;
        let version = found.stamp.version;
        let rows = Arc::new(found.rows(&state.cluster_id, table));
        Ok(Past { rows, version, table: Some(Arc::clone(table)), snapshot: None })
    }
}
