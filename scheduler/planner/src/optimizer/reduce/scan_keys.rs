//! The rule `ancho_push_keys_to_scans`: the keys of one input of a join filter the scans of the other across stages.
//!
//! A join filter ends at an exchange. So a scan beyond one gets a broadcast semi join with a copy of the selective
//! subplan that the keys come from, and the filter of that join reaches it. Either input can be reduced this way.
use ancho_core::tree::Tree;
use ancho_types::key_filter::is_filter_type;
use datafusion::{
    common::NullEquality,
    error::Result,
    logical_expr::{Expr, ExprSchemable, Join, LogicalPlan},
};

use super::{
    aggregate_keys,
    copies::{Key, is_copy, is_copyable, places, processed_rows, restrictable_sides, semi_join},
    exchanges::Exchanges,
    expressions::cannot_fail,
    lineage::{Place, replace},
    rewrite_candidates,
};
use crate::{
    optimizer::cost::{join_plan::JoinPlan, size::largest_input},
    statistics::{Estimator, SCAN_KEYS},
};

/// The one column of a copy.
const KEY: &str = "__ancho_scan_key";

// Costs per row, relative to one lookup in a hash table.
/// Of a shuffled row, wherever it goes.
const PARTITION: f64 = 1.0;
/// Of a shuffled row that leaves its executor.
const NETWORK: f64 = 4.0;
/// Of a broadcast key, once: its producer merges its streams, and buffers it for all consumers.
const BROADCAST: f64 = 2.0;
/// Of a broadcast key, in each task that receives and indexes it.
const COPY: f64 = 3.0;
const SCAN: f64 = 0.3;
const FILTER: f64 = 0.2;

/// The largest share of the rows that the keys may keep.
const MAX_SELECTIVITY: f64 = 0.34;
/// The least gain for each row of the statement's largest table. A smaller one is not worth another stage.
const MIN_GAIN: f64 = 0.25;
/// This gain is worth a stage beside any table.
const SUFFICIENT_GAIN: f64 = 1.5e6;
/// Most scans that one join filters.
const MAX_SCANS: usize = 6;

/// The rule. It runs after joins are ordered.
pub(crate) fn rewrite(plan: LogicalPlan, estimator: &Estimator, exchanges: &Exchanges) -> Result<LogicalPlan> {
    let Some(largest) = largest_input(&plan) else { return Ok(plan) };
    let (costs, min_gain) = (Costs::among(exchanges.cluster.tasks), SUFFICIENT_GAIN.min(MIN_GAIN * largest));
    let search = Search { exchanges, estimator, costs, min_gain };
    let is_candidate = |node: &LogicalPlan| {
        matches!(node, LogicalPlan::Join(join)
                if !join.on.is_empty() && join.null_equality == NullEquality::NullEqualsNothing)
    };
    rewrite_candidates(plan, is_candidate, |node| search.restrict(node))
}

/// A semi join of the scan `target` with a copy of `source`.
struct Restriction<'a> {
    /// From the join to the scan.
    path: Vec<usize>,
    target: Key<'a>,
    source: Key<'a>,
    gain: f64,
}

/// A subplan that may be copied.
struct Source<'a> {
    key: Key<'a>,
    distinct: f64,
    /// Of computing and broadcasting its keys.
    cost: f64,
}

struct Search<'s> {
    exchanges: &'s Exchanges,
    estimator: &'s Estimator,
    costs: Costs,
    min_gain: f64,
}

