//! `COPY … TO … (partition_by (…))`. The rows arrive sorted by partition, so only one file is open at a time.
use std::sync::Arc;

use ancho_core::error::{Error, Result};
use ancho_exec::plan::file_write::{FileTarget, WrittenFile};
use ancho_files::write::HiveLayout;
use ancho_planner::write::is_sorted;
use arrow::array::RecordBatch;
use datafusion::{
    common::Column,
    error::DataFusionError,
    execution::SendableRecordBatchStream,
    logical_expr::{Expr, LogicalPlan, Sort, SortExpr},
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{SinkExt, TryStreamExt, channel::mpsc, future::try_join};

const MAX_PARTITIONS: usize = 10_000;
/// What file systems allow.
const MAX_NAME_BYTES: usize = 255;

/// Sorts by partition, and within each as the query does.
pub(super) fn sorted(rows: LogicalPlan, layout: &HiveLayout) -> Result<LogicalPlan> {
    let column = |index: &usize| Expr::Column(Column::from(rows.schema().qualified_field(*index)));
    let mut expr: Vec<SortExpr> = layout.keys().iter().map(|index| column(index).sort(true, false)).collect();
    let ordered = match &rows {
        LogicalPlan::Limit(limit) => limit.input.as_ref(),
        other => other,
    };
    if let LogicalPlan::Sort(sort) = ordered {
        expr.extend(sort.expr.iter().cloned());
    } else if is_sorted(ordered) {
        return Err(Error::invalid(
            "with partition_by, end the query with an ORDER BY of copied columns, or have none",
        ));
    }
    Ok(LogicalPlan::Sort(Sort { expr, input: Arc::new(rows), fetch: None }))
}

/// Writes one file for each partition of the [`sorted`] rows.
pub(super) async fn write(
    target: &FileTarget,
    layout: &HiveLayout,
    rows: SendableRecordBatchStream,
) -> Result<Vec<WrittenFile>> {
    let (schema, mut written) = (layout.file_schema()?, Vec::new());
    let mut runs = Runs { rows, layout, pending: Vec::new().into_iter() };
    let mut next = runs.next().await?;
    while let Some((directory, first)) = next {
        if written.len() == MAX_PARTITIONS {
            return Err(Error::invalid(format!(
                "partition_by gives more than {MAX_PARTITIONS} partitions; choose columns with fewer values"
            )));
        }
        if let Some(name) = directory.split('/').find(|name| name.len() > MAX_NAME_BYTES) {
            return Err(Error::invalid(format!(
                "partition_by: the directory name {name:.40}… exceeds {MAX_NAME_BYTES} bytes"
            )));
        }
        let prefix = format!("{directory}{}", target.prefix);
        let file = FileTarget { prefix, schema: Arc::clone(&schema), ..target.clone() };
        let (sender, receiver) = mpsc::channel::<Result<RecordBatch, DataFusionError>>(1);
        let own: SendableRecordBatchStream = Box::pin(RecordBatchStreamAdapter::new(first.schema(), receiver));
        let (done, following) = try_join(file.write(own), runs.forward(&directory, first, sender)).await?;
        written.push(done);
        next = following;
    }
    Ok(written)
}

/// A directory, and some of its rows.
type Run = (String, RecordBatch);

struct Runs<'a> {
    rows: SendableRecordBatchStream,
    layout: &'a HiveLayout,
    pending: std::vec::IntoIter<Run>,
}

impl Runs<'_> {
    async fn next(&mut self) -> Result<Option<Run>> {
        while self.pending.as_slice().is_empty()
            && let Some(batch) = self.rows.try_next().await?
        {
            self.pending = self.layout.split(&batch)?.into_iter();
        }
        Ok(self.pending.next())
    }

    /// Sends `batch` and the further rows of its directory. Returns the first run of the next one.
    async fn forward(
        &mut self,
        directory: &str,
        mut batch: RecordBatch,
        mut file: mpsc::Sender<Result<RecordBatch, DataFusionError>>,
    ) -> Result<Option<Run>> {
        // A file stops receiving only when it fails, and then reports why.
        while file.send(Ok(batch)).await.is_ok() {
            match self.next().await? {
                Some((same, rows)) if same == directory => batch = rows,
                other => return Ok(other),
            }
        }
        Ok(None)
    }
}
