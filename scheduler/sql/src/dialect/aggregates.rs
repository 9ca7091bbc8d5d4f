//! Aggregate and window functions.
use ancho_core::{dialect::NUMERIC_SCALE, error::Error, tree::Tree};
use ancho_semantics::{
    exact::named_cast::named_cast,
    functions::postgresql::{self, Function, aggregate},
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, tree_node::TreeNodeRecursion},
    error::Result,
    logical_expr::{Expr, WindowFunctionDefinition, cast, lit, when},
};

use super::numbers::{WHOLE, cast_in_place, is_exact, narrow, replace, type_of, unify};

/// Those whose result has a type that depends on that of their first argument.
const TYPED_BY_VALUE: [&str; 13] = [
    "array_agg",
    "avg",
    "bit_and",
    "bit_or",
    "bit_xor",
    "first_value",
    "lag",
    "last_value",
    "lead",
    "max",
    "min",
    "nth_value",
    "sum",
];

pub(super) fn adapt(mut call: Expr, schema: &DFSchema) -> Result<Expr> {
    let Some((name, value)) = name_and_value(&mut call) else { return Ok(call) };
    if TYPED_BY_VALUE.contains(&name.as_str()) {
        narrow(value);
    }
    let own = type_of(value, schema);
    Ok(match name.as_str() {
        "sum" if own == DataType::Int64 => total(&call, "sum", |value| addend(value, &own))?,
        "sum" if own == DataType::Float32 => cast(total(&call, "sum", |value| value)?, own),
        "count" | "sum" => total(&call, &name, |value| value)?,
        "avg" if is_exact(&own) => {
            let sum = total(&call, "sum", |value| addend(value, &own))?;
            Function::DivideNumeric.call(vec![sum, total(&call, "count", |value| value)?])
        }
        "avg" if matches!(own, DataType::Interval(_)) => {
            let totals = vec![total(&call, "sum", |value| value)?, total(&call, "count", |value| value)?];
            postgresql::call("ancho_divide_interval", totals)?
        }
        "stddev" | "stddev_pop" | "var" | "var_pop" if is_exact(&own) => spread(&call, &name, &own)?,
        "percentile_cont" if own == DataType::Float32 => {
            cast_in_place(value, DataType::Float64);
            call
        }
        "lag" | "lead" => {
            if let Expr::WindowFunction(shift) = &mut call
                && let [value, _, default] = shift.params.args.as_mut_slice()
            {
                unify(vec![value, default], schema);
            }
            call
        }
        "ntile" if is_null(value) => {
            *value = lit(1_i64);
            when(lit(false), cast(call, DataType::Int32)).end()?
        }
        "ntile" => cast(call, DataType::Int32),
        "string_agg" if own.is_binary() => joined_bytes(call, schema)?,
        "array_agg" | "string_agg" => {
            let key = value.clone().sort(true, false);
            // PostgreSQL finds distinct values by sorting, and queries rely on it.
            if let Expr::AggregateFunction(function) = &mut call
                && function.params.distinct
                && function.params.order_by.is_empty()
            {
                function.params.order_by.push(key);
            }
            call
        }
        _ => call,
    })
}

fn name_and_value(call: &mut Expr) -> Option<(String, &mut Expr)> {
    match call {
        Expr::AggregateFunction(call) => Some((call.func.name().to_owned(), call.params.args.first_mut()?)),
        Expr::WindowFunction(call) => Some((call.fun.name().to_owned(), call.params.args.first_mut()?)),
        _ => None,
    }
}

