//! Groups an input of one or more joins before them, where that leaves far fewer rows (eager aggregation).
//!
//! The input is grouped by all its columns that the joins and the group keys read. The original aggregate stays and
//! combines the partial results, so no key needs to be unique: a join repeats a partial result as often as it would
//! have repeated the rows behind it.
use std::{collections::HashSet, sync::Arc};

use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, DFSchema, JoinType, internal_err},
    error::Result,
    logical_expr::{Aggregate, Expr, Join, LogicalPlan, Projection},
};

use super::{
    expressions::{has_plain_equality, is_deterministic, is_harmless},
    lineage::{Place, below_selections, names_clash},
    partials::{Calls, Conditions, MAX_INPUT_ROWS, Partial, column, has_generated_names, partial_name},
    rewrite_candidates,
};
use crate::{optimizer::cost::size::largest_input, statistics::Estimator};

/// How many rows a group must have on average.
const MIN_ROWS_PER_GROUP: f64 = 4.0;
/// The same if other inputs add several strings to the group keys, which are copied and hashed for each joined row.
const MIN_ROWS_PER_WIDE_GROUP: f64 = 2.0;
/// The least rows of each join for each row of the input. A more selective join should come first.
const MIN_JOINED_SHARE: f64 = 0.5;
/// An input with fewer rows, and less than this share of its largest table, is not worth another stage.
const MIN_ROWS: f64 = 65_536.0;
const MIN_SCANNED_SHARE: f64 = 0.03;
/// More groups miss the processor's cache.
const CACHED_GROUPS: f64 = 131_072.0;

/// The rule. It runs after joins are ordered.
pub(crate) fn rewrite(plan: LogicalPlan, estimator: &Estimator) -> Result<LogicalPlan> {
    let is_candidate =
        |node: &LogicalPlan| matches!(node, LogicalPlan::Aggregate(aggregate) if join_of(&aggregate.input).is_some());
    rewrite_candidates(plan, is_candidate, |node| split(node, estimator))
}

/// The equijoin whose rows these are.
fn join_of(plan: &LogicalPlan) -> Option<&Join> {
    let node = below_selections(plan);
    let LogicalPlan::Join(join) = node else { return None };
    let fits = matches!(join.join_type, JoinType::Inner | JoinType::Left | JoinType::Right)
        && !join.on.is_empty()
        && is_deterministic(node);
    fits.then_some(join)
}

/// An input that could be grouped.
struct Input<'a> {
    plan: &'a Arc<LogicalPlan>,
    /// The joins above it, from the top down, each with the side that leads to it.
    joins: Vec<(&'a Join, usize)>,
    rows: f64,
    /// The fewest rows of those joins.
    joined_rows: f64,
    /// One of them pads it with NULLs.
    padded: bool,
}

impl Input<'_> {
    /// The inputs of its own join that have the arguments, and lose few rows on the way up.
    fn below(&self, calls: &Calls<'_>, estimator: &Estimator) -> Vec<Self> {
        let mut found = Vec::new();
        let Some(join) = join_of(self.plan) else { return found };
        for (side, plan) in [&join.left, &join.right].into_iter().enumerate() {
            let padded = self.padded || join.join_type == [JoinType::Right, JoinType::Left][side];
            if !calls.read_only(plan.schema())
                || (padded && !calls.allows_padding)
                || names_clash(join.left.schema(), join.right.schema())
                || has_generated_names(&join.schema)
            {
                continue;
            }
            let (rows, joined_rows) = (estimator.rows(plan), self.joined_rows.min(self.rows));
            if joined_rows >= rows * MIN_JOINED_SHARE {
                let joins = self.joins.iter().copied().chain([(join, side)]).collect();
                found.push(Self { plan, joins, rows, joined_rows, padded });
            }
        }
        found
    }

    /// Its columns that are read above the partial aggregate, if grouping keeps their values.
    fn keys(&self, calls: &Calls<'_>) -> Option<Vec<Expr>> {
        let (schema, mut read) = (self.plan.schema(), calls.other_columns());
        for (join, _) in &self.joins {
            let keys = join.on.iter().flat_map(|(left, right)| [left, right]);
            read.extend(keys.chain(&join.filter).flat_map(Expr::column_refs));
        }
        let mut columns: Vec<usize> = read.into_iter().filter_map(|name| schema.maybe_index_of_column(name)).collect();
        columns.sort_unstable();
        columns.dedup();
        if columns.is_empty() || !columns.iter().all(|index| has_plain_equality(schema.field(*index).data_type())) {
            return None;
        }
        Some(Place::new(self.plan, columns).names()?.into_iter().map(Expr::Column).collect())
    }

    /// The entries of the largest hash table that its rows would pass otherwise.
    fn largest_table(&self, aggregate: &LogicalPlan, estimator: &Estimator) -> f64 {
        let others = self.joins.iter().map(|(join, side)| estimator.rows([&join.right, &join.left][*side]));
        others.fold(estimator.rows(aggregate), f64::max)
    }
}

