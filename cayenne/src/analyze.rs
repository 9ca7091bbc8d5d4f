//! The optimizer statistics of a pinned version: merged from those that its files keep, and read from the other files.

use std::num::NonZeroUsize;
use std::sync::Arc;

use ancho_types::json_paths::PathColumn;
use ancho_types::sketch::Sketch;
use arrow::array::ArrayRef;
use arrow::datatypes::Field;
use arrow::error::ArrowError;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::execute_stream;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};

use crate::error::{Error, Result};
use crate::file::cold::{Section, decode_entries};
use crate::file::statistics::Entry;
use crate::file::statistics::sample::{SampledRows, Sampler};
use crate::file::statistics::{
    MIN_ROWS, SAMPLED_ROWS, StatisticsBuilder, covered_columns, decode_sample, path_sketch_name, sample_name,
    sketch_name, values,
};
use crate::partition::cold::local_section;
use crate::partition::pin::PinnedVersion;
use crate::scan::reader::PinnedFile;
use crate::scan::{ScanRequest, scan_files};
use crate::state::VisibleFile;

/// A sketch still counts deleted values, so it is not used once more than one row in this many is deleted.
/// Compaction leaves files with fewer, which would be read for each estimate.
const DELETED_ONE_IN: u64 = 3;

/// Remote files whose statistics are fetched at a time, and how long an estimate waits for all.
const FETCHED_AT_ONCE: usize = 16;
const FETCH_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

/// Which statistics are wanted. Columns are positions in the schema, of primitive, Boolean or text types.
#[derive(Debug, Clone, Default)]
pub struct StatisticsRequest {
    /// Columns whose distinct values are counted.
    pub counted: Vec<usize>,
    /// Columns of the sample.
    pub sampled: Vec<usize>,
    /// The probability that a row is in the sample.
    pub rate: f64,
}

/// Estimates, which must not answer a query.
#[derive(Debug, Default)]
pub struct VersionStatistics {
    /// One for each counted column.
    pub sketches: Vec<Sketch>,
    /// Pieces of the sample, each with an array per sampled column. Text is `Utf8`, cut to 128 characters.
    pub sample: Vec<Vec<ArrayRef>>,
    /// Rows that had to be read from data files.
    pub rows_read: u64,
}

/// What the metastore has, and the files that it has no sketches or no sample of.
#[derive(Default)]
struct Stored {
    statistics: VersionStatistics,
    uncounted: Vec<VisibleFile>,
    unsampled: Vec<VisibleFile>,
}

impl PinnedVersion {
    /// Sketches and a uniform sample of this version. The sample has no deleted row.
    ///
    /// # Errors
    /// A column does not exist or has another kind of type; those of [`scan`](crate::scan).
    pub async fn statistics(
        &self,
        request: &StatisticsRequest,
        context: &Arc<TaskContext>,
    ) -> Result<VersionStatistics> {
        let covered = covered_columns(&self.view().schema);
        if let Some(column) = request.counted.iter().chain(&request.sampled).find(|column| !covered.contains(column)) {
            return Err(failed(ArrowError::InvalidArgumentError(format!("column {column} has none"))));
        }
        self.fetch_statistics().await;
        let (pin, wanted) = (self.clone(), request.clone());
        let Stored { mut statistics, uncounted, unsampled } =
            self.partition().blocking("reading statistics", move |_| Ok(pin.stored_statistics(&wanted))).await?;
        if !uncounted.is_empty() {
            let mut batches = self.read_columns(&uncounted, &request.counted, context)?;
            while let Some(batch) = batches.try_next().await? {
                statistics.rows_read += batch.num_rows() as u64;
                for (sketch, array) in statistics.sketches.iter_mut().zip(batch.columns()) {
                    values::count(sketch, array).map_err(failed)?;
                }
                tokio::task::yield_now().await;
            }
        }
        if let Some(first) = unsampled.first() {
            let mut sampler = Sampler::new(first.file.id, request.sampled.len());
            let mut batches = self.read_columns(&unsampled, &request.sampled, context)?;
            while let Some(batch) = batches.try_next().await? {
                statistics.rows_read += batch.num_rows() as u64;
                sampler.push(batch.columns(), request.rate).map_err(failed)?;
                tokio::task::yield_now().await;
            }
            if !sampler.positions().is_empty() {
                statistics.sample.push(sampler.arrays().map_err(failed)?);
            }
        }
        Ok(statistics)
    }

