//! `avg` with an exact total and a rounded quotient.
//!
//! DataFusion truncates the average of decimals, adds 64-bit integers as doubles, and lets a total of durations wrap
//! around. Here all three are added by its decimal accumulators, and the average is computed from their partial state.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, UInt64Array},
    compute::{cast, try_binary},
    datatypes::{DataType, Decimal128Type, Decimal256Type, Field, FieldRef, Float64Type, Int64Type, UInt64Type, i256},
    error::ArrowError,
};
use datafusion::{
    common::{
        ScalarValue, internal_err,
        types::{logical_int64, logical_uint64},
        utils::take_function_args,
    },
    error::Result,
    functions_aggregate::average::Avg,
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, Coercion, Documentation, EmitTo, GroupsAccumulator, ReversedUDAF,
        Signature, TypeSignature, TypeSignatureClass,
        function::{AccumulatorArgs, StateFieldsArgs},
    },
};

use super::{
    checked_groups,
    checked_total::{self, State},
    decimals::{check_precision, explained, scale},
    narrow_decimals::widened,
    quotient::{Division, narrowed},
};
use crate::dialect::floats::SlidingFloats;

/// The function, to register in a session in place of DataFusion's.
pub fn exact_average() -> Arc<AggregateUDF> {
    let inner = Avg::new();
    let mut signature = inner.signature().clone();
    if let TypeSignature::OneOf(forms) = &mut signature.type_signature {
        let exactly = |native| TypeSignature::Coercible(vec![Coercion::new_exact(TypeSignatureClass::Native(native))]);
        forms.extend([exactly(logical_int64()), exactly(logical_uint64())]);
    }
    Arc::new(AggregateUDF::from(ExactAverage { inner, signature }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ExactAverage {
    inner: Avg,
    signature: Signature,
}

/// What 64-bit integers and durations are added as.
const INTEGERS: DataType = DataType::Decimal128(20, 0);

/// The decimal type that values of a type are added as; `None` for floats.
fn added_as(input: &DataType) -> Option<DataType> {
    match input {
        DataType::Null | DataType::Int64 | DataType::UInt64 | DataType::Duration(_) => Some(INTEGERS),
        other => other.is_decimal().then(|| widened(other)),
    }
}

/// Values in the type that they are [`added_as`].
fn addends(values: &[ArrayRef]) -> Result<[ArrayRef; 1]> {
    let [values] = take_function_args("avg", values)?;
    let integers = match values.data_type() {
        DataType::UInt64 => values.as_primitive::<UInt64Type>().unary::<_, Decimal128Type>(i128::from),
        DataType::Null | DataType::Int64 | DataType::Duration(_) => {
            cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().unary::<_, Decimal128Type>(i128::from)
        }
        other => return Ok([cast(values, &widened(other))?]),
    };
    Ok([Arc::new(integers.with_data_type(INTEGERS))])
}

/// The argument and the result of DataFusion's `avg` where it adds for this one.
struct Inner {
    input: [FieldRef; 1],
    result: FieldRef,
}

impl Inner {
    fn args<'a>(&'a self, args: AccumulatorArgs<'a>) -> AccumulatorArgs<'a> {
        AccumulatorArgs { expr_fields: &self.input, return_field: Arc::clone(&self.result), ..args }
    }

    /// The type of the total, if DataFusion's accumulators could overflow it: they leave 13 digits of room where they can.
    fn unsafe_total(&self) -> Option<DataType> {
        match self.input[0].data_type() {
            DataType::Decimal256(64.., scale) => Some(DataType::Decimal256(76, *scale)),
            _ => None,
        }
    }
}

impl ExactAverage {
    fn inner(&self, inputs: &[FieldRef]) -> Result<Option<Inner>> {
        let Some(added) = inputs.first().and_then(|input| added_as(input.data_type())) else { return Ok(None) };
        let field = |data_type| Arc::new(Field::new(self.name(), data_type, true));
        let result = field(self.inner.return_type(std::slice::from_ref(&added))?);
        Ok(Some(Inner { input: [field(added)], result }))
    }
}

impl AggregateUDFImpl for ExactAverage {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        let [input] = take_function_args(self.name(), args)?;
        self.inner.return_type(&[widened(input)])
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let Some(Inner { input, result }) = self.inner(args.input_fields)? else {
            return self.inner.state_fields(args);
        };
        self.inner.state_fields(StateFieldsArgs { input_fields: &input, return_field: result, ..args })
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let Some(inner) = self.inner(args.expr_fields)? else { return self.inner.accumulator(args) };
        let result = args.return_type().clone();
        let totals = match inner.unsafe_total().filter(|_| !args.is_distinct) {
            Some(total) => checked_total::accumulator(&total, State::CountAndTotal),
            None => self.inner.accumulator(inner.args(args))?,
        };
        Ok(Box::new(Average { totals, result }))
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if !args.is_distinct && args.expr_fields.iter().all(|input| input.data_type().is_floating()) {
            return Ok(Box::new(SlidingFloats::average()));
        }
        self.accumulator(args)
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        let Some(inner) = self.inner(args.expr_fields)? else { return self.inner.create_groups_accumulator(args) };
        let result = args.return_type().clone();
        let total = match inner.input[0].data_type() {
            // For speed only.
            DataType::Decimal128(..=25, scale) => Some(DataType::Decimal128(38, *scale)),
            _ => inner.unsafe_total(),
        };
        let totals = match total {
            Some(total) => checked_groups::accumulator(&total, State::CountAndTotal),
            None => self.inner.create_groups_accumulator(inner.args(args))?,
        };
        Ok(Box::new(Average { totals, result }))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        self.inner.reverse_expr()
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.inner.documentation()
    }
}

/// Averages of type `result` from a partial state of counts and totals.
pub(crate) fn averages(state: &[ArrayRef], result: &DataType) -> Result<ArrayRef> {
    let [counts, totals] = state else { return internal_err!("the state of avg has {} columns", state.len()) };
    let averages = quotients(totals, counts.as_primitive(), result);
    let checked = averages.and_then(|averages| check_precision(&averages).map(|()| averages));
    checked.map_err(|error| explained(error, "avg: the average", result))
}

fn quotients(totals: &ArrayRef, counts: &UInt64Array, result: &DataType) -> Result<ArrayRef, ArrowError> {
    let division = Division::new(scale(result) - scale(totals.data_type()))?;
    if let Some(totals) = totals.as_primitive_opt::<Decimal256Type>() {
        let average = |total, count: u64| division.of_256(total, i256::from_i128(count.into()));
        return Ok(if let DataType::Decimal256(..) = result {
            Arc::new(try_binary::<_, _, _, Decimal256Type>(totals, counts, average)?.with_data_type(result.clone()))
        } else {
            let average = |total: i256, count: u64| match total.to_i128() {
                Some(total) => division.of_128(total, count.into()),
                None => narrowed(average(total, count)?),
            };
            Arc::new(try_binary::<_, _, _, Decimal128Type>(totals, counts, average)?.with_data_type(result.clone()))
        });
    }
    let totals = totals.as_primitive::<Decimal128Type>();
    match result {
        DataType::Float64 => {
            let average = |total: i128, count: u64| Ok(total as f64 / count as f64);
            Ok(Arc::new(try_binary::<_, _, _, Float64Type>(totals, counts, average)?))
        }
        DataType::Duration(_) => {
            // An average of 64-bit integers is one.
            let average = |total: i128, count: u64| Ok((total / i128::from(count.max(1))) as i64);
            cast(&try_binary::<_, _, _, Int64Type>(totals, counts, average)?, result)
        }
        _ => {
            let average = |total, count: u64| division.of_128(total, count.into());
            Ok(Arc::new(try_binary::<_, _, _, Decimal128Type>(totals, counts, average)?.with_data_type(result.clone())))
        }
    }
}

/// The count and the total of the values that `avg(DISTINCT …)` has gathered.
fn state_of_distinct(values: &ArrayRef, result: &DataType) -> Result<Vec<ScalarValue>> {
    let (DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale)) = values.data_type() else {
        return internal_err!("avg has gathered values of type {}", values.data_type());
    };
    let total = DataType::Decimal256(76, *scale);
    let mut totals = checked_total::accumulator(&total, State::CountAndTotal);
    totals.update_batch(&[cast(values, &total)?])?;
    let mut state = totals.state()?;
    if !result.is_decimal()
        && let Some(total) = state.last_mut()
    {
        *total = total.cast_to(&DataType::Decimal128(38, 0))?;
    }
    Ok(state)
}

/// An accumulator of DataFusion's, whose partial state is divided here.
#[derive(Debug)]
struct Average<A> {
    totals: A,
    result: DataType,
}

impl Accumulator for Average<Box<dyn Accumulator>> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.totals.update_batch(&addends(values)?)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.totals.retract_batch(&addends(values)?)
    }

    fn supports_retract_batch(&self) -> bool {
        self.totals.supports_retract_batch()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.totals.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.totals.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let mut state = self.totals.state()?;
        if let [ScalarValue::List(distinct)] = state.as_slice() {
            state = state_of_distinct(distinct.values(), &self.result)?;
        }
        // A window frame that has lost all its values still has a total.
        if state.first() == Some(&ScalarValue::UInt64(Some(0))) {
            return ScalarValue::try_from(&self.result);
        }
        let state = state.iter().map(ScalarValue::to_array).collect::<Result<Vec<_>>>()?;
        ScalarValue::try_from_array(&averages(&state, &self.result)?, 0)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.totals.size()
    }
}

impl GroupsAccumulator for Average<Box<dyn GroupsAccumulator>> {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        group_indices: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.totals.update_batch(&addends(values)?, group_indices, filter, group_count)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], group_indices: &[usize], group_count: usize) -> Result<()> {
        self.totals.merge_batch(states, group_indices, group_count)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.totals.state(emit_to)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        self.totals.convert_to_state(&addends(values)?, filter)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        averages(&self.totals.state(emit_to)?, &self.result)
    }

    fn size(&self) -> usize {
        self.totals.size()
    }
}