fn split(node: &LogicalPlan, estimator: &Estimator) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = node else { return Ok(None) };
    let Some(calls) = Calls::of(aggregate, Conditions::AboveJoin) else { return Ok(None) };
    // The arguments will see rows that the joins would have removed.
    let is_movable = |partial: &Partial| is_harmless(&partial.argument, aggregate.input.schema());
    if !calls.partials.iter().all(is_movable) || !is_deterministic(node) {
        return Ok(None);
    }
    let rows = estimator.rows(&aggregate.input);
    if largest_input(node).is_some_and(|scanned| rows < MIN_ROWS.min(scanned * MIN_SCANNED_SHARE)) {
        return Ok(None);
    }
    let top = Input { plan: &aggregate.input, joins: Vec::new(), rows, joined_rows: rows, padded: false };
    let mut open = top.below(&calls, estimator);
    let mut best: Option<(f64, Input<'_>, LogicalPlan)> = None;
    while let Some(input) = open.pop() {
        open.extend(input.below(&calls, estimator));
        let Some(keys) = input.keys(&calls) else { continue };
        let partials = calls.partials.iter().enumerate();
        let partials = partials.map(|(n, call)| call.function.call(vec![call.argument.clone()]).alias(partial_name(n)));
        let partial = LogicalPlan::Aggregate(Aggregate::try_new(Arc::clone(input.plan), keys, partials.collect())?);
        let groups = estimator.rows(&partial);
        // Each join saves a lookup for each row that is gone. Each group is shuffled, which costs about ten.
        let saved = (input.rows - groups) * (input.joins.len() as f64 + 10.0);
        let is_wide = has_wide_keys_beside(aggregate, input.plan.schema());
        if pays(input.rows, groups, is_wide, || input.largest_table(node, estimator))
            && best.as_ref().is_none_or(|(most, ..)| saved > *most)
        {
            best = Some((saved, input, partial));
        }
    }
    let Some((_, input, partial)) = best else { return Ok(None) };
    calls.combined(joined(&aggregate.input, &input.joins, partial, calls.partials.len())?, input.padded).map(Some)
}

fn pays(rows: f64, groups: f64, is_wide: bool, largest_table: impl FnOnce() -> f64) -> bool {
    let least = if is_wide { MIN_ROWS_PER_WIDE_GROUP } else { MIN_ROWS_PER_GROUP };
    groups * least <= rows && rows <= MAX_INPUT_ROWS && (groups <= CACHED_GROUPS || groups < 2.0 * largest_table())
}

/// Whether the group keys read two or more strings that do not come from `input`.
fn has_wide_keys_beside(aggregate: &Aggregate, input: &DFSchema) -> bool {
    let schema = aggregate.input.schema();
    let keys: HashSet<&Column> = aggregate.group_expr.iter().flat_map(Expr::column_refs).collect();
    let others =
        keys.into_iter().filter(|key| !input.has_column(key)).filter_map(|key| schema.maybe_index_of_column(key));
    others.filter(|index| matches!(schema.field(*index).data_type(), DataType::Utf8 | DataType::Utf8View)).count() >= 2
}

/// `plan` with `partial` below `joins`, and its `results` passed up.
fn joined(plan: &LogicalPlan, joins: &[(&Join, usize)], partial: LogicalPlan, results: usize) -> Result<LogicalPlan> {
    let Some(((_, side), rest)) = joins.split_first() else { return Ok(partial) };
    match plan {
        LogicalPlan::Projection(projection) => {
            let input = joined(&projection.input, joins, partial, results)?;
            let mut columns = projection.expr.clone();
            columns.retain(|expr| expr.try_as_col().is_some_and(|name| input.schema().has_column(name)));
            columns.extend((0..results).map(|index| column(partial_name(index))));
            Projection::try_new(columns, Arc::new(input)).map(LogicalPlan::Projection)
        }
        LogicalPlan::Join(join) => {
            let mut inputs = [Arc::clone(&join.left), Arc::clone(&join.right)];
            inputs[*side] = Arc::new(joined(&inputs[*side], rest, partial, results)?);
            let ([left, right], on, filter) = (inputs, join.on.clone(), join.filter.clone());
            Join::try_new(left, right, on, filter, join.join_type, join.join_constraint, join.null_equality, false)
                .map(LogicalPlan::Join)
        }
        other => internal_err!("{} lies between an aggregate and its join", other.display()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_groups_are_formed_early_unless_they_need_the_largest_hash_table() {
        assert!(pays(1e4, 1e3, false, || 10.0));
        assert!(!pays(1e4, 5e3, false, || 10.0));
        assert!(pays(1e4, 5e3, true, || 10.0));
        assert!(pays(1e7, 1e6, false, || 1e6));
        assert!(!pays(1e7, 1e6, false, || 1e5));
    }
}
