//! Gives a query over few rows fewer streams than the executors have cores. Each stream has its own buffers and messages.
use datafusion::{execution::SessionState, logical_expr::LogicalPlan};

use super::sizes_stages;
use crate::{distribute::topology::Topology, optimizer::cost::size::largest_input, statistics::Estimator};

/// Fewer save too little to risk a wrong estimate.
const MIN_STREAMS: usize = 4;
/// One batch.
const ROWS_PER_STREAM: usize = 8192;
/// A table may be on one executor, whose scan gives a stream at least this many batches.
const MAX_SHARING_EXECUTORS: usize = 8;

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
    let (mut rows, mut open) = (largest_input(plan)?, vec![plan]);
    while let Some(node) = open.pop() {
        if let LogicalPlan::Join(join) = node {
            let estimator = estimator?;
            let pairs = || estimator.rows(&join.left) * estimator.rows(&join.right);
            rows = rows.max(if join.on.is_empty() { pairs() } else { estimator.rows(node) });
        }
        open.extend(node.inputs());
    }
    let executors = topology.state.live_executors().count().clamp(1, MAX_SHARING_EXECUTORS);
    // Powers of two divide the usual bucket counts.
    let needed = (rows as usize).div_ceil(executors * ROWS_PER_STREAM).next_power_of_two().max(MIN_STREAMS);
    (needed < topology.streams).then_some(needed)
}
