//! Conditions on timestamps in the terms of one file, so that Vortex can evaluate them and skip zones.
//!
//! A constant beyond the range of Vortex's timestamps is beyond all values of a column of that type. A column that the
//! file has as integers (`late_timestamps.rs`) is compared with integers.
//!
//! Vortex compares a column of midnights with a midnight by casting the day number to the column's narrow integer type,
//! and fails if it does not fit. So it is given no midnight to compare with.

use std::sync::Arc;

use arrow::datatypes::{DataType, Schema, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result as DFResult;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{
    BinaryExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, Literal, in_list, is_not_null, is_null, lit,
};

use super::evolve::integer_column;
use crate::format::value_range::{per_second, vortex_range};

type Expression = Arc<dyn PhysicalExpr>;

/// The same condition for a file of `schema`.
pub(super) fn for_file(condition: &Expression, schema: &Schema) -> DFResult<Expression> {
    Arc::clone(condition)
        .transform_up(|part| Ok(rewritten(&part, schema)?.map_or(Transformed::no(part), Transformed::yes)))
        .data()
}

fn rewritten(condition: &Expression, schema: &Schema) -> DFResult<Option<Expression>> {
    if let Some(binary) = condition.downcast_ref::<BinaryExpr>() {
        return match (binary.left().downcast_ref::<Literal>(), binary.op().swap()) {
            (Some(_), Some(swapped)) => comparison(binary.right(), swapped, binary.left(), schema),
            _ => comparison(binary.left(), *binary.op(), binary.right(), schema),
        };
    }
    if let Some(list) = condition.downcast_ref::<InListExpr>() {
        return membership(list, schema);
    }
    if let Some(test) = condition.downcast_ref::<IsNullExpr>() {
        return integer_column(test.arg(), schema).map(is_null).transpose();
    }
    let test = condition.downcast_ref::<IsNotNullExpr>();
    test.and_then(|test| integer_column(test.arg(), schema)).map(is_not_null).transpose()
}

fn comparison(
    value: &Expression,
    op: Operator,
    constant: &Expression,
    schema: &Schema,
) -> DFResult<Option<Expression>> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let (Some((ticks, unit)), Eq | NotEq | Lt | LtEq | Gt | GtEq) = (timestamp(constant), op) else { return Ok(None) };
    if let Some(column) = integer_column(value, schema) {
        return Ok(microseconds(ticks, unit).map(|constant| binary(column, op, constant)));
    }
    let range = vortex_range(unit);
    if range.contains(&ticks) {
        return if is_midnight(constant) { beside_midnight(value, op, constant, ticks, schema) } else { Ok(None) };
    }
    let holds = if ticks > *range.end() { matches!(op, NotEq | Lt | LtEq) } else { matches!(op, NotEq | Gt | GtEq) };
    always(value, holds, schema)
}

/// The same comparison in terms of the ticks before and after `midnight`.
fn beside_midnight(
    value: &Expression,
    op: Operator,
    midnight: &Expression,
    ticks: i64,
    schema: &Schema,
) -> DFResult<Option<Expression>> {
    use Operator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    let data_type = midnight.data_type(schema)?;
    let compare = |op, step: i64| -> DFResult<Expression> {
        Ok(binary(Arc::clone(value), op, lit(ScalarValue::Int64(Some(ticks + step)).cast_to(&data_type)?)))
    };
    Ok(Some(match op {
        Lt => compare(LtEq, -1)?,
        LtEq => compare(Lt, 1)?,
        Gt => compare(GtEq, 1)?,
        GtEq => compare(Gt, -1)?,
        Eq => binary(compare(Gt, -1)?, And, compare(Lt, 1)?),
        NotEq => binary(compare(LtEq, -1)?, Or, compare(GtEq, 1)?),
        _ => return Ok(None),
    }))
}