/// `string_agg` of binary strings, by way of their hexadecimal digits, which sort as they do.
fn joined_bytes(mut call: Expr, schema: &DFSchema) -> Result<Expr> {
    let values: Vec<&mut Expr> = match &mut call {
        Expr::AggregateFunction(function) => {
            // The key of distinct values must be the argument.
            let params = &mut function.params;
            let count = usize::from(params.distinct);
            params.args.iter_mut().chain(params.order_by.iter_mut().take(count).map(|key| &mut key.expr)).collect()
        }
        Expr::WindowFunction(function) => function.params.args.iter_mut().collect(),
        _ => Vec::new(),
    };
    for value in values {
        *value = postgresql::call("encode", vec![cast(std::mem::take(value), DataType::Binary), lit("hex")])?;
    }
    postgresql::call("decode", vec![adapt(call, schema)?, lit("hex")])
}

/// The value in a type whose sums do not overflow.
fn addend(value: Expr, own: &DataType) -> Expr {
    if matches!(own, DataType::Int64 | DataType::UInt64) { cast(value, WHOLE) } else { value }
}

/// A variance or a standard deviation, from exact sums.
fn spread(call: &Expr, name: &str, own: &DataType) -> Result<Expr> {
    let is_distinct = matches!(call, Expr::AggregateFunction(call) if call.params.distinct)
        || matches!(call, Expr::WindowFunction(call) if call.params.distinct);
    if is_distinct || call.is_volatile() {
        let message = "the variance of distinct or random exact numbers is not supported; cast them to FLOAT";
        return Err(Error::unsupported(message).into());
    }
    let factor = match *own {
        DataType::Int8 | DataType::Int16 | DataType::Int32 => DataType::Decimal128(10, 0),
        DataType::Decimal128(..=15, _) | DataType::Decimal256(..) => own.clone(),
        DataType::Decimal32(digits, scale)
        | DataType::Decimal64(digits, scale)
        | DataType::Decimal128(digits, scale) => DataType::Decimal256(digits, scale),
        _ => DataType::Decimal256(20, 0),
    };
    let squares = match factor {
        // In two parts, since twice its places would leave few digits before the point.
        DataType::Decimal256(_, NUMERIC_SCALE) => vec![
            total(call, "sum", |value| Function::MultiplyNumeric.call(vec![value.clone(), value]))?,
            total(call, "sum", |value| Function::SquareRest.call(vec![value]))?,
        ],
        _ => vec![total(call, "sum", |value| cast(value.clone(), factor.clone()) * cast(value, factor))?],
    };
    let (count, sum) = (total(call, "count", |value| value)?, total(call, "sum", |value| addend(value, own))?);
    let degrees = count.clone() - lit(i64::from(!name.ends_with("_pop")));
    let degrees = postgresql::call("nullif", vec![degrees, lit(0_i64)])?;
    let function = if name.starts_with("var") { Function::Variance } else { Function::Deviation };
    Ok(function.call([vec![count, degrees, sum], squares].concat()))
}

/// A sum or a count of the same rows.
fn total(call: &Expr, name: &str, argument: impl FnOnce(Expr) -> Expr) -> Result<Expr> {
    let mut call = call.clone();
    match &mut call {
        Expr::AggregateFunction(call) => call.func = aggregate(name)?,
        Expr::WindowFunction(call) => call.fun = WindowFunctionDefinition::AggregateUDF(aggregate(name)?),
        _ => {}
    }
    if let Some((_, value)) = name_and_value(&mut call) {
        replace(value, argument);
    }
    // The name of a call leaves out its casts, so a part of an average could be named like another call.
    let mut casts = Vec::new();
    call.apply(|part| {
        if let Expr::Cast(to) = part {
            casts.push(to.field.data_type().to_string());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    if let Some((_, value)) = name_and_value(&mut call).filter(|_| !casts.is_empty()) {
        replace(value, |value| named_cast().call(vec![value, lit(casts.join(", "))]));
    }
    Ok(call)
}

/// Whether a value is the literal NULL, perhaps cast.
pub(crate) fn is_null(value: &Expr) -> bool {
    match value {
        Expr::Cast(cast) => is_null(&cast.expr),
        other => matches!(other, Expr::Literal(literal, _) if literal.is_null()),
    }
}
