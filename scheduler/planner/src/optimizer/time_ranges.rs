//! The rule `ancho_time_ranges`: a filter on the day, month or year of a column becomes one on the column itself.
//!
//! Only that prunes zones, and is evaluated on compressed values.
use std::ops::Range;

use ancho_core::{
    calendar::instants::{is_utc, resolution, zone_of},
    table_options::aggregates::MAINTAINED_AGGREGATES,
    tree::{PlanTree, Tree},
};
use ancho_semantics::dialect::floats::is_key_function;
use arrow::datatypes::{DataType, Date32Type};
use datafusion::{
    common::{
        DFSchema, ScalarValue,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{Expr, ExprSchemable, Filter, LogicalPlan, Operator, lit},
    optimizer::{OptimizerConfig, OptimizerRule},
};

use crate::catalog::table::scanned_table;

const MEAN_DAYS_PER_MONTH: f64 = 365.2425 / 12.0;

/// The rule. It runs once the scan has the filter as written, which may be a partition expression.
#[derive(Debug)]
pub(super) struct TimeRanges;

impl OptimizerRule for TimeRanges {
    fn name(&self) -> &'static str {
        "ancho_time_ranges"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let search = plan.apply_plans(|node| {
            let LogicalPlan::Filter(filter) = node else { return Ok(TreeNodeRecursion::Continue) };
            Ok(if applies(filter)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        if search != TreeNodeRecursion::Stop {
            return Ok(Transformed::no(plan));
        }
        plan.transform_plans_up(|node| {
            let mut filter = match node {
                LogicalPlan::Filter(filter) if applies(&filter)? => filter,
                other => return Ok(Transformed::no(other)),
            };
            let predicate = std::mem::take(&mut filter.predicate).transform_up(|part| {
                Ok(as_range(&part, filter.input.schema()).map_or(Transformed::no(part), Transformed::yes))
            })?;
            filter.predicate = predicate.data;
            Ok(Transformed::new_transformed(LogicalPlan::Filter(filter), predicate.transformed))
        })
    }
}

fn applies(filter: &Filter) -> Result<bool> {
    let LogicalPlan::TableScan(scan) = filter.input.as_ref() else { return Ok(false) };
    // A maintained aggregate is found by its filter as written.
    let is_plain = scanned_table(scan).is_some_and(|table| !table.params.contains_key(MAINTAINED_AGGREGATES));
    Ok(filter.predicate.exists(|part| Ok(as_range(part, &scan.projected_schema).is_some()))? && is_plain)
}

fn as_range(comparison: &Expr, schema: &DFSchema) -> Option<Expr> {
    let Expr::BinaryExpr(comparison) = comparison else { return None };
    let (value, operator, constant) = match (comparison.left.as_ref(), comparison.right.as_ref()) {
        (value, Expr::Literal(constant, _)) => (value, comparison.op, constant),
        (Expr::Literal(constant, _), value) => (value, comparison.op.swap()?, constant),
        _ => return None,
    };
    let (column, days) = days_with(value, constant).filter(|(column, _)| matches!(column, Expr::Column(_)))?;
    let data_type = column.get_type(schema).ok()?;
    let (start, end) = (midnight(days.start, &data_type)?, midnight(days.end, &data_type)?);
    Some(match operator {
        Operator::Eq => column.clone().gt_eq(start).and(column.clone().lt(end)),
        Operator::Lt => column.clone().lt(start),
        Operator::LtEq => column.clone().lt(end),
        Operator::Gt => column.clone().gt_eq(end),
        Operator::GtEq => column.clone().gt_eq(start),
        _ => return None,
    })
}

/// The argument of `value`, and its days since 1970 for which `value` equals the constant.
fn days_with<'a>(value: &'a Expr, constant: &ScalarValue) -> Option<(&'a Expr, Range<i32>)> {
    let call = match (value, constant) {
        (Expr::Cast(cast), ScalarValue::Date32(Some(day))) if *cast.field.data_type() == DataType::Date32 => {
            return Some((cast.expr.as_ref(), *day..day.checked_add(1)?));
        }
        // `date_part` in PostgreSQL's dialect. As a float, it is made canonical for the comparison.
        (Expr::ScalarFunction(key), _) if is_key_function(key.name()) => return days_with(key.args.first()?, constant),
        (Expr::ScalarFunction(_), ScalarValue::Float64(Some(year))) if year.fract() == 0.0 => {
            return days_with(value, &ScalarValue::Int32(Some(*year as i32)));
        }
        (Expr::ScalarFunction(call), _) => call,
        _ => return None,
    };
    match (call.name(), call.args.as_slice(), constant) {
        ("year", [argument], ScalarValue::Int32(Some(year @ 1..=9999))) => {
            Some((argument, months((year - 1970) * 12, 12)?))
        }
        (
            "date_part" | "ancho_pg_date_part",
            [Expr::Literal(unit, _), argument],
            ScalarValue::Int32(Some(year @ 1..=9999)),
        ) if unit.try_as_str().flatten().is_some_and(|unit| unit.eq_ignore_ascii_case("year")) => {
            Some((argument, months((year - 1970) * 12, 12)?))
        }
        ("date_trunc", [Expr::Literal(unit, _), argument], _) => {
            let per_day = units_per_day(&constant.data_type())?;
            let ScalarValue::Int64(Some(time)) = constant.cast_to(&DataType::Int64).ok()? else { return None };
            let day = i32::try_from(time / per_day).ok().filter(|_| time % per_day == 0)?;
            Some((argument, period(unit.try_as_str()??, day)?))
        }
        _ => None,
    }
}

/// The days of the period that starts on this one.
fn period(unit: &str, day: i32) -> Option<Range<i32>> {
    let length = match unit {
        "day" => return Some(day..day.checked_add(1)?),
        "month" => 1,
        "quarter" => 3,
        "year" => 12,
        _ => return None,
    };
    // No month starts more than a few days from a multiple of the mean.
    let month = (f64::from(day) / MEAN_DAYS_PER_MONTH).round() as i32;
    months(month, length).filter(|days| days.start == day && month % length == 0)
}

/// The days of `count` months, from the one with this number since 1970.
fn months(first: i32, count: i32) -> Option<Range<i32>> {
    Some(Date32Type::add_year_months_opt(0, first)?..Date32Type::add_year_months_opt(0, first + count)?)
}

/// `None` unless days begin at midnight UTC. The type has the zone that casts and functions use.
fn units_per_day(data_type: &DataType) -> Option<i64> {
    let fits = matches!(data_type, DataType::Date32 | DataType::Timestamp(..)) && is_utc(zone_of(data_type).as_deref());
    Some(resolution(&DataType::Date32)? / resolution(data_type).filter(|_| fits)?)
}

fn midnight(day: i32, data_type: &DataType) -> Option<Expr> {
    let time = i64::from(day).checked_mul(units_per_day(data_type)?)?;
    ScalarValue::Int64(Some(time)).cast_to(data_type).ok().map(lit)
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::TimeUnit;

    use super::*;

    #[test]
    fn periods_follow_the_calendar() {
        assert_eq!(period("month", -31), Some(-31..0));
        assert_eq!(period("quarter", 90), Some(90..181));
        assert_eq!(period("year", 730), Some(730..1096));
        assert_eq!([i32::MIN, 1, 31, i32::MAX].map(|day| period("year", day)), [None, None, None, None]);
    }

    #[test]
    fn a_bound_needs_a_type_that_holds_it_and_days_of_equal_length() {
        let nanoseconds = |zone: &str| DataType::Timestamp(TimeUnit::Nanosecond, Some(zone.into()));
        assert!(midnight(106_751, &nanoseconds("UTC")).is_some());
        assert!(midnight(106_752, &nanoseconds("UTC")).is_none());
        assert!(midnight(0, &nanoseconds("Europe/Berlin")).is_none());
    }
}
