//! Moves a semi or anti join below the joins and aggregates of its input, where it then filters their rows too.
use std::sync::Arc;

use datafusion::{
    common::{Column, JoinType},
    error::Result,
    logical_expr::{Expr, Join, LogicalPlan},
};

use super::{
    expressions::rename_columns,
    lineage::{Place, names_clash, replace},
    rewrite_candidates,
};
use crate::{optimizer::cost::infallible::is_infallible, statistics::Estimator};

/// The rule. It runs before joins are ordered.
pub(crate) fn rewrite(plan: LogicalPlan, estimator: &Estimator) -> Result<LogicalPlan> {
    rewrite_candidates(plan, |node| as_semi_join(node).is_some(), |node| push_down(node, estimator))
}

/// A null-aware anti join runs in one task, so it stays where its input is smallest.
fn as_semi_join(node: &LogicalPlan) -> Option<&Join> {
    let LogicalPlan::Join(join) = node else { return None };
    let filters_left = matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti);
    (filters_left && !join.null_aware && !join.on.is_empty()).then_some(join)
}

fn push_down(node: &LogicalPlan, estimator: &Estimator) -> Result<Option<LogicalPlan>> {
    let Some(join) = as_semi_join(node) else { return Ok(None) };
    let Some(columns) = movable_columns(join) else { return Ok(None) };
    let targets = targets(Place::new(&join.left, columns.clone()));
    if targets.is_empty() {
        return Ok(None);
    }
    let input_rows = estimator.rows(&join.left);
    let selectivity = (estimator.rows(node) / input_rows).min(1.0);
    for target in targets.iter().rev() {
        let Some(names) = target.names() else { continue };
        if names_clash(target.node.schema(), join.right.schema())
            || !pays(estimator.rows(target.node), input_rows, selectivity)
        {
            continue;
        }
        let moved = with_left_input(join, target.node, |column| {
            let index = join.left.schema().maybe_index_of_column(column)?;
            names.get(columns.iter().position(|own| *own == index)?).cloned()
        })?;
        return replace(join.left.as_ref().clone(), &target.path, &moved).map(Some);
    }
    Ok(None)
}

/// Whether the join should probe `target_rows` in place of `input_rows`. The more rows it removes, the more it may probe,
/// up to about twice as many. The margin keeps a join that removes nothing in its place.
fn pays(target_rows: f64, input_rows: f64, selectivity: f64) -> bool {
    target_rows * (1.0 + selectivity) < 1.9 * input_rows
}

/// The left columns that the join reads, if its condition cannot fail on rows that it has not seen before.
fn movable_columns(join: &Join) -> Option<Vec<usize>> {
    let (left, right) = (join.left.schema(), join.right.schema());
    if names_clash(left, right) {
        return None;
    }
    let both = left.join(right).ok()?;
    let is_safe = join.on.iter().all(|(left_key, right_key)| {
        // Were the left input empty, the right keys would not be computed.
        is_infallible(left_key, left) && is_infallible(right_key, right)
    });
    if !is_safe || !join.filter.iter().all(|filter| is_infallible(filter, &both)) {
        return None;
    }
    let read = join.on.iter().map(|(key, _)| key).chain(&join.filter).flat_map(Expr::column_refs);
    let mut columns: Vec<usize> = read.filter_map(|column| left.maybe_index_of_column(column)).collect();
    columns.sort_unstable();
    columns.dedup();
    Some(columns)
}

/// The inputs of joins and aggregates that have the columns, from the top down. The inside of a tree of inner joins is
/// left out: its written order means nothing, and a semi join there would keep it from being reordered.
fn targets(start: Place<'_>) -> Vec<Place<'_>> {
    let places: Vec<Place<'_>> = start.descent().collect();
    let is_target = |parent: &LogicalPlan, input: &LogicalPlan| {
        matches!(parent, LogicalPlan::Join(_) | LogicalPlan::Aggregate(_))
            && !(is_inner_join(parent) && is_inner_join(input))
    };
    places.windows(2).filter(|pair| is_target(pair[0].node, pair[1].node)).map(|pair| pair[1].clone()).collect()
}

fn is_inner_join(mut node: &LogicalPlan) -> bool {
    while let LogicalPlan::Projection(projection) = node {
        node = projection.input.as_ref();
    }
    matches!(node, LogicalPlan::Join(join) if join.join_type == JoinType::Inner)
}

fn with_left_input(join: &Join, left: &LogicalPlan, rename: impl Fn(&Column) -> Option<Column>) -> Result<LogicalPlan> {
    let mut on = Vec::new();
    for (left_key, right_key) in &join.on {
        on.push((rename_columns(left_key, &rename)?, right_key.clone()));
    }
    let filter = join.filter.as_ref().map(|filter| rename_columns(filter, &rename)).transpose()?;
    let (left, right) = (Arc::new(left.clone()), Arc::clone(&join.right));
    Join::try_new(left, right, on, filter, join.join_type, join.join_constraint, join.null_equality, false)
        .map(LogicalPlan::Join)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_moves_unless_the_joins_above_are_more_selective() {
        assert!(pays(1_000.0, 4_000.0, 1.0));
        assert!(pays(1_000.0, 1_000.0, 0.5));
        assert!(pays(1_500.0, 1_000.0, 0.01));
        assert!(!pays(1_000.0, 1_000.0, 1.0));
        assert!(!pays(50_000.0, 1_000.0, 0.01));
    }
}
