//! Gives a query over few rows fewer streams than the executors have cores. Each stream has its own buffers and messages.
use ancho_exec::plan::parameters::revealed;
use datafusion::{
    execution::SessionState,
    logical_expr::{
        BinaryExpr, Expr, Filter, LogicalPlan, Operator,
        utils::{conjunction, split_conjunction},
    },
};

use super::sizes_stages;
use crate::{
    catalog::table::scanned_table,
    distribute::{compute_group, topology::Topology},
    optimizer::{cost::size::largest_input, shared::table::SharedTable},
    scans::{for_each_scan, provider},
    statistics::Estimator,
};

/// Fewer save too little to risk a wrong estimate.
pub(super) const MIN_STREAMS: usize = 4;
/// One batch.
const ROWS_PER_STREAM: usize = 8192;
/// A table may be on one executor, whose scan gives a stream at least this many batches.
const MAX_SHARING_EXECUTORS: usize = 8;
/// The least share of a table that counts. It bounds the work of a stream if a range holds far more rows than estimated.
const MIN_SCANNED_SHARE: f64 = 1.0 / 64.0;
/// Most joins that are estimated. Each takes a pass over the plan.
const MAX_JOINS: usize = 128;

/// In the sessions of a scheduler with `--streams`, which holds for every query.
pub(crate) struct FixedStreams;

/// The streams for each task of `plan`, if it needs fewer than the session has.
pub(crate) fn fewer_streams(
    plan: &LogicalPlan,
    estimator: Option<&Estimator>,
    session: &SessionState,
) -> Option<usize> {
    let topology = session.config().get_extension::<Topology>()?;
    let is_fixed = session.config().get_extension::<FixedStreams>().is_some();
    if is_fixed || topology.streams <= MIN_STREAMS || !sizes_stages(session) {
        return None;
    }
    let (mut rows, mut joins, mut open) = (1.0_f64, 0_usize, vec![plan]);
    while let Some(node) = open.pop() {
        match node {
            LogicalPlan::Join(join) => {
                joins += 1;
                let estimator = estimator.filter(|_| joins <= MAX_JOINS)?;
                let pairs = || estimator.rows(&join.left) * estimator.rows(&join.right);
                rows = rows.max(if join.on.is_empty() { pairs() } else { estimator.rows(node) });
            }
            LogicalPlan::Filter(filter) => {
                if let Some(share) = estimator.and_then(|estimator| scanned_share(filter, estimator)) {
                    rows = rows.max(largest_input(node)? * share);
                    continue;
                }
            }
            LogicalPlan::TableScan(_) | LogicalPlan::Values(_) => rows = rows.max(largest_input(node)?),
            LogicalPlan::Unnest(_) | LogicalPlan::RecursiveQuery(_) => return None,
            _ => {}
        }
        open.extend(node.inputs());
    }
    let executors = compute_group::executors(&topology.state, session.config()).len().clamp(1, MAX_SHARING_EXECUTORS);
    let needed = streams_for(rows, executors);
    (needed < topology.streams).then_some(needed)
}

/// Whether a plan takes at most a batch of rows that the scheduler holds through a chain of operators. It has no task, so
/// it needs none of the exchanges that are planned only for several streams.
pub(crate) fn fits_one_stream(plan: &LogicalPlan, session: &SessionState) -> bool {
    let mut node = plan;
    let held = loop {
        node = match node {
            LogicalPlan::Projection(projection) => &projection.input,
            LogicalPlan::Filter(filter) => &filter.input,
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            LogicalPlan::Aggregate(aggregate) => &aggregate.input,
            LogicalPlan::TableScan(scan) => break provider::<SharedTable>(scan),
            _ => break None,
        };
    };
    // A subquery in an expression may read tables.
    let has_one_scan = || {
        let mut scans = 0_usize;
        for_each_scan(plan, |_| scans += 1).is_ok() && scans == 1
    };
    held.is_some_and(|held| held.rows() <= ROWS_PER_STREAM)
        && has_one_scan()
        && session.config().get_extension::<FixedStreams>().is_none()
        && sizes_stages(session)
}

/// The streams that each of so many tasks needs for its share of `rows`.
pub(super) fn streams_for(rows: f64, tasks: usize) -> usize {
    // Powers of two divide the usual bucket counts.
    (rows as usize).div_ceil(tasks * ROWS_PER_STREAM).next_power_of_two().max(MIN_STREAMS)
}

/// The share of a stored table within the ranges of its filter. The other rows cost little: their zones are skipped, or
/// they are compared without being decoded.
fn scanned_share(filter: &Filter, estimator: &Estimator) -> Option<f64> {
    let LogicalPlan::TableScan(scan) = filter.input.as_ref() else { return None };
    let is_stored = scanned_table(scan).is_some();
    let ranges =
        split_conjunction(&filter.predicate).into_iter().filter(|conjunct| is_stored && is_range(&revealed(conjunct)));
    let ranges = conjunction(ranges.cloned())?;
    Some(estimator.selectivity(&[filter.input.as_ref()], &ranges).max(MIN_SCANNED_SHARE))
}

/// Whether it bounds a column of numbers or times by a constant.
fn is_range(conjunct: &Expr) -> bool {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = conjunct else { return false };
    let (Expr::Column(_), Expr::Literal(bound, _)) = (left.as_ref(), right.as_ref()) else { return false };
    matches!(op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq) && bound.data_type().is_primitive()
}
