//! What an executor offers to the scans that reach it.
use std::{collections::BTreeMap, fmt::Debug, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, Result},
    ids::{PartitionId, WriteId},
};
use ancho_macros::async_trait;
use ancho_types::measure::Measure;
use arrow::datatypes::SchemaRef;
use datafusion::{
    error::DataFusionError,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{PhysicalExpr, PhysicalSortExpr},
    physical_plan::ExecutionPlan,
};

use super::{
    change_scan::WeightedRows,
    join_filters::{IndexLookup, ScanFilter},
    snapshot_scan::SnapshotPart,
    stable_scan::cache::SmallTableCache,
};

/// How long owners keep a version that a newer one has superseded.
pub const VERSION_RETENTION: Duration = Duration::from_secs(600);

/// A partition at the version that a query reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScanPartition {
    /// Which.
    pub partition: PartitionId,
    /// Epoch of the owner that was asked.
    pub epoch: u64,
    /// Committed version to read; 0 is empty.
    pub version: u64,
    /// The write that made that version, so that an owner that has it staged can publish it first.
    pub write_id: Option<WriteId>,
    /// What the reader's own transaction has staged on that version.
    pub staged: Option<WriteId>,
}

/// One executor's part of a scan.
#[derive(Debug, Clone)]
pub struct LocalScan {
    /// Count the zones that are skipped, for `EXPLAIN ANALYZE`.
    pub count_zones: bool,
    /// Name, for messages.
    pub table: String,
    /// Schema of the whole table, and behind it the [names](ancho_core::row_ids) of rows if they may be asked for.
    pub schema: SchemaRef,
    /// What to read.
    pub partitions: Vec<ScanPartition>,
    /// Columns by index; all if `None`.
    pub projection: Option<Vec<usize>>,
    /// Conjuncts over the schema of the whole table; exactly the rows that pass all are wanted.
    pub predicates: Vec<Arc<dyn PhysicalExpr>>,
    /// No more rows than these are needed from each stream.
    pub limit: Option<usize>,
    /// Number of output streams of the plan.
    pub streams: usize,
    /// If given: stream `stream_of[i]` reads `partitions[i]`. Otherwise files are spread freely.
    pub stream_of: Option<Vec<usize>>,
}

/// The only rows of a [`LocalScan`] that are needed: the first in an order, over all its streams.
#[derive(Debug, Clone)]
pub struct TopRows {
    /// Over the schema of the whole table.
    pub order: Vec<PhysicalSortExpr>,
    /// How many.
    pub rows: usize,
}

/// Where the keys of a join can be among the partitions of a [`LocalScan`].
#[derive(Debug, Clone)]
pub struct ScanBuckets {
    /// The bucket column, by its index in the table.
    pub column: usize,
    pub buckets: u32,
    pub hash_version: u32,
    /// The bucket of each partition that has one.
    pub of_partitions: BTreeMap<PartitionId, u32>,
}

/// The maintained aggregate that is wanted of the rows of a [`LocalScan`].
#[derive(Debug, Clone)]
pub struct LocalAggregate {
    /// Columns of the table.
    pub group_by: Vec<usize>,
    /// What is wanted of each group.
    pub measures: Vec<Measure>,
    /// Equal only for scans whose predicates select the same rows.
    pub filter_id: Vec<u8>,
}

/// A partition of a snapshot that is to be read.
#[derive(Debug, Clone)]
pub struct StoredScan {
    /// Name of the table, for messages.
    pub table: String,
    /// Where the snapshot is, as JSON.
    pub location: String,
    /// The folder of the table there.
    pub folder: String,
    /// Columns of the snapshot.
    pub schema: SchemaRef,
    /// Columns wanted, by index.
    pub projection: Vec<usize>,
    /// The partition.
    pub part: SnapshotPart,
}

/// The partitions of this process.
#[async_trait]
pub trait ScanHost: Debug + Send + Sync {
    /// Which executor this is.
    fn executor_id(&self) -> &str;

