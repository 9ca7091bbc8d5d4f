//! Writes rows into as many data files as they need.

pub(crate) mod base;
pub(crate) mod derived;
mod flat;

use std::path::Path;
use std::sync::Arc;

use arrow::array::Array;
use arrow::datatypes::Field;
use arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::MemoryPool;
use uuid::Uuid;

use self::derived::Unsynced;
use super::data_file::DataFile;
use super::encoder_memory::file_limit;
use super::index_collector::Collector;
use super::late_timestamps::IntegerColumns;
use super::record::{FileRecord, Storage};
use super::resident::Reclaim;
use super::sizes::slice_bytes;
use super::tail;
use super::writer::DataFileWriter;
use crate::error::{Error, Result};
use crate::file::context::FileContext;
use crate::format::layout;
use crate::format::null_values::zeros_under_nulls;
use crate::format::value_range::out_of_range;
use crate::options::WriteOptions;
use crate::options::maintenance::DeltaEncoding;
use crate::schema::TableSchema;
use crate::stats::DataSummary;

/// Larger batches are cut: a file can end, and the runtime's worker is free, every so many rows.
const MAX_ROWS: usize = 65_536;

/// Files that are being written. Dropped before [`finish`](Self::finish), it removes what it wrote.
pub(crate) struct FileSet {
    context: Arc<FileContext>,
    reclaim: Reclaim,
    /// Of the rows.
    schema: Arc<TableSchema>,
    write_id: Uuid,
    options: WriteOptions,
    /// What the memory of the open file is charged to.
    pool: Option<Arc<dyn MemoryPool>>,
    /// The most memory that the open file may hold.
    file_limit: usize,
    /// The files are compaction's.
    rewrites: bool,
    /// The files free more space than they take, so they may use the disk's reserve.
    uses_reserve: bool,
    /// The files get the time of this one in their IDs.
    as_old_as: Option<Uuid>,
    encoding: DeltaEncoding,
    /// All rows so far, while they are few enough for the tail or a flat file: up to `held_bytes`.
    few: Vec<RecordBatch>,
    held_bytes: u64,
    open: Option<DataFileWriter>,
    /// Of the open file and of all later ones.
    integers: IntegerColumns,
    created: CreatedFiles,
    finished: Vec<FileRecord>,
    derived: Vec<FileRecord>,
    unsynced: Option<Unsynced>,
    /// Set while a batch is being taken in: if that fails or is cancelled, rows are missing for good.
    broken: bool,
}

/// Files that are complete and durable, and that nothing names yet.
pub(crate) struct FinishedFiles {
    pub(crate) schema: Arc<TableSchema>,
    pub(crate) records: Vec<FileRecord>,
    pub(crate) summary: DataSummary,
    /// To be kept until the files are named.
    pub(crate) created: CreatedFiles,
}

impl FinishedFiles {
    /// Has those of the files recorded as cold that were uploaded since they were finished.
    pub(crate) fn note_cold(&mut self, files: &[Arc<DataFile>]) {
        for file in files {
            if let Some(cold) = file.cold()
                && let Some(record) = self.records.iter_mut().find(|record| record.path == file.name)
            {
                record.storage = Storage::Cold(Box::new(cold.object.clone()));
            }
        }
    }

    /// The files as the picture knows them.
    pub(crate) fn data_files(&self, dir: &Path) -> Vec<Arc<DataFile>> {
        self.records.iter().filter_map(|record| DataFile::new(dir, record, &self.schema)).map(Arc::new).collect()
    }
}

/// Rows that were written next to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Placed {
    /// Number of the file in the set.
    pub(crate) file: u32,
    /// The first row's position in the file.
    pub(crate) row: u32,
    /// How many rows.
    pub(crate) rows: u32,
}

impl FileSet {
    pub(crate) fn new(
        context: &Arc<FileContext>,
        reclaim: Reclaim,
        schema: Arc<TableSchema>,
        write_id: Uuid,
        options: WriteOptions,
    ) -> Self {
        let pool = context.options.memory_pool.clone();
        Self {
            context: Arc::clone(context),
            reclaim,
            file_limit: pool.as_deref().map_or(usize::MAX, |pool| file_limit(pool, &schema.logical)),
            schema,
            write_id,
            // The tail saves syncs, of which there are none in memory.
            options: if context.in_memory() { WriteOptions { tail_bytes: 0, ..options } } else { options },
            rewrites: false,
            uses_reserve: false,
            as_old_as: None,
            encoding: DeltaEncoding::Auto,
            pool,
            few: Vec::new(),
            held_bytes: options.tail_bytes,
            open: None,
            integers: IntegerColumns::default(),
            created: CreatedFiles { context: Arc::clone(context), names: Vec::new() },
            finished: Vec::new(),
            derived: Vec::new(),
            unsynced: None,
            broken: false,
        }
    }

