//! Columns that were stored with another zone than UTC, in a session in UTC.
//!
//! Other sessions relabel such columns as they read them. Here the binder does so where their zone would matter, except in
//! what 0.3.0 stored. A string, date or plain timestamp that is compared with one or stored in it is in UTC, unless it meets a
//! truncated value that has kept its zone, which it would never equal.
use std::mem;

use ancho_core::{
    calendar::instants::is_utc,
    expressions::{columns_of, map_keeping_names},
    tree::{PlanTree, Tree},
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Column, DFSchema,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, cast},
};

use super::time_zone::UTC;

/// Most expressions and operators that are searched for the truncation behind a value.
const MAX_STEPS: usize = 100;

/// Rewrites a plan whose types are coerced. No expression changes its type.
pub(super) fn read_literals_in_utc(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut has_zones = false;
    plan.apply_plans(|node| {
        has_zones |= node.schema().fields().iter().any(|field| has_other_zone(field.data_type()));
        Ok(TreeNodeRecursion::Continue)
    })?;
    if has_zones { plan.transform_plans_up(of_node).data() } else { Ok(plan) }
}

fn of_node(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = columns_of(&node)?;
    map_keeping_names(node.clone(), |expr| {
        expr.transform_down(|mut part| {
            if keeps_zone(&part, &node, &schema) {
                return Ok(Transformed::new(part, false, TreeNodeRecursion::Jump));
            }
            let is_changed = read_in_utc(&mut part, &schema).is_some();
            Ok(Transformed::new_transformed(part, is_changed))
        })
    })
}

fn has_other_zone(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Timestamp(_, zone) if !is_utc(zone.as_deref()))
}

/// The same type in UTC, if it has another zone.
fn in_utc(data_type: &DataType) -> Option<DataType> {
    match data_type {
        DataType::List(item) => Some(DataType::new_list(in_utc(item.data_type())?, true)),
        DataType::Timestamp(unit, _) => has_other_zone(data_type).then(|| DataType::Timestamp(*unit, Some(UTC.into()))),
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

/// Whether it is a truncated value with another zone, or compares one.
fn keeps_zone(expr: &Expr, node: &LogicalPlan, schema: &DFSchema) -> bool {
    let is_local = |value: &Expr| {
        truncation_has_zone(value, node) == Some(true) && value.get_type(schema).is_ok_and(|own| has_other_zone(&own))
    };
    match expr {
        Expr::BinaryExpr(pair) => is_local(&pair.left) || is_local(&pair.right),
        Expr::Between(between) => is_local(&between.expr),
        Expr::InList(list) => is_local(&list.expr),
        Expr::Cast(_) | Expr::ScalarFunction(_) => is_local(expr),
        _ => false,
    }
}

/// If a value of `node` comes from truncating a timestamp, whether that has another zone.
fn truncation_has_zone<'a>(mut value: &'a Expr, mut node: &'a LogicalPlan) -> Option<bool> {
    let has_zone = |timestamp: &Expr, node: &LogicalPlan| {
        let schema = columns_of(node).ok()?;
        Some(has_other_zone(&timestamp.get_type(&schema).ok()?))
    };
    for _ in 0..MAX_STEPS {
        match value {
            Expr::ScalarFunction(call) if matches!(call.name(), "date_trunc" | "date_bin") => {
                return has_zone(call.args.get(1)?, node);
            }
            Expr::Cast(Cast { expr, .. }) => value = expr.as_ref(),
            Expr::Alias(alias) => value = alias.expr.as_ref(),
            Expr::BinaryExpr(pair) if pair.op.is_numerical_operators() => value = pair.left.as_ref(),
            Expr::Column(column) => (value, node) = definition(column.clone(), node)?,
            _ => return None,
        }
    }
    None
}

/// The expression that computes a column which `node` reads, and its operator.
fn definition(mut column: Column, mut node: &LogicalPlan) -> Option<(&Expr, &LogicalPlan)> {
    for _ in 0..MAX_STEPS {
        node = node.inputs().into_iter().find(|input| input.schema().has_column(&column))?;
        let index = node.schema().maybe_index_of_column(&column)?;
        match node {
            LogicalPlan::Projection(projection) => return Some((projection.expr.get(index)?, node)),
            LogicalPlan::Aggregate(aggregate) => return Some((aggregate.group_expr.get(index)?, node)),
            LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => {
                column = Column::from(node.inputs().first()?.schema().qualified_field(index));
            }
            _ => {}
        }
    }
    None
}
