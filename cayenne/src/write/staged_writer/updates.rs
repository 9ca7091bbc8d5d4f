//! Updates that bring only row IDs and the values of some columns ("Updates of some columns" in design/writes.md).
//!
//! The values are collected by file. Then the file is derived, or else its updated rows are completed and added like new ones.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use arrow::array::{ArrayRef, RecordBatch, UInt32Array, UInt64Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::error::ArrowError;
use futures::{FutureExt, TryStreamExt};
use roaring::RoaringTreemap;
use uuid::Uuid;

use super::StagedWriter;
use crate::error::{Error, Result};
use crate::file::data_file::{DataFile, Origin};
use crate::file::file_set::base::UNUSED_ONE_IN;
use crate::file::file_set::check_batch;
use crate::file::file_set::derived::{Derivation, knows_timestamps};
use crate::file::late_timestamps::IntegerColumns;
use crate::file::new_file::ReadBytes;
use crate::file::sizes::{detached, row_bytes};
use crate::file::statistics::derived::copied_names;
use crate::file::statistics::{Entry, MIN_ROWS};
use crate::format::deletion_vector::DeletionVector;
use crate::format::layout;
use crate::format::local_file::MIN_BASE_BYTES;
use crate::format::row_id::{self, FILE_COLUMN, NamedRows, ROW_COLUMN};
use crate::keyed::rows::KeyedRows;
use crate::lookup_index::definition::definitions;
use crate::partition::pin::PinnedVersion;
use crate::partition::{Inner, Partition, read};
use crate::schema::TableSchema;
use crate::schema::table_schema::relabel;
use crate::state::carry::all_rows;
use crate::state::{Deletes, Staged};
use crate::stats::DataSummary;
use crate::write::assigned::{Assigned, Piece, Spill};
use crate::write::transaction::{TransactionPart, TransactionSummary};
use crate::write::updated_rows::updated_rows;

/// Copying a value is taken to cost this many times less than decoding and encoding it.
const COPY_ADVANTAGE: u64 = 16;
/// A completed row is taken to be written so many times: by the update, and then by compaction.
const COMPLETED_ROW_WRITES: u64 = 4;
/// A file of its own is taken to cost as much as encoding so many bytes.
const FILE_COST: u64 = 64 << 10;
/// How often a transaction's statement looks whether it may go on.
const POLL: Duration = Duration::from_millis(5);

/// The updates of one write.
pub(super) struct Updates {
    /// The assigned columns, in the order of the batches.
    columns: Vec<usize>,
    /// Those columns, and the positions.
    piece_schema: SchemaRef,
    may_carry: bool,
    /// Nobody is about to copy or compare all bytes of a new file.
    stays_local: bool,
    assigns_key: bool,
    assigns_time: bool,
    waiting: BTreeMap<Uuid, Waiting>,
    /// Those of them whose values need not wait, or cannot be spilled.
    ready: BTreeSet<Uuid>,
    spill: Option<Spill>,
    /// All that came. As many must be written.
    rows: u64,
    derived: Vec<Derived>,
}

/// The updates of one file.
struct Waiting {
    /// Of that file alone.
    pin: PinnedVersion,
    /// Its rows that were not deleted when the first values came.
    live: u64,
    rows: u64,
    /// The spilled ones come first.
    pieces: Vec<Piece>,
    /// The memory of the others. Shuffled rows make a piece for each batch and file, too many to visit for each batch.
    held_bytes: usize,
}

struct Derived {
    id: Uuid,
    former: Uuid,
    former_bytes: u64,
    /// The rows that were not updated.
    hidden: RoaringTreemap,
}

impl Waiting {
    fn file(&self) -> &Arc<DataFile> {
        &self.pin.files()[0].file
    }

    fn schema(&self) -> &TableSchema {
        &self.pin.view().schema
    }
}

