//! A build side in memory, and the decision whether it fits.
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use ancho_core::ipc::string_views::{buffers, used_bytes};
use arrow::{
    array::{Array, ArrayRef, NullArray, RecordBatch, new_empty_array},
    buffer::{BooleanBuffer, NullBuffer},
    datatypes::DataType,
};
use datafusion::{
    common::utils::memory::RecordBatchMemoryCounter,
    error::{DataFusionError, Result},
    execution::{
        TaskContext,
        memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation},
    },
    physical_expr::expressions::Column,
};

use super::{
    codes::{bounds, union},
    conditions::Conditions,
    gather::{batch_of, concatenated, detached, with_columns},
    output::Turn,
    search::Search,
    spec::{Spec, evaluate},
    table::{Finds, MAX_ROWS, Table},
    unequal::Unequal,
};
use crate::operators::{optional_memory, spill::pool_limit};

/// Rows of a build side that are not indexed yet.
///
/// The reservation is not a spillable one: a table that is being probed cannot give memory back, and an equal share among
/// all spillable operators would send joins to disk while most of the pool is free. It limits itself instead.
pub(super) struct Collected {
    spec: Arc<Spec>,
    spills: bool,
    /// The streams that wait for the table.
    streams: usize,
    batches: Vec<RecordBatch>,
    rows: usize,
    bytes: usize,
    /// The bounds of the only key, if that is a column of integers. A narrow range needs a smaller table.
    key_bounds: Option<(i64, i64)>,
    /// Counts the buffers of nested columns, which slices share.
    nested: RecordBatchMemoryCounter,
    pool: Arc<dyn MemoryPool>,
    reservation: MemoryReservation,
}

impl Collected {
    pub(super) fn new(spec: &Arc<Spec>, context: &TaskContext) -> Self {
        let pool = Arc::clone(context.memory_pool());
        Self {
            spec: Arc::clone(spec),
            spills: spec.spills && context.runtime_env().disk_manager.tmp_files_enabled(),
            streams: 1,
            batches: Vec::new(),
            rows: 0,
            bytes: 0,
            key_bounds: None,
            nested: RecordBatchMemoryCounter::new(),
            reservation: MemoryConsumer::new("HashJoinInput").register(&pool),
            pool,
        }
    }

    pub(super) fn shared_by(self, streams: usize) -> Self {
        Self { streams, ..self }
    }

    pub(super) fn rows(&self) -> usize {
        self.rows
    }

    /// Keeps the batch, and says whether there is room for more. Without room a join that cannot spill fails.
    pub(super) fn push(&mut self, batch: &RecordBatch) -> Result<bool> {
        let mut columns = batch.columns().to_vec();
        if text_bytes(&columns) > 2 * columns.iter().map(|column| used_bytes(column.as_ref())).sum::<usize>() {
            columns = columns.into_iter().map(detached).collect::<Result<_>>()?;
        }
        self.bytes += text_bytes(&columns);
        let batch = batch_of(batch.schema_ref(), columns, batch.num_rows())?;
        for (index, column) in batch.columns().iter().enumerate() {
            self.bytes += match flat_bytes(column) {
                Some(bytes) => bytes,
                None => self.nested.count_batch(&batch.project(&[index])?),
            };
        }
        if let [key] = self.spec.build_keys.as_slice()
            && let Some(added) = key.downcast_ref::<Column>().and_then(|key| bounds(batch.column(key.index())))
        {
            self.key_bounds = Some(union(self.key_bounds.unwrap_or(added), added));
        }
        self.rows += batch.num_rows();
        self.batches.push(batch);
        if self.spills {
            return Ok(self.make_room(0, 0));
        }
        if self.rows >= MAX_ROWS {
            return Err(DataFusionError::ResourcesExhausted("a join's build side has too many rows".into()));
        }
        self.reservation.try_resize(self.bytes).map(|()| true)
    }

    /// Reserves memory for the rows so far, these further ones, and their indexes.
    pub(super) fn make_room(&self, rows: usize, bytes: usize) -> bool {
        let rows = self.rows + rows;
        let unknown = if self.spec.build_keys.is_empty() { 1 } else { u64::MAX };
        let table = Table::estimate(rows, self.key_bounds.map_or(unknown, |(min, max)| max.abs_diff(min)));
        let conditions = self.spec.conditions.as_ref().filter(|conditions| !conditions.is_optional);
        let search = conditions.map_or(0, |conditions| conditions.estimate(rows));
        rows < MAX_ROWS && self.reserve(self.bytes + bytes + table + search)
    }

    fn limit(&self) -> usize {
        pool_limit(self.pool.as_ref())
    }

    /// What a join gets even from a full pool, so that it makes headway.
    fn minimum(&self) -> usize {
        (self.limit() / 128).min(2 << 20)
    }

    /// A large build side leaves half of the pool to other operators, unless spilling would also cost a sort.
    fn reserve(&self, bytes: usize) -> bool {
        if bytes <= self.minimum() {
            self.reservation.resize(bytes);
            return true;
        }
        let others = self.pool.reserved().saturating_sub(self.reservation.size());
        let modest = bytes <= self.limit() / 32 || others + bytes <= self.limit() / 2;
        (modest || self.spec.ordered) && optional_memory::try_resize(&self.reservation, bytes)
    }

    /// The rows, and the reservation that covers them.
    pub(super) fn into_batches(self) -> (Vec<RecordBatch>, MemoryReservation) {
        (self.batches, self.reservation)
    }

