//! The leaf of a plan that reads source files.
//!
//! The node is planned with every split to read and can run as it is, which small scans do in the scheduler. For a stage
//! of several tasks it is cut into variants, one per task.
mod read;
mod work;

use std::{
    fmt::{self, Formatter},
    sync::{Arc, OnceLock},
};

use ancho_core::{
    error::Error,
    object_stores::{SourceFile, open_location},
    schema,
};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{
    common::{Statistics, stats::Precision, tree_node::TreeNodeRecursion},
    error::{DataFusionError, Result},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
        execution_plan::{Boundedness, EmissionType},
        limit::LimitStream,
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet},
        statistics::StatisticsArgs,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStore;
use serde::{Deserialize, Serialize};

pub use self::{
    read::{directory_value, rows as file_rows},
    work::{ColumnMapping, FileOrigin, FileVersion, ScanFile},
};

/// A task is added when each stream has this much to read.
const BYTES_PER_STREAM: u64 = 16 << 20;

/// Assumed where a file does not tell its number of rows.
const BYTES_PER_ROW: u64 = 100;

/// The node without its schema, as it travels.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Work {
    origin: FileOrigin,
    mappings: Vec<ColumnMapping>,
    /// What each stream reads.
    streams: Vec<Vec<ScanFile>>,
    /// Most rows of each stream.
    limit: Option<usize>,
}

/// See the module.
#[derive(Debug)]
pub struct FileScanExec {
    work: Arc<Work>,
    /// Keeps one client for all streams.
    store: OnceLock<Result<Arc<dyn ObjectStore>, Error>>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl FileScanExec {
    /// A scan of `files` in so many streams. `mappings` and the files' constants refer to the columns of `schema`.
    #[must_use]
    pub fn new(
        origin: FileOrigin,
        schema: SchemaRef,
        mappings: Vec<ColumnMapping>,
        files: &[ScanFile],
        streams: usize,
        limit: Option<usize>,
    ) -> Self {
        Self::of(schema, Work { origin, mappings, streams: work::divide(files.iter(), streams.max(1)), limit })
    }

    fn of(schema: SchemaRef, work: Work) -> Self {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(work.streams.len()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Self { work: Arc::new(work), store: OnceLock::new(), properties, metrics: ExecutionPlanMetricsSet::new() }
    }

    /// Where the files are.
    #[must_use]
    pub fn origin(&self) -> &FileOrigin {
        &self.work.origin
    }

    /// What is read. A file occurs once for each stream that reads a part of it.
    pub fn files(&self) -> impl Iterator<Item = &ScanFile> {
        self.work.streams.iter().flatten()
    }

    /// How many splits are read.
    #[must_use]
    pub fn splits(&self) -> usize {
        self.files().map(|file| file.splits.len()).sum()
    }

    fn bytes(&self) -> u64 {
        self.files().map(ScanFile::bytes).fold(0, u64::saturating_add)
    }

    /// How many tasks the scan can keep busy.
    #[must_use]
    pub fn desired_tasks(&self) -> usize {
        let streams = self.work.streams.len();
        // A plan of one stream has no exchange, and must see all rows in one task.
        if streams == 1 {
            return 1;
        }
        let pieces: usize = self.files().map(|file| file.pieces().count()).sum();
        to_usize(self.bytes().div_ceil(BYTES_PER_STREAM)).div_ceil(streams).min(pieces).max(1)
    }

    /// One scan for each task; together they read every split once.
    #[must_use]
    pub fn variants(&self, tasks: usize) -> Vec<Self> {
        let Work { origin, mappings, streams, limit } = self.work.as_ref();
        let tasks = tasks.max(1);
        let mut shares = vec![Vec::new(); tasks];
        // In turn, so that few groups still reach all executors.
        for (number, group) in work::divide(self.files(), tasks * streams.len()).into_iter().enumerate() {
            shares[number % tasks].push(group);
        }
        let variant = |streams| Work { origin: origin.clone(), mappings: mappings.clone(), streams, limit: *limit };
        shares.into_iter().map(|streams| Self::of(self.schema(), variant(streams))).collect()
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>> {
        let node = (schema::to_hex(&schema::to_ipc(&self.schema())), self.work.as_ref());
        Ok(serde_json::to_vec(&node).map_err(|e| Error::internal(format!("a file scan cannot be encoded: {e}")))?)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self> {
        let (columns, work): (String, Work) = serde_json::from_slice(bytes)
            .map_err(|e| Error::internal(format!("a file scan cannot be decoded: {e}")))?;
        Ok(Self::of(schema::from_ipc(&schema::from_hex(&columns)?)?, work))
    }
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

impl DisplayAs for FileScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        let mut paths: Vec<&str> = self.files().map(|file| file.file.path.as_str()).collect();
        paths.dedup();
        let schema = self.schema();
        let columns: Vec<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
        let FileOrigin { from, options, .. } = self.origin();
        let name = ancho_core::redact::urls_in(from.to_string());
        write!(f, "FileScanExec: source={name}, format={}, files={}, ", options.format, paths.len())?;
        write!(f, "splits={}, projection=[{}]", self.splits(), columns.join(", "))?;
        self.work.limit.map_or(Ok(()), |limit| write!(f, ", limit={limit}"))
    }
}

impl ExecutionPlan for FileScanExec {
    fn name(&self) -> &'static str {
        "FileScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, number: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let files = self.work.streams.get(number).cloned();
        let files = files.ok_or_else(|| Error::internal(format!("a file scan has no stream {number}")))?;
        let store = self.store.get_or_init(|| open_location(&self.origin().from, &self.origin().s3)).clone()?;
        let (work, schema) = (Arc::clone(&self.work), self.schema());
        let options = Arc::new(work.origin.options.clone());
        let batch_size = context.session_config().batch_size();
        let open = move |file: ScanFile| {
            let source = SourceFile::new(Arc::clone(&store), file.file.meta()?, work.origin.name_of(&file.file.path));
            let mapping = work.mappings.get(file.mapping);
            let mapping = mapping.ok_or_else(|| Error::internal("a file of a scan has no column mapping"))?;
            read::rows(source, &file, mapping, Arc::clone(&schema), Arc::clone(&options), batch_size)
        };
        let rows = stream::iter(files).map(open).try_flatten();
        let rows = rows.map(|batch: ancho_core::error::Result<RecordBatch>| batch.map_err(DataFusionError::from));
        let rows = Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows));
        Ok(Box::pin(LimitStream::new(rows, 0, self.work.limit, BaselineMetrics::new(&self.metrics, number))))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.schema());
        if args.partition().is_none() {
            let rows = self.files().map(|file| file.rows().unwrap_or_else(|| file.bytes().div_ceil(BYTES_PER_ROW)));
            let rows = rows.fold(0, u64::saturating_add);
            // Stored bytes may be compressed, and a join must not take a large input for a small one.
            let bytes = self.bytes().max(rows.saturating_mul(8 * self.schema().fields().len() as u64));
            statistics.num_rows = Precision::Inexact(to_usize(rows));
            statistics.total_byte_size = Precision::Inexact(to_usize(bytes));
        }
        Ok(Arc::new(statistics))
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::source::{Format, ReadOptions, S3Options};
    use arrow::datatypes::{DataType, Field, Schema};

