//! Zones, years before Christ, and fractions in the text of times and intervals.
use std::mem::take;

use ancho_core::{
    calendar::{
        infinity,
        instants::{DAY, zone_of},
        written_dates,
        written_intervals::spread_fractions,
    },
    dialect::round_fraction,
};
use ancho_semantics::{
    dialect::time::{extract::is_cyclic, zones},
    exact::named_cast,
    functions::{
        date_formats::PARSE_TEMPLATE,
        postgresql::call,
        postgresql_times::{HAS_OFFSET, READ_TEMPLATE, time_of_day},
    },
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, ScalarValue},
    error::Result,
    logical_expr::{Expr, cast, expr::ScalarFunction, lit, when},
};

use super::numbers::{text_of, type_of};

pub(super) fn adapt(expr: &mut Expr, schema: &DFSchema) -> Result<()> {
    // `to_date` ignores an offset.
    if let Expr::Cast(date) = expr
        && *date.field.data_type() == DataType::Date32
        && let Expr::ScalarFunction(read) = date.expr.as_mut()
        && read.name() == READ_TEMPLATE
    {
        read.args.resize(3, lit(true));
    }
    let Expr::ScalarFunction(function) = expr else { return Ok(()) };
    let name = function.name().to_owned();
    match (name.as_str(), function.args.as_mut_slice()) {
        // The offset of `make_timestamptz`, which counts east.
        (zones::NAME, [_, Expr::ScalarFunction(zone)])
            if zone.name() == named_cast::NAME && zone.args.last().and_then(text_of) == Some("east") => {}
        (zones::NAME | zones::TRUNCATION, [.., zone]) if !type_of(zone, schema).is_temporal() => {
            *zone = call("ancho_pg_zone", vec![take(zone)])?
        }
        // The engine's function has a year 0.
        ("make_date", fields) if fields.iter().all(|field| type_of(field, schema).is_integer()) => {
            let fields = fields.iter_mut().map(take).chain([0_i64; 3].map(lit)).collect();
            *expr = cast(call("make_timestamp", fields)?, DataType::Date32);
        }
        (PARSE_TEMPLATE, both) => *expr = call(READ_TEMPLATE, both.iter_mut().map(take).collect())?,
        _ => {}
    }
    Ok(())
}

/// The value of a literal that the engine cannot read as a date or timestamp, such as `0044-03-15 BC`.
pub(super) fn unusual(text: &Expr, to: &DataType) -> Option<Expr> {
    let text = text_of(text).filter(|_| matches!(to, DataType::Date32 | DataType::Timestamp(..)))?;
    let zone = zone_of(to);
    let nanos = written_dates::unusual(round_fraction(text).as_deref().unwrap_or(text), zone.as_deref())?;
    Some(lit(match to {
        DataType::Date32 => ScalarValue::Date32(Some(i32::try_from(nanos.div_euclid(DAY.into())).ok()?)),
        _ => ScalarValue::TimestampMicrosecond(Some(i64::try_from(nanos.div_euclid(1_000)).ok()?), zone),
    }))
}

/// `to_date` or `to_timestamp` whose format is no literal, with a result of the type `to`. A format with `%` keeps the
/// engine's meaning.
pub(super) fn with_any_format(function: ScalarFunction, to: DataType) -> Result<Expr> {
    let (mut arguments, is_date) = (function.args.clone(), to == DataType::Date32);
    let format = arguments[1].clone();
    arguments.push(lit(is_date));
    let read = call(READ_TEMPLATE, arguments)?;
    let is_strftime = call("strpos", vec![format.clone(), lit("%")])?.gt(lit(0_i32));
    let mut choice = when(is_strftime, cast(Expr::ScalarFunction(function), to.clone()));
    if !is_date {
        let in_utc = call(zones::NAME, vec![read.clone(), lit("UTC")])?;
        choice = choice.when(call(HAS_OFFSET, vec![format])?, cast(in_utc, to.clone()));
    }
    choice.otherwise(cast(read, to))
}

/// Makes an infinite literal NULL if it has no such field. The engine does so only where NULL is possible.
pub(super) fn without_infinity(field: &str, time: &mut Expr) {
    if let Expr::Cast(literal) = time
        && is_cyclic(field)
        && text_of(&literal.expr).and_then(infinity::parse).is_some()
    {
        *literal.expr = lit(ScalarValue::Utf8(None));
    }
}

/// A string in a form that the engine reads as the time or interval that PostgreSQL would.
pub(super) fn respelled(text: &Expr, to: &DataType) -> Option<Expr> {
    let (name, respell): (&str, fn(&str) -> Option<String>) = match to {
        DataType::Timestamp(..) => ("ancho_pg_time", round_fraction),
        DataType::Time64(_) => ("ancho_pg_time_of_day", time_of_day),
        DataType::Interval(_) => ("ancho_pg_interval", spread_fractions),
        _ => return None,
    };
    match text_of(text) {
        Some(constant) => respell(constant).map(lit),
        None => call(name, vec![text.clone()]).ok(),
    }
}
