//! Takes the tasks from a stage that its data does not need.
//!
//! * A stage that scans tables keeps the tasks whose executors read a partition.
//! * A stage that only finishes aggregates or windows gets tasks by its estimated input. A single task runs in the
//!   scheduler, as part of its consumer if that runs there too, and gets streams by the same estimate. The operators stay
//!   the same, and spill as before.
//! * A stage that joins shuffled rows gets tasks and streams likewise, but it stays on the executors.
use std::sync::Arc;

use ancho_control::state::ClusterState;
use ancho_exec::plan::{
    exchange::ReceiveExec, group_top_n::GroupTopNExec, pace::PacedExec, scan::CayenneScanExec,
    stable_scan::small_table::SmallTableExec,
};
use ancho_semantics::workarounds::barrier::BarrierExec;
use datafusion::{
    error::Result,
    physical_expr::Partitioning,
    physical_plan::{
        aggregates::AggregateExec,
        coalesce_partitions::CoalescePartitionsExec,
        coop::CooperativeExec,
        filter::FilterExec,
        joins::HashJoinExec,
        limit::LocalLimitExec,
        projection::ProjectionExec,
        repartition::RepartitionExec,
        sorts::{sort::SortExec, sort_preserving_merge::SortPreservingMergeExec},
        union::{InterleaveExec, UnionExec},
    },
};
use datafusion_distributed::{
    BroadcastExec, DistributedLeafExec, NetworkBoundary, NetworkBoundaryExt, NetworkBroadcastExec, NetworkCoalesceExec,
    NetworkShuffleExec, Stage,
};

use super::{
    Plan,
    estimates::{Estimates, is_window},
    map_children,
    streams::streams_for,
};
use crate::{batch_size::has_narrow_rows, optimizer::exchanges::sends_merged_groups};

/// Most shuffled rows for a single task, which runs in the scheduler.
pub(super) const SCHEDULER_ROWS: f64 = 32_768.0;
/// Shuffled rows for each task on an executor. Fewer take less time than setting it up and calling every producer.
const ROWS_PER_TASK: f64 = 131_072.0;
/// Shuffled rows for each stream of a single task. An eighth of a batch, since the estimate may be too low.
const ROWS_PER_STREAM: f64 = 1024.0;
/// Fewest tasks of a stage that runs on executors.
const MIN_EXECUTOR_TASKS: usize = 2;

/// The two rules.
pub(super) struct Tasks<'a> {
    pub(super) state: &'a ClusterState,
    pub(super) prune: bool,
    /// Every stage keeps the streams of the query.
    pub(super) fixed_streams: bool,
    /// A task with many streams merges their partial groups.
    pub(super) merges_groups: bool,
    /// `None` if stages are not sized by estimates.
    pub(super) estimates: Option<Estimates<'a>>,
}

