//! Gives a keyless table more partitions before a write outgrows those that it has.
//!
//! That outdates nothing, so the write keeps the table as it has read it, and only its senders learn of them.
use std::sync::{Arc, OnceLock};

use ancho_control::{
    placement::{
        growth::{Size, has_unique},
        keyless::routing,
    },
    raft::submit::propose,
    state::{ClusterState, Command, Table},
};
use ancho_core::{
    ids::TableId,
    partition::{PartitionSpec, auto::Window},
};
use ancho_exec::plan::{changes::WriteForm, write::WriteTarget};
use ancho_frontend::split::encoded_bytes;
use datafusion::{
    error::DataFusionError, execution::SendableRecordBatchStream, logical_expr::LogicalPlan,
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{FutureExt, TryStreamExt, stream};

use super::{WriteKind, Writer, first_load::size};

/// The size of a stream is not known, so it begins as a short load.
const STREAM_SIZE: Size = Size { rows: 0, bytes: 1 };

/// A write, and its table as it has read it.
#[derive(Clone, Copy)]
struct Write {
    table: TableId,
    schema_version: u64,
    partitions: usize,
    overwrites: bool,
    /// As for `GrowthPolicy::window`.
    size: Size,
}

impl Write {
    /// `None` unless it only adds rows to a table that may have numbered partitions.
    fn of(table: &Table, kind: WriteKind<'_>) -> Option<Self> {
        let applies = kind.form() == WriteForm::Rows
            && table.primary_key.is_empty()
            && table.partition_spec.declared().is_empty()
            // Unique values are verified in the layout that the write has read.
            && !has_unique(table);
        applies.then(|| Self {
            table: table.id,
            schema_version: table.schema_version,
            partitions: table.partitions.len(),
            overwrites: kind.overwrites(),
            size: STREAM_SIZE,
        })
    }

    fn table_in(self, state: &ClusterState) -> Option<&Table> {
        state.tables.get(&self.table).map(Arc::as_ref).filter(|table| table.schema_version == self.schema_version)
    }
}

impl Writer {
    /// The same for a first load that all executors read in parallel: its senders fill a few partitions at a time, however
    /// long it is.
    pub(crate) fn filling_in_turn(self) -> Self {
        Self { fills_in_turn: true, ..self }
    }

    /// The spec by which the rows of a plan are routed, if the plan's size bears on it.
    pub(super) async fn routing_for_plan(
        &self,
        (state, table, kind): (&ClusterState, &Table, WriteKind<'_>),
        rows: &LogicalPlan,
    ) -> Option<PartitionSpec> {
        let write = Write::of(table, kind)?;
        let size = size::of_plan(rows);
        // A write that is refused changes nothing.
        if size.rows == 0 || super::target(state, table, kind).is_err() {
            return None;
        }
        let write = Write { size, ..write };
        Some(self.grow(write, size).boxed().await.unwrap_or_else(|| self.routing(state, table, write)))
    }

    /// Prepares an ingestion. Its rows make the table grow as they pass, which the returned writer follows.
    pub(super) fn growing(
        &self,
        (state, table, kind): (&ClusterState, &Table, WriteKind<'_>),
        target: Arc<WriteTarget>,
        rows: SendableRecordBatchStream,
    ) -> (Self, Arc<WriteTarget>, SendableRecordBatchStream) {
        let Some(write) = Write::of(table, kind) else { return (self.clone(), target, rows) };
        let target = routed_by(target, Some(&self.routing(state, table, write)));
        let grown = Arc::new(OnceLock::new());
        let (schema, start) = (rows.schema(), (self.clone(), Arc::clone(&grown), rows, Size::default()));
        let watched = stream::try_unfold(start, move |(writer, grown, mut rows, size)| async move {
            let Some(batch) = rows.try_next().await? else { return Ok::<_, DataFusionError>(None) };
            let size =
                Size { rows: size.rows + batch.num_rows() as u64, bytes: size.bytes + encoded_bytes(&batch) as u64 };
            if grown.get().is_none()
                && let Some(spec) = writer.grow(write, size).boxed().await
            {
                grown.get_or_init(|| spec);
            }
            Ok(Some((batch, (writer, grown, rows, size))))
        });
        (Self { grown: Some(grown), ..self.clone() }, target, Box::pin(RecordBatchStreamAdapter::new(schema, watched)))
    }

    /// The spec for the next rows of an ingestion, once its table has grown.
    pub(super) fn grown(&self) -> Option<&PartitionSpec> {
        self.grown.as_ref()?.get()
    }

    /// Adds the partitions that the table lacks for so many rows. Returns a spec if it has more than the write has read.
    async fn grow(&self, write: Write, size: Size) -> Option<PartitionSpec> {
        let mut state = self.node.state();
        if let Some(growth) = self.growth.growth_for(&state, write.table_in(&state)?, size, write.overwrites) {
            // The write can do without.
            if let Err(error) = propose(&self.node, Command::Relayout(Box::new(growth))).boxed().await {
                tracing::debug!(table = %write.table, %error, "the table keeps its partitions for now");
            }
            state = self.node.linearizable().await.ok()?;
        }
        let table = write.table_in(&state).filter(|table| table.partitions.len() > write.partitions)?;
        Some(self.routing(&state, table, write))
    }

    fn routing(&self, state: &ClusterState, table: &Table, write: Write) -> PartitionSpec {
        let window = if self.fills_in_turn {
            // A partition gets its whole share at once, so the files are as large as without a window.
            let rows = write.size.rows.div_ceil(table.partitions.len().max(1) as u64);
            let short =
                self.growth.window(state, table, Size { rows: write.size.rows, ..STREAM_SIZE }, write.overwrites);
            short.map(|window| Window { rows, bytes: u64::MAX, ..window })
        } else {
            self.growth.window(state, table, write.size, write.overwrites)
        };
        routing(table, write.overwrites, window)
    }
}

/// The target with another spec, if there is one.
pub(super) fn routed_by(mut target: Arc<WriteTarget>, spec: Option<&PartitionSpec>) -> Arc<WriteTarget> {
    if let Some(spec) = spec {
        Arc::make_mut(&mut target).partition_spec = spec.clone();
    }
    target
}
