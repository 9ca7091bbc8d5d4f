//! Derived files: the rows of a stored file at the same positions, with some columns encoded anew.
//!
//! The others stay in a [base](super::base) that it shares with the stored file, or are copied.

use std::path::PathBuf;
use std::sync::Arc;

use ancho_types::json_paths::is_json;
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use futures::future::try_join;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use tokio::sync::mpsc;
use uuid::Uuid;
use vortex::array::ArrayRef;
use vortex::error::vortex_err;

use super::FileSet;
use super::base::Base;
use crate::cache::segments::{Key, Piece};
use crate::error::{Error, Result};
use crate::file::context::FileContext;
use crate::file::data_file::DataFile;
use crate::file::encoder_memory;
use crate::file::index_collector::Collector;
use crate::file::json_columns;
use crate::file::late_timestamps::IntegerColumns;
use crate::file::new_file::{self, ReadBytes, read_footer};
use crate::file::record::{FileRecord, Storage};
use crate::file::statistics::Entry;
use crate::file::statistics::derived::DerivedStatistics;
use crate::file::writer::{begin_column, file_dtype, to_vortex, vortex_error};
use crate::format::hash::FileHasher;
use crate::format::layout;
use crate::format::null_values::zeros_under_nulls;
use crate::format::session::{bounded_write_session, plain_strategy, write_strategy};
use crate::format::sink::HashingSink;
use crate::format::splice::{Splice, StoredColumns, WrittenFooter};
use crate::lookup_index::definition::Definition;
use crate::options::maintenance::DeltaEncoding;
use crate::schema::TableSchema;
use crate::stats::{DataSummary, SummaryBuilder};

/// Copied at a time.
pub(super) const COPIED_BYTES: u64 = 2 << 20;

/// What a derived file is made of. Columns are those of the write.
pub(crate) struct Derivation {
    pub(crate) former: Arc<DataFile>,
    /// Gives its bytes, checked.
    pub(crate) read: ReadBytes,
    /// The new file may be in pieces.
    pub(crate) may_share: bool,
    /// A file of the partition is corrupt, and may have the same base.
    pub(crate) knows_damage: bool,
    /// The columns that are not copied, in order.
    pub(crate) encoded: Vec<usize>,
    /// Those that hold timestamps as integers, by their place among them.
    pub(crate) integers: IntegerColumns,
    pub(crate) indexes: Vec<Definition>,
    /// Of the former file, as [`copied_names`](crate::file::statistics::derived::copied_names) lists them; none if it lacks one.
    pub(crate) statistics: Vec<Entry>,
}

/// A derived file that is written, and neither synced nor checked. Its record lacks the length and the hash.
pub(super) struct Unsynced {
    sink: HashingSink,
    record: FileRecord,
    /// The columns that were not encoded.
    copied: Vec<usize>,
}

/// Whether it is known beforehand which timestamps of a file's encoded columns are late.
pub(crate) fn knows_timestamps(encoded: &TableSchema, summary: &DataSummary) -> bool {
    encoded.stored.fields().iter().zip(&summary.columns).all(|(field, column)| {
        !has_timestamps(field.data_type())
            || column.null_count == summary.rows
            || (column.min.is_some() && column.max.is_some())
    })
}

fn has_timestamps(data_type: &DataType) -> bool {
    match data_type {
        DataType::Timestamp(..) => true,
        DataType::Struct(fields) => fields.iter().any(|field| has_timestamps(field.data_type())),
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            has_timestamps(item.data_type())
        }
        _ => false,
    }
}

impl Derivation {
    /// The columns that are decoded: the encoded ones, and then the others of the indexes.
    pub(crate) fn decoded(&self) -> Vec<usize> {
        let mut columns = self.encoded.clone();
        for column in self.indexes.iter().flat_map(|index| &index.columns) {
            if !columns.contains(column) {
                columns.push(*column);
            }
        }
        columns
    }
}

/// The columns of the former file with these stored names, as [`StoredColumns::of`] gives them.
async fn stored_columns(context: &FileContext, from: &Derivation, names: &[&str]) -> Result<Option<StoredColumns>> {
    let former = &from.former;
    let written = match context.options.cache.footers().get(Key::WrittenFooter(former.id)) {
        Some(Piece::Layout(cached, _)) => cached.downcast::<WrittenFooter>().ok(),
        _ => None,
    };
    let stored = match written {
        Some(written) => written.columns(names),
        None => {
            let footer = read_footer(context, &former.name, &former.summary, &from.read).await?;
            StoredColumns::of(&footer, names)
        }
    };
    stored.map_err(|source| vortex_error(context, "read", &former.name, source))
}

