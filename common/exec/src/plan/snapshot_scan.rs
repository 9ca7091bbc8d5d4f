//! The leaf of a plan that reads a snapshot: partitions in an object store, each read by one executor, whichever.
//!
//! As in a [scan](super::scan) of a table the node is planned with everything there is to read, and cut into variants, one per
//! task; only those travel. It absorbs no filter: those that it has only save reads.
use std::{
    collections::BTreeMap,
    fmt::{self, Formatter},
    sync::Arc,
};

use ancho_core::{error::Error, ids::PartitionId, snapshot::StoredObject};
use ancho_proto::v1::{PartitionSnapshot, StableScanFilter};
use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::SchemaRef,
};
use datafusion::{
    common::{Statistics, stats::Precision},
    error::{DataFusionError, Result},
    execution::TaskContext,
    physical_plan::ExecutionPlan,
};
use futures::{StreamExt, TryStreamExt};

use super::{
    host::{HostExtension, ScanHost, StoredScan},
    split_scan::{Batches, SplitScan, SplitScanExec},
    stable_scan::filter,
};

/// A partition in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotPart {
    /// Its id in the cluster that made the snapshot.
    pub partition: PartitionId,
    /// Its version there.
    pub version: u64,
    /// Its rows.
    pub rows: u64,
    /// Its manifest.
    pub manifest: StoredObject,
}

/// What is read: fixed when the statement is planned.
#[derive(Debug, Clone, PartialEq)]
pub struct SnapshotSource {
    /// Name of the table, for people.
    pub table: String,
    /// Where the snapshot is, as JSON of a [`SnapshotLocation`](ancho_core::snapshot::SnapshotLocation).
    pub location: String,
    /// The folder of the table there.
    pub folder: String,
    /// Columns of the snapshot.
    pub schema: SchemaRef,
    /// What is to be read of it.
    pub parts: Vec<SnapshotPart>,
}

/// The journals that lead to the parts of a scan, if these are in no snapshot.
pub type Journals = Arc<BTreeMap<PartitionId, PartitionSnapshot>>;

/// See the module.
pub type SnapshotScanExec = SplitScanExec<SnapshotSplits>;

#[derive(Debug, Clone)]
pub struct SnapshotSplits {
    source: Arc<SnapshotSource>,
    journals: Journals,
    pub(super) filters: Vec<StableScanFilter>,
    projection: Vec<usize>,
    streams: usize,
    /// It is what one task reads.
    variant: bool,
}

impl SnapshotScanExec {
    /// A planned scan. `streams` is at least 2, as in a scan of a table and for the same reason.
    ///
    /// # Errors
    /// The projection names a column that does not exist.
    pub fn try_new(source: Arc<SnapshotSource>, projection: Option<Vec<usize>>, streams: usize) -> Result<Self> {
        let projection = projection.unwrap_or_else(|| (0..source.schema.fields().len()).collect());
        let schema = Arc::new(source.schema.project(&projection)?);
        let (journals, streams) = (Journals::default(), streams.max(2));
        Ok(Self::of(
            schema,
            SnapshotSplits { source, journals, filters: Vec::new(), projection, streams, variant: false },
        ))
    }

    /// The same, reading the parts from their journals.
    #[must_use]
    pub fn with_journals(self, journals: Journals) -> Self {
        Self::of(self.schema(), SnapshotSplits { journals, ..self.inner })
    }

    /// The same, leaving out rows that fail one of these, which are over all columns of the snapshot.
    #[must_use]
    pub fn with_filters(self, filters: Vec<StableScanFilter>) -> Self {
        Self::of(self.schema(), SnapshotSplits { filters, ..self.inner })
    }

    pub(crate) fn journal(&self, part: &SnapshotPart) -> Option<PartitionSnapshot> {
        self.inner.journals.get(&part.partition).cloned()
    }

    /// What one task is to read; to be planned and sent as such.
    #[must_use]
    pub fn variant_of(&self, parts: Vec<SnapshotPart>) -> Self {
        Self::of(self.schema(), self.inner.variant_of(parts))
    }

    /// The parts in as many groups of about the same number of rows.
    #[must_use]
    pub fn spread(&self, tasks: usize) -> Vec<Vec<SnapshotPart>> {
        self.inner.spread(tasks)
    }

    /// What is read.
    #[must_use]
    pub fn source(&self) -> &Arc<SnapshotSource> {
        &self.inner.source
    }

    /// Columns of the snapshot, in output order.
    #[must_use]
    pub fn projection(&self) -> &[usize] {
        &self.inner.projection
    }

    /// Output streams of each task.
    #[must_use]
    pub fn streams(&self) -> usize {
        self.inner.streams
    }

    /// Whether it is what one task reads.
    #[must_use]
    pub fn is_variant(&self) -> bool {
        self.inner.variant
    }
}

impl SnapshotSplits {
    fn variant_of(&self, parts: Vec<SnapshotPart>) -> Self {
        let source = Arc::new(SnapshotSource { parts, ..self.source.as_ref().clone() });
        Self { source, variant: true, ..self.clone() }
    }

