//! The results of one expression by the value of its column.
use std::{
    sync::{Arc, Weak},
    time::Instant,
};

use ancho_core::{ipc::string_views, limits::memory};
use ancho_kernels::{
    encode::{
        dictionary::{Dictionary, KnownViews, MAX_ENTRIES},
        integers::widen,
    },
    functions::{first_rows, intervals},
};
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch, UInt16Array, UInt32Array},
    buffer::Buffer,
    compute::{concat, take},
    datatypes::SchemaRef,
};
use datafusion::{
    error::Result,
    execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation},
    physical_expr::PhysicalExpr,
    physical_plan::metrics::{Count, Metric, MetricValue},
};
use parking_lot::Mutex;

use crate::operators::{optional_memory, spill::pool_limit};

/// Smaller batches are evaluated as they are, and larger ones are looked up in steps.
const MIN_ROWS: usize = 16;
const STEP_ROWS: usize = 16_384;
/// So many rows show some repeats of as many values as a memo holds.
const TRIAL_ROWS: usize = 8192;
/// The gain is assessed after so many rows.
const PERIOD_ROWS: usize = 65_536;
/// Rows without a memo after it did not pay. They grow each time.
const FIRST_PAUSE_ROWS: usize = 1 << 19;
/// A memo starts again at this size, or at this part of the pool.
const MAX_BYTES: usize = 16 << 20;
const POOL_SHARE: usize = 64;
/// Repeating longer results would get around the limits on the size of computed values.
const MAX_RESULT_BYTES: usize = 512;
/// Each batch of results lists the buffers of all strings.
const MAX_BUFFERS: usize = 16;

/// An expression over a batch of one column.
#[derive(Debug)]
pub(super) struct Function {
    /// Among those of its node.
    pub(super) number: usize,
    pub(super) expr: Arc<dyn PhysicalExpr>,
    pub(super) schema: SchemaRef,
    /// If above 1, integers in one interval of this length have the same result.
    pub(super) interval: i64,
}

impl Function {
    fn evaluate(&self, values: &ArrayRef) -> Result<ArrayRef> {
        let batch = RecordBatch::try_new(Arc::clone(&self.schema), vec![Arc::clone(values)])?;
        self.expr.evaluate(&batch)?.into_array(values.len())
    }
}

/// What the expressions and streams of one node share.
#[derive(Debug, Default)]
pub(super) struct Shared {
    memos: Mutex<Weak<Memos>>,
    reused: Count,
}

/// Lives while a stream of the node is open.
pub(super) struct Memos {
    pool: Arc<dyn MemoryPool>,
    /// Those that no thread is using, with the numbers of their functions.
    idle: Mutex<Vec<(usize, Memo)>>,
}

impl Shared {
    pub(super) fn open(&self, pool: &Arc<dyn MemoryPool>) -> Arc<Memos> {
        let mut known = self.memos.lock();
        let memos =
            known.upgrade().unwrap_or_else(|| Arc::new(Memos { pool: Arc::clone(pool), idle: Mutex::default() }));
        *known = Arc::downgrade(&memos);
        memos
    }

    /// The evaluations that were saved, if any.
    pub(super) fn metric(&self) -> Option<Arc<Metric>> {
        let value = MetricValue::Count { name: "reused_results".into(), count: self.reused.clone() };
        (self.reused.value() > 0).then(|| Arc::new(Metric::new(value, None)))
    }

    pub(super) fn evaluate(&self, function: &Function, values: &ArrayRef) -> Result<ArrayRef> {
        let memos = self.memos.lock().upgrade().filter(|_| values.len() >= MIN_ROWS);
        let Some(memos) = memos else { return function.evaluate(values) };
        let idle = memos.idle.lock().extract_if(.., |(number, _)| *number == function.number).next();
        let mut memo = idle.map_or_else(|| Memo::new(&memos.pool), |(_, memo)| memo);
        let results = memo.results(function, values, &self.reused);
        memos.idle.lock().push((function.number, memo));
        let Some(results) = results else { return function.evaluate(values) };
        if let Some(strings) = results.as_string_opt::<i32>() {
            memory::check_slice("a function", strings.values().len() as u64, strings.len())?;
        }
        // Few rows must not carry all results to other operators and tasks.
        Ok(string_views::compact(&results, &|_| false)?)
    }
}

struct Memo {
    table: Option<Table>,
    memory: MemoryReservation,
    max_bytes: usize,
    gain: Gain,
    paused_rows: usize,
    next_pause: usize,
}

impl Memo {
    fn new(pool: &Arc<dyn MemoryPool>) -> Self {
        let max_bytes = MAX_BYTES.min(pool_limit(pool.as_ref()) / POOL_SHARE);
        let memory = MemoryConsumer::new("results by value").register(pool);
        Self { table: None, memory, max_bytes, gain: Gain::default(), paused_rows: 0, next_pause: FIRST_PAUSE_ROWS }
    }

    /// `None` leaves the rows to be evaluated as they are. That also decides about errors, which can depend on the batch:
    /// `AND` skips its right side only for some shares of rows.
    fn results(&mut self, function: &Function, values: &ArrayRef, reused: &Count) -> Option<ArrayRef> {
        if self.paused_rows > 0 {
            self.paused_rows = self.paused_rows.saturating_sub(values.len());
            return None;
        }
        let step =
            |start: usize| self.step(function, &values.slice(start, STEP_ROWS.min(values.len() - start)), reused);
        let steps: Option<Vec<ArrayRef>> = (0..values.len()).step_by(STEP_ROWS).map(step).collect();
        let bytes = self.table.as_ref().map_or(0, Table::bytes);
        if steps.is_none() || !self.gain.pays() || !optional_memory::try_resize(&self.memory, bytes) {
            (self.table, self.gain, self.paused_rows) = (None, Gain::default(), self.next_pause);
            self.next_pause = self.next_pause.saturating_mul(4);
            self.memory.free();
        }
        concat(&steps?.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>()).ok()
    }

