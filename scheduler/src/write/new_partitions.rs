//! Keeps a write from giving its table too many partitions.
//!
//! A sender holds rows back until it knows their keys, and asks for them at once. The streams of a plan do not see each
//! other's keys, so one that needs many stops the plan, and the keys of all rows are counted here first. What a write has made
//! by the time its keys turn out to be too many is removed again.
use std::{collections::HashSet, sync::Arc};

use ancho_control::{
    raft::submit::propose,
    state::{Command, Table},
};
use ancho_core::{
    error::{Condition, Error, Result},
    ids::{PartitionId, TableId},
    partition::{
        PartitionKey, Partitioner,
        limit::{MAX_PARTITIONS, check_new_partitions},
    },
};
use ancho_planner::{attempt::Attempt, refusal::PlanResult, write::without_final_sort};
use arrow::{
    array::RecordBatch,
    datatypes::{Field, Schema},
};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use futures::TryStreamExt;

use super::{Writer, fitting::Fitting};

/// Partitions that one entry of the log removes.
const PER_ENTRY: usize = 500;

/// The keys of some rows for which their table has no partition.
#[derive(Default)]
struct MissingKeys {
    seen: HashSet<PartitionKey>,
    in_order: Vec<PartitionKey>,
}

impl MissingKeys {
    /// Adds those of more rows, and fails if the table cannot have them all.
    fn add(&mut self, table: &Table, partitioner: &Partitioner, rows: &RecordBatch) -> Result<()> {
        for (key, _) in partitioner.split(rows)? {
            if table.partition(&key).is_none() && self.seen.insert(key.clone()) {
                self.in_order.push(key);
            }
        }
        check_new_partitions(&table.name.shown(), table.partitions.len(), self.in_order.len())
    }
}

impl Writer {
    /// Creates the partitions for all rows of a plan that has the table's columns, or none if they are too many.
    pub(super) async fn create_partitions(
        &self,
        attempt: &Attempt,
        table: &Table,
        rows: LogicalPlan,
    ) -> PlanResult<()> {
        let partitioner = self.partitioners.of(table)?;
        let (plan, fitting) = key_columns(table, &partitioner, rows)?;
        let mut batches = Box::pin(attempt.stream(plan)).await?;
        let schema_version = Some(table.schema_version);
        let state = self.node.state();
        let table = state.tables.get(&table.id).map_or(table, Arc::as_ref);
        let mut missing = MissingKeys::default();
        while let Some(batch) = batches.try_next().await? {
            missing.add(table, &partitioner, &fitting.fit(&batch)?)?;
        }
        self.node.ensure_partitions(table.id, schema_version, missing.in_order).await?;
        Ok(())
    }

    /// Why the table cannot have the partitions that these rows of it need, if they are too many.
    pub(crate) fn partition_limit_error(&self, table: &Table, rows: &RecordBatch) -> Option<Error> {
        if table.partitions.len() + rows.num_rows() <= MAX_PARTITIONS {
            return None;
        }
        let partitioner = self.partitioners.of(table).ok()?;
        if partitioner.enumerated_key_count().is_some_and(|keys| keys <= MAX_PARTITIONS) {
            return None;
        }
        let error = MissingKeys::default().add(table, &partitioner, rows).err()?;
        error.has_condition(Condition::LimitExceeded).then_some(error)
    }

    /// Whether a table gets its partitions as rows need them, so that empty ones may go.
    pub(crate) fn is_partitioned_by_value(&self, table: &Table) -> Result<bool> {
        Ok(!table.partition_spec.declared().is_empty() && !self.partitioners.of(table)?.is_bucketed())
    }

    /// The partition that a table got last. Later ones have higher ids.
    pub(super) fn newest_partition(&self, table: TableId) -> Option<PartitionId> {
        self.node.state().tables.get(&table)?.partitions.keys().next_back().copied()
    }

    /// After a write has failed at a limit, removes the empty partitions that came after `newest`. Another write that has
    /// rows staged in one finds its route outdated.
    pub(super) async fn undo_partitions(&self, table: TableId, newest: Option<PartitionId>, failure: &Error) {
        if !failure.has_condition(Condition::LimitExceeded) {
            return;
        }
        if let Err(error) = Box::pin(self.drop_empty_partitions(table, newest)).await {
            tracing::warn!(%table, %error, "the empty partitions of a refused write stay");
        }
    }

    async fn drop_empty_partitions(&self, table: TableId, newest: Option<PartitionId>) -> Result<()> {
        let state = self.node.linearizable().await?;
        let Some(known) = state.tables.get(&table) else {
            return Ok(());
        };
        let empty: Vec<PartitionId> =
            known.partitions.values().filter(|p| Some(p.id) > newest && p.version == 0).map(|p| p.id).collect();
        for partitions in empty.chunks(PER_ENTRY) {
            propose(&self.node, Command::DropEmptyPartitions { table, partitions: partitions.to_vec() }).await?;
        }
        Ok(())
    }
}

/// The columns of `rows` that partition expressions read, and what makes rows of the table of them, with NULL elsewhere.
fn key_columns(table: &Table, partitioner: &Partitioner, rows: LogicalPlan) -> Result<(LogicalPlan, Fitting)> {
    let rows = without_final_sort(&rows).unwrap_or(rows);
    let names = partitioner.source_columns();
    let fields: Vec<Field> = table.schema.0.fields().iter().map(|f| f.as_ref().clone().with_nullable(true)).collect();
    let (columns, read): (Vec<Expr>, Vec<Field>) = rows
        .schema()
        .columns()
        .into_iter()
        .zip(&fields)
        .filter(|(_, field)| names.contains(field.name()))
        .map(|(column, field)| (Expr::Column(column), field.clone()))
        .unzip();
    let fitting = Fitting::new(&table.name.shown(), &Schema::new(read), &Arc::new(Schema::new(fields)))?;
    Ok((LogicalPlanBuilder::from(rows).project(columns)?.build()?, fitting))
}
