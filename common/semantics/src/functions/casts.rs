//! Casts that round to an integer and refuse a number beyond `REAL`, as in PostgreSQL and DuckDB.
//!
//! Arrow cuts the fraction off, and makes such a number infinite. This is a rule of the analyzer, since only there are the
//! types of `CASE`, `UNION` and parameters final, and since it then covers the casts of assignments and recursion too.
use std::{mem::take, sync::Arc};

use ancho_core::{
    calendar::instants::on_arrays,
    error::Error,
    expressions::{columns_of, try_changed},
    schema::item_of,
};
use arrow::{
    array::{Array, ArrayRef, ArrowNativeTypeOp, ArrowPrimitiveType, AsArray, BooleanArray, make_array},
    compute::{CastOptions, cast, nullif},
    datatypes::{
        ArrowNativeType, DataType, Decimal32Type, Decimal64Type, Decimal128Type, Decimal256Type, DecimalType,
        Float16Type, Float32Type, Float64Type,
    },
    util::display::array_value_to_string,
};
use datafusion::{
    common::{DFSchema, Result, ScalarValue, tree_node::Transformed, utils::take_function_args},
    logical_expr::{
        Cast, ColumnarValue, Expr, ExprSchemable, LogicalPlan, ScalarFunctionArgs, ScalarUDF, TryCast, lit,
    },
};

use super::{json, postgresql::Function};
use crate::udf::Udf;

type Half = <Float16Type as ArrowPrimitiveType>::Native;

/// A cast as a function, which takes the value and a NULL of the result's type.
#[derive(Debug, Clone, Copy)]
struct Conversion {
    /// Otherwise it gives Arrow's value.
    rounds: bool,
    /// A value that does not fit becomes NULL.
    is_try: bool,
}

impl Conversion {
    fn function(self) -> Arc<ScalarUDF> {
        let name = match (self.rounds, self.is_try) {
            (true, false) => "ancho_convert",
            (true, true) => "ancho_try_convert",
            (false, false) => "ancho_arrow_cast",
            (false, true) => "ancho_arrow_try_cast",
        };
        let returns = move |types: &[DataType]| take_function_args(name, types).map(|[_, to]| to.clone());
        Udf::of_any(name, 2, returns, move |call| self.invoke(&call))
            .nullable_if(move |fields| self.is_try || fields[0].is_nullable())
            .named_as_argument()
            .function()
    }

    fn call(self, value: Expr, to: &DataType) -> Result<Expr> {
        Ok(self.function().call(vec![value, lit(ScalarValue::try_from(to)?)]))
    }

    fn invoke(self, call: &ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (to, options) = (call.return_type(), CastOptions { safe: self.is_try, ..CastOptions::default() });
        on_arrays(&call.args[..1], |operands| {
            let given = &operands[0];
            let values = if self.rounds { self.prepared(given, to)? } else { Arc::clone(given) };
            ColumnarValue::Array(values).cast_to(to, Some(&options))?.into_array(given.len())
        })
    }

    /// Values of the same type, for which Arrow's cast is right.
    fn prepared(self, values: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
        let from = values.data_type();
        if !any_leaves(from, to, differs) {
            return Ok(Arc::clone(values));
        }
        let parts = parts(from, to);
        if parts.is_empty() {
            return if to.is_floating() { self.within_real(values) } else { Ok(rounded(values)) };
        }
        let data = values.to_data();
        let children = data.child_data().iter().zip(parts).map(|(child, part)| match part {
            Some((_, to)) => self.prepared(&make_array(child.clone()), to).map(|child| child.to_data()),
            None => Ok(child.clone()),
        });
        let children = children.collect::<Result<_>>()?;
        Ok(make_array(data.into_builder().child_data(children).build()?))
    }

