//! `RESTORE TABLE … FROM SNAPSHOT … AS` copies the snapshot's files, unless the new table has to look at the rows.
use std::sync::Arc;

use ancho_common::{
    error::{ErrorKind, Result},
    ids::TableId,
    partition::PartitionSpec,
    release::ClusterVersion,
    snapshot::SnapshotSet,
    table_options::{TableOptions, cold::is_of_cold_tier},
};
use ancho_control::state::{ClusterState, NewTable, TableName};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::past::Past;

use crate::{
    context::StatementContext,
    snapshot::filed::{self, Folder},
    write::{
        WriteKind,
        difference::{SnapshotFiles, with_layout},
        load::given_up,
    },
};

/// A snapshot whose files suit a new table.
pub(super) struct CopiedSnapshot {
    folder: Folder,
    set: SnapshotSet,
    layout: PartitionSpec,
}

impl CopiedSnapshot {
    /// Of the former rows of table `name`, if they are a snapshot that suits `new`.
    pub(super) async fn find(
        state: &ClusterState,
        name: &TableName,
        past: &Past,
        new: &NewTable,
    ) -> Result<Option<Self>> {
        let Some(set) = past.snapshot.as_ref().filter(|set| suits(set, past, new)) else { return Ok(None) };
        if state.cluster_version() < ClusterVersion::V4 {
            return Ok(None);
        }
        let (folder, contents, layout) = filed::open_with_layout(state, name, set.id).await?;
        let layout = layout.filter(|layout| {
            layout.declared() == new.partition_spec.declared() && layout.hash_version == new.partition_spec.hash_version
        });
        Ok(layout.map(|layout| Self { folder, set: contents.set, layout }))
    }

    /// The new table with the snapshot's partitions.
    pub(super) fn lay_out(&self, new: NewTable) -> Result<NewTable> {
        with_layout(new, &self.layout)
    }

    /// Fills the new table, and returns the number of rows. `None` if the files were written with other columns.
    pub(super) async fn fill(&self, engine: &StatementContext, id: TableId, caller: &Caller) -> Result<Option<u64>> {
        let (location, folder) = (&self.folder.location, self.folder.path.as_str());
        let files = &SnapshotFiles { location, folder, set: &self.set, layout: &self.layout, former: None };
        let copied = engine.attempts(|state, _| async move {
            let table = Arc::clone(state.tables.get(&id).ok_or_else(|| given_up(id))?);
            Ok(engine.writer().copy_files(&table, files, WriteKind::Fill, caller).await?)
        });
        match copied.await {
            Err(error) if error.kind == ErrorKind::Unsupported => Ok(None),
            copied => copied.map(Some),
        }
    }
}

/// Constraints may be younger than the snapshot, so they must see its rows.
fn suits(set: &SnapshotSet, past: &Past, new: &NewTable) -> bool {
    let has_rules = past.table.as_ref().is_some_and(|table| {
        table.generates() || !table.constraints().is_ok_and(|constraints| constraints.named.is_empty())
    });
    let detects_conflicts = |params| TableOptions::parse(params).detects_conflicts;
    !has_rules
        && new.schema.0 == past.rows.schema()
        && new.primary_key == set.primary_key
        && detects_conflicts(&new.params) == detects_conflicts(&set.params)
        && !new.params.keys().any(|name| is_of_cold_tier(name))
}
