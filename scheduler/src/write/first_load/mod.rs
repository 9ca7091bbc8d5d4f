//! Gives an empty table its automatic layout before a large first write, so that the rows are written only once.
pub(super) mod size;

use std::{sync::Arc, time::Duration};

use ancho_control::{
    placement::growth::{self, Size},
    raft::submit::propose,
    sessions::wait_served,
    state::{ClusterState, Command, NewPartition, Table},
};
use ancho_core::{
    convert::find_name,
    error::Result,
    partition::{
        auto::AutoLayout,
        hash::{HASH_VERSION, buckets},
    },
};
use ancho_planner::{attempt::Attempt, refusal::PlanResult, write::without_final_sort};
use arrow::array::RecordBatch;
use datafusion::{
    common::utils::memory::get_record_batch_memory_size,
    execution::SendableRecordBatchStream,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder},
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, timeout};

use super::{WriteKind, Writer, claims::Claim, target::target};

/// Rows by which the columns of a key are compared.
const SAMPLE_ROWS: usize = 65_536;
/// A sender that pauses for so long is no bulk load, and should hear of bad rows.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Bounds the rows that are held back, whatever the policy says.
const MAX_HEAD_BYTES: u64 = 64 << 20;

/// The state and the table to write with, if the layout is a new one.
pub(super) type LaidOut = Option<(Arc<ClusterState>, Arc<Table>)>;

impl Writer {
    /// Lays a table that [`growth::is_fresh`] out for the rows of a plan, which has its columns in order.
    pub(crate) async fn lay_out_for_plan(
        &self,
        attempt: &Attempt,
        (state, table, kind): (&ClusterState, &Table, WriteKind<'_>),
        rows: &LogicalPlan,
    ) -> PlanResult<LaidOut> {
        let size = size::of_plan(rows);
        let Some(count) = self.growth.for_load(state, table, size) else { return Ok(None) };
        let sample = match growth::candidates(table).is_empty() {
            true => Vec::new(),
            false => attempt.collect(first_keys(table, rows)?).await?,
        };
        let layout = growth::layout(table, count, size.rows, even_column(table, &sample, count));
        self.lay_out((state, table, kind), Some(layout)).await?;
        Ok(self.new_layout(table, kind).await?)
    }

    /// The same for a stream, whose first rows are held back until it has ended or proved large. Returns all rows,
    /// and a claim to hold while they are written.
    pub(crate) async fn lay_out_for_stream(
        &self,
        (state, table, kind): (&ClusterState, &Table, WriteKind<'_>),
        rows: SendableRecordBatchStream,
    ) -> Result<(LaidOut, SendableRecordBatchStream, Option<Claim>)> {
        let (schema, mut rest) = (rows.schema(), rows.fuse());
        let (mut head, mut size) = (Vec::new(), Size::default());
        while size.rows <= self.growth.rows && size.bytes <= self.growth.bytes.min(MAX_HEAD_BYTES) {
            let pause = if head.is_empty() { Duration::MAX } else { MAX_PAUSE };
            let Some(batch) = timeout(pause, rest.try_next()).await.unwrap_or(Ok(None))? else { break };
            size.rows += batch.num_rows() as u64;
            size.bytes += get_record_batch_memory_size(&batch) as u64;
            head.push(batch);
        }
        let count = self.growth.for_stream(state, table, size);
        let layout = count.map(|count| growth::layout(table, count, size.rows, even_column(table, &head, count)));
        self.lay_out((state, table, kind), layout).await?;
        // A table that is being loaded has no other writers.
        let claim = if table.load.is_none() { Some(self.settle_layout(table.id).await) } else { None };
        let laid_out = self.new_layout(table, kind).await?;
        let head: Vec<datafusion::error::Result<RecordBatch>> = head.into_iter().map(Ok).collect();
        Ok((laid_out, Box::pin(RecordBatchStreamAdapter::new(schema, stream::iter(head).chain(rest))), claim))
    }

    /// Proposes a layout, if there is one.
    async fn lay_out(
        &self,
        (state, table, kind): (&ClusterState, &Table, WriteKind<'_>),
        layout: Option<AutoLayout>,
    ) -> Result<()> {
        // A write that is refused changes nothing.
        target(state, table, kind)?;
        let Some(layout) = layout else { return Ok(()) };
        let _claim = self.announce_layout(table.id);
        // Another write would lose the rows that it has staged.
        if table.load.is_some() || !self.is_written(table.id).await {
            let partitions = layout.keys().into_iter().map(|key| NewPartition { key, owners: Vec::new() }).collect();
            let (table, schema_version, spec) = (table.id, table.schema_version, layout.spec());
            Box::pin(propose(&self.node, Command::LayOutEmpty { table, schema_version, spec, partitions })).await?;
        }
        Ok(())
    }

    /// The layout that the table has got since it was read.
    async fn new_layout(&self, table: &Table, kind: WriteKind<'_>) -> Result<LaidOut> {
        let changed = |state: Arc<ClusterState>| {
            let now = Arc::clone(state.tables.get(&table.id)?);
            (now.partition_spec != table.partition_spec && now.schema_version == table.schema_version + 1)
                .then_some((state, now))
        };
        let laid_out = changed(self.node.linearizable().await?);
        if laid_out.is_none() || !kind.overwrites() {
            return Ok(laid_out);
        }
        Ok(changed(wait_served(self.node.watch(), table.id, |_| true, Instant::now() + self.partition_wait).await?))
    }
}

/// The [`growth::candidates`] of the first rows.
fn first_keys(table: &Table, rows: &LogicalPlan) -> Result<LogicalPlan> {
    let rows = without_final_sort(rows).unwrap_or_else(|| rows.clone());
    let columns = rows.schema().columns().into_iter().zip(table.schema.0.fields());
    let candidates = growth::candidates(table);
    let key = columns.filter(|(_, field)| candidates.contains(&field.name()));
    let key: Vec<Expr> = key.map(|(column, field)| Expr::Column(column).alias(field.name())).collect();
    Ok(LogicalPlanBuilder::from(rows).project(key)?.limit(0, Some(SAMPLE_ROWS))?.build()?)
}

/// The first candidate column that spreads the sample evenly.
fn even_column<'a>(table: &'a Table, sample: &[RecordBatch], count: u32) -> Option<&'a String> {
    let rows_by_bucket = |name: &str| {
        let mut rows = vec![0; count as usize];
        for batch in sample {
            let column = find_name(batch.schema_ref().fields().iter().map(|field| field.name().as_str()), name)?;
            let buckets = buckets(HASH_VERSION, batch.column(column), count).ok()?;
            buckets.values().iter().for_each(|bucket| rows[*bucket as usize] += 1);
        }
        Some(rows)
    };
    growth::candidates(table)
        .into_iter()
        .find(|name| rows_by_bucket(name).is_some_and(|rows| growth::is_even(&rows, count)))
}