impl Updates {
    fn new(inner: &Inner, schema: &TableSchema, columns: Vec<usize>, may_carry: bool, is_copied: bool) -> Result<Self> {
        let is_compared = inner.large_files_kept.read().is_some_and(|until| Instant::now() < until);
        let spec = inner.keyed.as_ref().map(|keyed| keyed.spec(schema)).transpose()?;
        let mut fields: Vec<Field> = columns.iter().map(|column| schema.logical.field(*column).clone()).collect();
        fields.push(Field::new(ROW_COLUMN, DataType::UInt32, false));
        Ok(Self {
            piece_schema: Arc::new(Schema::new(fields)),
            may_carry,
            stays_local: !is_copied && !is_compared && inner.cold_tier().is_none(),
            assigns_key: spec.as_ref().is_some_and(|spec| spec.columns.iter().any(|key| columns.contains(key))),
            assigns_time: spec.and_then(|spec| spec.time).is_some_and(|time| columns.contains(&time)),
            columns,
            waiting: BTreeMap::new(),
            ready: BTreeSet::new(),
            spill: None,
            rows: 0,
            derived: Vec::new(),
        })
    }

    /// The assigned columns, and those that were added or changed since the file was written.
    fn encoded_columns(&self, waiting: &Waiting) -> Vec<usize> {
        let (now, then) = (waiting.schema().stored.fields(), waiting.file().schema.stored.fields());
        let is_kept = |column: &usize| then.get(*column).into_iter().chain(then.iter()).any(|old| *old == now[*column]);
        (0..now.len()).filter(|column| self.columns.contains(column) || !is_kept(column)).collect()
    }

    /// Whether deriving the file is possible, and cheaper than completing its rows.
    fn derives(&self, waiting: &Waiting) -> bool {
        let (file, schema) = (waiting.file(), &waiting.schema().stored);
        if self.assigns_key || file.in_tail || !file.is_local() {
            return false;
        }
        let bytes = |columns: &[usize]| row_bytes(schema, Some(columns)) as u64;
        let (all, encoded) = (row_bytes(schema, None) as u64, bytes(&self.encoded_columns(waiting)));
        let mut cost = file.summary.rows * (encoded * COPY_ADVANTAGE + (all - encoded)) / COPY_ADVANTAGE + FILE_COST;
        if self.stays_local && file.summary.bytes >= MIN_BASE_BYTES && encoded * UNUSED_ONE_IN <= all {
            // The other columns will stay in a base. Indexes are built again, for all rows.
            let indexes = definitions(&waiting.pin.inner().tuning().indexes, waiting.schema());
            let indexed: u64 = indexes.iter().map(|index| bytes(&index.columns)).sum();
            let sharing = (file.summary.rows * encoded + FILE_COST) / COMPLETED_ROW_WRITES;
            cost = cost.min(sharing + file.summary.rows * indexed);
        }
        if waiting.rows * all < cost {
            return false;
        }
        // Without carrying, both files stay and each hides the other's rows.
        waiting.rows * 2 >= waiting.live || (self.may_carry && waiting.pin.inner().state.lock().can_carry(file.id))
    }

    /// A file that is to be written now. Before the end, only one that is ready.
    fn due(&self, is_last: bool) -> Option<Uuid> {
        if is_last { self.waiting.keys().next().copied() } else { self.ready.first().copied() }
    }

    /// The bytes of derived files that only take the place of those of their former files.
    pub(super) fn replaced_bytes(&self, staged: &Staged) -> u64 {
        let former = BTreeMap::from_iter(self.derived.iter().map(|derived| (derived.id, derived.former_bytes)));
        staged.files.iter().filter_map(|file| Some(file.summary.bytes.min(*former.get(&file.id)?))).sum()
    }

    /// Hides the rows of derived files that were not updated. False if the write has other rows or deletes keys, or has lost
    /// rows by a failure.
    pub(super) fn settle(self, staged: &mut Staged, keys: Option<&mut KeyedRows>, in_transaction: bool) -> bool {
        // A transaction's later statements look for their keys in all its files.
        let keeps_keys = !self.assigns_time && !in_transaction;
        if let Some(keys) = keys {
            if keys.deletes.keys.len() > 0 {
                return false;
            }
            if !keeps_keys && !self.derived.is_empty() {
                keys.collected = None;
            }
        }
        let mut all = Deletes::new();
        for Derived { id, former, hidden, .. } in self.derived {
            if !hidden.is_empty() {
                all.insert(id, DeletionVector::new(hidden));
            }
            if let Some(file) = staged.files.iter().find(|file| file.id == id).filter(|_| !in_transaction) {
                let (may_carry, is_superseded) = (self.may_carry, AtomicBool::new(false));
                file.origin.get_or_init(|| Origin { file: former, may_carry, keeps_keys, is_superseded });
            }
        }
        if !all.is_empty() {
            staged.hide(&all);
        }
        staged.summary.data.rows == self.rows
    }
}