/// Caches the footer of a derived file in place of the former file's, which is about to be replaced.
fn keep_footer(context: &FileContext, former: Uuid, file: Uuid, footer: WrittenFooter) {
    let (cache, bytes) = (context.options.cache.footers(), footer.bytes());
    cache.evict(&[former]);
    cache.put(Key::WrittenFooter(file), Piece::Layout(Arc::new(footer), bytes));
}

/// Sees the decoded rows on their way to the encoder.
struct Intake {
    context: Arc<FileContext>,
    name: String,
    /// Of the encoded columns.
    schema: TableSchema,
    integers: IntegerColumns,
    summary: SummaryBuilder,
    statistics: Option<DerivedStatistics>,
    index: Collector,
    /// For each index, where its columns are in the rows.
    indexed: Vec<Vec<usize>>,
}

impl Intake {
    async fn run(
        &mut self,
        mut rows: BoxStream<'static, Result<RecordBatch>>,
        encoder: mpsc::Sender<ArrayRef>,
    ) -> Result<()> {
        while let Some(batch) = rows.try_next().await? {
            // Files end before their positions need more bits.
            let first = self.summary.rows() as u32;
            for (number, places) in self.indexed.iter().enumerate() {
                let columns: Vec<_> = places.iter().map(|at| Arc::clone(batch.column(*at))).collect();
                self.index.push_columns(number, &columns, first..first + batch.num_rows() as u32).await;
            }
            let array = self.take_in(&batch)?;
            // If the encoder is gone, it says why.
            if encoder.send(array).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    fn take_in(&mut self, batch: &RecordBatch) -> Result<ArrayRef> {
        let batch = batch.project(&Vec::from_iter(0..self.schema.columns())).and_then(zeros_under_nulls);
        let batch = batch.map_err(|source| Error::Arrow { action: "cannot take in updated columns", source })?;
        self.summary.update(&batch);
        // Statistics are optional.
        self.statistics.take_if(|statistics| statistics.push(&batch).is_err());
        to_vortex(&self.context, &self.name, (&self.schema, &self.integers), batch)
    }
}

impl FileSet {
    /// Writes a derived file from all its rows in the [decoded](Derivation::decoded) columns. It comes after the other files
    /// of the set. `None`, and nothing is written, if the former file's columns cannot be copied one by one.
    pub(crate) async fn derive(
        &mut self,
        from: Derivation,
        rows: BoxStream<'static, Result<RecordBatch>>,
    ) -> Result<Option<Uuid>> {
        self.sync_derived().await?;
        let (context, schema) = (Arc::clone(&self.context), Arc::clone(&self.schema));
        // New documents would have no path columns here.
        let has_documents = from.encoded.iter().any(|column| is_json(schema.logical.field(*column)));
        if has_documents && from.former.summary.rows >= json_columns::MIN_ROWS as u64 {
            return Ok(None);
        }
        let names: Vec<&str> = schema.stored.fields().iter().map(|field| field.name().as_str()).collect();
        let copied: Vec<usize> = (0..names.len()).filter(|at| !from.encoded.contains(at)).collect();
        let copied_names: Vec<&str> = copied.iter().map(|at| names[*at]).collect();
        let Some(stored) = stored_columns(&context, &from, &copied_names).await? else { return Ok(None) };
        context.check_space()?;
        let base = Base::of(&context, &from, &stored).await?;
        let known = base.as_ref().map(|base| Arc::clone(&base.known));
        let (id, path, hasher) = self.place(from.former.id, base);
        let (name, base) = (layout::file_name(id), known.filter(|_| layout::has_base(id)));
        let failed = |source| vortex_error(&context, "write", &name, source);
        let mut intake = self.intake(&from, id)?;
        let _memory = match &self.pool {
            Some(pool) => Some(encoder_memory::reserve_rows(
                pool,
                &context.place,
                &intake.schema.logical,
                from.former.summary.rows,
            )?),
            None => None,
        };
        let dtype = file_dtype(&context, &name, (&intake.schema, &from.integers))?;
        let strategy = match self.encoding {
            DeltaEncoding::Plain => plain_strategy(),
            encoding => {
                let light = encoding == DeltaEncoding::Light;
                write_strategy(&dtype, self.options.compression, light, begin_column(&context))
            }
        };
        let sink = new_file::create(&context, (path.as_path(), None), hasher, Arc::default())?;
        let (sender, mut receiver) = mpsc::channel::<ArrayRef>(1);
        let arrays = stream::poll_fn(move |task| receiver.poll_recv(task)).boxed();
        let encoding = Splice::encode(sink, &stored, (strategy, bounded_write_session()), (dtype, arrays));
        let encoding = async { encoding.await.map_err(failed) };
        let (mut file, ()) = try_join(Box::pin(encoding), Box::pin(intake.run(rows, sender))).await?;
        let rows = from.former.summary.rows;
        if file.rows() != rows {
            return Err(failed(vortex_err!("it has {} rows instead of {}", file.rows(), rows)));
        }
        for run in file.runs(&stored) {
            let bytes = file.begin_run(&run).await.map_err(failed)?;
            for start in bytes.clone().step_by(COPIED_BYTES as usize) {
                let piece = (from.read)(start..bytes.end.min(start + COPIED_BYTES)).await?;
                file.append(piece).await.map_err(failed)?;
            }
        }
        let mut summary = from.former.schema.summary_in(&schema, &from.former.summary);
        for (column, encoded) in from.encoded.iter().zip(intake.summary.finish(0).columns) {
            summary.columns[*column] = encoded;
        }
        let columns: Vec<_> = names.iter().zip(&summary.columns).map(|(name, of)| (*name, of.null_count)).collect();
        let (sink, footer) = file.finish(&stored, &columns).await.map_err(failed)?;
        keep_footer(&context, from.former.id, id, footer);
        let runs = intake.index.finish(rows).await;
        let record = FileRecord {
            schema_id: schema.id,
            path: name.clone(),
            sha256: [0; 32],
            sums: None,
            base,
            fills_budget: from.former.fills_budget,
            storage: Storage::File,
            summary,
            added: None,
            removed: None,
            sequence: None,
            deleted_rows: 0,
            write_id: self.write_id,
            runs,
            statistics: intake.statistics.and_then(|statistics| statistics.finish().ok()).unwrap_or_default(),
        };
        self.unsynced = Some(Unsynced { sink, record, copied });
        Ok(Some(id))
    }

    /// The ID of a file that is derived from `former`, where its bytes go, and the hasher of those before them.
    fn place(&mut self, former: Uuid, base: Option<Base>) -> (Uuid, PathBuf, FileHasher) {
        let id = layout::new_file_id_sampled_as(former);
        if let Some(base) = base {
            let name = layout::file_name(layout::with_base(id));
            let [link, suffix] = layout::pieces(&self.context.dir.join(&name));
            // It fails on a file system without hard links, and if the former file has gone cold meanwhile.
            if std::fs::hard_link(&base.path, link).is_ok() {
                self.created.add(name);
                return (layout::with_base(id), suffix, base.hasher);
            }
        }
        self.created.add(layout::file_name(id));
        (id, self.context.dir.join(layout::file_name(id)), FileHasher::default())
    }

    fn intake(&mut self, from: &Derivation, file: Uuid) -> Result<Intake> {
        let (schema, decoded) = (self.schema.project(&from.encoded)?, from.decoded());
        let places = |index: &Definition| -> Vec<usize> {
            index.columns.iter().filter_map(|column| decoded.iter().position(|other| other == column)).collect()
        };
        let index = Collector::over(&self.context, &self.schema, file, from.indexes.clone(), self.pool.as_ref())?;
        self.created.names.extend_from_slice(index.names());
        Ok(Intake {
            context: Arc::clone(&self.context),
            name: layout::file_name(file),
            integers: from.integers.clone(),
            summary: SummaryBuilder::new(&schema.logical),
            statistics: DerivedStatistics::new(from.statistics.clone(), &schema),
            schema,
            index,
            indexed: from.indexes.iter().map(places).collect(),
        })
    }

    /// Syncs the last derived file and checks it. That is mostly waiting for the disk.
    pub(crate) async fn sync_derived(&mut self) -> Result<()> {
        self.check_whole()?;
        let Some(Unsynced { sink, record, copied }) = self.unsynced.take() else { return Ok(()) };
        self.broken = true;
        self.derived.push(new_file::complete(&self.context, sink, record, &copied).await?);
        self.broken = false;
        Ok(())
    }
}