    /// A sketch of the values at each JSON path. It is empty unless the files with most rows keep one: no document is parsed.
    ///
    /// # Errors
    /// The task that reads the metastore fails.
    pub async fn path_sketches(&self, paths: &[PathColumn]) -> Result<Vec<Sketch>> {
        if paths.is_empty() {
            return Ok(Vec::new());
        }
        let (pin, paths) = (self.clone(), paths.to_vec());
        let read = move || Vec::from_iter(paths.into_iter().map(|path| pin.path_sketch(path).unwrap_or_default()));
        self.partition().blocking("reading statistics", move |_| Ok(read())).await
    }

    /// Blocks.
    fn path_sketch(&self, path: PathColumn) -> Option<Sketch> {
        let schema = &self.view().schema;
        let document = schema.stored.field(schema.logical.index_of(&path.column).ok()?);
        let names = [path_sketch_name(document.name(), path.keys)];
        let (mut all, mut counted, mut others) = (Sketch::default(), 0, 0);
        for entry in self.files() {
            let contents = self.inner().metastore.lock().statistics(&entry.file.name, &names);
            match contents.and_then(|contents| Sketch::decode(contents.first()?)) {
                Some(own) => {
                    all.merge(&own);
                    counted += entry.rows();
                }
                None => others += entry.rows(),
            }
        }
        (counted >= others).then_some(all)
    }

    /// Computes and stores the statistics of the files that should keep some and do not. Returns how many files these were.
    ///
    /// # Errors
    /// [`Error::ReadOnly`], those of the disk and of [`scan`](crate::scan). What was stored before stays.
    pub async fn analyze(&self, context: &Arc<TaskContext>) -> Result<u64> {
        self.inner().check_writable()?;
        let (partition, schema) = (self.partition(), &self.view().schema);
        let columns = covered_columns(schema);
        if columns.is_empty() || self.inner().in_memory() {
            return Ok(0);
        }
        let names = [self.entry_names(&columns, sketch_name), self.sample_names(&columns)].concat();
        let mut analyzed = 0;
        for entry in self.files() {
            if entry.file.summary.rows < MIN_ROWS || !entry.file.is_local() {
                continue;
            }
            let (file, names) = (entry.file.name.clone(), names.clone());
            let has_all = partition.blocking("reading statistics", move |inner| {
                Ok(inner.metastore.lock().statistics(&file, &names).is_some())
            });
            if has_all.await? {
                continue;
            }
            let mut builder = StatisticsBuilder::new(schema, entry.file.id);
            // With the deleted rows, since the sample goes by position.
            let mut batches = self.read_columns(&[entry.clone().without(None)], &columns, context)?;
            while let Some(batch) = batches.try_next().await? {
                builder.push_covered(batch.columns());
                tokio::task::yield_now().await;
            }
            let (file, entries) = (entry.file.name.clone(), builder.finish(entry.file.summary.bytes));
            partition
                .blocking("recording statistics", move |inner| inner.metastore.lock().set_statistics(&file, &entries))
                .await?;
            analyzed += 1;
        }
        Ok(analyzed)
    }

    async fn fetch_statistics(&self) {
        let remote = self.files().iter().map(|entry| &entry.file).filter(|file| file.remote().is_some());
        let (remote, partition): (Vec<_>, _) = (remote.cloned().collect(), &self.partition());
        let fetch = stream::iter(remote)
            .for_each_concurrent(FETCHED_AT_ONCE, |file| async move { partition.fetch_statistics(&file).await });
        let _ = tokio::time::timeout(FETCH_TIMEOUT, fetch.boxed()).await;
    }