impl StagedWriter {
    /// Says, before the first update, that the write's files go to a replica or a journal. Those get a derived file whole, so
    /// it takes more updated rows for one to pay.
    pub fn expect_copies(&mut self) {
        self.is_copied = true;
    }

    /// Gives new values to the rows that [`FILE_COLUMN`] and [`ROW_COLUMN`] of a batch name. Its other columns are the same
    /// ones of the table in every call. The write may also delete rows by position, but can neither add rows nor delete keys.
    /// With `may_carry`, it may conflict with deletes of other rows, unless it or they are a transaction's.
    ///
    /// Returns how many of the rows it did not delete or update already. Unless that is all, it cannot be finished.
    ///
    /// # Errors
    /// Those of [`delete_batch`](Self::delete_batch), and those that [`write`](Self::write) finds beforehand.
    pub fn update_rows(&mut self, batch: &RecordBatch, may_carry: bool) -> Result<u64> {
        let (inner, schema) = (Arc::clone(&self.partition.inner), self.files.shared_schema());
        let invalid = |detail: String| Error::InvalidDelete { place: Arc::clone(&inner.place), detail };
        let failed = |source| Error::Arrow { action: "cannot take in updated columns", source };
        let (columns, values) = assigned_columns(&inner, &schema, batch)?;
        if self.updates.is_none() {
            self.updates = Some(Box::new(Updates::new(&inner, &schema, columns.clone(), may_carry, self.is_copied)?));
            self.files.allow_flat_file();
        }
        let Some(updates) = self.updates.as_mut().filter(|updates| updates.columns == columns) else {
            return Err(invalid(format!("write {} has updated other columns before", self.write_id)));
        };
        let by_file = row_id::named_rows(batch).map_err(invalid)?;
        let is_split = by_file.len() > 1;
        updates.rows += batch.num_rows() as u64;
        let piece_schema = Arc::clone(&updates.piece_schema);
        let mut taken = 0;
        for (file, NamedRows { positions, places }) in by_file {
            let rows = self.delete_rows(file, positions.iter().copied())?;
            taken += rows;
            if rows < positions.len() as u64 {
                continue;
            }
            let mut piece = match is_split {
                true => {
                    rows_at(&values, &UInt64Array::from_iter_values(places.into_iter().flatten())).map_err(failed)?
                }
                false => values.clone(),
            };
            // Files end before their positions need more bits.
            piece.push(Arc::new(UInt32Array::from_iter_values(positions.iter().map(|position| *position as u32))));
            let piece = RecordBatch::try_new(Arc::clone(&piece_schema), piece).map_err(failed)?;
            self.hold(file, &schema, piece)?;
        }
        Ok(taken)
    }

    fn hold(&mut self, file: Uuid, schema: &Arc<TableSchema>, piece: RecordBatch) -> Result<()> {
        let (inner, Some(updates)) = (&self.partition.inner, &mut self.updates) else { return Ok(()) };
        let waiting = match updates.waiting.entry(file) {
            btree_map::Entry::Occupied(known) => known.into_mut(),
            btree_map::Entry::Vacant(new) => {
                let (view, live) = {
                    let mut state = inner.state.lock();
                    (state.pin_file(file, schema), state.visible_file(file).map(|entry| entry.rows()))
                };
                let Some(view) = view else {
                    let detail = format!("data file '{}' has been replaced", layout::file_name(file));
                    return Err(inner.conflict(self.write_id, self.base_version, detail));
                };
                let live = live.unwrap_or(view.summary.rows);
                new.insert(Waiting {
                    pin: PinnedVersion::new(Arc::clone(inner), view),
                    live,
                    rows: 0,
                    pieces: Vec::new(),
                    held_bytes: 0,
                })
            }
        };
        waiting.rows += piece.num_rows() as u64;
        waiting.held_bytes += piece.get_array_memory_size();
        waiting.pieces.push(Piece::Held(piece));
        if inner.in_memory() || (waiting.rows >= waiting.live && updates.derives(&updates.waiting[&file])) {
            updates.ready.insert(file);
        }
        Ok(())
    }

    /// The memory of the values that wait.
    pub fn update_bytes(&self) -> usize {
        let waiting = self.updates.iter().flat_map(|updates| updates.waiting.values());
        waiting.map(|waiting| waiting.held_bytes).sum()
    }

