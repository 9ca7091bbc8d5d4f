//! `RESTORE TABLE … AS` copies the files of the snapshot or former version, unless the new table has to look at the rows.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{ClusterState, NewTable, Table, TableName};
use ancho_core::{
    error::{ErrorKind, Result},
    ids::TableId,
    partition::Partitioner,
    snapshot::SnapshotSet,
    table_options::{TableOptions, cold::is_of_cold_tier},
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::past::Past;

use super::columns::renames_since;
use crate::{
    context::StatementContext,
    snapshot::{
        filed,
        past::{Journaled, journaled},
    },
    write::{
        WriteKind,
        difference::{StoredVersion, with_layout},
        load::given_up,
    },
};

/// Stored files that suit a new table.
pub(super) struct CopiedFiles {
    files: StoredVersion,
    is_snapshot: bool,
}

impl CopiedFiles {
    /// Those of the former rows of table `name`, if the store has them and they suit `new`.
    pub(super) async fn find(
        state: &ClusterState,
        name: &TableName,
        past: &Past,
        new: &NewTable,
    ) -> Result<Option<Self>> {
        if !takes_files(past, new) {
            return Ok(None);
        }
        let files = match (&past.snapshot, &past.table) {
            (Some(set), _) => of_snapshot(state, name, set, new).await?,
            (None, Some(table)) => of_version(state, table, past.version, new).await?,
            (None, None) => None,
        };
        let suits = |files: &StoredVersion| {
            files.layout.declared() == new.partition_spec.declared()
                && files.layout.hash_version == new.partition_spec.hash_version
                && files.keys_repeat == keys_repeat(&new.params)
                // A view may be bucketed by a hidden column, which the new table lacks.
                && Partitioner::try_new(Arc::clone(&new.schema.0), &files.layout).is_ok()
        };
        Ok(files.filter(suits).map(|files| Self { files, is_snapshot: past.snapshot.is_some() }))
    }

    /// The new table with the partitions of the files.
    pub(super) fn lay_out(&self, new: NewTable) -> Result<NewTable> {
        with_layout(new, &self.files.layout)
    }

    /// Fills the new table, and returns the number of rows. `None` if the rows must be rewritten after all.
    pub(super) async fn fill(&self, engine: &StatementContext, id: TableId, caller: &Caller) -> Result<Option<u64>> {
        let files = &self.files;
        let copied = engine.attempts(|state, _| async move {
            let table = Arc::clone(state.tables.get(&id).ok_or_else(|| given_up(id))?);
            Ok(engine.writer().copy_files(&table, files, WriteKind::Fill, caller).await?)
        });
        match copied.await {
            // The executors may still keep a version whose journal is corrupt.
            Err(error)
                if error.kind == ErrorKind::Unsupported || (error.kind == ErrorKind::Corrupt && !self.is_snapshot) =>
            {
                tracing::info!(reason = %error, "a restore rewrites all rows");
                Ok(None)
            }
            copied => copied.map(Some),
        }
    }
}

async fn of_snapshot(
    state: &ClusterState,
    name: &TableName,
    set: &SnapshotSet,
    new: &NewTable,
) -> Result<Option<StoredVersion>> {
    if new.primary_key != set.primary_key {
        return Ok(None);
    }
    let (folder, _, layout) = filed::open_with_layout(state, name, set.id).await?;
    layout.map(|layout| StoredVersion::of_snapshot((&folder.location, folder.path.as_str()), set, layout)).transpose()
}

async fn of_version(
    state: &ClusterState,
    table: &Table,
    version: u64,
    new: &NewTable,
) -> Result<Option<StoredVersion>> {
    let found = journaled(state, table, version).await?.filter(|found| found.schema.fields() == new.schema.0.fields());
    let Some(Journaled { layout: owner, parts, .. }) = found else { return Ok(None) };
    let mut layout = owner.partition_spec.clone();
    for (new, old) in renames_since(&owner, version) {
        layout.rename_column(&new, &old);
    }
    Ok(Some(StoredVersion { parts, layout, keys_repeat: keys_repeat(&table.params), former: Vec::new() }))
}

fn keys_repeat(params: &BTreeMap<String, String>) -> bool {
    !TableOptions::parse(params).detects_conflicts
}

/// Constraints may be younger than the former rows, so they must see them.
fn takes_files(past: &Past, new: &NewTable) -> bool {
    let has_rules = past.table.as_ref().is_some_and(|table| {
        table.generates() || !table.constraints().is_ok_and(|constraints| constraints.named.is_empty())
    });
    !has_rules && new.schema.0 == past.rows.schema() && !new.params.keys().any(|name| is_of_cold_tier(name))
}
