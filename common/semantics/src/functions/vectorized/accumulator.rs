//! DataFusion's two kinds of accumulator over one kind of state, which sees only the rows that count.
use std::{
    borrow::Cow,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array, ListArray, UInt32Array},
    buffer::{BooleanBuffer, OffsetBuffer},
    compute::{cast, take},
    datatypes::{DataType, Field, Float64Type},
};
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::{Accumulator, EmitTo, GroupsAccumulator},
};
use parking_lot::Mutex;

use super::{
    best::Best,
    collected::Collected,
    digests::Digests,
    function::{Call, Method},
    moments::GroupMoments,
    percentiles,
};
use crate::functions::ordered::canonical;

/// The state of `total` groups.
pub(super) trait State: Send {
    fn update(&mut self, columns: &[ArrayRef], groups: &[usize], total: usize) -> Result<()>;
    fn merge(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()>;
    /// The partial states. It is dropped afterwards.
    fn partial(&mut self, total: usize) -> Result<Vec<ArrayRef>>;
    /// The results. It is dropped afterwards.
    fn finish(&mut self, total: usize) -> Result<ArrayRef>;
    /// Takes constant time.
    fn size(&self) -> usize;

    /// A partial state for each row, if there is a faster way than to make each a group.
    fn of_rows(&self, _columns: &[ArrayRef], _kept: &BooleanArray) -> Result<Option<Vec<ArrayRef>>> {
        Ok(None)
    }
}

fn empty_state(call: &Arc<Call>) -> Box<dyn State> {
    match call.method {
        Method::Percentile => percentiles::state(call),
        Method::Moments => Box::new(GroupMoments::new(call)),
        Method::Digest | Method::WeightedDigest => Box::new(Digests::new(call)),
        method if method.collects() => Box::new(Collected::new(call)),
        _ => Box::new(Best::new(call)),
    }
}

/// The states of so many rows stay in the processor's first cache.
pub(super) const PRELOAD_ROWS: usize = 256;

/// Reads the state of each group, unless there are few. In so short a loop many cache misses overlap.
#[inline]
pub(super) fn preload(groups: &[usize], total: usize, read: impl Fn(usize) -> u64) {
    if total > 16 * PRELOAD_ROWS {
        std::hint::black_box(groups.iter().fold(0, |bits, group| bits ^ read(*group)));
    }
}

pub(super) fn as_type(array: &ArrayRef, data_type: &DataType) -> Result<ArrayRef> {
    Ok(if array.data_type() == data_type { Arc::clone(array) } else { cast(array, data_type)? })
}

/// A column of a partial state. Large lists cannot be sent between nodes.
pub(super) fn lists(offsets: OffsetBuffer<i32>, values: ArrayRef) -> Result<ArrayRef> {
    let item = Arc::new(Field::new_list_field(values.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(item, offsets, values, None)?))
}

/// The items of all [`lists`].
pub(super) fn items(state: &ArrayRef) -> ArrayRef {
    let lists = state.as_list::<i32>();
    let (start, end) = (lists.value_offsets()[0], lists.value_offsets()[lists.len()]);
    lists.values().slice(start as usize, (end - start) as usize)
}

/// The rows that are set in `kept`, which has no NULLs, with their groups.
pub(super) fn select<'a>(
    columns: &[ArrayRef],
    groups: &'a [usize],
    kept: &BooleanArray,
) -> Result<(Vec<ArrayRef>, Cow<'a, [usize]>)> {
    if kept.true_count() == groups.len() {
        return Ok((columns.to_vec(), Cow::Borrowed(groups)));
    }
    // Without a branch, since the rows that count are seldom in runs.
    let (mut rows, mut count) = (vec![0_u32; groups.len().next_multiple_of(64)], 0);
    for (word, start) in kept.values().bit_chunks().iter_padded().zip((0..groups.len() as u32).step_by(64)) {
        for bit in 0..64 {
            rows[count] = start + bit;
            count += ((word >> bit) & 1) as usize;
        }
    }
    rows.truncate(count);
    let selected: Vec<usize> = rows.iter().map(|row| groups[*row as usize]).collect();
    let rows = UInt32Array::from(rows);
    let taken = |column: &ArrayRef| match (column.as_primitive_opt::<Float64Type>(), column.nulls()) {
        // Taking the validity bits would cost more than the values.
        (Some(floats), Some(nulls)) if (nulls.inner() & kept.values()).count_set_bits() == count => {
            take(&Float64Array::new(floats.values().clone(), None), &rows, None)
        }
        _ => take(column, &rows, None),
    };
    let columns = columns.iter().map(taken).collect::<Result<Vec<_>, _>>()?;
    Ok((columns, Cow::Owned(selected)))
}

