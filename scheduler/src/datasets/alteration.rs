//! Changes the columns of a dataset's table in place, together with its position.
use std::sync::Arc;

use ancho_control::{
    raft::submit::propose,
    state::{Command, PositionUpdate, Table, streams::StreamChange},
};
use ancho_core::{
    alter::ColumnChange,
    error::{Error, Result},
    ids::WriteId,
    partition::Partitioner,
};

use crate::context::StatementContext;

/// Each change is a version of every partition, and the state remembers only 64 of those.
const MAX_CHANGES: usize = 32;

/// Changes that the table and its owners can take.
pub(super) struct Alteration<'a> {
    table: &'a Table,
    changes: Vec<ColumnChange>,
}

impl<'a> Alteration<'a> {
    /// # Errors
    /// `Invalid` if the table needs a new copy for them.
    pub(super) fn checked(engine: &StatementContext, table: &'a Table, changes: Vec<ColumnChange>) -> Result<Self> {
        if changes.len() > MAX_CHANGES {
            return Err(Error::invalid(format!("more than {MAX_CHANGES} columns have changed at once")));
        }
        if table.partition_spec.auto_layout().is_none() {
            let fixed = Partitioner::try_new(Arc::clone(&table.schema.0), &table.partition_spec)?.source_columns();
            if let Some(name) = fixed.iter().find(|name| changes.iter().any(|change| change.name() == name.as_str())) {
                return Err(Error::invalid(format!("it is partitioned by column {name}")));
            }
        }
        // Owners that are away could fall behind by more than the state remembers.
        engine.writer().check_owners(&engine.node().state(), table)?;
        Ok(Self { table, changes })
    }

    pub(super) async fn commit(self, engine: &StatementContext, position: PositionUpdate) -> Result<()> {
        let changes = self.changes.into_iter().map(|change| (WriteId::new(), change)).collect();
        let change = StreamChange::Alter { schema_version: self.table.schema_version, changes, position };
        Box::pin(propose(engine.node(), Command::Streams(Box::new(change)))).await.map(drop)
    }
}