impl Tasks<'_> {
    /// Rewrites a node of a stage that now has `consumers` tasks, top-down. `merged` says that its parent takes any number
    /// of streams.
    pub(super) fn rewrite(&self, node: &Plan, consumers: usize, merged: bool) -> Result<Plan> {
        let Some(boundary) = node.as_network_boundary() else {
            let merges = node.is::<CoalescePartitionsExec>()
                || node.is::<SortPreservingMergeExec>()
                || (merged && (node.is::<PacedExec>() || node.is::<ReceiveExec>()));
            return map_children(node, &|child| self.rewrite(child, consumers, merges));
        };
        let Stage::Local(old) = boundary.input_stage() else { return Ok(Arc::clone(node)) };
        let (mut stage, mut sized, mut is_narrowed) = (old.clone(), false, false);
        // The streams of a `NetworkCoalesceExec` are those of all its producers.
        if !node.is::<NetworkCoalesceExec>() || (merged && consumers == 1) {
            let rows = self.shuffled_rows(&old.plan);
            let needed = rows.map(|rows| if rows <= SCHEDULER_ROWS { 1 } else { executor_tasks(rows) });
            let joined = if rows.is_none() { self.joined_rows(&old.plan, old.tasks) } else { None };
            let needed = needed.or(joined.map(executor_tasks));
            if let Some(tasks) = needed.filter(|tasks| *tasks < old.tasks) {
                (stage.tasks, sized) = (tasks, true);
                // A broadcast has the streams of its producer.
                let keeps_streams = tasks > 1 || self.fixed_streams || node.is::<NetworkBroadcastExec>();
                if let Some(rows) = rows.filter(|_| !keeps_streams) {
                    let streams = ((rows / ROWS_PER_STREAM).ceil() as usize).next_power_of_two();
                    stage.plan = with_streams(&old.plan, streams)?;
                }
            } else if self.prune
                && let Some(kept) = tasks_with_partitions(&old.plan).filter(|kept| kept.len() < old.tasks)
            {
                (stage.plan, stage.tasks) = (with_tasks(&old.plan, &kept)?, kept.len());
            }
            if let Some(rows) = joined.filter(|_| !self.fixed_streams && !node.is::<NetworkBroadcastExec>()) {
                stage.plan = with_streams(&old.plan, streams_for(rows, stage.tasks))?;
                is_narrowed = !Arc::ptr_eq(&stage.plan, &old.plan);
            }
        }
        stage.plan = for_consumers(node, self.rewrite(&stage.plan, stage.tasks, false)?, consumers)?;
        if sized && stage.tasks == 1 && consumers == 1 && !node.is::<NetworkBroadcastExec>() {
            return Ok(stage.plan);
        }
        if stage.tasks == old.tasks && Arc::ptr_eq(&stage.plan, &old.plan) {
            return Ok(Arc::clone(node));
        }
        let node: Plan = if is_narrowed && node.is::<NetworkCoalesceExec>() {
            let gather = NetworkCoalesceExec::try_new(Arc::clone(&stage.plan), stage.tasks, consumers)?;
            gather.with_input_stage(Stage::Local(stage))?
        } else {
            boundary.with_input_stage(Stage::Local(stage))?
        };
        Ok(node)
    }

    /// The input of a stage that reads one shuffle, or a union of them, and makes no more rows of it; `None` for any other
    /// stage.
    fn shuffled_rows(&self, stage: &Plan) -> Option<f64> {
        let estimates = self.estimates.as_ref()?;
        // Each node with the lowest aggregate or window above it.
        let mut stack: Vec<(&Plan, Option<&Plan>)> = vec![(stage, None)];
        let mut rows = 0.0_f64;
        while let Some((node, mut lowest)) = stack.pop() {
            if node.is::<NetworkShuffleExec>() {
                rows += estimates.input_rows(lowest?, self.producer_streams(node)?)?;
                continue;
            }
            if groups_rows(node) {
                lowest = Some(node);
            } else if !passes_rows_on(node) && !is_union(node) {
                return None;
            }
            stack.extend(node.children().into_iter().map(|child| (child, lowest)));
        }
        // Only then do few rows mean few bytes.
        has_narrow_rows(stage, self.state).then_some(rows)
    }

    /// The rows of a stage of hash joins on executors that scans no partition; `None` for any other stage.
    fn joined_rows(&self, stage: &Plan, tasks: usize) -> Option<f64> {
        let estimates = self.estimates.as_ref().filter(|_| tasks >= MIN_EXECUTOR_TASKS)?;
        // Each node with the lowest aggregate or window between it and the join above.
        let mut stack: Vec<(&Plan, Option<&Plan>)> = vec![(stage, None)];
        let (mut joins, mut shuffles) = (Vec::new(), Vec::new());
        while let Some((node, mut lowest)) = stack.pop() {
            if node.is::<NetworkShuffleExec>() {
                shuffles.push((node, lowest));
                continue;
            }
            if node.is::<NetworkBroadcastExec>() || node.is::<SmallTableExec>() {
                continue;
            }
            if let Some(join) = node.downcast_ref::<HashJoinExec>() {
                joins.push(join);
                lowest = None;
            } else if groups_rows(node) {
                lowest = Some(node);
            } else if !passes_rows_on(node) && !node.is::<CoalescePartitionsExec>() {
                return None;
            }
            stack.extend(node.children().into_iter().map(|child| (child, lowest)));
        }
        if joins.is_empty() || shuffles.is_empty() || !has_narrow_rows(stage, self.state) {
            return None;
        }
        let mut rows = joins.into_iter().map(|join| estimates.join_rows(join)).sum::<Option<f64>>()?;
        for (shuffle, lowest) in shuffles {
            if let Some(operator) = lowest {
                rows += estimates.input_rows(operator, self.producer_streams(shuffle)?)?;
            }
        }
        Some(rows)
    }

    /// How many states of one group a shuffle can carry.
    fn producer_streams(&self, shuffle: &Plan) -> Option<usize> {
        let stage = shuffle.as_network_boundary()?.input_stage();
        let is_merged = self.merges_groups && stage.local_plan().is_some_and(sends_merged_groups);
        let streams = if is_merged { 1 } else { shuffle.properties().partitioning.partition_count() };
        Some(stage.task_count() * streams)
    }
}

fn executor_tasks(rows: f64) -> usize {
    ((rows / ROWS_PER_TASK).ceil() as usize).max(MIN_EXECUTOR_TASKS)
}

/// An aggregate without grouping sets, or a window.
pub(super) fn groups_rows(node: &Plan) -> bool {
    node.downcast_ref::<AggregateExec>().is_some_and(|a| a.group_expr().is_single()) || is_window(node)
}

