//! Literals of dates, times and intervals, respelled as Arrow reads them.
use std::mem;

use ancho_core::calendar::{
    written_dates,
    written_intervals::{self, interval_with_time},
};
use ancho_semantics::dialect::{spellings::respell_time, time::distant::is_distant};
use arrow::{compute::kernels::cast_utils::Parser, datatypes::Date32Type};
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, DataType, DateTimeField, Expr, Function, Interval, TimezoneInfo, TypedString, Value, ValueWithSpan,
    WindowFrameBound, WindowSpec, WindowType,
};

use super::shorthands::literal as text_of;
use crate::syntax::string;

/// Functions whose first argument is a unit of time.
pub(crate) const TAKE_UNIT: [&str; 7] =
    ["date_add", "date_diff", "date_part", "date_trunc", "dateadd", "datediff", "datepart"];

/// Functions whose arguments must have one type while the plan is built.
pub(crate) const OF_ONE_TYPE: [&str; 5] = ["coalesce", "greatest", "ifnull", "least", "nvl"];

/// The type and the value of a typed literal, or of a cast of a literal.
fn typed_literal(expr: &mut Expr) -> Option<(&mut DataType, &mut ValueWithSpan)> {
    match expr {
        Expr::TypedString(TypedString { data_type, value, .. }) => Some((data_type, value)),
        Expr::Cast { expr: operand, data_type, .. } => match operand.as_mut() {
            Expr::Value(value) => Some((data_type, value)),
            _ => None,
        },
        _ => None,
    }
}

pub(crate) fn respell(expr: &mut Expr) {
    let Some((data_type, literal)) = typed_literal(expr) else { return };
    if matches!(data_type, DataType::Date | DataType::Timestamp(..))
        && let Some(text) = string_of(literal).and_then(respell_time)
    {
        literal.value = Value::SingleQuotedString(text);
    }
}

/// Respells literals early, since the unit of a timestamp depends on its year.
fn respell_written(expr: &mut Expr) {
    if let Expr::Interval(interval) = expr {
        return drop_fields(interval);
    }
    let Some((data_type, literal)) = typed_literal(expr) else { return };
    // Arrow reads `20240131`, and the text is the column's released name.
    if matches!(data_type, DataType::Date) && string_of(literal).and_then(Date32Type::parse).is_some() {
        return;
    }
    let keeps_zone = matches!(data_type, DataType::Timestamp(_, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz));
    if matches!(data_type, DataType::Date | DataType::Timestamp(..))
        && let Some(text) = string_of(literal).and_then(|text| written_dates::respell(text, keeps_zone))
    {
        literal.value = Value::SingleQuotedString(text);
    }
}

/// Drops `DAY TO SECOND` and its kin where the string means the same without them.
fn drop_fields(interval: &mut Interval) {
    use DateTimeField::{Day, Hour, Minute, Month, Second, Year};
    let Some(text) = text_of(&interval.value).filter(|text| !text.contains(char::is_alphabetic)) else { return };
    let is_implied = match (&interval.leading_field, &interval.last_field, text.matches(':').count()) {
        (Some(Year), Some(Month), 0) => text.trim_start_matches('-').contains('-') && !text.contains(' '),
        (Some(Day | Hour), Some(Minute | Second), 1) => !text.contains('.'),
        (_, Some(Second), 2) => true,
        _ => false,
    };
    if is_implied && interval.fractional_seconds_precision.is_none() {
        (interval.leading_field, interval.last_field) = (None, None);
    }
}

pub(crate) fn rewrite_one(expr: &mut Expr) {
    let take = |expr: &mut Expr| mem::replace(expr, Expr::value(Value::Null));
    respell_written(expr);
    match expr {
        Expr::Interval(Interval { value, leading_field: None, .. }) => {
            if let Some(spelled) =
                text_of(value).and_then(|text| written_intervals::respell(text).or_else(|| interval_with_time(text)))
            {
                **value = string(&spelled);
            }
        }
        // The planner takes only a literal for the number of units.
        Expr::Interval(interval) if matches!(*interval.value, Expr::Nested(_)) => {
            let (units, field) = match interval.leading_field.take() {
                Some(DateTimeField::Quarter) => ("3", Some(DateTimeField::Month)),
                Some(DateTimeField::Millennium) => ("1000", Some(DateTimeField::Year)),
                other => ("1", other),
            };
            interval.leading_field = field;
            let left = mem::replace(&mut interval.value, Box::new(string(units)));
            let right = Box::new(take(expr));
            *expr = Expr::Nested(Box::new(Expr::BinaryOp { left, op: BinaryOperator::Multiply, right }));
        }
        // As the plan's widening would, but before a recursive query fixes its types.
        Expr::TypedString(literal) => widen(&mut literal.data_type, string_of(&literal.value)),
        Expr::Cast { expr: operand, data_type, .. } => widen(data_type, text_of(operand)),
        _ => {}
    }
}

/// The planner takes no cast in a frame's bound.
pub(crate) fn uncast_frame_offsets(call: &mut Function) {
    let Some(WindowType::WindowSpec(WindowSpec { window_frame: Some(frame), .. })) = &mut call.over else { return };
    for bound in std::iter::once(&mut frame.start_bound).chain(&mut frame.end_bound) {
        if let WindowFrameBound::Preceding(Some(offset)) | WindowFrameBound::Following(Some(offset)) = bound
            && let Expr::Cast { expr: text, data_type: DataType::Interval { fields: None, .. }, .. } = &**offset
            && text_of(text).is_some()
        {
            **offset = Expr::Interval(Interval {
                value: text.clone(),
                leading_field: None,
                leading_precision: None,
                last_field: None,
                fractional_seconds_precision: None,
            });
        }
    }
}

/// Gives a timestamp type microseconds if nanoseconds cannot hold the literal.
fn widen(data_type: &mut DataType, literal: Option<&str>) {
    if let DataType::Timestamp(precision @ None, _) = data_type
        && literal.is_some_and(|literal| is_distant(&literal.into()))
    {
        *precision = Some(6);
    }
}

fn string_of(value: &ValueWithSpan) -> Option<&str> {
    match &value.value {
        Value::SingleQuotedString(string) => Some(string),
        _ => None,
    }
}

/// Whether it is an interval literal with more than one unsigned number.
pub(crate) fn has_several_fields(expr: &Expr) -> bool {
    let Expr::Interval(interval) = expr else { return false };
    text_of(&interval.value).is_some_and(|text| {
        let numbers = text.split(|c: char| !c.is_ascii_digit() && c != '.').filter(|number| !number.is_empty());
        numbers.count() > 1 || text.contains(['-', '+'])
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ast::templates::filled;

    #[test]
    fn intervals_become_literals_with_units() {
        for (written, expected) in [
            ("INTERVAL (n + 1) DAY", "((n + 1) * INTERVAL '1' DAY)"),
            ("INTERVAL (2) QUARTER", "((2) * INTERVAL '3' MONTH)"),
            ("INTERVAL '1 day 01:02'", "INTERVAL '1 day 01 hours 02 minutes'"),
            ("INTERVAL '01:02' MINUTE", "INTERVAL '01:02' MINUTE"),
            ("INTERVAL 2 DAY", "INTERVAL 2 DAY"),
        ] {
            let mut interval = filled(written, &[]).unwrap();
            rewrite_one(&mut interval);
            assert_eq!(interval.to_string(), expected);
        }
    }
}
