//! Optional rules that remove stages and tasks from a distributed plan. Each task costs milliseconds, however few its rows.
//!
//! * `bounds` – the partitions that one run need not read
//! * `broadcasts` – build sides that each task can make itself; `routed_builds` – those that it needs a part of
//! * `relays` – small inputs of joins that pass through the scheduler
//! * `shuffles` – inputs that stay on the executors of their buckets
//! * `streams` – how many streams a task gets, decided before the plan is made; `load` – the most that it may get now
//! * `tasks` – how many tasks a stage gets; `estimates` says how many rows a shuffle carries
//!
//! Network nodes have their number of streams fixed, so only a rule that makes a new node can change it.
mod bounds;
mod broadcasts;
mod estimates;
pub(crate) mod load;
mod relays;
mod routed_builds;
mod shuffles;
pub(crate) mod streams;
mod tasks;

use std::sync::Arc;

use ancho_core::tree::Tree;
use datafusion::{
    error::Result,
    execution::SessionState,
    logical_expr::LogicalPlan,
    physical_plan::{ChildrenPropertiesMode, ExecutionPlan, ReplaceChildrenOptions},
};
use datafusion_distributed::DistributedExec;

use self::{
    broadcasts::Broadcasts,
    estimates::Estimates,
    shuffles::Shuffles,
    streams::FixedStreams,
    tasks::{SCHEDULER_ROWS, Tasks},
};
use super::{colocate, exchanges, hints::is_enabled, hot_windows, indexed_groups};
use crate::{distribute::topology::Topology, optimizer::cost::size::largest_input, statistics::Estimator};

/// Shuffles one input of a join to the buckets of the other.
pub(crate) const SHUFFLE_ONE_SIDE: &str = "ancho_shuffle_one_side";
/// Replaces the broadcast of small tables by a cached copy.
pub const CACHE_SMALL_TABLES: &str = "ancho_cache_small_tables";
/// Drops a broadcast between inputs that are bucketed alike.
pub const COLOCATE_BROADCASTS: &str = "ancho_colocate_broadcasts";
/// Drops the tasks that have no partition to read.
pub const PRUNE_TASKS: &str = "ancho_prune_tasks";
/// Gives the consumer of a shuffle as many tasks as its estimated rows need, and a broadcast one stream for each
/// producer. Small inputs of joins pass through the scheduler. It counts as a cost-based rule.
pub const SIZE_STAGES: &str = "ancho_size_stages";

/// Over a larger table, a query takes so long that the tasks that statistics could save do not matter.
const MAX_COUNTED_ROWS: f64 = 1e8;

type Plan = Arc<dyn ExecutionPlan>;

/// Whether statistics are worth collecting for a plan that the cost-based phase has skipped.
#[must_use]
pub fn needs_statistics(plan: &LogicalPlan, session: &SessionState) -> bool {
    let groups = |node: &LogicalPlan| matches!(node, LogicalPlan::Aggregate(node) if !node.group_expr.is_empty());
    let sizes_groups = sizes_stages(session)
        && plan.exists(|node| Ok(groups(node))).unwrap_or(false)
        && largest_input(plan).is_some_and(|rows| rows > SCHEDULER_ROWS && rows <= MAX_COUNTED_ROWS);
    sizes_groups || hot_windows::may_split(plan, session) || indexed_groups::has_choice(plan, session)
}

fn sizes_stages(session: &SessionState) -> bool {
    let config = session.config();
    // Row counts do not include what a transaction has staged.
    config.get_extension::<Topology>().is_some_and(|topology| topology.staged.is_empty() && !topology.gather)
        && is_enabled(session, SIZE_STAGES)
}

/// Applies the rules that the session has to `plan`, which was made from `logical`.
///
/// # Errors
/// Only what rewriting a plan can raise.
pub fn reduce(plan: Plan, logical: &LogicalPlan, estimator: Estimator, session: &SessionState) -> Result<Plan> {
    let config = session.config();
    let Some(topology) = config.get_extension::<Topology>().filter(|_| plan.is::<DistributedExec>()) else {
        return Ok(plan);
    };
    let has = |name: &str| is_enabled(session, name);
    let state = topology.state.as_ref();
    let shuffles = Shuffles { state, one_side: has(SHUFFLE_ONE_SIDE) };
    let plan = if colocate::is_on(session) { shuffles.rewrite(&plan, 1)? } else { plan };
    let broadcasts = Broadcasts { state, colocate: has(COLOCATE_BROADCASTS), cache: has(CACHE_SMALL_TABLES) };
    let plan = broadcasts.rewrite(&plan, 1)?;
    let estimates = sizes_stages(session).then(|| Estimates::new(logical, estimator));
    let fixed_streams = config.get_extension::<FixedStreams>().is_some();
    let merges_groups = has(exchanges::NARROW) && has(exchanges::MERGE_GROUPS);
    let tasks = Tasks { state, prune: has(PRUNE_TASKS), fixed_streams, merges_groups, estimates };
    let plan = tasks.rewrite(&plan, 1, false)?;
    let plan = if colocate::is_on(session) && shuffles.one_side { routed_builds::rewrite(&plan, 1)? } else { plan };
    let Some(estimates) = &tasks.estimates else { return Ok(plan) };
    relays::rewrite(&broadcasts::merge_streams(&plan)?, estimates, state)
}

/// The finished plan for one run, without the partitions that hold no row for it, and the tasks that read only those.
pub(crate) fn prune_for_run(plan: Plan, session: &SessionState) -> Result<Plan> {
    let applies = plan.is::<DistributedExec>() && is_enabled(session, PRUNE_TASKS);
    let Some(topology) = session.config().get_extension::<Topology>().filter(|_| applies) else { return Ok(plan) };
    let state = topology.state.as_ref();
    let pruned = bounds::rewrite(&plan, state)?;
    if Arc::ptr_eq(&pruned, &plan) {
        return Ok(plan);
    }
    Tasks { state, prune: true, fixed_streams: true, merges_groups: false, estimates: None }.rewrite(&pruned, 1, false)
}

/// The node with each child rewritten; the same node if none changes.
fn map_children(node: &Plan, rewrite: &dyn Fn(&Plan) -> Result<Plan>) -> Result<Plan> {
    let old = node.children();
    let new = old.iter().copied().map(rewrite).collect::<Result<Vec<_>>>()?;
    if old.into_iter().zip(&new).all(|(old, new)| Arc::ptr_eq(old, new)) {
        return Ok(Arc::clone(node));
    }
    with_children(node, new)
}

fn with_children(node: &Plan, children: Vec<Plan>) -> Result<Plan> {
    Arc::clone(node).replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
}