    pub(super) async fn index(self) -> Result<Build> {
        let (spare, mut turn) = (self.minimum(), Turn::start());
        let Self { spec, spills, streams, batches, rows, mut bytes, reservation, .. } = self;
        let fields = spec.build_schema.fields();
        let mut pieces: Vec<Vec<ArrayRef>> = vec![Vec::new(); fields.len()];
        for batch in batches {
            pieces.iter_mut().zip(batch.columns()).for_each(|(pieces, column)| pieces.push(Arc::clone(column)));
        }
        // Column by column, so that only one is in memory twice.
        let mut columns = Vec::with_capacity(fields.len());
        for (pieces, field) in pieces.into_iter().zip(fields) {
            columns.push(if pieces.is_empty() { new_empty_array(field.data_type()) } else { concatenated(&pieces)? });
            turn.yield_if_due().await;
        }
        let mut batch = batch_of(&spec.build_schema, columns, rows)?;
        let keys = evaluate(&spec.build_keys, &batch)?;
        let key_nulls = keys.first().filter(|_| spec.null_aware).and_then(|key| key.logical_nulls());
        let finds = if spec.needs_only_keys() { Finds::Presence } else { Finds::Rows };
        let table = Table::shared_by(streams, finds, keys, rows, spec.nulls_match, spare, &mut turn).await?;
        // The filter may never reach a row that fails here. If it does, it raises the error itself.
        let (search, unequal) = match worth_indexing(&spec, &table, rows, &reservation) {
            None => (None, None),
            Some(own) if own.is_asof => (Some(Search::new(&spec, own, &batch, &table, &mut turn).await?), None),
            Some(own) if own.is_unequal() => {
                (None, Unequal::new(own, &batch, &table, spec.tracks_probe(), &mut turn).await.ok())
            }
            Some(own) => (Search::new(&spec, own, &batch, &table, &mut turn).await.ok(), None),
        };
        // A table of integers needs its key columns no more.
        if table.key_bytes() == 0 {
            let mut columns = batch.columns().to_vec();
            for (index, column) in columns.iter_mut().enumerate() {
                if let Some(width) = column.data_type().primitive_width().filter(|_| !spec.reads_build(index)) {
                    bytes = bytes.saturating_sub(width * rows);
                    *column = Arc::new(NullArray::new(rows));
                }
            }
            batch = with_columns(&spec.build_schema, columns, rows)?;
        }
        let tracked = if spec.tracks_build() { rows } else { 0 };
        let indexes = search.as_ref().map_or(0, Search::bytes) + unequal.as_ref().map_or(0, Unequal::bytes);
        let bytes = bytes + table.bytes() + indexes + tracked;
        if spills {
            reservation.resize(bytes);
        } else {
            reservation.try_resize(bytes)?;
        }
        let matched = std::iter::repeat_with(AtomicBool::default).take(tracked).collect();
        Ok(Build { batch, table, search, unequal, matched, key_nulls, reservation })
    }
}

/// The filter's conditions, if indexes for them pay and have room.
fn worth_indexing<'a>(
    spec: &'a Spec,
    table: &Table,
    rows: usize,
    reservation: &MemoryReservation,
) -> Option<&'a Arc<Conditions>> {
    let conditions = spec.conditions.as_ref().filter(|_| !table.is_empty())?;
    let pays = conditions.is_asof || spec.build_keys.is_empty() || table.has_long_chains();
    let has_room = || optional_memory::try_resize(reservation, reservation.size() + conditions.estimate(rows));
    (pays && (!conditions.is_optional || has_room())).then_some(conditions)
}

/// The allocations that the views of these columns keep alive. The columns of a message or of a spilled batch share one.
fn text_bytes(columns: &[ArrayRef]) -> usize {
    let all = columns.iter().flat_map(|column| buffers(column.as_ref()));
    let mut allocations: Vec<_> = all.map(|buffer| (buffer.data_ptr(), buffer.capacity().max(buffer.len()))).collect();
    allocations.sort_unstable();
    allocations.dedup();
    allocations.iter().map(|(_, bytes)| *bytes).sum()
}

/// The bytes of a column's own rows without [`text_bytes`], if it has no children.
fn flat_bytes(column: &ArrayRef) -> Option<usize> {
    match column.data_type() {
        DataType::Utf8View | DataType::BinaryView => Some(column.len() * 16),
        _ => Some(column.to_data()).filter(|data| data.child_data().is_empty())?.get_slice_memory_size().ok(),
    }
}

/// A build side, or a part of one, that streams can probe at the same time.
pub(super) struct Build {
    pub(super) batch: RecordBatch,
    pub(super) table: Table,
    pub(super) search: Option<Search>,
    pub(super) unequal: Option<Unequal>,
    /// Empty unless the join [tracks](Spec::tracks_build) it.
    pub(super) matched: Vec<AtomicBool>,
    /// For `NOT IN`.
    pub(super) key_nulls: Option<NullBuffer>,
    reservation: MemoryReservation,
}

impl Build {
    pub(super) fn bytes(&self) -> usize {
        self.reservation.size()
    }

    pub(super) fn is_matched(&self, row: u32) -> bool {
        self.matched[row as usize].load(Relaxed)
    }

    pub(super) fn set_matched(&self, row: u32) {
        self.matched[row as usize].store(true, Relaxed);
    }

    pub(super) fn matched(&self, start: usize, rows: usize) -> BooleanBuffer {
        BooleanBuffer::collect_bool(rows, |row| self.matched[start + row].load(Relaxed))
    }
}
