//! The groups of an aggregate with their accumulators, in memory.
use std::{ops::Range, sync::Arc};

use ancho_kernels::totals::Groups;
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch, UInt32Array},
    compute::take_record_batch,
    datatypes::{Schema, SchemaRef},
};
use datafusion::{
    error::Result,
    logical_expr::{EmitTo, GroupsAccumulator},
    physical_expr::PhysicalExpr,
};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::GroupsAccumulatorAdapter;

use super::{
    Call, Spec,
    keys::{KeyList, Keys, copy_of},
    sums::{SLICE_ROWS, Sums},
};
use crate::operators::spill::used_bytes;

/// Functions whose accumulators have no cost for each call. The adapter, for one, visits all groups.
const CHEAP_TO_CALL: &[&str] = &["sum", "count", "avg", "min", "max", "ancho_float_min", "ancho_float_max"];

/// Rows of a batch that show how large the state of a row is.
const WEIGHED_ROWS: usize = 64;

pub(super) struct Table {
    spec: Arc<Spec>,
    keys: Keys,
    /// Computes some calls in place of their accumulators, until it declines rows.
    sums: Option<Sums>,
    accumulators: Vec<Box<dyn GroupsAccumulator>>,
    /// The calls that get a slice at a time, and those that get whole batches.
    by_slice: Vec<usize>,
    by_batch: Vec<usize>,
    was_spilled: bool,
    /// The group of each row of the current slice.
    groups: Vec<usize>,
}

pub(super) fn accumulator(call: &Call) -> Result<Box<dyn GroupsAccumulator>> {
    if let Some(extremes) = ancho_semantics::functions::vectorized::string_extremes(&call.function) {
        return Ok(extremes);
    }
    if call.function.groups_accumulator_supported() {
        return call.function.create_groups_accumulator();
    }
    let function = Arc::clone(&call.function);
    Ok(Box::new(GroupsAccumulatorAdapter::new(move || function.create_accumulator())))
}

fn is_cheap_to_call(call: &Call) -> bool {
    CHEAP_TO_CALL.contains(&call.function.fun().name())
        && call.function.field().data_type().is_primitive()
        && call.function.groups_accumulator_supported()
}

/// Whether [`Table::states_of`] is cheap for the node's input, and gives the types of spilled states.
pub(super) fn has_row_states(spec: &Spec, input: &Schema) -> bool {
    if spec.merges {
        let states = spec.state_schema.fields().iter().map(|field| field.data_type()).skip(spec.keys.len());
        input.fields().iter().map(|field| field.data_type()).skip(spec.keys.len()).eq(states)
    } else {
        spec.calls.iter().all(|call| call.function.groups_accumulator_supported())
    }
}

pub(super) fn evaluate(exprs: &[Arc<dyn PhysicalExpr>], rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
    exprs.iter().map(|expr| expr.evaluate(rows)?.into_array(rows.num_rows())).collect()
}

/// The arguments and the filter of a call.
fn operands(call: &Call, rows: &RecordBatch) -> Result<(Vec<ArrayRef>, Option<ArrayRef>)> {
    Ok((evaluate(&call.arguments, rows)?, evaluate(call.filter.as_slice(), rows)?.pop()))
}