    use super::{work::tests::file, *};

    fn scan(files: &[ScanFile], streams: usize) -> FileScanExec {
        let s3 = S3Options { region: Some("north".into()), ..S3Options::default() };
        let options = ReadOptions::new(Format::Csv);
        let origin = FileOrigin { from: ancho_core::source::Location::parse("s3://lake/t/").unwrap(), s3, options };
        let schema = Arc::new(Schema::new(vec![Field::new("id", DataType::Int64, true)]));
        FileScanExec::new(origin, schema, vec![vec![Some(2)]], files, streams, Some(5))
    }

    #[test]
    fn one_large_file_uses_every_stream_of_every_task() {
        let large = file("t/a.csv", 12, 16 << 20, 100_000);
        let planned = scan(std::slice::from_ref(&large), 2);
        assert_eq!(planned.desired_tasks(), 6);
        let variants = planned.variants(3);
        for variant in &variants {
            let splits = |files: &Vec<ScanFile>| files.iter().map(|file| file.splits.len()).sum::<usize>();
            assert_eq!(variant.work.streams.iter().map(splits).collect::<Vec<_>>(), [2, 2]);
        }
        let mut read: Vec<_> = variants.iter().flat_map(|v| v.files()).flat_map(|f| f.splits.clone()).collect();
        read.sort_by_key(|split| split.first);
        assert_eq!(read, large.splits);
    }

    #[test]
    fn what_cannot_be_divided_asks_for_one_task() {
        let large = file("t/a.csv", 12, 16 << 20, 100_000);
        assert_eq!(scan(&[file("t/a.csv", 1, 100, 3)], 2).desired_tasks(), 1);
        assert_eq!(scan(&[], 2).desired_tasks(), 1);
        assert_eq!(scan(std::slice::from_ref(&large), 1).desired_tasks(), 1);
        assert_eq!(scan(&[ScanFile { in_order: true, ..large }], 2).desired_tasks(), 1);
    }

    #[test]
    fn a_scan_round_trips() {
        let sent = scan(&[ScanFile { constants: vec![(0, "a/b".into())], ..file("t/a.csv", 2, 100, 3) }], 2);
        let received = FileScanExec::decode(&sent.encode().unwrap()).unwrap();
        assert_eq!((received.schema(), &received.work), (sent.schema(), &sent.work));
    }
}