    /// Blocks.
    fn stored_statistics(&self, request: &StatisticsRequest) -> Stored {
        let sketch_names = self.entry_names(&request.counted, sketch_name);
        let sample_names = self.sample_names(&request.sampled);
        let mut stored = Stored::default();
        stored.statistics.sketches.resize(request.counted.len(), Sketch::default());
        for entry in self.files() {
            if !entry.file.is_local() {
                self.add_cold(entry, (&sketch_names, &sample_names), request, &mut stored.statistics);
                continue;
            }
            let load = |names: &[String]| {
                let keeps_some = entry.file.summary.rows >= MIN_ROWS;
                if keeps_some { self.inner().metastore.lock().statistics(&entry.file.name, names) } else { None }
            };
            if !request.counted.is_empty() {
                let is_current = entry.deleted_rows() <= entry.file.summary.rows / DELETED_ONE_IN;
                let contents = if is_current { load(&sketch_names) } else { None };
                let sketches: Option<Vec<Sketch>> =
                    contents.and_then(|contents| contents.iter().map(|content| Sketch::decode(content)).collect());
                match sketches {
                    Some(own) => stored.statistics.sketches.iter_mut().zip(&own).for_each(|(all, own)| all.merge(own)),
                    None => stored.uncounted.push(entry.clone()),
                }
            }
            if !request.sampled.is_empty() {
                let is_deleted = |row: u64| entry.deleted.as_ref().is_some_and(|rows| rows.positions().contains(row));
                let contents = load(&sample_names);
                match contents.and_then(|contents| decode_sample(&contents, entry.file.id, request.rate, is_deleted)) {
                    Some(arrays) => stored.statistics.sample.push(arrays),
                    None => stored.unsampled.push(entry.clone()),
                }
            }
        }
        stored
    }

    /// Adds what is known of a cold or remote file, however coarse: estimates are not worth a download. Blocks.
    fn add_cold(
        &self,
        entry: &VisibleFile,
        (sketch_names, sample_names): (&[String], &[String]),
        request: &StatisticsRequest,
        statistics: &mut VersionStatistics,
    ) -> Option<()> {
        let file = &entry.file;
        let entries: Vec<Entry> = match file.cold() {
            Some(cold) => {
                decode_entries(&local_section(&self.inner().dir, file.id, cold.object.section(Section::Statistics))?)?
            }
            None => self.inner().metastore.lock().all_statistics(&file.name),
        };
        let content = |name: &String| entries.iter().find(|entry| entry.name == *name).map(|entry| &entry.content);
        for (all, name) in statistics.sketches.iter_mut().zip(sketch_names) {
            if let Some(own) = content(name).and_then(|content| Sketch::decode(content)) {
                all.merge(&own);
            }
        }
        if !request.sampled.is_empty() {
            let contents: Vec<Vec<u8>> =
                sample_names.iter().map(|name| content(name).cloned()).collect::<Option<_>>()?;
            let rate = SampledRows::decode(contents.first()?)?.rate.min(request.rate);
            let is_deleted = |row: u64| entry.deleted.as_ref().is_some_and(|rows| rows.positions().contains(row));
            statistics.sample.push(decode_sample(&contents, file.id, rate, is_deleted)?);
        }
        Some(())
    }

    fn entry_names(&self, columns: &[usize], name: fn(&Field) -> String) -> Vec<String> {
        columns.iter().map(|column| name(self.view().schema.stored.field(*column))).collect()
    }

    fn sample_names(&self, columns: &[usize]) -> Vec<String> {
        [vec![SAMPLED_ROWS.to_owned()], self.entry_names(columns, sample_name)].concat()
    }

    fn read_columns(
        &self,
        files: &[VisibleFile],
        columns: &[usize],
        context: &Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let request = ScanRequest {
            projection: Some(columns.to_vec()),
            in_order: true,
            splits: NonZeroUsize::new(1),
            memory_pool: Some(Arc::clone(context.memory_pool())),
            ..ScanRequest::default()
        };
        let pinned = files.iter().map(|entry| PinnedFile::new(self, entry)).collect();
        let plan = scan_files(self, &self.view().schema, pinned, files.len(), &request)?;
        Ok(execute_stream(plan, Arc::clone(context))?)
    }
}

fn failed(source: ArrowError) -> Error {
    Error::Arrow { action: "cannot compute statistics", source }
}
