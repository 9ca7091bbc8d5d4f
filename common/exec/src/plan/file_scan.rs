//! The leaf of a plan that reads source files.
use std::{
    fmt::{self, Formatter},
    sync::{Arc, OnceLock},
};

use ancho_core::{
    error::Error,
    object_stores::{SourceFile, open_location},
    schema,
};
use ancho_files::scan::divide;
use ancho_files::scan::{ColumnMapping, FileOrigin, ScanFile, file_rows};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{
    common::{Statistics, stats::Precision},
    error::{DataFusionError, Result},
    execution::TaskContext,
    physical_plan::ExecutionPlan,
};
use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStore;
use serde::{Deserialize, Serialize};

use super::split_scan::{Batches, SplitScan, SplitScanExec};

/// A task is added when each stream has this much to read.
const BYTES_PER_STREAM: u64 = 4 << 20;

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
pub type FileScanExec = SplitScanExec<FileSplits>;

#[derive(Debug)]
pub struct FileSplits {
    work: Arc<Work>,
    /// Keeps one client for all streams.
    store: OnceLock<Result<Arc<dyn ObjectStore>, Error>>,
}

impl FileSplits {
    fn new(work: Work) -> Self {
        Self { work: Arc::new(work), store: OnceLock::new() }
    }

    fn files(&self) -> impl Iterator<Item = &ScanFile> {
        self.work.streams.iter().flatten()
    }