    fn within_real(self, values: &ArrayRef) -> Result<ArrayRef> {
        let reals = cast(values, &DataType::Float32)?;
        let reals = reals.as_primitive::<Float32Type>();
        if !reals.values().iter().any(|real| real.is_infinite()) {
            return Ok(Arc::clone(values));
        }
        let mut overflows = vec![false; values.len()];
        for row in (0..values.len()).filter(|row| reals.is_valid(*row) && reals.value(*row).is_infinite()) {
            // Only a finite number has a digit.
            let text = array_value_to_string(values, row)?;
            overflows[row] = text.contains(|letter: char| letter.is_ascii_digit());
            if overflows[row] && !self.is_try {
                return Err(
                    Error::out_of_range(format!("{text} is out of range for REAL; use DOUBLE PRECISION")).into()
                );
            }
        }
        Ok(nullif(values, &BooleanArray::from(overflows))?)
    }
}

/// A tie of floats goes to the even integer, and one of decimals away from zero.
fn rounded(values: &ArrayRef) -> ArrayRef {
    match *values.data_type() {
        DataType::Float16 => whole::<Float16Type>(values, |x| Half::from_f32(x.to_f32().round_ties_even())),
        DataType::Float32 => whole::<Float32Type>(values, f32::round_ties_even),
        DataType::Float64 => whole::<Float64Type>(values, f64::round_ties_even),
        DataType::Decimal32(_, scale) => with_half::<Decimal32Type>(values, scale),
        DataType::Decimal64(_, scale) => with_half::<Decimal64Type>(values, scale),
        DataType::Decimal128(_, scale) => with_half::<Decimal128Type>(values, scale),
        DataType::Decimal256(_, scale) => with_half::<Decimal256Type>(values, scale),
        _ => Arc::clone(values),
    }
}

fn whole<T: ArrowPrimitiveType>(values: &ArrayRef, each: impl Fn(T::Native) -> T::Native) -> ArrayRef {
    Arc::new(values.as_primitive::<T>().unary::<_, T>(each).with_data_type(values.data_type().clone()))
}

/// Adds a half, and leaves the division to the cast. The integer of each decimal type has room for it.
fn with_half<T: DecimalType>(values: &ArrayRef, scale: i8) -> ArrayRef {
    let one = T::Native::usize_as(10).pow_wrapping(scale.unsigned_abs().into());
    let half = one.div_wrapping(T::Native::usize_as(2));
    whole::<T>(values, |x| if x.is_lt(T::Native::ZERO) { x.sub_wrapping(half) } else { x.add_wrapping(half) })
}

/// For each child of an array, its type and the one that a cast gives it.
fn parts<'t>(from: &'t DataType, to: &'t DataType) -> Vec<Option<(&'t DataType, &'t DataType)>> {
    match (from, to) {
        (DataType::Dictionary(_, values), _) => vec![Some((values.as_ref(), to))],
        (DataType::Struct(own), DataType::Struct(wanted)) => {
            Vec::from_iter(own.iter().enumerate().map(|(at, field)| {
                let other = wanted.find(field.name()).map(|(_, other)| other).or_else(|| wanted.get(at))?;
                Some((field.data_type(), other.data_type()))
            }))
        }
        _ => Vec::from_iter(item_of(from).zip(item_of(to)).map(|(a, b)| Some((a.data_type(), b.data_type())))),
    }
}

/// Whether a cast converts plain values, at any depth, between types for which the test holds.
#[must_use]
pub fn any_leaves(from: &DataType, to: &DataType, test: fn(&DataType, &DataType) -> bool) -> bool {
    test(from, to) || parts(from, to).into_iter().flatten().any(|(from, to)| any_leaves(from, to, test))
}

/// Whether Arrow's cast is wrong for some value.
fn differs(from: &DataType, to: &DataType) -> bool {
    use DataType::{Decimal32, Decimal64, Decimal128, Decimal256, Float32, Float64};
    if *to == Float32 {
        return matches!(from, Float64 | Decimal256(..)) || from.is_string();
    }
    let has_scale = matches!(from, Decimal32(_, 1..) | Decimal64(_, 1..) | Decimal128(_, 1..) | Decimal256(_, 1..));
    to.is_integer() && (has_scale || from.is_floating())
}

/// Whether the cast of this operand depends on who does it. PostgreSQL's dialect has prepared some already.
fn is_affected(operand: &Expr, to: &DataType, schema: &DFSchema) -> bool {
    let prepares = if to.is_integer() { Function::RoundEven } else { Function::FitsReal };
    (to.is_integer() || *to == DataType::Float32 || to.is_nested())
        && !matches!(operand, Expr::ScalarFunction(call) if call.name() == prepares.name())
        && operand.get_type(schema).is_ok_and(|from| any_leaves(&from, to, differs))
}

