//! Writes one Vortex file and checks it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow::datatypes::{Schema, SchemaBuilder};
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::{MemoryPool, MemoryReservation};
use futures::{StreamExt, stream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use uuid::Uuid;
use vortex::array::ArrayRef;
use vortex::array::stream::ArrayStreamAdapter;
use vortex::arrow::ArrowSessionExt;
use vortex::dtype::DType;
use vortex::error::{VortexError, VortexResult};
use vortex::expr::stats::Stat;
use vortex::file::WriteOptionsSessionExt;

use super::encoder_memory::{self, Budget};
use super::index_collector::Collector;
use super::json_columns::{Extended, JsonColumns};
use super::late_timestamps::IntegerColumns;
use super::new_file;
use super::record::{FileRecord, Storage};
use super::resident::{Reclaim, ResidentWriter};
use super::statistics::StatisticsBuilder;
use crate::error::{Error, Result};
use crate::failpoint::Step;
use crate::file::context::FileContext;
use crate::file::sizes::{slice_bytes, with_compact_nested};
use crate::format::hash::FileHasher;
use crate::format::layout;
use crate::format::session::{
    BeginColumn, Compression, bounded_write_session, plain_strategy, write_session, write_strategy,
};
use crate::format::sink::HashingSink;
use crate::options::WriteOptions;
use crate::options::maintenance::DeltaEncoding;
use crate::schema::TableSchema;
use crate::stats::SummaryBuilder;

/// A file is closed when it has taken in this many times the target size uncompressed, whatever it
/// has shrunk to; otherwise a file of very repetitive rows would never end.
const MAX_RAW_FACTOR: u64 = 16;

/// A file is closed when it has so many rows: positions of rows then fit in 32 bits.
const MAX_ROWS: u64 = 1 << 31;

/// Up to this size uncompressed, training symbol tables for text costs more than a short-lived file gains by them.
const LIGHT_BYTES: u64 = 512 << 10;

/// Rows, and the uncompressed bytes of the file up to their end.
type Rows = (ArrayRef, u64);

/// A data file that is being written. Dropping it stops the encoder; the caller removes the file.
pub(crate) struct DataFileWriter {
    context: Arc<FileContext>,
    schema: Arc<TableSchema>,
    integers: IntegerColumns,
    name: String,
    /// In the place of a file on disk.
    resident: Option<ResidentWriter>,
    batches: Option<mpsc::Sender<Rows>>,
    encoder: JoinHandle<VortexResult<(u64, HashingSink)>>,
    written: Arc<AtomicU64>,
    raw_bytes: u64,
    target_bytes: u64,
    summary: SummaryBuilder,
    index: Collector,
    json: Option<JsonColumns>,
    /// None in memory, where the limit on a partition's size would not cover them.
    statistics: Option<StatisticsBuilder>,
    /// Of the encoder's buffers; goes with them.
    memory: Option<MemoryReservation>,
    budget: Budget,
    /// The pool has no room for more of them.
    short_of_memory: bool,
}

impl DataFileWriter {
    pub(crate) fn create(
        context: &Arc<FileContext>,
        schema: &Arc<TableSchema>,
        file: Uuid,
        options: WriteOptions,
        (pool, file_limit, reclaim): (Option<&Arc<dyn MemoryPool>>, usize, &Reclaim),
        (rewrites, encoding): (bool, DeltaEncoding),
        integers: IntegerColumns,
    ) -> Result<Self> {
        let name = layout::file_name(file);
        let path = context.dir.join(&name);
        let dtype = file_dtype(context, &name, (schema.as_ref(), &integers))?;
        let memory = pool.map(|pool| encoder_memory::reserve(pool, &context.place, &schema.logical)).transpose()?;
        let usual_bytes = encoder_memory::open_file_bytes(
            &schema.logical,
            options.compression == Compression::Btrblocks
                && !matches!(encoding, DeltaEncoding::Plain | DeltaEncoding::Light),
        );
        let index = Collector::new(context, schema, file, pool)?;
        let statistics = (!context.in_memory()).then(|| StatisticsBuilder::new(schema, file));
        let resident = context.in_memory().then(|| ResidentWriter::new(context, reclaim, rewrites));
        let written = Arc::new(AtomicU64::new(0));
        let mut sink = new_file::create(
            context,
            (path.as_path(), resident.as_ref()),
            FileHasher::default(),
            Arc::clone(&written),
        )?;
        // One batch waits while one is being taken in: what is in memory is bounded by the encoder's own buffers.
        let (sender, mut receiver) = mpsc::channel::<Rows>(1);
        // A write that may not use the tail is meant to stay as it is, and in memory every byte counts.
        let may_be_light =
            (rewrites || options.tail_bytes > 0) && !context.in_memory() && encoding == DeltaEncoding::Auto;
        let begin = begin_column(context);
        // Compaction has threads of its own.
        let session = if rewrites { write_session() } else { bounded_write_session() };
        let encoder = tokio::spawn(async move {
            let (mut first, mut light) = (Vec::new(), may_be_light);
            while (light || first.is_empty())
                && let Some((array, raw_bytes)) = receiver.recv().await
            {
                first.push(array);
                light &= raw_bytes <= LIGHT_BYTES;
            }
            // The rows may have hidden columns.
            let dtype = first.first().map_or(dtype, |array: &ArrayRef| array.dtype().clone());
            let rest = stream::unfold(receiver, |mut receiver: mpsc::Receiver<Rows>| async move {
                receiver.recv().await.map(|(array, _)| (VortexResult::Ok(array), receiver))
            });
            let batches = stream::iter(first).map(VortexResult::Ok).chain(rest).boxed();
            let strategy = match encoding {
                DeltaEncoding::Plain => plain_strategy(),
                _ => write_strategy(&dtype, options.compression, light || encoding == DeltaEncoding::Light, begin),
            };
            let summary = session
                .write_options()
                .with_strategy(strategy)
                // The record has the bounds of the file.
                .with_file_statistics(vec![Stat::NullCount])
                .write(&mut sink, ArrayStreamAdapter::new(dtype, batches))
                .await?;
            Ok((summary.row_count(), sink))
        });
        Ok(Self {
            context: Arc::clone(context),
            schema: Arc::clone(schema),
            integers,
            name,
            resident,
            batches: Some(sender),
            encoder,
            written,
            raw_bytes: 0,
            target_bytes: options.target_file_bytes.unwrap_or(context.tuning().target_file_bytes),
            summary: SummaryBuilder::new(&schema.logical),
            index,
            json: JsonColumns::new(context, schema, pool).filter(|_| encoding != DeltaEncoding::Plain),
            statistics,
            memory,
            budget: Budget::new(context.options.memory_pool.as_deref(), &schema.logical, usual_bytes, file_limit),
            short_of_memory: false,
        })
    }

    /// Whether the file has reached its size.
    pub(crate) fn is_full(&self) -> bool {
        let target = self.target_bytes;
        if self.rows() >= MAX_ROWS || self.short_of_memory || self.budget.is_exceeded(self.raw_bytes, self.rows()) {
            return true;
        }
        self.written.load(Ordering::Relaxed) >= target || self.raw_bytes >= target.saturating_mul(MAX_RAW_FACTOR)
    }

    /// Names of files that come to be besides.
    pub(crate) fn run_names(&self) -> &[String] {
        self.index.names()
    }

    /// Rows taken in so far.
    pub(crate) fn rows(&self) -> u64 {
        self.summary.rows()
    }

    /// Takes in a batch that has the partition's schema and at least one row.
    pub(crate) async fn write(&mut self, batch: RecordBatch) -> Result<()> {
        self.summary.update(&batch);
        self.index.push(&batch).await;
        if let Some(statistics) = &mut self.statistics {
            statistics.push(&batch);
        }
        self.raw_bytes += slice_bytes(&batch);
        if let Some(memory) = &self.memory {
            self.short_of_memory = !self.budget.follow(memory, self.raw_bytes, self.rows());
        }
        let ready = match &mut self.json {
            Some(json) => json.push(batch).map_err(json_error)?,
            None => vec![(batch, Vec::new())],
        };
        for rows in ready {
            self.send(rows).await?;
        }
        Ok(())
    }

    async fn send(&mut self, rows: Extended) -> Result<()> {
        let array = extended_to_vortex(&self.context, &self.name, (self.schema.as_ref(), &self.integers), rows)?;
        let sent = match &self.batches {
            Some(batches) => batches.send((array, self.raw_bytes)).await.is_ok(),
            None => false,
        };
        if sent {
            return Ok(());
        }
        // The encoder is gone; it says why.
        match self.join().await {
            Ok(_) => Err(self.damaged("the encoder stopped early".to_owned())),
            Err(error) => Err(error),
        }
    }

    async fn join(&mut self) -> Result<(u64, HashingSink)> {
        match (&mut self.encoder).await {
            Ok(Ok(done)) => Ok(done),
            Ok(Err(source)) => {
                let refusal = self.resident.as_ref().and_then(ResidentWriter::refusal);
                Err(refusal.unwrap_or_else(|| vortex_error(&self.context, "write", &self.name, source)))
            }
            Err(error) => Err(self.context.died("writing a data file", error)),
        }
    }

    fn damaged(&self, detail: String) -> Error {
        Error::FileDamaged { place: Arc::clone(&self.context.place), file: self.name.clone(), detail }
    }

    /// Encodes what is buffered, syncs the file and checks that it holds what was written.
    pub(crate) async fn finish(mut self, write_id: Uuid) -> Result<FileRecord> {
        let rest = self.json.as_mut().map(JsonColumns::finish).transpose().map_err(json_error)?;
        for rows in rest.unwrap_or_default() {
            self.send(rows).await?;
        }
        drop(self.batches.take());
        let (rows, sink) = self.join().await?;
        let bytes = sink.length();
        if rows != self.summary.rows() {
            return Err(self.damaged(format!("it holds {rows} rows and {} were written", self.summary.rows())));
        }
        let summary = std::mem::replace(&mut self.summary, SummaryBuilder::new(&self.schema.logical));
        let runs = self.index.finish(rows).await;
        let mut statistics = self.statistics.take().map(|builder| builder.finish(bytes)).unwrap_or_default();
        if let Some(json) = self.json.as_mut().filter(|_| !statistics.is_empty()) {
            statistics.append(&mut json.statistics);
        }
        let record = FileRecord {
            schema_id: self.schema.id,
            path: self.name.clone(),
            sha256: [0; 32],
            sums: None,
            base: None,
            fills_budget: self.budget.is_exceeded(self.raw_bytes, rows),
            storage: self.resident.as_ref().map_or(Storage::File, |file| Storage::Memory(file.finish())),
            summary: summary.finish(bytes),
            added: None,
            removed: None,
            sequence: None,
            deleted_rows: 0,
            write_id,
            runs,
            statistics,
        };
        new_file::complete(&self.context, sink, record, &[]).await
    }
}

/// The type of a file's rows.
pub(super) fn file_dtype(
    context: &FileContext,
    name: &str,
    (schema, integers): (&TableSchema, &IntegerColumns),
) -> Result<DType> {
    let dtype = write_session().arrow().from_arrow_schema(&integers.schema(&schema.stored));
    dtype.map_err(|source| vortex_error(context, "prepare", name, source))
}

/// Rows of the table as any file holds them.
pub(super) fn stored_rows(
    (schema, integers): (&TableSchema, &IntegerColumns),
    batch: RecordBatch,
) -> Result<RecordBatch> {
    with_compact_nested(integers.convert(schema.to_stored(batch)?)?).map_err(copy_error)
}

fn copy_error(source: ArrowError) -> Error {
    Error::Arrow { action: "cannot copy rows", source }
}

fn json_error(source: ArrowError) -> Error {
    Error::Arrow { action: "cannot split JSON into columns", source }
}

/// Rows of the table as a file's encoder takes them.
pub(super) fn to_vortex(
    context: &FileContext,
    name: &str,
    columns: (&TableSchema, &IntegerColumns),
    batch: RecordBatch,
) -> Result<ArrayRef> {
    extended_to_vortex(context, name, columns, (batch, Vec::new()))
}

fn extended_to_vortex(
    context: &FileContext,
    name: &str,
    (schema, integers): (&TableSchema, &IntegerColumns),
    (batch, hidden): Extended,
) -> Result<ArrayRef> {
    let mut batch = encoder_memory::with_own_booleans(stored_rows((schema, integers), batch)?).map_err(copy_error)?;
    let mut fields = Schema::clone(&integers.schema(&schema.stored));
    if !hidden.is_empty() {
        let (mut given, mut all) = (SchemaBuilder::from(batch.schema_ref().as_ref()), SchemaBuilder::from(fields));
        let mut columns = batch.columns().to_vec();
        for (field, values) in hidden {
            given.push(field.clone());
            all.push(field);
            columns.push(values);
        }
        (batch, fields) = (RecordBatch::try_new(Arc::new(given.finish()), columns).map_err(copy_error)?, all.finish());
    }
    write_session()
        .arrow()
        .from_arrow_record_batch(batch, &fields)
        .map_err(|source| vortex_error(context, "encode", name, source))
}

pub(super) fn begin_column(context: &Arc<FileContext>) -> Option<BeginColumn> {
    context.options.failpoints.is_some().then(|| {
        let hook = Arc::clone(context);
        Arc::new(move || hook.step(Step::EncodeColumn).map_err(std::io::Error::other)) as BeginColumn
    })
}

impl Drop for DataFileWriter {
    fn drop(&mut self) {
        self.encoder.abort();
    }
}

pub(crate) fn vortex_error(context: &FileContext, action: &'static str, file: &str, source: VortexError) -> Error {
    Error::Vortex { place: Arc::clone(&context.place), action, file: file.to_owned(), source: Box::new(source) }
}