    fn bytes(&self) -> u64 {
        self.files().map(ScanFile::bytes).fold(0, u64::saturating_add)
    }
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
        let streams = divide(files.iter(), streams.max(1));
        Self::of(schema, FileSplits::new(Work { origin, mappings, streams, limit }))
    }

    /// Where the files are.
    #[must_use]
    pub fn origin(&self) -> &FileOrigin {
        &self.inner.work.origin
    }

    /// What is read. A file occurs once for each stream that reads a part of it.
    pub fn files(&self) -> impl Iterator<Item = &ScanFile> {
        self.inner.files()
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>> {
        let node = (schema::to_hex(&schema::to_ipc(&self.schema())), self.inner.work.as_ref());
        Ok(serde_json::to_vec(&node).map_err(|e| Error::internal(format!("a file scan cannot be encoded: {e}")))?)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self> {
        let (columns, work): (String, Work) = serde_json::from_slice(bytes)
            .map_err(|e| Error::internal(format!("a file scan cannot be decoded: {e}")))?;
        Ok(Self::of(schema::from_ipc(&schema::from_hex(&columns)?)?, FileSplits::new(work)))
    }
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

impl SplitScan for FileSplits {
    const NAME: &'static str = "FileScanExec";

    fn subject(&self) -> String {
        self.work.origin.from.to_string()
    }

    fn describe(&self, columns: &str, f: &mut Formatter<'_>) -> fmt::Result {
        let mut paths: Vec<&str> = self.files().map(|file| file.file.path.as_str()).collect();
        paths.dedup();
        let name = ancho_core::redact::urls_in(self.subject());
        write!(f, "source={name}, format={}, files={}, ", self.work.origin.options.format, paths.len())?;
        write!(f, "splits={}, projection=[{columns}]", self.splits())
    }

    fn statistics(&self, schema: &SchemaRef) -> Statistics {
        let rows = self.files().map(|file| file.rows().unwrap_or_else(|| file.bytes().div_ceil(BYTES_PER_ROW)));
        let rows = rows.fold(0, u64::saturating_add);
        // Stored bytes may be compressed, and a join must not take a large input for a small one.
        let bytes = self.bytes().max(rows.saturating_mul(8 * schema.fields().len() as u64));
        Statistics::new_unknown(schema)
            .with_num_rows(Precision::Inexact(to_usize(rows)))
            .with_total_byte_size(Precision::Inexact(to_usize(bytes)))
    }

    fn streams(&self) -> usize {
        self.work.streams.len()
    }

    fn splits(&self) -> usize {
        self.files().map(|file| file.splits.len()).sum()
    }

    fn desired_tasks(&self) -> usize {
        let pieces: usize = self.files().map(|file| file.pieces().count()).sum();
        to_usize(self.bytes().div_ceil(BYTES_PER_STREAM)).div_ceil(self.streams()).min(pieces)
    }

    fn divide(&self, tasks: usize) -> Vec<Self> {
        let Work { origin, mappings, streams, limit } = self.work.as_ref();
        let mut shares = vec![Vec::new(); tasks];
        // In turn, so that few groups still reach all executors.
        for (number, group) in divide(self.files(), tasks * streams.len()).into_iter().enumerate() {
            shares[number % tasks].push(group);
        }
        let variant = |streams| Work { origin: origin.clone(), mappings: mappings.clone(), streams, limit: *limit };
        shares.into_iter().map(|streams| Self::new(variant(streams))).collect()
    }

    fn read(&self, number: usize, schema: SchemaRef, context: Arc<TaskContext>) -> Result<Batches> {
        let (work, files) = (Arc::clone(&self.work), self.work.streams[number].clone());
        let store = self.store.get_or_init(|| open_location(&work.origin.from, &work.origin.s3)).clone()?;
        let options = Arc::new(work.origin.options.clone());
        let batch_size = context.session_config().batch_size();
        let open = move |file: ScanFile| {
            let source = SourceFile::new(Arc::clone(&store), file.file.meta()?, work.origin.name_of(&file.file.path));
            let mapping = work.mappings.get(file.mapping);
            let mapping = mapping.ok_or_else(|| Error::internal("a file of a scan has no column mapping"))?;
            file_rows(source, &file, mapping, Arc::clone(&schema), Arc::clone(&options), batch_size)
        };
        let rows = stream::iter(files).map(open).try_flatten();
        Ok(rows.map(|batch: ancho_core::error::Result<RecordBatch>| batch.map_err(DataFusionError::from)).boxed())
    }

    fn limit(&self) -> Option<usize> {
        self.work.limit
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::source::{Format, ReadOptions, S3Options};
    use arrow::datatypes::{DataType, Field, Schema};

    use super::*;

    /// A file of equal splits.
    fn file(path: &str, splits: u64, bytes: u64, rows: u64) -> ScanFile {
        let split = |n: u64| ancho_files::Split { range: n..n + 1, first: n * rows + 1, rows: Some(rows), bytes };
        let version = serde_json::json!({"path": path, "size": splits * bytes, "modified": [7, 8], "e_tag": "tag"});
        ScanFile {
            file: serde_json::from_value(version).unwrap(),
            layout: String::new(),
            mapping: 0,
            constants: Vec::new(),
            splits: (0..splits).map(split).collect(),
            in_order: false,
        }
    }

    fn scan(files: &[ScanFile], streams: usize) -> FileScanExec {
        let s3 = S3Options { region: Some("north".into()), ..S3Options::default() };
        let options = ReadOptions::new(Format::Csv);
        let origin = FileOrigin { from: ancho_core::source::Location::parse("s3://lake/t/").unwrap(), s3, options };
        let schema = Arc::new(Schema::new(vec![Field::new("id", DataType::Int64, true)]));
        FileScanExec::new(origin, schema, vec![vec![Some(2)]], files, streams, Some(5))
    }

    #[test]
    fn one_large_file_uses_every_stream_of_every_task() {
        let large = file("t/a.csv", 12, BYTES_PER_STREAM, 100_000);
        let planned = scan(std::slice::from_ref(&large), 2);
        assert_eq!(planned.desired_tasks(), 6);
        let variants = planned.variants(3);
        for variant in &variants {
            let splits = |files: &Vec<ScanFile>| files.iter().map(|file| file.splits.len()).sum::<usize>();
            assert_eq!(variant.inner.work.streams.iter().map(splits).collect::<Vec<_>>(), [2, 2]);
        }
        let mut read: Vec<_> = variants.iter().flat_map(|v| v.files()).flat_map(|f| f.splits.clone()).collect();
        read.sort_by_key(|split| split.first);
        assert_eq!(read, large.splits);
    }

    #[test]
    fn what_cannot_be_divided_asks_for_one_task() {
        let large = file("t/a.csv", 12, BYTES_PER_STREAM, 100_000);
        assert_eq!(scan(&[file("t/a.csv", 1, 100, 3)], 2).desired_tasks(), 1);
        assert_eq!(scan(&[], 2).desired_tasks(), 1);
        assert_eq!(scan(std::slice::from_ref(&large), 1).desired_tasks(), 1);
        assert_eq!(scan(&[ScanFile { in_order: true, ..large }], 2).desired_tasks(), 1);
    }

    #[test]
    fn a_scan_round_trips() {
        let sent = scan(&[ScanFile { constants: vec![(0, "a/b".into())], ..file("t/a.csv", 2, 100, 3) }], 2);
        let received = FileScanExec::decode(&sent.encode().unwrap()).unwrap();
        assert_eq!((received.schema(), &received.inner.work), (sent.schema(), &sent.inner.work));
    }
}