impl Search<'_> {
    fn restrict(&self, node: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        let LogicalPlan::Join(join) = node else { return Ok(None) };
        let mut possible = Vec::new();
        for &side in restrictable_sides(join) {
            for (left, right) in &join.on {
                possible.extend(self.restrictions(node, join, side, [left, right]));
            }
        }
        possible.sort_by(|a, b| b.gain.total_cmp(&a.gain));
        // Each removes only rows without a match, so they hold together. No path leads through another's scan.
        let (mut restricted, mut done): (Option<LogicalPlan>, Vec<Vec<usize>>) = (None, Vec::new());
        for Restriction { path, target, source, .. } in possible {
            if done.len() < MAX_SCANS
                && !done.contains(&path)
                && let Some(semi_join) = semi_join(&target, &source, (SCAN_KEYS, KEY), join.null_equality)?
                && self.is_broadcast(&semi_join)
            {
                restricted = Some(replace(restricted.unwrap_or_else(|| node.clone()), &path, &semi_join)?);
                done.push(path);
            }
        }
        Ok(restricted)
    }

    /// The ways to filter a scan in one input by one pair of keys that are estimated to pay.
    fn restrictions<'a>(
        &self,
        node: &'a LogicalPlan,
        join: &'a Join,
        side: usize,
        keys: [&Expr; 2],
    ) -> Vec<Restriction<'a>> {
        let inputs = [join.left.as_ref(), join.right.as_ref()];
        let Some(start) = places(inputs[side], keys[side]).into_iter().next() else { return Vec::new() };
        let mut scans = start.scans();
        scans.retain(|scan| largest_input(scan.node).is_some_and(|rows| rows * self.costs.shuffle > self.min_gain));
        let sources = if scans.is_empty() { Vec::new() } else { self.sources(inputs[1 - side], keys[1 - side]) };
        if sources.is_empty() {
            return Vec::new();
        }
        let mut found = Vec::new();
        for target in scans.into_iter().filter_map(|scan| Key::at(scan, keys[side])) {
            let path: Vec<usize> = [side].into_iter().chain(target.place.path.iter().copied()).collect();
            let scan = target.place.node;
            let is_filtered = target.value.get_type(scan.schema().as_ref()).is_ok_and(|key| is_filter_type(&key));
            let scanned = (self.estimator.rows(scan), self.estimator.distinct(scan, &target.value));
            let test = scanned.0 * if is_filtered { FILTER } else { 1.0 };
            // Joins below the exchange may have removed the same keys already, so the figures there decide. Those
            // of the scan take less time, and rule most cases out.
            let gain = |source: &Source<'_>, (rows, distinct): (f64, f64)| {
                let gain = self.costs.saving(rows, source.distinct / distinct) - test - source.cost;
                (gain > self.min_gain).then_some(gain)
            };
            if sources.iter().any(|source| gain(source, scanned).is_some())
                && let Some(exchanged) = self.exchanged(node, &path, &target.place, keys[side])
            {
                found.extend(sources.iter().filter_map(|source| {
                    let gain = gain(source, exchanged)?;
                    Some(Restriction { path: path.clone(), target: target.clone(), source: source.key.clone(), gain })
                }));
            }
        }
        found
    }

    /// The filtered subplans that have all values of a key. A copy may see rows that join filters keep from the
    /// original, so nothing in it may be able to fail.
    fn sources<'a>(&self, input: &'a LogicalPlan, key: &Expr) -> Vec<Source<'a>> {
        let has = |plan: &LogicalPlan, test: fn(&LogicalPlan) -> bool| plan.exists(|node| Ok(test(node))).ok();
        let is_fit = |place: &Place<'_>| {
            // These have the rows of their input, which is a place too.
            !matches!(place.node, LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_))
                && is_copyable(place.node)
                && has(place.node, |node| matches!(node, LogicalPlan::Filter(_))) == Some(true)
                && has(place.node, |node| !cannot_fail(node)) == Some(false)
        };
        let source = |key: Key<'a>| {
            let copy = key.place.node;
            let cost = processed_rows(copy, self.estimator) * SCAN
                + self.exchanges.shuffled_rows(copy, self.estimator) * self.costs.shuffle
                + self.estimator.rows(copy) * self.costs.broadcast;
            Source { distinct: self.estimator.distinct(copy, &key.value), key, cost }
        };
        places(input, key).into_iter().filter(is_fit).filter_map(|place| Key::at(place, key)).map(source).collect()
    }

    /// The rows and distinct keys at the first exchange between a scan and the join. `None` if there is none, or if the
    /// scan has a copy already or is part of one.
    fn exchanged(&self, join: &LogicalPlan, path: &[usize], scan: &Place<'_>, key: &Expr) -> Option<(f64, f64)> {
        let is_any_copy = |node: &LogicalPlan| is_copy(node, SCAN_KEYS) || is_copy(node, aggregate_keys::KEYS);
        let (mut steps, mut node) = (Vec::new(), join);
        for &input in path {
            steps.push((node, input));
            node = node.inputs().get(input).copied().filter(|below| !is_any_copy(below))?;
        }
        if steps.last()?.0.inputs().into_iter().any(is_any_copy) {
            return None;
        }
        let depth = steps.iter().rposition(|(node, input)| self.exchanges.moves(node, *input, scan, self.estimator))?;
        let start = places(join.inputs().get(*path.first()?).copied()?, key).into_iter().next()?;
        let moved = Key::at(start.follow(path.get(1..depth + 1)?)?, key)?;
        Some((self.estimator.rows(moved.place.node), self.estimator.distinct(moved.place.node, &moved.value)))
    }

    /// Whether the copy will be broadcast, which leaves the scan's rows where they are.
    fn is_broadcast(&self, semi_join: &LogicalPlan) -> bool {
        let LogicalPlan::Join(join) = semi_join else { return false };
        JoinPlan::of(join, self.estimator).is_some_and(|plan| plan.is_broadcast(&self.exchanges.cluster))
    }
}

/// The costs per row that depend on the number of tasks.
struct Costs {
    shuffle: f64,
    broadcast: f64,
}

impl Costs {
    fn among(tasks: usize) -> Self {
        let tasks = tasks.max(1) as f64;
        Self { shuffle: PARTITION + NETWORK * (tasks - 1.0) / tasks, broadcast: BROADCAST + COPY * tasks }
    }

    /// What it saves that only this share of the rows reaches an exchange.
    fn saving(&self, rows: f64, selectivity: f64) -> f64 {
        if selectivity <= MAX_SELECTIVITY { rows * (1.0 - selectivity) * self.shuffle } else { 0.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_more_tasks_the_fewer_keys_are_worth_a_broadcast() {
        // For this share of a table's keys, from a second scan of it.
        let pays = |share: f64, tasks: usize| {
            let costs = Costs::among(tasks);
            costs.saving(1.0, share) - FILTER - SCAN - share * costs.broadcast > MIN_GAIN
        };
        assert_eq!([2, 4, 8, 64].map(|tasks| pays(0.25, tasks)), [false; 4]);
        assert_eq!([2, 4, 8, 64].map(|tasks| pays(0.16, tasks)), [true, true, false, false]);
        assert_eq!([2, 4, 8, 64].map(|tasks| pays(0.02, tasks)), [true; 4]);
    }
}
