//! Restricts an aggregate to the groups that a join above it can match (a magic set).
//!
//! A decorrelated subquery groups a whole table, though the outer query may need few of its groups. The aggregate's input
//! gets a semi join with a copy of the selective table that the join's keys come from.
use std::sync::Arc;

use datafusion::{
    common::{Column, JoinConstraint, JoinType, NullEquality, tree_node::TreeNode},
    datasource::source_as_provider,
    error::Result,
    logical_expr::{Expr, ExprSchemable, Join, LogicalPlan, Projection, SubqueryAlias},
};

use super::{
    expressions::{has_plain_equality, is_deterministic, is_safe_value, rename_columns},
    has_at_most,
    lineage::{Place, names_clash, replace},
    rewrite_candidates,
};
use crate::{catalog::table::AnchoTable, cost::Rule, statistics::Estimator};

/// The names of the copy and of its one column.
const KEYS: &str = "__ancho_keys";
const KEY: &str = "__ancho_key";

/// The largest share of the aggregate's input that the keys may keep.
const MAX_SELECTIVITY: f64 = 0.34;
/// The size of the largest subplan that is copied: about three filtered tables.
const MAX_COPIED_NODES: usize = 16;

/// The rule. It runs before joins are ordered.
#[derive(Debug)]
pub(super) struct PushKeysBelowAggregates;

impl Rule for PushKeysBelowAggregates {
    fn name(&self) -> &'static str {
        "ancho_push_keys_below_aggregates"
    }

    fn rewrite(&self, plan: LogicalPlan, estimator: &Estimator) -> Result<LogicalPlan> {
        if !plan.exists(|node| Ok(matches!(node, LogicalPlan::Aggregate(_))))? {
            return Ok(plan);
        }
        let is_candidate = |node: &LogicalPlan| matches!(node, LogicalPlan::Join(join) if !join.on.is_empty());
        rewrite_candidates(plan, is_candidate, |node| restrict(node, estimator))
    }
}

/// A join key, as it is computed at some place below the join.
#[derive(Debug)]
struct Key<'a> {
    place: Place<'a>,
    value: Expr,
}

impl<'a> Key<'a> {
    /// `key` reads one column, which has the same values as the column of `place`.
    fn at(place: Place<'a>, key: &Expr) -> Option<Self> {
        let column = place.names()?.pop()?;
        let value = rename_columns(key, |_| Some(column.clone())).ok()?;
        Some(Self { place, value })
    }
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
    let Some(semi_join) = semi_join(&best, join.null_equality)? else { return Ok(None) };
    let path: Vec<usize> = [best.side].into_iter().chain(best.target.place.path).collect();
    replace(node.clone(), &path, &semi_join).map(Some)
}

/// The inputs whose rows have no effect unless they match.
fn restrictable_sides(join: &Join) -> &'static [usize] {
    match join.join_type {
        _ if join.null_aware => &[],
        JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => &[0, 1],
        JoinType::Left | JoinType::LeftAnti | JoinType::LeftMark => &[1],
        JoinType::Right | JoinType::RightAnti | JoinType::RightMark => &[0],
        JoinType::Full => &[],
    }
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
            let selectivity =
                estimator.distinct(copied, &source.value) / estimator.domain(copied, &source.value).max(groups);
            let gain = (1.0 - selectivity) * work - processed_rows(copied, estimator);
            if selectivity <= MAX_SELECTIVITY && gain > 0.0 {
                let target = Key { place: target.place.clone(), value: target.value.clone() };
                found.push(Restriction { side, target, source, gain });
            }
        }
    }
    found
}

/// The places that have the one column of a key. Each has every value that the column has in `input`.
fn places<'a>(input: &'a LogicalPlan, key: &Expr) -> Vec<Place<'a>> {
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

fn is_restricted(aggregate: &LogicalPlan) -> bool {
    let is_copy = |node: &LogicalPlan| matches!(node, LogicalPlan::SubqueryAlias(copy) if copy.alias.table() == KEYS);
    !matches!(aggregate.exists(|node| Ok(is_copy(node))), Ok(false))
}

/// Whether a subplan is small and gives the same rows each time. All scans of stored tables see the same commits.
fn is_copyable(plan: &LogicalPlan) -> bool {
    let is_repeatable = |node: &LogicalPlan| match node {
        LogicalPlan::TableScan(scan) => {
            scan.fetch.is_none() && source_as_provider(&scan.source).is_ok_and(|table| table.is::<AnchoTable>())
        }
        LogicalPlan::Join(join) => {
            matches!(join.join_type, JoinType::Inner | JoinType::LeftSemi) && !join.on.is_empty()
        }
        LogicalPlan::Filter(_) | LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => true,
        _ => false,
    };
    matches!(has_at_most(plan, MAX_COPIED_NODES), Ok(true))
        && matches!(plan.exists(|node| Ok(!is_repeatable(node) || !is_deterministic(node))), Ok(false))
}

/// The rows that a subplan's scans read and its joins make.
fn processed_rows(plan: &LogicalPlan, estimator: &Estimator) -> f64 {
    let own = match plan {
        LogicalPlan::TableScan(_) | LogicalPlan::Join(_) => estimator.rows(plan),
        _ => 0.0,
    };
    own + plan.inputs().into_iter().map(|input| processed_rows(input, estimator)).sum::<f64>()
}

fn semi_join(restriction: &Restriction<'_>, null_equality: NullEquality) -> Result<Option<LogicalPlan>> {
    let Restriction { target, source, .. } = restriction;
    let keys = Projection::try_new(vec![source.value.clone().alias(KEY)], Arc::new(source.place.node.clone()))?;
    let keys = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(LogicalPlan::Projection(keys)), KEYS)?);
    if names_clash(target.place.node.schema(), keys.schema()) {
        return Ok(None);
    }
    let on = vec![(target.value.clone(), Expr::Column(Column::new(Some(KEYS), KEY)))];
    let (left, right) = (Arc::new(target.place.node.clone()), Arc::new(keys));
    let join = Join::try_new(left, right, on, None, JoinType::LeftSemi, JoinConstraint::On, null_equality, false)?;
    Ok(Some(LogicalPlan::Join(join)))
}