    /// A plan with exactly `streams` output streams and the projected schema.
    ///
    /// # Errors
    /// `StaleRoute` where a partition is not held at that epoch or version, `Unavailable` while the session has lapsed,
    /// `Corrupt` where a file is damaged or missing.
    async fn scan(&self, request: LocalScan) -> Result<Arc<dyn ExecutionPlan>>;

    /// As [`scan`](Self::scan), but rows that a join filter or look-up rejects may be left out. With `cached`, it may
    /// read through the cache of decoded blocks.
    ///
    /// # Errors
    /// Those of `scan`.
    async fn scan_filtered(
        &self,
        request: LocalScan,
        _filters: Vec<ScanFilter>,
        _lookups: Vec<IndexLookup>,
        _cached: bool,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.scan(request).await
    }

    /// As [`scan_filtered`](Self::scan_filtered), but each key is looked up only in the partitions of its bucket.
    ///
    /// # Errors
    /// Those of `scan`.
    async fn scan_routed(
        &self,
        request: LocalScan,
        filters: Vec<ScanFilter>,
        lookups: Vec<IndexLookup>,
        _buckets: Option<Arc<ScanBuckets>>,
        cached: bool,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.scan_filtered(request, filters, lookups, cached).await
    }

    /// The change of the scan's rows since these versions, one for each of its partitions, netted by value in each.
    ///
    /// # Errors
    /// Those of `scan`, also for the older versions.
    async fn scan_changes(&self, request: LocalScan, _since: Vec<u64>) -> Result<WeightedRows> {
        Err(Error::unsupported(format!("table {}: this host reads no changes", request.table)))
    }

    /// As [`scan`](Self::scan), but other rows than those of `top` may be left out.
    ///
    /// # Errors
    /// Those of `scan`.
    async fn scan_top(&self, request: LocalScan, _top: TopRows) -> Result<Arc<dyn ExecutionPlan>> {
        self.scan(request).await
    }

    /// A plan for the groups of the scan's rows, with a column for each key and each measure. A group may occur in
    /// several rows. The scan's projection and limit are ignored.
    ///
    /// # Errors
    /// Those of [`scan`](Self::scan).
    async fn scan_aggregate(&self, request: LocalScan, _aggregate: LocalAggregate) -> Result<Arc<dyn ExecutionPlan>> {
        Err(Error::unsupported(format!("table {}: this host keeps no maintained aggregates", request.table)))
    }

    /// The rows of a partition of a snapshot: all of them, or an error.
    ///
    /// # Errors
    /// `Unavailable` where the store does not answer, `Corrupt` where it holds something else than the snapshot names,
    /// `Exhausted` where there is no room on the disk. They may come with the rows.
    async fn read_snapshot(&self, request: StoredScan, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream>;

    /// The same, or for a partition at the end of a `journal`, which says where it is. Rows that fail one of the `predicates`,
    /// over all columns of the snapshot, may be left out.
    ///
    /// # Errors
    /// Those of [`read_snapshot`](Self::read_snapshot).
    async fn read_stored(
        &self,
        request: StoredScan,
        journal: Option<ancho_proto::v1::PartitionSnapshot>,
        _predicates: Vec<Arc<dyn PhysicalExpr>>,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        match journal {
            Some(_) => Err(Error::unsupported(format!("table {}: this host reads no journals", request.table))),
            None => self.read_snapshot(request, context).await,
        }
    }

    /// Where it keeps the rows of small tables, if it does.
    fn small_tables(&self) -> Option<&SmallTableCache> {
        None
    }

    /// What went wrong while such a plan ran, in a form that keeps its kind on the way to other processes.
    fn failure(&self, table: &str, error: DataFusionError) -> DataFusionError;
}

/// The host in a session, for nodes that are decoded there.
#[derive(Debug, Clone)]
pub struct HostExtension(pub Arc<dyn ScanHost>);