fn is_union(node: &Plan) -> bool {
    node.is::<UnionExec>() || node.is::<InterleaveExec>()
}

pub(super) fn passes_rows_on(node: &Plan) -> bool {
    node.is::<ProjectionExec>()
        || node.is::<FilterExec>()
        || node.is::<SortExec>()
        || node.is::<GroupTopNExec>()
        || node.is::<LocalLimitExec>()
        || node.is::<BarrierExec>()
        || node.is::<CooperativeExec>()
        || node.is::<RepartitionExec>()
        || node.is::<BroadcastExec>()
}

/// The tasks of a stage that read a partition, or else the first. `None` unless all its rows stem from scans of tables:
/// build sides that every task gets in full give no rows on their own.
fn tasks_with_partitions(stage: &Plan) -> Option<Vec<usize>> {
    let (mut stack, mut kept, mut scans) = (vec![stage], Vec::new(), false);
    while let Some(node) = stack.pop() {
        if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
            scans = true;
            for (task, variant) in leaf.variants().iter().enumerate() {
                if !variant.downcast_ref::<CayenneScanExec>()?.encode_parts()?.partitions.is_empty() {
                    kept.push(task);
                }
            }
        } else if !node.is::<NetworkBroadcastExec>() && !node.is::<SmallTableExec>() {
            let children = node.children();
            if children.is_empty() || node.is_network_boundary() {
                return None;
            }
            stack.extend(children);
        }
    }
    kept.sort_unstable();
    kept.dedup();
    scans.then(|| if kept.is_empty() { vec![0] } else { kept })
}

/// The stage with only these tasks' parts of each scan.
fn with_tasks(node: &Plan, kept: &[usize]) -> Result<Plan> {
    if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
        let variants = kept.iter().filter_map(|task| leaf.variants().get(*task)).cloned();
        return Ok(Arc::new(DistributedLeafExec::try_new(Arc::clone(leaf.original()), variants)?));
    }
    if node.is_network_boundary() { Ok(Arc::clone(node)) } else { map_children(node, &|child| with_tasks(child, kept)) }
}

/// A stage that reads only shuffles, with at most so many streams. [`for_consumers`] then fits its head and its producers'.
fn with_streams(node: &Plan, streams: usize) -> Result<Plan> {
    // Its inputs may have to agree on their streams.
    if is_union(node) {
        return Ok(Arc::clone(node));
    }
    let narrowed = |wide: &Plan, input: &Plan| -> Result<Option<Plan>> {
        match &wide.properties().partitioning {
            Partitioning::Hash(keys, count) if streams < *count => {
                let partitioning = Partitioning::Hash(keys.clone(), streams);
                let narrow: Plan = Arc::new(RepartitionExec::try_new(Arc::clone(input), partitioning)?);
                Ok(Some(narrow))
            }
            _ => Ok(None),
        }
    };
    if let Some(boundary) = node.as_network_boundary() {
        let stage = boundary.input_stage();
        if let Some(head) = stage.local_plan().and_then(|plan| plan.downcast_ref::<RepartitionExec>())
            && let Some(shape) = narrowed(node, head.input())?
        {
            let shuffle: Plan =
                NetworkShuffleExec::try_new(shape, stage.task_count())?.with_input_stage(stage.clone())?;
            return Ok(shuffle);
        }
        return Ok(Arc::clone(node));
    }
    let node = map_children(node, &|child| with_streams(child, streams))?;
    let narrow = match node.downcast_ref::<RepartitionExec>() {
        // The guard must still see one that relies on order.
        Some(local) if !local.preserve_order() => narrowed(&node, local.input())?,
        _ => None,
    };
    Ok(narrow.unwrap_or(node))
}

/// The stage that `boundary` reads, with its top operator sending rows to so many tasks.
fn for_consumers(boundary: &Plan, stage: Plan, consumers: usize) -> Result<Plan> {
    let streams = boundary.properties().partitioning.partition_count() * consumers;
    if stage.properties().partitioning.partition_count() == streams || boundary.is::<NetworkCoalesceExec>() {
        return Ok(stage);
    }
    if let Some(head) = stage.downcast_ref::<BroadcastExec>() {
        return Ok(Arc::new(BroadcastExec::new(Arc::clone(head.input()), consumers)));
    }
    // The guard must still see one that relies on order.
    if let Some(head) = stage.downcast_ref::<RepartitionExec>().filter(|head| !head.preserve_order())
        && let Partitioning::Hash(keys, _) = head.partitioning()
    {
        let partitioning = Partitioning::Hash(keys.clone(), streams);
        return Ok(Arc::new(RepartitionExec::try_new(Arc::clone(head.input()), partitioning)?));
    }
    Ok(stage)
}
