//! Restricts an aggregate to the groups that a join above it can match (a magic set).
//!
//! A decorrelated subquery groups a whole table, though the outer query may need few of its groups. The aggregate's input
//! gets a semi join with a copy of the selective table that the join's keys come from.
use ancho_core::tree::Tree;
use datafusion::{
    common::TableReference,
    error::Result,
    logical_expr::{Expr, Join, LogicalPlan},
};

use super::{
    copies::{Key, is_copy, is_copyable, places, processed_rows, restrictable_sides, semi_join},
    lineage::replace,
    rewrite_candidates,
};
use crate::statistics::Estimator;

/// The names of the copy and of its one column.
pub(super) const KEYS: &str = "__ancho_keys";
const KEY: &str = "__ancho_key";

/// The largest share of the aggregate's input that the keys may keep.
const MAX_SELECTIVITY: f64 = 0.34;

/// The rule. It runs before joins are ordered.
pub(crate) fn rewrite(plan: LogicalPlan, estimator: &Estimator) -> Result<LogicalPlan> {
    if !plan.exists(|node| Ok(matches!(node, LogicalPlan::Aggregate(_))))? {
        return Ok(plan);
    }
    let is_candidate = |node: &LogicalPlan| matches!(node, LogicalPlan::Join(join) if !join.on.is_empty());
    rewrite_candidates(plan, is_candidate, |node| restrict(node, estimator))
}

/// A semi join of `target` with a copy of `source`, in one input of a join.
#[derive(Debug)]
struct Restriction<'a> {
    side: usize,
    target: Key<'a>,
    source: Key<'a>,
    /// In rows.
    gain: f64,
}

fn restrict(node: &LogicalPlan, estimator: &Estimator) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Join(join) = node else { return Ok(None) };
    let mut possible = Vec::new();
    for &side in restrictable_sides(join) {
        for (left, right) in &join.on {
            possible.extend(restrictions(join, side, [left, right], estimator));
        }
    }
    let Some(best) = possible.into_iter().max_by(|a, b| a.gain.total_cmp(&b.gain)) else { return Ok(None) };
    let Some(semi_join) = semi_join(&best.target, &best.source, (KEYS, KEY), join.null_equality)? else {
        return Ok(None);
    };
    let path: Vec<usize> = [best.side].into_iter().chain(best.target.place.path).collect();
    replace(node.clone(), &path, &semi_join).map(Some)
}

/// The ways to restrict an aggregate in one input by one pair of keys that are estimated to pay.
fn restrictions<'a>(join: &'a Join, side: usize, keys: [&Expr; 2], estimator: &Estimator) -> Vec<Restriction<'a>> {
    let inputs = [join.left.as_ref(), join.right.as_ref()];
    let mut found = Vec::new();
    for aggregate in places(inputs[side], keys[side]) {
        if !matches!(aggregate.node, LogicalPlan::Aggregate(_)) || is_restricted(aggregate.node) {
            continue;
        }
        let Some(input) = aggregate.below() else { continue };
        let work = (estimator.rows(input.node) + processed_rows(input.node, estimator)) / 2.0;
        // As low as it goes, where the keys also filter a scan.
        let Some(target) = input.descent().last().and_then(|place| Key::at(place, keys[side])) else { continue };
        let groups = estimator.distinct(target.place.node, &target.value);
        for place in places(inputs[1 - side], keys[1 - side]) {
            if !is_copyable(place.node) {
                continue;
            }
            let Some(source) = Key::at(place, keys[1 - side]) else { continue };
            let copied = source.place.node;
            // Two filters of one table tend to keep the same keys, as in the operands of an `EXCEPT`.
            let are_related = filtered_table(&target).is_some_and(|table| filtered_table(&source) == Some(table));
            let values = if are_related { groups } else { estimator.domain(copied, &source.value).max(groups) };
            let selectivity = estimator.distinct(copied, &source.value) / values;
            let gain = (1.0 - selectivity) * work - processed_rows(copied, estimator);
            if selectivity <= MAX_SELECTIVITY && gain > 0.0 {
                found.push(Restriction { side, target: target.clone(), source, gain });
            }
        }
    }
    found
}

/// The table that a key comes from, if its scan has a filter.
fn filtered_table<'a>(key: &Key<'a>) -> Option<&'a TableReference> {
    let LogicalPlan::Filter(filter) = key.place.clone().descent().last()?.node else { return None };
    let LogicalPlan::TableScan(scan) = filter.input.as_ref() else { return None };
    Some(&scan.table_name)
}

fn is_restricted(aggregate: &LogicalPlan) -> bool {
    !matches!(aggregate.exists(|node| Ok(is_copy(node, KEYS))), Ok(false))
}