    fn step(&mut self, function: &Function, values: &ArrayRef, reused: &Count) -> Option<ArrayRef> {
        let start = Instant::now();
        let has_room = |table: &Table| table.values.entries.len() + values.len() <= MAX_ENTRIES;
        let mut table = self.table.take().filter(has_room).unwrap_or_default();
        let known = table.values.entries.len();
        let codes = table.codes(values, function.interval)?;
        let (new, mut evaluating) = (table.values.entries.len() - known, 0.0);
        if new > 0 {
            let new_values = take(values, &UInt32Array::from(first_rows(&codes, known)), None).ok()?;
            let start = Instant::now();
            let results = function.evaluate(&new_values).ok()?;
            evaluating = start.elapsed().as_secs_f64();
            table.append(results)?;
        }
        let results = take(table.results.as_ref()?, &UInt16Array::from(codes), None).ok()?;
        self.table = Some(table).filter(|table| table.bytes() <= self.max_bytes);
        self.gain.record(values.len(), new, evaluating, start.elapsed().as_secs_f64() - evaluating);
        reused.add(values.len() - new);
        Some(results)
    }
}

#[derive(Default)]
struct Table {
    values: Dictionary,
    /// By code.
    results: Option<ArrayRef>,
    /// Views into these buffers, which batches out of one dictionary share. Holding them keeps their addresses unique.
    views: KnownViews,
    buffers: Vec<Buffer>,
}

impl Table {
    fn codes(&mut self, values: &ArrayRef, interval: i64) -> Option<Vec<u16>> {
        let mut codes = Vec::new();
        if let Some(strings) = values.as_string_view_opt() {
            let (views, buffers) = (string_views::views(strings), strings.data_buffers());
            if !buffers.is_empty() && views.total_length() > MAX_BYTES {
                return None;
            }
            if !buffers.iter().map(Buffer::as_ptr).eq(self.buffers.iter().map(Buffer::as_ptr)) {
                (self.views, self.buffers) = (KnownViews::default(), buffers.to_vec());
            }
            self.values.add_strings(&views, &mut self.views, &mut codes);
            // They may be slices of anything.
            if self.buffers.iter().map(Buffer::capacity).sum::<usize>() > MAX_BYTES / 4 {
                (self.views, self.buffers) = Default::default();
            }
            return Some(codes);
        }
        let (data, width) = (values.to_data(), values.data_type().primitive_width()?);
        let mut keys = widen(&data.buffers()[0][data.offset() * width..][..data.len() * width], width, true);
        if interval > 1 {
            intervals(&mut keys, interval);
        }
        let valid: Vec<bool> = data.nulls().map(|nulls| nulls.iter().collect()).unwrap_or_default();
        self.values.add_integers(&keys, &valid, MAX_ENTRIES, &mut codes).then_some(codes)
    }

    fn append(&mut self, mut new: ArrayRef) -> Option<()> {
        if let Some(strings) = new.as_string_view_opt() {
            strings.lengths().all(|length| length as usize <= MAX_RESULT_BYTES).then_some(())?;
            new = Arc::new(strings.gc());
        } else if let Some(strings) = new.as_string_opt::<i32>() {
            strings.offsets().lengths().all(|length| length <= MAX_RESULT_BYTES).then_some(())?;
        }
        let mut all = match &self.results {
            Some(known) => concat(&[known.as_ref(), new.as_ref()]).ok()?,
            None => new,
        };
        if let Some(strings) = all.as_string_view_opt().filter(|strings| strings.data_buffers().len() > MAX_BUFFERS) {
            all = Arc::new(strings.gc());
        }
        self.results = Some(all);
        Some(())
    }

    fn bytes(&self) -> usize {
        let results = self.results.as_ref().map_or(0, |results| results.get_buffer_memory_size());
        self.values.memory() + self.views.memory() + results + self.buffers.iter().map(Buffer::capacity).sum::<usize>()
    }
}

/// Weighs the evaluations that a memo saves against the time that it takes.
#[derive(Default)]
pub(super) struct Gain {
    /// Of the current period.
    rows: usize,
    new: usize,
    /// Seconds for a row in the period's quickest step, since a thread may be interrupted in any.
    overhead: Option<f64>,
    /// Of all periods.
    evaluated: usize,
    seconds: f64,
}

impl Gain {
    pub(super) fn record(&mut self, rows: usize, new: usize, evaluating: f64, overhead: f64) {
        self.rows += rows;
        self.new += new;
        self.overhead = Some(self.overhead.unwrap_or(f64::MAX).min(overhead / rows as f64));
        self.evaluated += new;
        self.seconds += evaluating;
    }

    pub(super) fn pays(&mut self) -> bool {
        if self.rows < PERIOD_ROWS {
            return self.rows < TRIAL_ROWS || self.new * 100 < self.rows * 95;
        }
        let saved = (self.rows - self.new) as f64 * self.seconds / self.evaluated as f64;
        let spent = self.rows as f64 * self.overhead.take().unwrap_or(0.0);
        (self.rows, self.new) = (0, 0);
        saved > spent
    }
}
