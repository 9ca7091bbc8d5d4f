//! Every aggregate in a window frame whose start moves.
//!
//! DataFusion refuses such a frame unless the accumulator can retract rows, which those of `bool_or`, `bit_and`,
//! `string_agg`, most `DISTINCT` forms and others cannot. For them the frame's rows are buffered and aggregated again
//! whenever it has changed, at a cost per row in proportion to the frame. No upstream report is known.
use std::{collections::VecDeque, sync::Arc};

use arrow::{
    array::ArrayRef,
    compute::concat,
    datatypes::{DataType, FieldRef, Schema},
};
use datafusion::{
    common::{ScalarValue, internal_err},
    error::{DataFusionError, Result},
    functions_aggregate::all_default_aggregate_functions,
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, Documentation, Expr, GroupsAccumulator, Operator, ReversedUDAF,
        SetMonotonicity, Signature, StatisticsArgs,
        expr::{AggregateFunction, AggregateFunctionParams, WindowFunctionParams},
        function::{AccumulatorArgs, AggregateFunctionSimplification, StateFieldsArgs},
        utils::AggregateOrderSensitivity,
    },
    physical_expr::{PhysicalExpr, PhysicalSortExpr},
};

/// Aggregates that always retract, or whose name means a window function before `OVER`, or that have no window form.
const UNWRAPPED: [&str; 7] = ["count", "max", "min", "first_value", "last_value", "nth_value", "grouping"];

/// `own` and the built-in aggregates that they do not replace, each able to slide.
pub(crate) fn with_fallback(own: impl Iterator<Item = Arc<AggregateUDF>>) -> impl Iterator<Item = Arc<AggregateUDF>> {
    let mut all: Vec<_> = own.collect();
    for builtin in all_default_aggregate_functions() {
        if !UNWRAPPED.contains(&builtin.name()) {
            let replacement = all.iter().position(|own| own.name() == builtin.name());
            let inner = replacement.map_or(builtin, |position| all.remove(position));
            all.push(Sliding::wrap(&inner));
        }
    }
    all.into_iter()
}

/// The aggregate, able to slide.
pub(crate) fn able_to_slide(aggregate: &AggregateUDF) -> Arc<AggregateUDF> {
    Sliding::wrap(aggregate)
}

/// An aggregate that differs from the inner one in its sliding accumulator only.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Sliding(AggregateUDF);

impl Sliding {
    fn wrap(inner: &AggregateUDF) -> Arc<AggregateUDF> {
        Arc::new(AggregateUDF::from(Self(inner.clone())))
    }
}

macro_rules! delegate {
    ($(fn $method:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $method(&self, $($argument: $type),*) -> $result {
            self.0.inner().$method($($argument),*)
        })*
    };
}

impl AggregateUDFImpl for Sliding {
    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        match self.0.create_sliding_accumulator(args.clone()) {
            Ok(accumulator) if accumulator.supports_retract_batch() => Ok(accumulator),
            Ok(_) | Err(DataFusionError::NotImplemented(_)) => {
                Ok(Box::new(Buffered { call: Call::new(&self.0, args), frame: Frame::default(), value: None }))
            }
            Err(error) => Err(error),
        }
    }

    fn with_beneficial_ordering(self: Arc<Self>, is_ordered: bool) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        let inner = self.0.clone().with_beneficial_ordering(is_ordered)?;
        Ok(inner.map(|inner| Arc::new(Self(inner)) as _))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        match self.0.reverse_udf() {
            ReversedUDAF::Reversed(inner) => ReversedUDAF::Reversed(Self::wrap(&inner)),
            other => other,
        }
    }

    delegate! {
        fn name() -> &str;
        fn aliases() -> &[String];
        fn schema_name(params: &AggregateFunctionParams) -> Result<String>;
        fn human_display(params: &AggregateFunctionParams) -> Result<String>;
        fn display_name(params: &AggregateFunctionParams) -> Result<String>;
        fn window_function_schema_name(params: &WindowFunctionParams) -> Result<String>;
        fn window_function_display_name(params: &WindowFunctionParams) -> Result<String>;
        fn signature() -> &Signature;
        fn coerce_types(types: &[DataType]) -> Result<Vec<DataType>>;
        fn return_type(types: &[DataType]) -> Result<DataType>;
        fn return_field(fields: &[FieldRef]) -> Result<FieldRef>;
        fn is_nullable() -> bool;
        fn accumulator(args: AccumulatorArgs) -> Result<Box<dyn Accumulator>>;
        fn state_fields(args: StateFieldsArgs) -> Result<Vec<FieldRef>>;
        fn groups_accumulator_supported(args: AccumulatorArgs) -> bool;
        fn create_groups_accumulator(args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>>;
        fn order_sensitivity() -> AggregateOrderSensitivity;
        fn simplify() -> Option<AggregateFunctionSimplification>;
        fn simplify_expr_op_literal(
            call: &AggregateFunction, argument: &Expr, operator: Operator, literal: &Expr, argument_is_left: bool
        ) -> Result<Option<Expr>>;
        fn is_descending() -> Option<bool>;
        fn value_from_stats(args: &StatisticsArgs) -> Option<ScalarValue>;
        fn default_value(data_type: &DataType) -> Result<ScalarValue>;
        fn supports_null_handling_clause() -> bool;
        fn supports_within_group_clause() -> bool;
        fn documentation() -> Option<&Documentation>;
        fn set_monotonicity(data_type: &DataType) -> SetMonotonicity;
    }
}