/// Whether it is a timestamp constant at the start of a day in UTC.
pub(super) fn is_midnight(constant: &Expression) -> bool {
    timestamp(constant).is_some_and(|(ticks, unit)| ticks % (86_400 * per_second(unit)) == 0)
}

/// Whether it compares two timestamp columns. Either may be stored as a constant midnight.
pub(super) fn compares_columns(comparison: &BinaryExpr, schema: &Schema) -> bool {
    [comparison.left(), comparison.right()].into_iter().all(|side| {
        side.downcast_ref::<Literal>().is_none() && matches!(side.data_type(schema), Ok(DataType::Timestamp(..)))
    })
}

fn membership(list: &InListExpr, schema: &Schema) -> DFResult<Option<Expression>> {
    let Some(constants) = list.list().iter().map(timestamp).collect::<Option<Vec<_>>>() else { return Ok(None) };
    if let Some(column) = integer_column(list.expr(), schema) {
        let items: Option<Vec<_>> = constants.into_iter().map(|(ticks, unit)| microseconds(ticks, unit)).collect();
        return items.map(|items| in_list(column, items, &list.negated(), schema)).transpose();
    }
    let within = list.list().iter().zip(constants).filter(|(_, (ticks, unit))| vortex_range(*unit).contains(ticks));
    let items: Vec<Expression> = within.map(|(item, _)| Arc::clone(item)).collect();
    if items.len() == list.list().len() || list.expr().downcast_ref::<Column>().is_none() {
        Ok(None)
    } else if items.is_empty() {
        always(list.expr(), list.negated(), schema)
    } else {
        in_list(Arc::clone(list.expr()), items, &list.negated(), schema).map(Some)
    }
}

/// A condition that is `outcome` for every value of a timestamp column, and NULL for NULL. `None` for other expressions.
fn always(column: &Expression, outcome: bool, schema: &Schema) -> DFResult<Option<Expression>> {
    let data_type = column.data_type(schema)?;
    let (Some(_), DataType::Timestamp(unit, _)) = (column.downcast_ref::<Column>(), &data_type) else {
        return Ok(None);
    };
    let last = ScalarValue::Int64(Some(*vortex_range(*unit).end())).cast_to(&data_type)?;
    Ok(Some(binary(Arc::clone(column), if outcome { Operator::LtEq } else { Operator::Gt }, lit(last))))
}

/// Whether it is a timestamp constant that Vortex cannot take.
pub(super) fn is_out_of_range(constant: &Expression) -> bool {
    timestamp(constant).is_some_and(|(ticks, unit)| !vortex_range(unit).contains(&ticks))
}

fn binary(left: Expression, op: Operator, right: Expression) -> Expression {
    Arc::new(BinaryExpr::new(left, op, right))
}

fn timestamp(constant: &Expression) -> Option<(i64, TimeUnit)> {
    match constant.downcast_ref::<Literal>()?.value() {
        ScalarValue::TimestampSecond(ticks, _) => Some(((*ticks)?, TimeUnit::Second)),
        ScalarValue::TimestampMillisecond(ticks, _) => Some(((*ticks)?, TimeUnit::Millisecond)),
        ScalarValue::TimestampMicrosecond(ticks, _) => Some(((*ticks)?, TimeUnit::Microsecond)),
        ScalarValue::TimestampNanosecond(ticks, _) => Some(((*ticks)?, TimeUnit::Nanosecond)),
        _ => None,
    }
}

/// The constant as such a file would store it, if that is exact.
fn microseconds(ticks: i64, unit: TimeUnit) -> Option<Expression> {
    let exact = match unit {
        TimeUnit::Second => ticks.checked_mul(1_000_000),
        TimeUnit::Millisecond => ticks.checked_mul(1_000),
        TimeUnit::Microsecond => Some(ticks),
        TimeUnit::Nanosecond => (ticks % 1_000 == 0).then_some(ticks / 1_000),
    };
    exact.map(|exact| lit(ScalarValue::Int64(Some(exact))))
}
