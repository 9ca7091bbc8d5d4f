//! The groups of an aggregate with their accumulators, in memory.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    datatypes::SchemaRef,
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
};

/// Rows that are aggregated at a time, so that computed arguments and group numbers stay in the processor's cache.
const SLICE_ROWS: usize = 4096;

/// Functions whose accumulators have no cost for each call. The adapter, for one, visits all groups.
const CHEAP_TO_CALL: &[&str] = &["sum", "count", "avg", "min", "max"];

pub(super) struct Table {
    spec: Arc<Spec>,
    keys: Keys,
    accumulators: Vec<Box<dyn GroupsAccumulator>>,
    slice_rows: usize,
    /// The group of each row of the current slice.
    groups: Vec<usize>,
}

pub(super) fn accumulator(call: &Call) -> Result<Box<dyn GroupsAccumulator>> {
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

fn evaluate(exprs: &[Arc<dyn PhysicalExpr>], rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
    exprs.iter().map(|expr| expr.evaluate(rows)?.into_array(rows.num_rows())).collect()
}

/// The arguments and the filter of a call.
fn operands(call: &Call, rows: &RecordBatch) -> Result<(Vec<ArrayRef>, Option<ArrayRef>)> {
    Ok((evaluate(&call.arguments, rows)?, evaluate(call.filter.as_slice(), rows)?.pop()))
}

impl Table {
    pub(super) fn new(spec: &Arc<Spec>) -> Result<Self> {
        Ok(Self {
            spec: Arc::clone(spec),
            keys: Keys::new(&spec.key_schema)?,
            accumulators: spec.calls.iter().map(accumulator).collect::<Result<_>>()?,
            slice_rows: if spec.calls.iter().all(is_cheap_to_call) { SLICE_ROWS } else { usize::MAX },
            groups: Vec::new(),
        })
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn size(&self) -> usize {
        self.keys.size() + self.accumulators.iter().map(|accumulator| accumulator.size()).sum::<usize>()
    }

    /// Adds a batch of the node's input, or one of partial states that was spilled.
    pub(super) fn add(&mut self, batch: &RecordBatch, was_spilled: bool) -> Result<()> {
        for start in (0..batch.num_rows()).step_by(self.slice_rows) {
            self.add_slice(&batch.slice(start, self.slice_rows.min(batch.num_rows() - start)), was_spilled)?;
        }
        Ok(())
    }

    fn add_slice(&mut self, rows: &RecordBatch, was_spilled: bool) -> Result<()> {
        if was_spilled {
            self.keys.intern(&rows.columns()[..self.spec.keys.len()], &mut self.groups)?;
        } else {
            self.keys.intern(&evaluate(&self.spec.keys, rows)?, &mut self.groups)?;
        }
        let group_count = self.keys.len();
        for (call, accumulator) in self.spec.calls.iter().zip(&mut self.accumulators) {
            if was_spilled || self.spec.merges {
                accumulator.merge_batch(&rows.columns()[call.state.clone()], &self.groups, group_count)?;
            } else {
                let (arguments, filter) = operands(call, rows)?;
                let filter = filter.as_ref().map(|filter| filter.as_boolean());
                accumulator.update_batch(&arguments, &self.groups, filter, group_count)?;
            }
        }
        Ok(())
    }

    /// Each row as a partial state of its own.
    pub(super) fn pass_through(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let mut columns = evaluate(&self.spec.keys, rows)?;
        for (call, accumulator) in self.spec.calls.iter().zip(&self.accumulators) {
            let (arguments, filter) = operands(call, rows)?;
            let filter = filter.as_ref().map(|filter| filter.as_boolean());
            columns.extend(accumulator.convert_to_state(&arguments, filter)?);
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.spec.schema), columns)?)
    }

    /// The groups as the node's output, or as partial states to spill.
    pub(super) fn finish(self, to_spill: bool) -> Result<Output> {
        let Self { spec, keys, accumulators, .. } = self;
        let len = keys.len();
        let keys = keys.finish()?;
        let mut values = Vec::new();
        for mut accumulator in accumulators {
            if to_spill || spec.is_partial {
                values.extend(accumulator.state(EmitTo::All)?);
            } else {
                values.push(accumulator.evaluate(EmitTo::All)?);
            }
        }
        let schema = Arc::clone(if to_spill { &spec.state_schema } else { &spec.schema });
        Ok(Output { schema, keys, values, emitted: 0, len })
    }
}

/// The groups of a finished table.
pub(super) struct Output {
    schema: SchemaRef,
    keys: KeyList,
    values: Vec<ArrayRef>,
    emitted: usize,
    len: usize,
}

impl Output {
    pub(super) fn size(&self) -> usize {
        self.keys.size() + self.values.iter().map(|column| column.get_array_memory_size()).sum::<usize>()
    }

    /// The keys, the other columns and the number of groups.
    pub(super) fn into_parts(self) -> (KeyList, Vec<ArrayRef>, usize) {
        (self.keys, self.values, self.len)
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.emitted == self.len
    }

    pub(super) fn next_batch(&mut self, max_rows: usize) -> Result<RecordBatch> {
        let groups = self.emitted..self.len.min(self.emitted.saturating_add(max_rows));
        self.emitted = groups.end;
        let mut columns = self.keys.columns(groups.clone())?;
        for column in &self.values {
            columns.push(copy_of(column, groups.clone())?);
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}
