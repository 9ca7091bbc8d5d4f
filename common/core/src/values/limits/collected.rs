//! `string_agg` and `array_agg`, with a check on the size of what they collect.
//!
//! As window functions they yield their value for many rows at once, outside of the memory pool. That form has a name of
//! its own, since an accumulator is not told what it is used for.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, BooleanArray},
    datatypes::{DataType, FieldRef},
};
use datafusion::{
    common::ScalarValue,
    error::Result,
    functions_aggregate::{array_agg::array_agg_udaf, string_agg::string_agg_udaf},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, Documentation, EmitTo, GroupsAccumulator, ReversedUDAF, Signature,
        WindowFunctionDefinition,
        expr::{AggregateFunctionParams, WindowFunctionParams},
        function::{AccumulatorArgs, AggregateFunctionSimplification, StateFieldsArgs},
        utils::AggregateOrderSensitivity,
    },
};

use super::{memory, sizes, work::charge};

/// Rows that a window operator yields at once.
const BATCH_ROWS: usize = 8192;

/// `aggregates`, with checked forms in place of the collecting ones.
pub fn with_checks(mut aggregates: Vec<Arc<AggregateUDF>>) -> Vec<Arc<AggregateUDF>> {
    for built_in in [string_agg_udaf(), array_agg_udaf()] {
        let own = aggregates.iter().position(|own| own.name() == built_in.name());
        let inner = own.map_or(built_in, |position| aggregates.remove(position));
        for window in [false, true] {
            aggregates.push(Arc::new(AggregateUDF::from(Collected::new(Arc::clone(inner.inner()), window))));
        }
    }
    aggregates
}