/// The operand and the type of a cast, and whether it is a `TRY_CAST`.
fn cast_parts(expr: &mut Expr) -> Option<(&mut Expr, &DataType, bool)> {
    match expr {
        Expr::Cast(Cast { expr, field }) => Some((expr.as_mut(), field.data_type(), false)),
        Expr::TryCast(TryCast { expr, field }) => Some((expr.as_mut(), field.data_type(), true)),
        _ => None,
    }
}

/// The value in the type `to`, as a cast gives it.
pub fn converted(value: Expr, to: &DataType) -> Result<Expr> {
    Conversion { rounds: true, is_try: false }.call(value, to)
}

/// Makes a cast give Arrow's value, as it does in SQL that 0.3.0 stored. If `may_widen`, an integer may turn out to be a fraction.
pub fn without_rounding(mut cast: Expr, schema: &DFSchema, may_widen: bool) -> Result<Expr> {
    let Some((operand, to, is_try)) = cast_parts(&mut cast) else { return Ok(cast) };
    // A later rule must see which part of a document is cast.
    let is_json = matches!(&*operand, Expr::ScalarFunction(call) if json::returns_json(call.name()));
    let is_unsettled = may_widen && to.is_integer() && operand.get_type(schema).is_ok_and(|own| own.is_integer());
    // It did not read the items of a list: a bare number counted months, and only those of `ARRAY[…]` had escapes.
    let is_interval = |from: &DataType, to: &DataType| from.is_string() && matches!(to, DataType::Interval(_));
    let is_bytes = |from: &DataType, to: &DataType| from.is_string() && to.is_binary();
    let has_escapes = !is_try
        && matches!(to, DataType::List(item) if item.data_type().is_binary())
        && matches!(&*operand, Expr::ScalarFunction(call) if call.name() == "make_array");
    let is_unread = item_of(to).is_some()
        && operand
            .get_type(schema)
            .is_ok_and(|own| any_leaves(&own, to, is_interval) || (!has_escapes && any_leaves(&own, to, is_bytes)));
    if is_unsettled || is_unread || (!is_json && is_affected(operand, to, schema)) {
        *operand = Conversion { rounds: false, is_try }.call(take(operand), to)?;
    }
    Ok(cast)
}

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let both = |rounds| [false, true].map(|is_try| Conversion { rounds, is_try }.function());
    [both(true), both(false)].concat()
}

/// The rule. It runs after type coercion. The cast itself stays, because it decides the name and the marks of the result.
pub(crate) fn analyze(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = columns_of(&node)?;
    try_changed(node, |mut expr| {
        let is_changed = convert_operand(&mut expr, &schema)?;
        Ok(Transformed::new_transformed(expr, is_changed))
    })
}

fn convert_operand(expr: &mut Expr, schema: &DFSchema) -> Result<bool> {
    let named: DataType;
    let (operand, to, conversion) = match expr {
        // The optimizer makes a plain cast of it, which a second analysis would round.
        Expr::ScalarFunction(call) => {
            let is_try = call.name() == "arrow_try_cast";
            let is_cast = is_try || call.name() == "arrow_cast";
            let (true, [operand, name]) = (is_cast, call.args.as_mut_slice()) else { return Ok(false) };
            let Some(to) = name.as_literal().and_then(|name| name.try_as_str()??.parse().ok()) else {
                return Ok(false);
            };
            named = to;
            (operand, &named, Conversion { rounds: false, is_try })
        }
        other => match cast_parts(other) {
            Some((operand, to, is_try)) => (operand, to, Conversion { rounds: true, is_try }),
            None => return Ok(false),
        },
    };
    if !is_affected(operand, to, schema) {
        return Ok(false);
    }
    *operand = conversion.call(take(operand), to)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_a_cast_cuts_the_fraction_off() {
        still_wrong(&["SELECT CAST(2.7 AS INT)"], &["3"], Rows(&["2"])).await;
    }
}