    /// Moves the values that wait into a temporary file.
    ///
    /// # Errors
    /// Of the disk; drop the writer then.
    pub async fn spill_updates(&mut self) -> Result<()> {
        let Some(updates) = self.updates.as_mut().filter(|_| !self.partition.inner.in_memory()) else { return Ok(()) };
        let (mut waiting, spill) = (std::mem::take(&mut updates.waiting), updates.spill.take());
        let spilling = move |inner: &Arc<Inner>| -> Result<(BTreeMap<Uuid, Waiting>, Spill)> {
            inner.check_space()?;
            let failed = |source| Error::io("spill an update in", &inner.dir, source);
            let mut spill = spill.map_or_else(|| Spill::create(&inner.dir), Ok).map_err(failed)?;
            for of_file in waiting.values_mut() {
                let spilled = of_file.pieces.partition_point(|piece| matches!(piece, Piece::Spilled { .. }));
                for piece in &mut of_file.pieces[spilled..] {
                    spill.take(piece).map_err(failed)?;
                }
                of_file.held_bytes = 0;
            }
            Ok((waiting, spill))
        };
        let (waiting, spill) = self.partition.blocking("spilling an update", spilling).await?;
        (updates.waiting, updates.spill) = (waiting, Some(spill));
        Ok(())
    }

    /// Whether [`write_update`](Self::write_update) has work. `is_last` says that no more values come.
    pub fn has_due_update(&self, is_last: bool) -> bool {
        self.updates.as_ref().is_some_and(|updates| updates.due(is_last).is_some())
    }

    /// Writes the updates of one file. [`finish`](Self::finish) does that for all that are left.
    ///
    /// # Errors
    /// As [`write`](Self::write), and those of reading the file; drop the writer then.
    pub async fn write_update(&mut self, is_last: bool) -> Result<()> {
        let Some(updates) = &mut self.updates else { return Ok(()) };
        let Some(mut waiting) = updates.due(is_last).and_then(|file| updates.waiting.remove(&file)) else {
            return Ok(());
        };
        updates.ready.remove(&waiting.file().id);
        let (columns, encoded) = (updates.columns.clone(), updates.encoded_columns(&waiting));
        let mut derives = updates.derives(&waiting);
        while !waiting.pieces.is_empty() {
            let assigned = Assigned::take(&self.partition.inner.context, &mut waiting.pieces).await?;
            let positions = assigned.position_set();
            // Only with all values at once.
            derives = derives && waiting.pieces.is_empty();
            if derives && let Some(id) = self.derive(&waiting, encoded.clone(), (assigned.clone(), &columns)).await? {
                let former = waiting.file();
                let hidden = all_rows(former) - positions;
                let derived = Derived { id, former: former.id, former_bytes: former.summary.bytes, hidden };
                if let Some(updates) = &mut self.updates {
                    updates.derived.push(derived);
                }
                break;
            }
            let all = Vec::from_iter(0..waiting.schema().columns());
            let mut rows = updated_rows(&waiting.pin, (positions, &all), (assigned, &columns))?;
            while let Some(batch) = rows.try_next().await? {
                self.write(batch).await?;
            }
        }
        Ok(())
    }

    /// `None`, and nothing is written, if the file turns out not to allow it.
    async fn derive(
        &mut self,
        waiting: &Waiting,
        encoded: Vec<usize>,
        (assigned, columns): (Assigned, &[usize]),
    ) -> Result<Option<Uuid>> {
        let (former, schema) = (Arc::clone(waiting.file()), waiting.schema());
        let (narrow, stored) = (schema.project(&encoded)?, waiting.pin.files()[0].summary());
        let of_encoded = encoded.iter().map(|column| stored.columns[*column].clone()).collect();
        let stored = DataSummary { columns: of_encoded, ..*stored };
        if !knows_timestamps(&narrow, &stored) {
            return Ok(None);
        }
        let mut integers = IntegerColumns::default();
        integers.cover_bounds(&stored);
        for (column, values) in columns.iter().zip(&assigned.values) {
            integers.cover_column(encoded.partition_point(|other| other < column), values);
        }
        let statistics = self.partition.copied_statistics(&former, copied_names(schema, &encoded)).await?;
        let indexes = definitions(&self.partition.inner.tuning().indexes, schema);
        let read = reader(self.partition.clone(), Arc::clone(&former));
        let positions = all_rows(&former);
        // The cold tier uploads whole files, also from a full disk.
        let inner = &self.partition.inner;
        let may_share = inner.cold_tier().is_none() && !inner.damage.lock().contains(&former.id);
        let knows_damage = !inner.damage.lock().is_empty();
        let from = Derivation { former, read, may_share, knows_damage, encoded, integers, indexes, statistics };
        let rows = updated_rows(&waiting.pin, (positions, &from.decoded()), (assigned, columns))?;
        Box::pin(self.files.derive(from, rows)).await
    }

