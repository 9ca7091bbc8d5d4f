//! Finds the snapshots that a name stands for. Each is filed under the name that its table had when it was taken.
use std::sync::Arc;

use ancho_control::state::{
    Access, ClusterState, PublishedSnapshot, TableName, locations::listed_in, lookup::existing,
};
use ancho_core::{
    error::Result,
    ids::TableId,
    partition::PartitionSpec,
    snapshot::{Head, HeadEntry, SnapshotLocation, names},
};
use uuid::Uuid;

use super::contents::{Contents, head_of};

/// A folder that may have such snapshots.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Folder {
    pub(crate) location: SnapshotLocation,
    pub(crate) path: String,
    /// Under another name, only this table's snapshots count.
    only: Option<TableId>,
}

impl Folder {
    /// Its snapshots that count, oldest first.
    pub(crate) async fn entries(&self) -> Result<Vec<HeadEntry>> {
        let head = head_of(&self.location.open()?, &self.path).await?;
        let mut entries = head.map(|head| head.snapshots).unwrap_or_default();
        entries.retain(|entry| self.only.is_none_or(|table| table.0 == entry.table_id));
        Ok(entries)
    }
}

/// Those of the table that has the name, its present one first, and of the dropped ones that had it.
pub(crate) fn folders(state: &ClusterState, name: &TableName) -> Vec<Folder> {
    let own = names::dataset_folder(&name.to_string());
    let mut found = Vec::new();
    let mut add = |location: &SnapshotLocation, path: &str, table: TableId| {
        let folder = Folder { location: location.clone(), path: path.to_owned(), only: (path != own).then_some(table) };
        if !found.contains(&folder) {
            found.push(folder);
        }
    };
    let live = state.table(name);
    if let Some(location) = live.map_or_else(|| state.snapshots.location.clone(), |t| listed_in(state, t).ok()) {
        add(&location, &own, TableId::default());
    }
    let published: Option<(TableId, &Vec<Arc<PublishedSnapshot>>)> =
        live.and_then(|table| Some((table.id, state.snapshots.published.get(&table.id)?)));
    let dropped = state.dropped_as(name).into_iter().map(|dropped| (dropped.table.id, &dropped.snapshots));
    for (table, snapshots) in published.into_iter().chain(dropped) {
        snapshots.iter().for_each(|snapshot| add(&snapshot.location, &snapshot.folder, table));
    }
    for (table, left) in state.snapshots.dropped.iter().filter(|(_, left)| left.folder == own) {
        add(&left.location, &left.folder, *table);
    }
    found
}

/// Checks that a listed snapshot is of the table that has the name, or of a former one whose rows the user may have.
///
/// # Errors
/// `PermissionDenied`.
pub(crate) fn check_entry(
    (state, access): (&ClusterState, &Access),
    name: &TableName,
    head: Option<&Head>,
    entry: &HeadEntry,
) -> Result<()> {
    let id = head.is_none_or(|head| head.cluster_id == state.cluster_id).then_some(TableId(entry.table_id));
    if state.table(name).is_some_and(|table| Some(table.id) == id) {
        return Ok(());
    }
    state.check_former_table(access, name, id)
}

/// Opens a snapshot of a name.
///
/// # Errors
/// `NotFound`; `Invalid` if the table has no location; as [`Contents::open`].
pub(super) async fn open(state: &ClusterState, name: &TableName, id: Uuid) -> Result<Contents> {
    open_with_layout(state, name, id).await.map(|(_, contents, _)| contents)
}

/// Also returns where it is, and how its rows are partitioned if it says so.
pub(crate) async fn open_with_layout(
    state: &ClusterState,
    name: &TableName,
    id: Uuid,
) -> Result<(Folder, Contents, Option<PartitionSpec>)> {
    let folders = folders(state, name);
    if folders.is_empty() {
        listed_in(state, &*existing(state, name)?)?;
    }
    for folder in folders {
        let entry = folder.entries().await?.into_iter().find(|entry| entry.id == id);
        if let Some(entry) = entry {
            let store = folder.location.open()?;
            let (contents, layout) = Contents::open_with_layout(&folder.location, &store, &folder.path, &entry).await?;
            return Ok((folder, contents, layout));
        }
    }
    Err(Head::new(&name.to_string(), "").unknown(id))
}
