//! The change of each kind of node, made from the changes of its inputs. All plans are optimized ones.
use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_semantics::functions::view_state::is_hashed;
use datafusion::{
    common::{JoinType, internal_err},
    error::Result,
    logical_expr::{Expr, ExprSchemable, Join, LogicalPlan, SubqueryAlias, Unnest, lit},
};

use super::plans::{aggregate, column, columns, filter, named_like, project, union};
use crate::catalog::changes::WEIGHT;

/// The change of a node that treats each row of its input by itself.
pub(super) fn of_linear(node: &LogicalPlan, change: LogicalPlan) -> Result<LogicalPlan> {
    match node {
        LogicalPlan::Projection(projection) => {
            let mut values = named_like(projection.expr.clone(), node.schema());
            values.push(column(&change, WEIGHT)?);
            project(change, values)
        }
        LogicalPlan::Filter(own) => filter(change, own.predicate.clone()),
        LogicalPlan::SubqueryAlias(own) => {
            SubqueryAlias::try_new(Arc::new(change), own.alias.clone()).map(LogicalPlan::SubqueryAlias)
        }
        LogicalPlan::Unnest(own) => {
            Unnest::try_new(Arc::new(change), own.exec_columns.clone(), own.options.clone()).map(LogicalPlan::Unnest)
        }
        LogicalPlan::Sort(_) => Ok(change),
        LogicalPlan::Union(_) => {
            let mut values = named_like(columns(&change), node.schema());
            values.push(column(&change, WEIGHT)?);
            project(change, values)
        }
        other => internal_err!("{} has no change", other.display()),
    }
}

/// The join of the change of one side with the rows of the other. The join must be linear in that side.
pub(super) fn of_join(join: &Join, side: usize, change: LogicalPlan, other: LogicalPlan) -> Result<LogicalPlan> {
    let (left, right) = if side == 0 { (change, other) } else { (other, change) };
    let joined = LogicalPlan::Join(Join::try_new(
        Arc::new(left),
        Arc::new(right),
        join.on.clone(),
        join.filter.clone(),
        join.join_type,
        join.join_constraint,
        join.null_equality,
        join.null_aware,
    )?);
    let mut values = Vec::from_iter(join.schema.columns().into_iter().map(Expr::Column));
    values.push(column(&joined, WEIGHT)?);
    project(joined, values)
}

/// The change in which each of these rows has this weight.
pub(super) fn weighted(rows: LogicalPlan, weight: i64) -> Result<LogicalPlan> {
    let values = [columns(&rows), vec![lit(weight).alias(WEIGHT)]].concat();
    project(rows, values)
}

/// The distinct values of some expressions in the rows of changes.
pub(super) fn touched(changes: Vec<(LogicalPlan, Vec<Expr>)>) -> Result<Option<LogicalPlan>> {
    let keys = changes.into_iter().map(|(change, keys)| {
        let named = keys.into_iter().enumerate().map(|(at, key)| key.alias(format!("__ancho_touched_{at}")));
        project(change, named.collect())
    });
    let Some(keys) = union(keys.collect::<Result<_>>()?)? else { return Ok(None) };
    let values = columns(&keys);
    aggregate(keys, values, Vec::new()).map(Some)
}

/// The side whose rows an outer, semi, anti or mark join returns, each whatever the others are.
pub(super) fn outer_side(kind: JoinType) -> Option<usize> {
    match kind {
        JoinType::Inner | JoinType::Full => None,
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => Some(0),
        JoinType::Right | JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => Some(1),
    }
}

/// The keys of each side of a join, outside of which no row matters to another. A NULL in `NOT IN` matters to all.
pub(super) fn join_keys(join: &Join) -> [Vec<Expr>; 2] {
    let usable = join.on.iter().filter(|(left, _)| !join.null_aware && is_key(left, &join.left));
    let (left, right) = usable.cloned().unzip();
    [left, right]
}

/// The input of an aggregate or window, and the keys by which it treats the rows apart. `None` for any other node.
pub(super) fn keyed_input(node: &LogicalPlan) -> Option<(&LogicalPlan, Vec<Expr>)> {
    let (input, keys) = match node {
        LogicalPlan::Aggregate(groups) => {
            (&groups.input, groups.group_expr.iter().cloned().map(Expr::unalias).collect())
        }
        LogicalPlan::Window(window) => (&window.input, partition_keys(&window.window_expr)),
        _ => return None,
    };
    Some((input.as_ref(), keys.into_iter().filter(|key| is_key(key, input)).collect()))
}

pub(super) fn is_key(value: &Expr, input: &LogicalPlan) -> bool {
    !matches!(value, Expr::GroupingSet(_)) && value.get_type(input.schema()).is_ok_and(|own| is_hashed(&own))
}

/// The expressions that all these window functions are partitioned by.
pub(super) fn partition_keys(calls: &[Expr]) -> Vec<Expr> {
    let each = calls.iter().map(|call| match unaliased(call) {
        Expr::WindowFunction(call) => call.params.partition_by.clone(),
        _ => Vec::new(),
    });
    each.reduce(|common, own| common.into_iter().filter(|key| own.contains(key)).collect()).unwrap_or_default()
}

pub(super) fn unaliased(mut value: &Expr) -> &Expr {
    while let Expr::Alias(alias) = value {
        value = alias.expr.as_ref();
    }
    value
}

/// Whether the optimizer can bring the keys of a join to all scans of this input by ordering joins.
pub(super) fn has_only_inner_joins(plan: &LogicalPlan) -> Result<bool> {
    let is_other = |node: &LogicalPlan| match node {
        LogicalPlan::Join(join) => Ok(join.join_type != JoinType::Inner),
        LogicalPlan::TableScan(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_) => Ok(false),
        _ => Ok(true),
    };
    Ok(!plan.exists(is_other)?)
}