pub(super) struct Grouped {
    call: Arc<Call>,
    state: Box<dyn State>,
    total: usize,
}

impl Grouped {
    pub(super) fn new(call: Arc<Call>) -> Self {
        Self { state: empty_state(&call), call, total: 0 }
    }

    /// The columns of the call, and the rows that count.
    fn input(&self, arguments: &[ArrayRef], wanted: Option<&BooleanArray>) -> Result<(Vec<ArrayRef>, BooleanArray)> {
        let call = &self.call;
        let columns = call.columns.iter().map(|(position, held)| as_type(&arguments[*position], held));
        let mut columns = columns.collect::<Result<Vec<_>>>()?;
        if (call.method == Method::ByKey || call.method.counts())
            && let Some(key) = columns.last_mut()
        {
            *key = canonical(key);
        }
        let required = match call.method {
            Method::First | Method::Last | Method::List => usize::from(call.options.ignores_nulls),
            Method::FirstRow | Method::Nth => 0,
            Method::ByKey | Method::Moments | Method::WeightedDigest => columns.len(),
            _ => 1,
        };
        let mut kept = wanted.map_or_else(|| BooleanBuffer::new_set(columns[0].len()), |rows| rows.values().clone());
        let nulls = columns[..required].iter().filter_map(|column| column.nulls());
        for nulls in nulls.chain(wanted.and_then(Array::nulls)) {
            kept = &kept & nulls.inner();
        }
        Ok((columns, BooleanArray::new(kept, None)))
    }

    /// Removes groups, and returns their state and number.
    fn take(&mut self, emit: EmitTo) -> Result<(Box<dyn State>, usize)> {
        let mut all = std::mem::replace(&mut self.state, empty_state(&self.call));
        let total = std::mem::take(&mut self.total);
        let EmitTo::First(count) = emit else { return Ok((all, total)) };
        let (states, groups) = (all.partial(total)?, Vec::from_iter(0..total));
        let part = |start, rows| states.iter().map(|state| state.slice(start, rows)).collect::<Vec<_>>();
        let (mut first, rest) = (empty_state(&self.call), total - count);
        first.merge(&part(0, count), &groups[..count], count)?;
        self.merge_batch(&part(count, rest), &groups[..rest], rest)?;
        Ok((first, count))
    }
}

impl GroupsAccumulator for Grouped {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        groups: &[usize],
        wanted: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        let (columns, kept) = self.input(arguments, wanted)?;
        let (columns, groups) = select(&columns, groups, &kept)?;
        self.total = total;
        self.state.update(&columns, &groups, total)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.total = total;
        self.state.merge(states, groups, total)
    }

    fn convert_to_state(&self, arguments: &[ArrayRef], wanted: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let (columns, kept) = self.input(arguments, wanted)?;
        if let Some(states) = self.state.of_rows(&columns, &kept)? {
            return Ok(states);
        }
        let (mut state, groups) = (empty_state(&self.call), Vec::from_iter(0..kept.len()));
        let (columns, groups) = select(&columns, &groups, &kept)?;
        state.update(&columns, &groups, kept.len())?;
        state.partial(kept.len())
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        let (mut state, total) = self.take(emit)?;
        state.partial(total)
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let (mut state, total) = self.take(emit)?;
        as_type(&state.finish(total)?, &self.call.result_type)
    }

    fn size(&self) -> usize {
        self.state.size()
    }
}

/// All rows as one group. It gives its result once, so it is not for windows.
pub(super) struct Ungrouped {
    /// The lock only makes it `Sync`.
    group: Mutex<Grouped>,
    zeros: Vec<usize>,
    peak: AtomicUsize,
}

impl Ungrouped {
    pub(super) fn new(group: Grouped) -> Self {
        Self { group: Mutex::new(Grouped { total: 1, ..group }), zeros: Vec::new(), peak: AtomicUsize::new(0) }
    }
}

impl fmt::Debug for Ungrouped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Ungrouped")
    }
}

impl Accumulator for Ungrouped {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.zeros.resize(arguments[0].len(), 0);
        self.group.get_mut().update_batch(arguments, &self.zeros, None, 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.zeros.resize(states[0].len(), 0);
        self.group.get_mut().merge_batch(states, &self.zeros, 1)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.group.get_mut().state(EmitTo::All)?.iter().map(|state| ScalarValue::try_from_array(state, 0)).collect()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&self.group.get_mut().evaluate(EmitTo::All)?, 0)
    }

    /// DataFusion adds up every increase and ignores decreases, so this is the largest size so far.
    fn size(&self) -> usize {
        let size = self.group.lock().size();
        self.peak.fetch_max(size, Relaxed).max(size)
    }
}
