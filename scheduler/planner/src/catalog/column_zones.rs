//! Columns that were stored with another zone than UTC, in a session in UTC.
//!
//! Other sessions relabel such columns as they read them. Here they keep their type, so that results and copies have it,
//! and only the expressions that depend on a zone compute in UTC.
use std::{collections::BTreeSet, mem, sync::Arc};

use ancho_common::{
    calendar::instants::is_utc,
    expressions::{changed, columns_of},
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        DFSchema,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, Operator, TryCast, cast},
};

use super::time_zone::UTC;

/// Functions that read the local time of an instant.
#[rustfmt::skip]
const LOCAL: [&str; 17] = [
    "date_bin", "date_diff", "date_format", "date_part", "date_sub", "date_trunc", "datediff", "datesub", "day", "hour",
    "last_day", "month", "strftime", "to_char", "to_date", "to_time", "year",
];

/// Rewrites a plan whose types are coerced. No expression changes its type.
pub(super) fn compute_in_utc(plan: LogicalPlan) -> Result<LogicalPlan> {
    let (mut has_zones, mut stored) = (false, BTreeSet::new());
    plan.apply_with_subqueries(|node| {
        for zone in node.schema().fields().iter().filter_map(|field| other_zone(field.data_type())) {
            has_zones = true;
            // A zone that only the statement names, as in `from_unixtime(n, zone)`, is meant.
            if matches!(node, LogicalPlan::TableScan(_)) {
                stored.insert(Arc::clone(zone));
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    if !has_zones {
        return Ok(plan);
    }
    let rewritten = plan.transform_up_with_subqueries(|node| {
        let schema = columns_of(&node)?;
        changed(node, |mut expr| {
            let is_changed = read_in_utc(&mut expr, &schema).or_else(|| relabel(&mut expr, &schema, &stored)).is_some();
            Transformed::new_transformed(expr, is_changed)
        })
    });
    rewritten.data()
}

fn other_zone(data_type: &DataType) -> Option<&Arc<str>> {
    match data_type {
        DataType::Timestamp(_, zone) if !is_utc(zone.as_deref()) => zone.as_ref(),
        _ => None,
    }
}

/// The same type in UTC, if it has another zone.
fn in_utc(data_type: &DataType) -> Option<DataType> {
    match data_type {
        DataType::List(item) => Some(DataType::new_list(in_utc(item.data_type())?, true)),
        DataType::Timestamp(unit, _) => other_zone(data_type).map(|_| DataType::Timestamp(*unit, Some(UTC.into()))),
        _ => None,
    }
}

/// Casts a string, a date or a local time to UTC first.
fn read_in_utc(expr: &mut Expr, schema: &DFSchema) -> Option<()> {
    let Expr::Cast(Cast { expr: operand, field }) = expr else { return None };
    let utc = in_utc(field.data_type())?;
    if matches!(operand.get_type(schema).ok()?, DataType::Timestamp(_, Some(_))) {
        return None;
    }
    **operand = cast(mem::take(operand.as_mut()), utc);
    Some(())
}

/// Gives UTC to the operands of an expression that reads their local time.
fn relabel(expr: &mut Expr, schema: &DFSchema, stored: &BTreeSet<Arc<str>>) -> Option<()> {
    local_operands(expr)?;
    let result = expr.get_type(schema).ok()?;
    let mut is_changed = false;
    for operand in local_operands(expr)? {
        if let Ok(own) = operand.get_type(schema)
            && other_zone(&own).is_some_and(|zone| stored.contains(zone))
            && let Some(utc) = in_utc(&own)
        {
            *operand = cast(mem::take(operand), utc);
            is_changed = true;
        }
    }
    if is_changed && other_zone(&result).is_some() {
        *expr = cast(mem::take(expr), result);
    }
    is_changed.then_some(())
}

fn local_operands(expr: &mut Expr) -> Option<Vec<&mut Expr>> {
    use DataType::{Date32, Date64, Time32, Time64};
    match expr {
        Expr::ScalarFunction(call) if LOCAL.contains(&call.name()) => Some(call.args.iter_mut().collect()),
        Expr::BinaryExpr(pair) if matches!(pair.op, Operator::Plus | Operator::Minus) => {
            Some(vec![pair.left.as_mut(), pair.right.as_mut()])
        }
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field })
            if matches!(field.data_type(), Date32 | Date64 | Time32(_) | Time64(_)) =>
        {
            Some(vec![expr.as_mut()])
        }
        _ => None,
    }
}