impl Table {
    /// For the node's input, or for partial states that were spilled or partitioned.
    pub(super) fn new(spec: &Arc<Spec>, was_spilled: bool) -> Result<Self> {
        let mut keys = Keys::new(&spec.key_schema)?;
        if !spec.sets.is_empty() {
            keys.insist_on_codes();
        }
        let sums = if was_spilled { &spec.spill_program } else { &spec.input_program }.as_ref().map(Sums::new);
        let (by_slice, by_batch): (Vec<usize>, Vec<usize>) = (0..spec.calls.len())
            .filter(|call| sums.as_ref().is_none_or(|sums| !sums.computes(*call)))
            .partition(|call| is_cheap_to_call(&spec.calls[*call]));
        let accumulators = spec.calls.iter().map(accumulator).collect::<Result<_>>()?;
        Ok(Self {
            spec: Arc::clone(spec),
            keys,
            sums,
            accumulators,
            by_slice,
            by_batch,
            was_spilled,
            groups: Vec::new(),
        })
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn size(&self) -> usize {
        self.keys.size() + self.sums.as_ref().map_or(0, Sums::size) + self.accumulator_bytes()
    }

    pub(super) fn accumulator_bytes(&self) -> usize {
        self.accumulators.iter().map(|accumulator| accumulator.size()).sum()
    }

    /// Whether radix partitions would be faster from here on.
    pub(super) fn has_outgrown_cache(&self) -> bool {
        self.spec.partition_at.is_some_and(|groups| self.len() >= groups) && self.keys.hashes_words()
    }

    /// Makes room for this many groups with sparse keys.
    pub(super) fn reserve(&mut self, groups: usize) {
        self.keys.reserve(groups);
    }

    /// Frees the buffers of the current rows, which [`Self::size`] does not count.
    pub(super) fn free_buffers(&mut self) {
        self.keys.free_buffers();
        self.groups = Vec::new();
        if let Some(sums) = &mut self.sums {
            sums.free_buffers();
        }
    }

    fn keys_of(&self, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        if self.was_spilled {
            Ok(rows.columns()[..self.spec.keys.len()].to_vec())
        } else {
            evaluate(&self.spec.keys, rows)
        }
    }

    pub(super) fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        let keys = self.keys_of(batch)?;
        let (mut groups, mut all_groups) = (std::mem::take(&mut self.groups), Vec::new());
        for start in (0..batch.num_rows()).step_by(SLICE_ROWS) {
            let rows = batch.slice(start, SLICE_ROWS.min(batch.num_rows() - start));
            let keys: Vec<ArrayRef> = keys.iter().map(|key| key.slice(start, rows.num_rows())).collect();
            self.keys.intern(&keys, &mut groups)?;
            let numbered = Groups { of_rows: &groups, count: self.len() };
            if let Some(declined) = self.sums.take_if(|sums| !sums.add(&rows, numbered)) {
                self.take_over(&declined)?;
            }
            self.update(false, &rows, &groups)?;
            if !self.by_batch.is_empty() {
                all_groups.extend_from_slice(&groups);
            }
        }
        self.groups = groups;
        self.update(true, batch, &all_groups)
    }

    fn update(&mut self, is_whole_batch: bool, rows: &RecordBatch, groups: &[usize]) -> Result<()> {
        let group_count = self.keys.len();
        for &index in if is_whole_batch { &self.by_batch } else { &self.by_slice } {
            let (call, accumulator) = (&self.spec.calls[index], &mut self.accumulators[index]);
            if self.was_spilled || self.spec.merges {
                accumulator.merge_batch(&rows.columns()[call.state.clone()], groups, group_count)?;
            } else {
                let (arguments, filter) = operands(call, rows)?;
                let filter = filter.as_ref().map(|filter| filter.as_boolean());
                accumulator.update_batch(&arguments, groups, filter, group_count)?;
            }
        }
        Ok(())
    }

    /// Has the accumulators go on from the states of `sums`.
    fn take_over(&mut self, sums: &Sums) -> Result<()> {
        for (call, accumulator) in self.accumulators.iter_mut().enumerate().filter(|(call, _)| sums.computes(*call)) {
            for start in (0..sums.groups()).step_by(SLICE_ROWS) {
                let end = sums.groups().min(start + SLICE_ROWS);
                accumulator.merge_batch(&sums.state(call, &(start..end)), &(start..end).collect::<Vec<_>>(), end)?;
            }
            self.by_slice.push(call);
        }
        Ok(())
    }

    /// Each row as a partial state of its own.
    pub(super) fn states_of(&self, rows: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
        let mut columns = self.keys_of(rows)?;
        for (call, accumulator) in self.spec.calls.iter().zip(&self.accumulators) {
            if self.was_spilled || self.spec.merges {
                columns.extend_from_slice(&rows.columns()[call.state.clone()]);
                continue;
            }
            let (arguments, filter) = operands(call, rows)?;
            let filter = filter.as_ref().map(|filter| filter.as_boolean());
            columns.extend(accumulator.convert_to_state(&arguments, filter)?);
        }
        Ok(RecordBatch::try_new(Arc::clone(schema), columns)?)
    }