    /// The files are compaction's, which answers for the memory of the open file in its own `pool`.
    pub(crate) fn for_compaction(&mut self, pool: &dyn MemoryPool, uses_reserve: bool) {
        self.file_limit = file_limit(pool, &self.schema.logical);
        self.uses_reserve = uses_reserve;
        self.pool = None;
        self.rewrites = true;
    }

    /// The files add rows to those that are stored.
    pub(crate) fn for_delta(&mut self) {
        self.encoding = *self.context.delta_encoding.read();
    }

    /// Rows like these will come. Told before the first one, it need not end a file early for a late timestamp.
    pub(crate) fn expect(&mut self, summary: &DataSummary) {
        self.integers.cover_bounds(summary);
    }

    /// Rewritten rows keep their age, by which files go to the cold tier.
    pub(crate) fn backdate(&mut self, as_old_as: Option<Uuid>) {
        self.as_old_as = as_old_as;
    }

    /// The complete files after the first `known`.
    pub(crate) fn finished_after(&self, known: usize) -> Vec<Arc<DataFile>> {
        let records = self.finished.iter().skip(known);
        records.filter_map(|record| DataFile::new(&self.context.dir, record, &self.schema)).map(Arc::new).collect()
    }

    /// The schema of the rows.
    pub(crate) fn schema(&self) -> &TableSchema {
        &self.schema
    }

    /// Before the first row.
    pub(crate) fn set_schema(&mut self, schema: Arc<TableSchema>) {
        self.schema = schema;
    }

    pub(crate) fn shared_schema(&self) -> Arc<TableSchema> {
        Arc::clone(&self.schema)
    }

    pub(crate) fn has_open_file(&self) -> bool {
        self.open.is_some()
    }

    /// Takes in rows and says where they are.
    pub(crate) async fn write(&mut self, batch: RecordBatch) -> Result<Vec<Placed>> {
        self.check_whole()?;
        self.check(&batch)?;
        let batch =
            zeros_under_nulls(batch).map_err(|source| Error::Arrow { action: "cannot take in decimals", source })?;
        if self.integers.cover(&batch) && self.open.is_some() {
            self.end_file().await?;
        }
        self.broken = true;
        let mut placed = Vec::new();
        let mut offset = 0;
        while offset < batch.num_rows() {
            let rows = MAX_ROWS.min(batch.num_rows() - offset);
            // Files are ended long before rows or files need more than 32 bits.
            placed.push(Placed {
                file: self.finished.len() as u32,
                row: self
                    .open
                    .as_ref()
                    .map_or_else(|| self.few.iter().map(|b| b.num_rows() as u64).sum(), DataFileWriter::rows)
                    as u32,
                rows: rows as u32,
            });
            self.write_slice(batch.slice(offset, rows)).await?;
            offset += rows;
        }
        self.broken = false;
        Ok(placed)
    }

    /// The rows that came in cannot be kept.
    pub(crate) fn give_up(&mut self) {
        self.broken = true;
    }

    pub(crate) fn check(&self, batch: &RecordBatch) -> Result<()> {
        check_batch(&self.context, &self.schema, batch)
    }

    pub(crate) async fn end_file(&mut self) -> Result<()> {
        self.check_whole()?;
        self.broken = true;
        self.end_tail().await?;
        if let Some(file) = self.open.take() {
            self.finished.push(file.finish(self.write_id).await?);
        }
        self.broken = false;
        Ok(())
    }

    pub(crate) fn check_whole(&self) -> Result<()> {
        if self.broken {
            return Err(Error::WriterBroken { place: Arc::clone(&self.context.place), write_id: self.write_id });
        }
        Ok(())
    }

    async fn write_slice(&mut self, batch: RecordBatch) -> Result<()> {
        // Before each file, and not when a write begins: one without rows only deletes.
        if self.open.is_none() && !self.uses_reserve {
            self.context.check_space()?;
        }
        self.few.push(batch);
        let first = self.open.is_none() && self.finished.is_empty() && self.options.tail_bytes > 0;
        if first && self.few.iter().map(slice_bytes).sum::<u64>() <= self.held_bytes {
            return Ok(());
        }
        self.write_few().await
    }

    /// The rows that were held back become a file of the tail or a flat one, if they can.
    async fn end_tail(&mut self) -> Result<()> {
        let Some(first) = self.few.first() else { return Ok(()) };
        let id = layout::new_file_id();
        // Dictionaries that fit their keys one by one may not together.
        let Ok(rows) = arrow::compute::concat_batches(first.schema_ref(), &self.few) else {
            return self.write_few().await;
        };
        let encoded = if self.few.iter().map(slice_bytes).sum::<u64>() <= self.options.tail_bytes {
            tail::encode(&self.context, &self.schema, (id, self.write_id), &rows)?
        } else {
            Box::pin(self.write_flat(id, &rows)).await?
        };
        let Some(record) = encoded else { return self.write_few().await };
        let mut index = Collector::new(&self.context, &self.schema, id, self.pool.as_ref())?;
        self.created.names.extend_from_slice(index.names());
        index.push(&rows).await;
        self.finished.push(FileRecord { runs: index.finish(record.summary.rows).await, ..record });
        self.few.clear();
        Ok(())
    }

