//! Turns a limit on the difference of both sides, such as `abs(a.x - b.x) < 5`, into bounds on the build side's value.
//!
//! Unlike [`super::linear`] this takes one dimension and loses no digits, but needs a constant limit and one type.
use ancho_core::calendar::instants::tick;
use arrow::datatypes::DataType;
use datafusion::{
    common::ScalarValue,
    logical_expr::Operator,
    physical_expr::expressions::{CastExpr, lit},
};

use super::{
    conditions::{Bound, Dimension, Expr, Operands, Reader, binary, call, literal},
    linear::{arithmetic, without_key},
};

/// Bounds that follow from `measure op limit`. They may admit more pairs.
pub(super) fn of(reader: Reader<'_>, measure: &Expr, op: Operator, limit: &Expr) -> Option<Dimension> {
    let (limit, measure) = (literal(limit)?, without_key(measure));
    let (length, absolute) = (span_length(measure), argument(measure, "abs"));
    let (left, Operator::Minus, right) = arithmetic(length.or(absolute).unwrap_or(measure))? else { return None };
    let Operands { build, probe, data_type, swapped } = reader.operands(left, right)?;
    let (limit, unit) = match (&data_type, limit, length.is_some()) {
        (DataType::Float64, ScalarValue::Float64(Some(limit)), false) => {
            // The difference is rounded, so the true one may be slightly larger.
            let radius = limit.next_up();
            let bounds = [(Operator::Plus, true), (Operator::Minus, false)].map(|(op, is_upper)| Bound {
                probe: binary(&probe, op, &lit(radius)),
                is_upper,
                offset: 0,
                is_distance: false,
            });
            let applies = absolute.is_some() && radius.is_finite() && matches!(op, Operator::Lt | Operator::LtEq);
            return applies.then(|| Dimension { build, bounds: bounds.into() });
        }
        (DataType::Timestamp(unit, _), limit, true) => (nanoseconds(limit)?, i128::from(tick(*unit))),
        (DataType::Decimal128(_, own), ScalarValue::Decimal128(limit, _, scale), false) if own == scale => {
            ((*limit)?, 1)
        }
        (DataType::Int16, ScalarValue::Int16(limit), false) => (i128::from((*limit)?), 1),
        (DataType::Int32, ScalarValue::Int32(limit), false) => (i128::from((*limit)?), 1),
        (DataType::Int64, ScalarValue::Int64(limit), false) => (i128::from((*limit)?), 1),
        _ => return None,
    };
    let (floor, ceiling) = (limit.div_euclid(unit), -(-limit).div_euclid(unit));
    let (least, most) = match op {
        Operator::Lt => (None, Some(ceiling - 1)),
        Operator::LtEq => (None, Some(floor)),
        Operator::Eq => (Some(ceiling), Some(floor)),
        Operator::GtEq => (Some(ceiling), None),
        Operator::Gt => (Some(floor + 1), None),
        _ => return None,
    };
    let least = if absolute.is_some() { Some(-most?) } else { least };
    let bound = |(offset, is_upper): (Option<i128>, bool)| {
        let offset = offset? * if swapped { -1 } else { 1 };
        Some(Bound { probe: probe.clone(), is_upper: is_upper != swapped, offset, is_distance: true })
    };
    Some(Dimension { build, bounds: [(most, true), (least, false)].into_iter().filter_map(bound).collect() })
}

fn argument<'a>(expr: &'a Expr, function: &str) -> Option<&'a Expr> {
    call(expr).filter(|(name, _)| *name == function)?.1.first()
}

/// The span of time that an expression measures in nanoseconds.
fn span_length(expr: &Expr) -> Option<&Expr> {
    let cast = expr.downcast_ref::<CastExpr>().filter(|cast| matches!(cast.cast_type(), DataType::Interval(_)));
    cast.map(CastExpr::expr).or_else(|| argument(expr, "ancho_interval_length"))
}

fn nanoseconds(limit: &ScalarValue) -> Option<i128> {
    match limit {
        ScalarValue::IntervalMonthDayNano(Some(span)) if span.months == 0 && span.days == 0 => {
            Some(span.nanoseconds.into())
        }
        ScalarValue::Decimal128(length, _, 0) => *length,
        _ => None,
    }
}
