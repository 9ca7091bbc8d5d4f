//! Semi joins with a copy of the subplan that a join's keys come from.
use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_semantics::workarounds::logical::unaliased;
use datafusion::{
    common::{Column, JoinConstraint, JoinType, NullEquality},
    error::Result,
    logical_expr::{Expr, ExprSchemable, Join, LogicalPlan, Projection, SubqueryAlias},
};

use super::{
    expressions::{has_plain_equality, is_deterministic, is_safe_value, rename_columns},
    has_at_most,
    lineage::{Place, names_clash},
};
use crate::{
    catalog::{changes::ChangedRows, table::scanned_table},
    scans::reads,
    statistics::Estimator,
};

/// The size of the largest subplan that is copied: about three filtered tables.
const MAX_COPIED_NODES: usize = 16;

/// A join key, as it is computed at some place below the join.
#[derive(Debug, Clone)]
pub(super) struct Key<'a> {
    pub place: Place<'a>,
    pub value: Expr,
}

impl<'a> Key<'a> {
    /// `key` reads one column, which has the same values as the column of `place`.
    pub fn at(place: Place<'a>, key: &Expr) -> Option<Self> {
        let column = place.names()?.pop()?;
        let value = rename_columns(key, |_| Some(column.clone())).ok()?;
        Some(Self { place, value })
    }
}

/// The inputs whose rows have no effect unless they match.
pub(super) fn restrictable_sides(join: &Join) -> &'static [usize] {
    match join.join_type {
        _ if join.null_aware => &[],
        JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => &[0, 1],
        JoinType::Left | JoinType::LeftAnti | JoinType::LeftMark => &[1],
        JoinType::Right | JoinType::RightAnti | JoinType::RightMark => &[0],
        JoinType::Full => &[],
    }
}

/// The places that have the one column of a key. Each has every value that the column has in `input`.
pub(super) fn places<'a>(input: &'a LogicalPlan, key: &Expr) -> Vec<Place<'a>> {
    let schema = input.schema();
    let columns: Vec<usize> =
        key.column_refs().into_iter().filter_map(|column| schema.maybe_index_of_column(column)).collect();
    let is_plain = key.get_type(schema.as_ref()).is_ok_and(|data_type| has_plain_equality(&data_type));
    if columns.len() == 1 && is_plain && is_safe_value(key, schema) {
        Place::new(input, columns).equivalents()
    } else {
        Vec::new()
    }
}

/// Whether a subplan is small and cheap, and gives the same rows each time.
pub(super) fn is_copyable(plan: &LogicalPlan) -> bool {
    let is_costly = |node: &LogicalPlan| match node {
        LogicalPlan::Join(join) => {
            !matches!(join.join_type, JoinType::Inner | JoinType::LeftSemi) || join.on.is_empty()
        }
        LogicalPlan::Aggregate(_) | LogicalPlan::Union(_) => true,
        _ => false,
    };
    matches!(has_at_most(plan, MAX_COPIED_NODES), Ok(true))
        && matches!(plan.exists(|node| Ok(is_costly(node))), Ok(false))
        && is_repeatable(plan)
}

/// Whether a subplan gives the same rows each time. All scans of stored tables see the same commits.
pub(super) fn is_repeatable(plan: &LogicalPlan) -> bool {
    // A sum of floats depends on the order of rows.
    let is_exact = |call: &Expr, input: &LogicalPlan| {
        matches!(unaliased(call), Expr::AggregateFunction(function)
            if matches!(function.func.name(), "count" | "sum" | "avg" | "min" | "max"))
            && call.get_type(input.schema().as_ref()).is_ok_and(|result| has_plain_equality(&result))
    };
    let repeats = |node: &LogicalPlan| match node {
        LogicalPlan::TableScan(scan) => {
            scan.fetch.is_none() && (scanned_table(scan).is_some() || reads::<ChangedRows>(scan))
        }
        LogicalPlan::Aggregate(aggregate) => aggregate.aggr_expr.iter().all(|call| is_exact(call, &aggregate.input)),
        LogicalPlan::Filter(_)
        | LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Join(_)
        | LogicalPlan::Union(_) => true,
        _ => false,
    };
    matches!(plan.exists(|node| Ok(!repeats(node) || !is_deterministic(node))), Ok(false))
}

/// The rows that a subplan's scans read and its joins make.
pub(super) fn processed_rows(plan: &LogicalPlan, estimator: &Estimator) -> f64 {
    let own = match plan {
        LogicalPlan::TableScan(_) | LogicalPlan::Join(_) => estimator.rows(plan),
        _ => 0.0,
    };
    own + plan.inputs().into_iter().map(|input| processed_rows(input, estimator)).sum::<f64>()
}

/// Whether a node is the top of a copy with this name.
pub(super) fn is_copy(node: &LogicalPlan, name: &str) -> bool {
    matches!(node, LogicalPlan::SubqueryAlias(copy) if copy.alias.table() == name)
}

/// The rows of `target` whose key is in a copy of `source`. The copy and its one column get these names.
pub(super) fn semi_join(
    target: &Key<'_>,
    source: &Key<'_>,
    (name, column): (&str, &str),
    null_equality: NullEquality,
) -> Result<Option<LogicalPlan>> {
    let keys = Projection::try_new(vec![source.value.clone().alias(column)], Arc::new(source.place.node.clone()))?;
    let keys = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(LogicalPlan::Projection(keys)), name)?);
    if names_clash(target.place.node.schema(), keys.schema()) {
        return Ok(None);
    }
    let on = vec![(target.value.clone(), Expr::Column(Column::new(Some(name), column)))];
    let (left, right) = (Arc::new(target.place.node.clone()), Arc::new(keys));
    let join = Join::try_new(left, right, on, None, JoinType::LeftSemi, JoinConstraint::On, null_equality, false)?;
    Ok(Some(LogicalPlan::Join(join)))
}