    /// About the bytes of one of these rows with its keys, as a partial state. There must be a row.
    pub(super) fn row_bytes(&self, rows: &RecordBatch) -> Result<f64> {
        let step = rows.num_rows().div_ceil(WEIGHED_ROWS);
        let sample = UInt32Array::from_iter_values((0..rows.num_rows() as u32).step_by(step));
        let states = self.states_of(&take_record_batch(rows, &sample)?, &self.spec.state_schema)?;
        Ok(used_bytes(&states) as f64 / sample.len() as f64)
    }

    /// The groups as the node's output, or as partial states to spill or partition.
    pub(super) fn finish(self, to_spill: bool) -> Result<Output> {
        let Self { spec, keys, sums, accumulators, .. } = self;
        let (len, has_states) = (keys.len(), to_spill || spec.is_partial);
        let keys = keys.finish()?;
        let mut values = Vec::new();
        for (call, mut accumulator) in accumulators.into_iter().enumerate() {
            values.push(if sums.as_ref().is_some_and(|sums| sums.computes(call)) {
                Vec::new()
            } else if has_states {
                accumulator.state(EmitTo::All)?
            } else {
                vec![accumulator.evaluate(EmitTo::All)?]
            });
        }
        let schema = Arc::clone(if to_spill { &spec.state_schema } else { &spec.schema });
        Ok(Output { spec, schema, has_states, keys, sums, values, emitted: 0, len })
    }
}

/// The groups of a finished table.
pub(super) struct Output {
    spec: Arc<Spec>,
    schema: SchemaRef,
    has_states: bool,
    keys: KeyList,
    /// Its totals stay compact, and become arrays a batch at a time.
    sums: Option<Sums>,
    /// The columns of each call that `sums` does not compute.
    values: Vec<Vec<ArrayRef>>,
    emitted: usize,
    len: usize,
}

impl Output {
    pub(super) fn size(&self) -> usize {
        let values = self.values.iter().flatten().map(|column| column.get_array_memory_size()).sum::<usize>();
        self.keys.size() + self.sums.as_ref().map_or(0, Sums::size) + values
    }

    /// The keys, the partial states and the number of groups.
    pub(super) fn into_parts(self) -> (KeyList, Vec<ArrayRef>, usize) {
        let mut states = Vec::new();
        for (call, values) in self.values.into_iter().enumerate() {
            states.extend(values);
            if let Some(sums) = &self.sums {
                states.extend(sums.state(call, &(0..self.len)));
            }
        }
        (self.keys, states, self.len)
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.emitted == self.len
    }

    pub(super) fn next_batch(&mut self, max_rows: usize) -> Result<RecordBatch> {
        let groups = self.emitted..self.len.min(self.emitted.saturating_add(max_rows));
        self.emitted = groups.end;
        let mut columns = self.keys.columns(groups.clone())?;
        for (call, values) in self.values.iter().enumerate() {
            match self.sums.as_ref().filter(|sums| sums.computes(call)) {
                Some(sums) if self.has_states => columns.extend(sums.state(call, &groups)),
                Some(sums) => columns.push(self.results(sums, call, &groups)?),
                None => {
                    for column in values {
                        columns.push(copy_of(column, groups.clone())?);
                    }
                }
            }
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }

    /// The call's own accumulator divides an average, and reports a total that does not fit.
    fn results(&self, sums: &Sums, index: usize, groups: &Range<usize>) -> Result<ArrayRef> {
        let call = &self.spec.calls[index];
        if let Some(results) = sums.result(index, groups, call.function.field().data_type()) {
            return Ok(results);
        }
        let mut accumulator = accumulator(call)?;
        accumulator.merge_batch(&sums.state(index, groups), &(0..groups.len()).collect::<Vec<_>>(), groups.len())?;
        accumulator.evaluate(EmitTo::All)
    }
}