    /// The rows that were held back go into one file on disk, since they have their positions in it already.
    async fn write_few(&mut self) -> Result<()> {
        let mut file = match self.open.take() {
            Some(file) => file,
            None => {
                let file = self.as_old_as.map_or_else(layout::new_file_id, layout::new_file_id_as_old_as);
                self.created.names.push(layout::file_name(file));
                let writer = DataFileWriter::create(
                    &self.context,
                    &self.schema,
                    file,
                    self.options,
                    (self.pool.as_ref(), self.file_limit, &self.reclaim),
                    (self.rewrites, self.encoding),
                    self.integers.clone(),
                )?;
                self.created.names.extend_from_slice(writer.run_names());
                writer
            }
        };
        for batch in std::mem::take(&mut self.few) {
            file.write(batch).await?;
        }
        if file.is_full() {
            self.finished.push(file.finish(self.write_id).await?);
        } else {
            self.open = Some(file);
        }
        Ok(())
    }

    /// Every file is synced, read back and compared with what was written.
    pub(crate) async fn finish(mut self) -> Result<FinishedFiles> {
        self.end_file().await?;
        Box::pin(self.sync_derived()).await?;
        self.finished.append(&mut self.derived);
        let mut summary = DataSummary::empty(self.schema.columns());
        for file in &self.finished {
            summary.merge(&file.summary);
        }
        let created =
            CreatedFiles { context: Arc::clone(&self.context), names: std::mem::take(&mut self.created.names) };
        let schema = Arc::clone(&self.schema);
        Ok(FinishedFiles { schema, records: std::mem::take(&mut self.finished), summary, created })
    }
}

impl Drop for FileSet {
    fn drop(&mut self) {
        // Stops the encoder before its file goes.
        self.open = None;
    }
}

/// Removes files unless told to let go of them.
pub(crate) struct CreatedFiles {
    context: Arc<FileContext>,
    names: Vec<String>,
}

impl CreatedFiles {
    /// Of these names, relative to the partition directory.
    pub(crate) fn of(context: &Arc<FileContext>, names: Vec<String>) -> Self {
        Self { context: Arc::clone(context), names }
    }

    /// One more.
    pub(crate) fn add(&mut self, name: String) {
        self.names.push(name);
    }

    /// The metastore names these now.
    pub(crate) fn keep_only_others(&mut self, named: &std::collections::HashSet<&str>) {
        self.names.retain(|name| !named.contains(name.as_str()));
    }

    /// The metastore names them now.
    pub(crate) fn keep(&mut self) {
        self.names.clear();
    }
}

impl Drop for CreatedFiles {
    fn drop(&mut self) {
        if self.context.crashed() {
            return;
        }
        let has_cold = !self.names.is_empty() && self.context.dir.join(layout::COLD).exists();
        for name in &self.names {
            if let Some(file) = layout::file_id(name).filter(|_| has_cold) {
                // The next start removes it otherwise.
                let _ = layout::remove_file(&layout::cold_metadata(&self.context.dir, file));
            }
            if let Err(error) = layout::remove_file(&self.context.dir.join(name)) {
                tracing::warn!(%error, "cannot remove a file of an abandoned write; the next start will");
            }
        }
    }
}

pub(crate) fn check_batch(context: &FileContext, schema: &TableSchema, batch: &RecordBatch) -> Result<()> {
    let mismatch = |column: &str, detail: String| {
        Err(Error::SchemaMismatch { place: Arc::clone(&context.place), column: column.to_owned(), detail })
    };
    let fields = schema.logical.fields();
    let given = batch.schema_ref().fields();
    if let Some(missing) = fields.get(given.len()) {
        return mismatch(missing.name(), "it is missing from the batch".to_owned());
    }
    if let Some(extra) = given.get(fields.len()) {
        return mismatch(extra.name(), "the table has no such column".to_owned());
    }
    for ((field, given), array) in fields.iter().zip(given).zip(batch.columns()) {
        if field.name() != given.name() {
            return mismatch(field.name(), format!("the batch has column '{}' in its place", given.name()));
        }
        if !same_type(field, given) {
            return mismatch(
                field.name(),
                format!("its type is {} and the batch has {}", field.data_type(), given.data_type()),
            );
        }
        let nulls = if field.is_nullable() { 0 } else { array.logical_null_count() };
        if nulls > 0 {
            return Err(Error::NullInColumn { place: Arc::clone(&context.place), column: field.name().clone(), nulls });
        }
        if let Some(detail) = out_of_range(array) {
            return Err(Error::ValueOutOfRange {
                place: Arc::clone(&context.place),
                column: field.name().clone(),
                detail,
            });
        }
    }
    Ok(())
}

/// Types are the same if they differ at most in the names of list items and in metadata.
fn same_type(declared: &Field, given: &Field) -> bool {
    declared.data_type().equals_datatype(given.data_type())
}
