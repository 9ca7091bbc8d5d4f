//! Opens snapshots and former versions for the planner.
use std::sync::Arc;

use ancho_common::{
    clock::now_ms,
    error::{Error, Result},
    ids::TableId,
    notice::Notices,
};
use ancho_control::state::{ClusterState, Table, undo::Point};
use ancho_planner::catalog::past::{Lookup, Past, PastOpener, PastTables};
use chrono::DateTime;
use futures::future::BoxFuture;
use uuid::Uuid;

use super::{contents::Contents, filed, history::table_at};

/// The extension for a session that reads `state`.
pub(crate) fn tables(state: &Arc<ClusterState>, notices: &Notices) -> Arc<PastTables> {
    Arc::new(PastTables::new(Box::new(Opener(notices.clone())), Arc::clone(state)))
}

/// The ID of a snapshot.
///
/// # Errors
/// `Invalid` for what is none.
pub(crate) fn snapshot_id(text: &str) -> Result<Uuid> {
    Uuid::parse_str(text)
        .map_err(|_| Error::invalid(format!("{text:?} is no id of a snapshot; system.snapshots lists those that are")))
}

#[derive(Debug)]
struct Opener(Notices);

impl PastOpener for Opener {
    fn open<'a>(&'a self, state: &'a ClusterState, lookup: &'a Lookup) -> BoxFuture<'a, Result<Past>> {
        match lookup {
            Lookup::History(table, point) => Box::pin(self.history(state, *table, *point)),
            Lookup::Snapshot(name, id) => Box::pin(async move {
                let Contents { set, rows, .. } = filed::open(state, name, snapshot_id(id)?).await?;
                let table = state.live_or_dropped(TableId(set.table_id)).filter(|_| set.cluster_id == state.cluster_id);
                Ok(Past { rows, version: set.table_version, table: table.cloned(), snapshot: Some(Arc::new(set)) })
            }),
        }
    }
}

impl Opener {
    async fn history(&self, state: &ClusterState, id: TableId, point: Point) -> Result<Past> {
        let table = state.live_or_dropped(id).ok_or_else(|| Error::internal("the history of an unknown table"))?;
        // Messages call a former layout by the name of its table.
        let owner = table.layout_owner().and_then(|owner| state.live_or_dropped(owner));
        let renamed = owner.map(|owner| Arc::new(Table { name: owner.name.clone(), ..Table::clone(table) }));
        let table = renamed.as_ref().unwrap_or(table);
        let found = table_at(state, table, point, now_ms()).await?;
        let version = found.stamp.version;
        if !found.is_exact {
            let at =
                i64::try_from(found.stamp.at_ms).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default();
            self.0.add(format!(
                "table {} is read at version {version}, committed at {at}: the last in its journal before that time",
                table.name
            ));
        }
        let rows = Arc::new(found.rows(&state.cluster_id, table));
        Ok(Past { rows, version, table: Some(Arc::clone(table)), snapshot: None })
    }
}
