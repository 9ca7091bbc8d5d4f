//! The rule `ancho_push_keys_to_indexes`: the few keys of one input of a join reach an indexed scan across stages.
//!
//! A scan looks a join's keys up only within the join's stage. Outer, semi and anti joins that return rows of the small input
//! shuffle both inputs, so the scan gets a broadcast semi join with a copy of the keys.
use std::sync::Arc;

use ancho_control::state::ClusterState;
use ancho_core::tree::Tree;
use ancho_exec::plan::join_filters::{MAX_INDEX_KEYS, MAX_LOOKUP_ROWS};
use datafusion::{
    common::{Column, JoinConstraint, JoinType, NullEquality},
    error::Result,
    logical_expr::{Expr, Join, LogicalPlan, Projection, SubqueryAlias},
};

use super::{
    aggregate_keys,
    copies::{Key, is_copy, is_copyable, processed_rows, restrictable_sides},
    exchanges::Exchanges,
    expressions::{cannot_fail, is_deterministic, is_safe_value},
    lineage::{Place, names_clash, replace},
    rewrite_candidates,
};
use crate::{
    catalog::table::scanned_table,
    optimizer::{
        cost::{join_plan::JoinPlan, size::largest_input},
        join_filters::usable_indexes,
        shared::table::SharedTable,
    },
    scans::reads,
    statistics::{Estimator, SCAN_KEYS},
};

/// The indexed table must have this many rows for each one that is copied.
const ROWS_PER_COPIED: f64 = 32.0;
/// And this many, if the copy has over [`MAX_INDEX_KEYS`] distinct keys.
const ROWS_PER_KEY: f64 = 256.0;

/// An equality of a join.
struct Pair<'a> {
    /// Its operand in the restricted input, as the scan computes it.
    target: Key<'a>,
    /// Its other operand, and the one column of the other input that this reads.
    source: &'a Expr,
    source_column: usize,
}

/// The rule. It runs after joins are ordered.
pub(crate) fn rewrite(plan: LogicalPlan, estimator: &Estimator, exchanges: &Exchanges) -> Result<LogicalPlan> {
    if !plan.exists(|node| Ok(!indexes(node, &exchanges.state).is_empty()))? {
        return Ok(plan);
    }
    let is_candidate = |node: &LogicalPlan| matches!(node, LogicalPlan::Join(join) if !join.on.is_empty());
    rewrite_candidates(plan, is_candidate, |node| restrict(node, estimator, exchanges))
}

fn restrict(node: &LogicalPlan, estimator: &Estimator, exchanges: &Exchanges) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Join(join) = node else { return Ok(None) };
    for &side in restrictable_sides(join) {
        let pairs = pairs(join, side);
        for first in &pairs {
            let scan = &first.target.place;
            let of_scan: Vec<&Pair<'_>> = pairs.iter().filter(|pair| pair.target.place.path == scan.path).collect();
            let path: Vec<usize> = [side].into_iter().chain(scan.path.iter().copied()).collect();
            if !is_indexed(scan.node, &of_scan, &exchanges.state)
                || !needs_copy(node, &path, scan, estimator, exchanges)
            {
                continue;
            }
            let other = if side == 0 { &join.right } else { &join.left };
            if let Some(keys) = few_keys(other, &of_scan, scan.node, estimator)
                && let Some(semi_join) = semi_join(scan.node, &of_scan, keys, join.null_equality)?
                && JoinPlan::of(&semi_join, estimator).is_some_and(|plan| plan.is_broadcast(&exchanges.cluster))
            {
                return replace(node.clone(), &path, &LogicalPlan::Join(semi_join)).map(Some);
            }
        }
    }
    Ok(None)
}

/// Whether an exchange lies between a join and a scan that neither has a copy nor is part of one.
fn needs_copy(
    join: &LogicalPlan,
    path: &[usize],
    scan: &Place<'_>,
    estimator: &Estimator,
    exchanges: &Exchanges,
) -> bool {
    let is_any_copy = |node: &LogicalPlan| is_copy(node, SCAN_KEYS) || is_copy(node, aggregate_keys::KEYS);
    let (mut parent, mut node, mut moves) = (join, join, false);
    for &input in path {
        moves |= exchanges.moves(node, input, scan, estimator);
        let Some(below) = node.inputs().get(input).copied().filter(|below| !is_any_copy(below)) else {
            return false;
        };
        (parent, node) = (node, below);
    }
    moves && !parent.inputs().into_iter().any(is_any_copy)
}

/// The equalities whose operand in one input is a column of a node further down.
fn pairs(join: &Join, side: usize) -> Vec<Pair<'_>> {
    let inputs = [join.left.as_ref(), join.right.as_ref()];
    let mut pairs = Vec::new();
    for (left, right) in &join.on {
        let (own, source) = if side == 0 { (left, right) } else { (right, left) };
        let bare = if let Expr::Cast(cast) = own { cast.expr.as_ref() } else { own };
        if matches!(bare, Expr::Column(_))
            && let Some(column) = only_column(own, inputs[side])
            && let Some(source_column) = only_column(source, inputs[1 - side])
            && let Some(origin) = Place::new(inputs[side], vec![column]).descent().last()
            && let Some(target) = Key::at(origin, own)
        {
            pairs.push(Pair { target, source, source_column });
        }
    }
    pairs
}