    fn spread(&self, tasks: usize) -> Vec<Vec<SnapshotPart>> {
        let mut parts = self.source.parts.clone();
        parts.sort_by_key(|part| std::cmp::Reverse(part.rows));
        let mut groups = vec![(0_u64, Vec::new()); tasks.max(1)];
        for part in parts {
            if let Some((rows, group)) = groups.iter_mut().min_by_key(|(rows, group)| (*rows, group.len())) {
                *rows += part.rows;
                group.push(part);
            }
        }
        groups.into_iter().map(|(_, group)| group).collect()
    }

    fn request(&self, part: &SnapshotPart) -> StoredScan {
        StoredScan {
            table: self.source.table.clone(),
            location: self.source.location.clone(),
            folder: self.source.folder.clone(),
            schema: Arc::clone(&self.source.schema),
            projection: self.projection.clone(),
            part: part.clone(),
        }
    }
}

impl SplitScan for SnapshotSplits {
    const NAME: &'static str = "SnapshotScanExec";
    const RUNS_IN_COORDINATOR: bool = false;

    fn subject(&self) -> String {
        format!("the snapshot of table {}", self.source.table)
    }

    fn describe(&self, _: &str, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "table={}, partitions={}", self.source.table, self.splits())
    }

    fn statistics(&self, schema: &SchemaRef) -> Statistics {
        let rows: u64 = self.source.parts.iter().map(|part| part.rows).sum();
        Statistics::new_unknown(schema).with_num_rows(Precision::Inexact(usize::try_from(rows).unwrap_or(usize::MAX)))
    }

    fn streams(&self) -> usize {
        self.streams
    }

    fn splits(&self) -> usize {
        self.source.parts.len()
    }

    fn desired_tasks(&self) -> usize {
        // A stage of one task would run in the coordinator.
        self.splits().max(2)
    }

    fn divide(&self, tasks: usize) -> Vec<Self> {
        self.spread(tasks).into_iter().map(|parts| self.variant_of(parts)).collect()
    }

    fn read(&self, stream: usize, schema: SchemaRef, context: Arc<TaskContext>) -> Result<Batches> {
        let misplaced = |why: &str| Error::internal(format!("{} {why}", self.subject()));
        if !self.variant {
            return Err(misplaced("was not spread over tasks; this plan is unsafe to run").into());
        }
        let host = context.session_config().get_extension::<HostExtension>().map(|host| Arc::clone(&host.0));
        let host: Arc<dyn ScanHost> =
            host.ok_or_else(|| misplaced("was to be read in a process that has no disk for it"))?;
        let mine = self.source.parts.iter().skip(stream).step_by(self.streams);
        let mine = mine.map(|part| (self.request(part), self.journals.get(&part.partition).cloned()));
        let predicates: Vec<_> =
            self.filters.iter().filter_map(|sent| filter::decode(sent, &self.source.schema)).collect();
        let rows =
            futures::stream::iter(mine.collect::<Vec<_>>())
                .then(move |(request, journal)| {
                    let (host, context, predicates) = (Arc::clone(&host), Arc::clone(&context), predicates.clone());
                    async move {
                        host.read_stored(request, journal, predicates, context).await.map_err(DataFusionError::from)
                    }
                })
                .try_flatten();
        let rows = rows.map(move |batch| -> Result<RecordBatch> {
            let batch: RecordBatch = batch?;
            let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            Ok(RecordBatch::try_new_with_options(Arc::clone(&schema), batch.columns().to_vec(), &options)?)
        });
        Ok(rows.boxed())
    }

    fn consists_of(&self, shares: &[&Self]) -> bool {
        let mut read: Vec<_> = shares.iter().flat_map(|share| &share.source.parts).collect();
        let mut wanted: Vec<_> = self.source.parts.iter().collect();
        read.sort_by_key(|part| part.partition);
        wanted.sort_by_key(|part| part.partition);
        read == wanted && shares.iter().all(|share| share.variant)
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::Schema;

    use super::*;
    use crate::plan::split_scan::Leaf;

    #[test]
    fn every_part_is_in_one_group() {
        let part = |id, rows| SnapshotPart {
            partition: PartitionId(id),
            version: 1,
            rows,
            manifest: StoredObject::of(id.to_string(), b""),
        };
        let source = SnapshotSource {
            table: "t".into(),
            location: "{}".into(),
            folder: "f".into(),
            schema: Arc::new(Schema::empty()),
            parts: vec![part(1, 10), part(2, 100), part(3, 0), part(4, 60), part(5, 30)],
        };
        let scan = SnapshotScanExec::try_new(Arc::new(source), None, 1).unwrap();
        assert_eq!((scan.streams(), scan.is_variant()), (2, false));
        for tasks in [1, 2, 3, 7] {
            let groups = scan.spread(tasks);
            assert_eq!(groups.len(), tasks);
            let mut ids: Vec<u64> = groups.iter().flatten().map(|part| part.partition.0).collect();
            ids.sort_unstable();
            assert_eq!(ids, [1, 2, 3, 4, 5], "{tasks} tasks");
        }
        let rows: Vec<u64> = scan.spread(2).iter().map(|group| group.iter().map(|part| part.rows).sum()).collect();
        assert_eq!(rows, [100, 100]);

        let refused = Err("the snapshot of table t would not be read exactly once".to_owned());
        assert_eq!(scan.check(&scan.task_plans(1), Some(1)), Ok(()));
        assert_eq!(scan.check(&scan.task_plans(1), None), refused);
        assert_eq!(scan.check(&[Arc::new(scan.clone())], Some(1)), refused);
    }
}