/// A function with owned [`AccumulatorArgs`].
#[derive(Debug)]
struct Call {
    function: AggregateUDF,
    return_field: FieldRef,
    schema: Schema,
    ignore_nulls: bool,
    order_bys: Vec<PhysicalSortExpr>,
    is_reversed: bool,
    name: String,
    is_distinct: bool,
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    expr_fields: Vec<FieldRef>,
}

impl Call {
    fn new(function: &AggregateUDF, args: AccumulatorArgs) -> Self {
        Self {
            function: function.clone(),
            return_field: args.return_field,
            schema: args.schema.clone(),
            ignore_nulls: args.ignore_nulls,
            order_bys: args.order_bys.to_vec(),
            is_reversed: args.is_reversed,
            name: args.name.to_owned(),
            is_distinct: args.is_distinct,
            exprs: args.exprs.to_vec(),
            expr_fields: args.expr_fields.to_vec(),
        }
    }

    fn accumulator(&self) -> Result<Box<dyn Accumulator>> {
        self.function.accumulator(AccumulatorArgs {
            return_field: Arc::clone(&self.return_field),
            schema: &self.schema,
            ignore_nulls: self.ignore_nulls,
            order_bys: &self.order_bys,
            is_reversed: self.is_reversed,
            name: &self.name,
            is_distinct: self.is_distinct,
            exprs: &self.exprs,
            expr_fields: &self.expr_fields,
        })
    }
}

/// A queue of rows, in chunks of one array per argument.
#[derive(Debug, Default)]
struct Frame {
    chunks: VecDeque<Vec<ArrayRef>>,
}

fn rows(chunk: &[ArrayRef]) -> usize {
    chunk.first().map_or(0, |array| array.len())
}

impl Frame {
    /// Rows mostly arrive one by one; merging chunks of similar size keeps their number logarithmic. The oldest chunk is
    /// never merged, since string views and dictionaries would carry along the values of rows that have left.
    fn push(&mut self, mut chunk: Vec<ArrayRef>) -> Result<()> {
        while self.chunks.len() > 1
            && let Some(last) = self.chunks.pop_back_if(|last| rows(last) <= rows(&chunk))
        {
            let merged = last.iter().zip(&chunk).map(|(older, newer)| concat(&[older.as_ref(), newer.as_ref()]));
            chunk = merged.collect::<Result<_, _>>()?;
        }
        self.chunks.push_back(chunk);
        Ok(())
    }

    /// Removes the oldest rows.
    fn pop(&mut self, mut count: usize) {
        while let Some(oldest) = self.chunks.pop_front_if(|oldest| rows(oldest) <= count) {
            count -= rows(&oldest);
        }
        for array in self.chunks.front_mut().into_iter().flatten() {
            *array = array.slice(count, array.len() - count);
        }
    }
}

#[derive(Debug)]
struct Buffered {
    call: Call,
    frame: Frame,
    /// The result, until the frame changes. Peers share a frame.
    value: Option<ScalarValue>,
}

impl Accumulator for Buffered {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        if rows(values) == 0 {
            return Ok(());
        }
        self.value = None;
        self.frame.push(values.to_vec())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        if rows(values) > 0 {
            self.value = None;
            self.frame.pop(rows(values));
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        if let Some(value) = &self.value {
            return Ok(value.clone());
        }
        ancho_core::limits::watch::checkpoint()?;
        let mut accumulator = self.call.accumulator()?;
        self.frame.chunks.iter().try_for_each(|chunk| accumulator.update_batch(chunk))?;
        Ok(self.value.insert(accumulator.evaluate()?).clone())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a window frame has no partial state")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        internal_err!("a window frame has no partial state")
    }

    fn size(&self) -> usize {
        let arrays = self.frame.chunks.iter().flatten();
        size_of_val(self) + arrays.map(|array| array.get_array_memory_size()).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{AsArray, Int32Array},
        datatypes::Int32Type,
    };

    use super::*;
    use crate::workarounds::canary::{Fails, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_bool_or_cannot_slide() {
        let sql = "SELECT bool_or(id = 1) OVER (ORDER BY id ROWS 1 PRECEDING) FROM t WHERE id < 4";
        still_wrong_on_tables(sql, &["true", "true", "false"], Fails("`retract_batch` is not implemented")).await;
    }

    #[tokio::test]
    async fn canary_a_distinct_sum_of_decimals_cannot_slide() {
        let sql = "SELECT sum(DISTINCT d) OVER (ORDER BY id ROWS 1 PRECEDING) FROM t WHERE id < 3";
        still_wrong_on_tables(sql, &["1.234", "2.473"], Fails("only supported for Int64")).await;
    }

    #[test]
    fn a_frame_keeps_its_rows_in_order_and_in_few_chunks() {
        let mut frame = Frame::default();
        for row in 0..1000 {
            frame.push(vec![Arc::new(Int32Array::from(vec![row]))]).unwrap();
            frame.pop(usize::from(row >= 300));
            let held = frame.chunks.iter().flat_map(|chunk| chunk[0].as_primitive::<Int32Type>().values().to_vec());
            assert!(held.eq((row - 299).max(0)..=row), "{row}");
            assert!(frame.chunks.len() <= 12, "{row}");
        }
    }
}