/// The column that a key reads, if it reads one and cannot fail.
fn only_column(key: &Expr, input: &LogicalPlan) -> Option<usize> {
    let columns = key.column_refs();
    let column = columns.iter().next().filter(|_| columns.len() == 1 && is_safe_value(key, input.schema()))?;
    input.schema().maybe_index_of_column(column)
}

/// The indexes of the table that a node scans.
fn indexes(node: &LogicalPlan, state: &ClusterState) -> Vec<Vec<String>> {
    let LogicalPlan::TableScan(scan) = node else { return Vec::new() };
    let table = scanned_table(scan).filter(|_| scan.fetch.is_none());
    table.map(|table| usable_indexes(state, table)).unwrap_or_default()
}

/// Whether a scan, or the one below a filter, has an index whose columns are keys of the join or else are filtered.
fn is_indexed(node: &LogicalPlan, pairs: &[&Pair<'_>], state: &ClusterState) -> bool {
    let (scan, filter) = match node {
        LogicalPlan::Filter(filter) => (filter.input.as_ref(), Some(&filter.predicate)),
        other => (other, None),
    };
    let reads = |expr: &Expr, name: &String| expr.column_refs().iter().any(|column| column.name == *name);
    let is_key = |name: &String| pairs.iter().any(|pair| reads(&pair.target.value, name));
    indexes(scan, state).iter().any(|columns| {
        columns.iter().any(is_key)
            && columns.iter().all(|name| is_key(name) || filter.is_some_and(|filter| reads(filter, name)))
    })
}

/// The other operands of `pairs` in the topmost part of `input` that can be copied, if they have few enough values.
fn few_keys<'a>(
    input: &'a LogicalPlan,
    pairs: &[&Pair<'_>],
    scan: &LogicalPlan,
    estimator: &Estimator,
) -> Option<Vec<Key<'a>>> {
    // A copy may see rows that join filters keep from the original, so nothing in it may be able to fail.
    let is_in_plan = |node: &LogicalPlan| match node {
        LogicalPlan::TableScan(scan) => scan.fetch.is_none() && reads::<SharedTable>(scan),
        other => matches!(other, LogicalPlan::Values(_)) && is_deterministic(other),
    };
    let can_be_copied = |node: &LogicalPlan| {
        (is_copyable(node) || is_in_plan(node)) && matches!(node.exists(|below| Ok(!cannot_fail(below))), Ok(false))
    };
    let columns = pairs.iter().map(|pair| pair.source_column).collect();
    let place = Place::new(input, columns).descent().find(|place| can_be_copied(place.node))?;
    let keys = pairs
        .iter()
        .zip(&place.columns)
        .map(|(pair, column)| Key::at(Place::new(place.node, vec![*column]), pair.source));
    let keys: Vec<Key<'a>> = keys.collect::<Option<_>>()?;
    let (rows, scanned) = (estimator.rows(place.node), largest_input(scan)?);
    let distinct = keys.iter().map(|key| estimator.distinct(place.node, &key.value)).product::<f64>().min(rows);
    let is_cheap = rows * ROWS_PER_COPIED <= scanned && processed_rows(place.node, estimator) <= scanned;
    let are_few = distinct <= MAX_INDEX_KEYS as f64 || rows <= (scanned / ROWS_PER_KEY).min(MAX_LOOKUP_ROWS as f64);
    (is_cheap && are_few).then_some(keys)
}

/// The rows of `scan` whose keys are in a copy of `keys`, which are all of one node.
fn semi_join(scan: &LogicalPlan, pairs: &[&Pair<'_>], keys: Vec<Key<'_>>, nulls: NullEquality) -> Result<Option<Join>> {
    let Some(source) = keys.first().map(|key| Arc::new(key.place.node.clone())) else { return Ok(None) };
    let name = |number: usize| format!("__ancho_index_key_{number}");
    let values = keys.into_iter().enumerate().map(|(number, key)| key.value.alias(name(number))).collect();
    let copy = LogicalPlan::Projection(Projection::try_new(values, source)?);
    let copy = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(copy), SCAN_KEYS)?);
    if names_clash(scan.schema(), copy.schema()) {
        return Ok(None);
    }
    let copied = |number: usize| Expr::Column(Column::new(Some(SCAN_KEYS), name(number)));
    let on = pairs.iter().enumerate().map(|(number, pair)| (pair.target.value.clone(), copied(number))).collect();
    let (left, right) = (Arc::new(scan.clone()), Arc::new(copy));
    Join::try_new(left, right, on, None, JoinType::LeftSemi, JoinConstraint::On, nulls, false).map(Some)
}