/// The form for windows, if this is a collecting aggregate in another form.
pub(super) fn for_window(function: &WindowFunctionDefinition) -> Option<WindowFunctionDefinition> {
    let WindowFunctionDefinition::AggregateUDF(function) = function else { return None };
    // By name: other rules wrap these functions, too.
    if !matches!(function.name(), "string_agg" | "array_agg") {
        return None;
    }
    let function = AggregateUDF::from(Collected::new(Arc::clone(function.inner()), true));
    Some(WindowFunctionDefinition::AggregateUDF(Arc::new(function)))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Collected {
    inner: AggregateUDF,
    name: String,
    window: bool,
}

impl Collected {
    fn new(inner: Arc<dyn AggregateUDFImpl>, window: bool) -> Self {
        let name = if window { format!("ancho_window_{}", inner.name()) } else { inner.name().to_owned() };
        Self { inner: AggregateUDF::new_from_shared_impl(inner), name, window }
    }

    fn checked(&self, inner: Box<dyn Accumulator>) -> Box<dyn Accumulator> {
        let function = self.inner.name().to_owned();
        Box::new(Checked { inner, function, window: self.window, bytes: 0, rows: 0, last_rows: 0 })
    }
}

impl AggregateUDFImpl for Collected {
    fn name(&self) -> &str {
        &self.name
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(self.checked(self.inner.accumulator(args)?))
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(self.checked(self.inner.create_sliding_accumulator(args)?))
    }

    fn with_beneficial_ordering(self: Arc<Self>, ordered: bool) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        let inner = Arc::clone(self.inner.inner()).with_beneficial_ordering(ordered)?;
        Ok(inner.map(|inner| Arc::new(Self::new(inner, self.window)) as Arc<dyn AggregateUDFImpl>))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        match self.inner.reverse_udf() {
            ReversedUDAF::Reversed(inner) => {
                let reversed = Self::new(Arc::clone(inner.inner()), self.window);
                ReversedUDAF::Reversed(Arc::new(AggregateUDF::from(reversed)))
            }
            other => other,
        }
    }

    fn aliases(&self) -> &[String] {
        if self.window { &[] } else { self.inner.aliases() }
    }

    fn schema_name(&self, params: &AggregateFunctionParams) -> Result<String> {
        self.inner.schema_name(params)
    }

    fn window_function_schema_name(&self, params: &WindowFunctionParams) -> Result<String> {
        self.inner.window_function_schema_name(params)
    }

    fn window_function_display_name(&self, params: &WindowFunctionParams) -> Result<String> {
        self.inner.window_function_display_name(params)
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn return_field(&self, fields: &[FieldRef]) -> Result<FieldRef> {
        self.inner.return_field(fields)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.inner.state_fields(args)
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        let inner = self.inner.create_groups_accumulator(args)?;
        Ok(Box::new(CheckedGroups { inner, function: self.inner.name().to_owned(), bytes: Vec::new() }))
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.inner.order_sensitivity()
    }

    fn simplify(&self) -> Option<AggregateFunctionSimplification> {
        self.inner.simplify()
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.inner.supports_null_handling_clause()
    }

    fn supports_within_group_clause(&self) -> bool {
        self.inner.supports_within_group_clause()
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.inner.documentation()
    }
}

#[derive(Debug)]
struct Checked {
    inner: Box<dyn Accumulator>,
    function: String,
    window: bool,
    /// At least what the value takes. Asking `inner` each time would cost a pass over what it holds.
    bytes: u64,
    /// Rows so far, and those of the last update.
    rows: usize,
    last_rows: usize,
}

fn bytes(values: &[ArrayRef]) -> u64 {
    values.iter().map(|array| sizes::bytes(array)).fold(0, u64::saturating_add)
}

impl Checked {
    /// Checks `copies` of the value after `more` bytes were added.
    fn check(&mut self, more: u64, copies: usize) -> Result<()> {
        let needed = |bytes: u64| bytes.saturating_add(more).saturating_mul(copies as u64);
        if needed(self.bytes) > memory::value_limit() {
            // DISTINCT keeps less than it is given.
            self.bytes = self.bytes.min(self.inner.size() as u64);
            memory::check(&self.function, needed(self.bytes), copies)?;
        }
        self.bytes += more;
        Ok(())
    }
}

impl Accumulator for Checked {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.check(bytes(values), 1)?;
        self.last_rows = values.first().map_or(0, |array| array.len());
        self.rows += self.last_rows;
        self.inner.update_batch(values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.check(bytes(states), 1)?;
        self.inner.merge_batch(states)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.bytes = self.bytes.saturating_sub(bytes(values));
        self.inner.retract_batch(values)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        if self.window {
            // Rows that entered the frame together get the value together, however many they are.
            self.check(0, self.rows.min(BATCH_ROWS).max(self.last_rows))?;
        }
        self.inner.evaluate()
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.inner.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }
}

/// The memory pool bounds all groups together, but it cannot spill a part of one.
struct CheckedGroups {
    inner: Box<dyn GroupsAccumulator>,
    function: String,
    /// What the value of each group takes.
    bytes: Vec<u64>,
}

impl CheckedGroups {
    fn add(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.bytes.resize(total, 0);
        let mut largest = 0;
        for (row, group) in groups.iter().enumerate() {
            if filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row)) {
                self.bytes[*group] += values.iter().map(|array| sizes::range_bytes(array, row, row + 1)).sum::<u64>();
                largest = largest.max(self.bytes[*group]);
            }
        }
        Ok(memory::check(&self.function, largest, 1)?)
    }
}

impl GroupsAccumulator for CheckedGroups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.add(values, groups, filter, total)?;
        self.inner.update_batch(values, groups, filter, total)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.add(states, groups, None, total)?;
        self.inner.merge_batch(states, groups, total)
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        emit.take_needed(&mut self.bytes);
        self.inner.evaluate(emit)
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        charge(emit.take_needed(&mut self.bytes).iter().sum(), 0.0);
        self.inner.state(emit)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        self.inner.convert_to_state(values, filter)
    }

    fn size(&self) -> usize {
        self.inner.size() + self.bytes.capacity() * size_of::<u64>()
    }
}