    /// Makes the last derived file durable. That is mostly waiting for the disk, and later steps do it otherwise.
    ///
    /// # Errors
    /// As [`finish`](Self::finish); drop the writer then.
    pub async fn sync_update(&mut self) -> Result<()> {
        self.files.sync_derived().await
    }

    /// As [`finish_within`](Self::finish_within), or as [`finish`](Self::finish) without a transaction. The write's own summary
    /// counts the rows that came, and not those that it carries over. Of a derived file it counts the bytes by which that has grown.
    ///
    /// # Errors
    /// As these.
    pub async fn finish_update(self, within: Option<TransactionPart>) -> Result<TransactionSummary> {
        self.end(within).await
    }
}

impl Partition {
    /// Waits until no staged write carries over rows that a transaction's statement may delete.
    pub(super) async fn await_carriers(&self, write_id: Uuid) {
        loop {
            let waits = self.inner.state.lock().awaits_carrier(write_id);
            if !waits {
                return;
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// A file's entries of these names; none unless it has all.
    async fn copied_statistics(&self, file: &DataFile, names: Vec<String>) -> Result<Vec<Entry>> {
        if file.summary.rows < MIN_ROWS {
            return Ok(Vec::new());
        }
        let file = file.name.clone();
        let read = move |inner: &Arc<Inner>| -> Result<Vec<Entry>> {
            let contents = inner.metastore.lock().statistics(&file, &names).unwrap_or_default();
            Ok(names.into_iter().zip(contents).map(|(name, content)| Entry { name, content }).collect())
        };
        self.blocking("reading statistics", read).await
    }
}

fn reader(partition: Partition, file: Arc<DataFile>) -> ReadBytes {
    Box::new(move |range: Range<u64>| {
        let (partition, file) = (partition.clone(), Arc::clone(&file));
        let reading = async move {
            let bytes = read::read_file(partition, Arc::clone(&file), range).await;
            bytes.map_err(|failure| {
                failure.downcast::<Error>().unwrap_or_else(|source| Error::io("read", &file.path, source))
            })
        };
        reading.boxed()
    })
}

/// Which columns of the table a batch has beside its row IDs, and their checked values.
fn assigned_columns(inner: &Inner, schema: &TableSchema, batch: &RecordBatch) -> Result<(Vec<usize>, Vec<ArrayRef>)> {
    let failed = |source| Error::Arrow { action: "cannot take in updated columns", source };
    let (mut columns, mut places) = (Vec::new(), Vec::new());
    for (place, field) in batch.schema_ref().fields().iter().enumerate() {
        if [FILE_COLUMN, ROW_COLUMN].contains(&field.name().as_str()) {
            continue;
        }
        let Some(column) = schema.logical.index_of(field.name()).ok().filter(|column| !columns.contains(column)) else {
            let detail = "the table has no such column, or the batch has it twice".to_owned();
            return Err(Error::SchemaMismatch {
                place: Arc::clone(&inner.place),
                column: field.name().clone(),
                detail,
            });
        };
        columns.push(column);
        places.push(place);
    }
    if columns.is_empty() {
        let detail = "an update has no column to assign".to_owned();
        return Err(Error::InvalidDelete { place: Arc::clone(&inner.place), detail });
    }
    let (values, declared) = (batch.project(&places).map_err(failed)?, schema.project(&columns)?);
    check_batch(&inner.context, &declared, &values)?;
    let values = values.columns().iter().zip(declared.logical.fields());
    let values = values.map(|(values, field)| relabel(values, field.data_type()));
    Ok((columns, values.collect::<std::result::Result<_, _>>().map_err(failed)?))
}

/// With strings of their own, so that each piece is counted and spilled alone.
fn rows_at(columns: &[ArrayRef], places: &UInt64Array) -> std::result::Result<Vec<ArrayRef>, ArrowError> {
    columns.iter().map(|column| detached(&take(column, places, None)?)).collect()
}
