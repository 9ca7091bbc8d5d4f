//! Zones, years before Christ, and fractions in the text of times and intervals.
use std::mem::take;

use ancho_core::dialect::round_fraction;
use ancho_semantics::{
    dialect::time::{written_intervals::spread_fractions, zones},
    exact::named_cast,
    functions::{date_formats::PARSE_TEMPLATE, postgresql::call},
};
use arrow::datatypes::DataType;
use datafusion::{
    common::DFSchema,
    error::Result,
    logical_expr::{Expr, cast, lit},
};

use super::numbers::{text_of, type_of};

pub(super) fn adapt(expr: &mut Expr, schema: &DFSchema) -> Result<()> {
    let Expr::ScalarFunction(function) = expr else { return Ok(()) };
    let name = function.name().to_owned();
    match (name.as_str(), function.args.as_mut_slice()) {
        // The offset of `make_timestamptz`, which counts east.
        (zones::NAME, [_, Expr::ScalarFunction(zone)])
            if zone.name() == named_cast::NAME && zone.args.last().and_then(text_of) == Some("east") => {}
        (zones::NAME, [_, zone]) if !type_of(zone, schema).is_temporal() => {
            *zone = call("ancho_pg_zone", vec![take(zone)])?
        }
        // The engine's function has a year 0.
        ("make_date", fields) if fields.iter().all(|field| type_of(field, schema).is_integer()) => {
            let fields = fields.iter_mut().map(take).chain([0_i64; 3].map(lit)).collect();
            *expr = cast(call("make_timestamp", fields)?, DataType::Date32);
        }
        (PARSE_TEMPLATE, [text, template]) if text_of(template).is_some_and(|own| own.starts_with(['Y', 'y'])) => {
            *text = call("ancho_pg_unsigned_year", vec![take(text)])?;
        }
        _ => {}
    }
    Ok(())
}

/// A string in a form that the engine reads as the time or interval that PostgreSQL would.
pub(super) fn respelled(text: &Expr, to: &DataType) -> Option<Expr> {
    let (name, respell): (&str, fn(&str) -> Option<String>) = match to {
        DataType::Timestamp(..) | DataType::Time64(_) => ("ancho_pg_time", round_fraction),
        DataType::Interval(_) => ("ancho_pg_interval", spread_fractions),
        _ => return None,
    };
    match text_of(text) {
        Some(constant) => respell(constant).map(lit),
        None => call(name, vec![text.clone()]).ok(),
    }
}
