//! Moves the build side of a broadcast join into the join's own stage, where no task needs another's rows for it.
//!
//! * If both inputs are bucketed alike on a key, a task's probe rows can only match the build rows on its own executor.
//! * If the build side reads only small tables, each task computes all of it from its executor's cache.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::ClusterState;
use ancho_exec::plan::{
    scan::{CayenneScanExec, estimated_width},
    stable_scan::small_table::SmallTableExec,
};
use ancho_semantics::workarounds::barrier::BarrierExec;
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    error::Result,
    physical_expr::utils::collect_columns,
    physical_expr_common::physical_expr::is_volatile,
    physical_plan::{
        coalesce_partitions::CoalescePartitionsExec,
        coop::CooperativeExec,
        filter::FilterExec,
        joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode},
        projection::ProjectionExec,
    },
};
use datafusion_distributed::{
    BroadcastExec, DistributedLeafExec, NetworkBoundary, NetworkBoundaryExt, NetworkBroadcastExec, Stage,
};

use super::{Plan, map_children, with_children};
use crate::optimizer::bucket_lineage::inputs_are_colocated;

/// Most rows of a small table. Every task filters all of them, which must cost less than the task that it saves.
const MAX_ROWS: usize = 1 << 16;
/// Most stored bytes. Every executor reads them again after each commit.
const MAX_BYTES: u64 = 4 << 20;
/// The same limits for a table of which only a few columns are read: at most [`MAX_BYTES`] in memory.
const MAX_ROWS_IF_NARROW: usize = 1 << 17;
const MAX_BYTES_IF_NARROW: u64 = 16 << 20;
/// Most partitions. Every task's plan lists them all.
const MAX_PARTITIONS: usize = 64;

/// The two rules.
pub(super) struct Broadcasts<'a> {
    pub(super) state: &'a ClusterState,
    pub(super) colocate: bool,
    pub(super) cache: bool,
}

impl Broadcasts<'_> {
    /// Rewrites a node of a stage of so many tasks, bottom-up.
    pub(super) fn rewrite(&self, node: &Plan, tasks: usize) -> Result<Plan> {
        let below = node.as_network_boundary().map_or(tasks, |boundary| boundary.input_stage().task_count());
        let node = map_children(node, &|child| self.rewrite(child, below))?;
        // A single task runs in the scheduler, which has neither partitions nor a cache.
        let build = if tasks > 1 { self.local_build(&node, tasks)? } else { None };
        let Some(build) = build else { return Ok(node) };
        let probe = node.children().into_iter().skip(1).cloned();
        with_children(&node, std::iter::once(build).chain(probe).collect())
    }

    /// A build side for the join that needs no broadcast.
    fn local_build(&self, join: &Plan, tasks: usize) -> Result<Option<Plan>> {
        let Some((build, stage)) = broadcast_input(join) else { return Ok(None) };
        if self.colocate
            && stage.task_count() == tasks
            && join.downcast_ref::<HashJoinExec>().is_some_and(|join| inputs_are_colocated(join, build))
        {
            return Ok(Some(Arc::new(CoalescePartitionsExec::new(Arc::clone(build)))));
        }
        if self.cache { self.replicated(build) } else { Ok(None) }
    }

    /// A plan of one stream that gives each task the rows that all tasks of `node` give together.
    fn replicated(&self, node: &Plan) -> Result<Option<Plan>> {
        if node.is::<SmallTableExec>() {
            return Ok(Some(Arc::clone(node)));
        }
        if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
            return match leaf.original().downcast_ref::<CayenneScanExec>() {
                Some(scan) if self.is_small(scan) => {
                    Ok(SmallTableExec::replacing(scan)?.map(|table| Arc::new(table) as Plan))
                }
                _ => Ok(None),
            };
        }
        if !is_repeatable(node)? {
            return Ok(None);
        }
        let mut children = Vec::new();
        for child in node.children() {
            let Some(child) = self.replicated(child)? else { return Ok(None) };
            children.push(child);
        }
        if let Some(join) = node.downcast_ref::<HashJoinExec>() {
            // Without its dynamic filter, which no scan reads any more.
            let builder = join.builder().reset_state().with_new_children(children)?;
            return builder.recompute_properties().build_exec().map(Some);
        }
        if node.is::<CoalescePartitionsExec>() || node.is::<CooperativeExec>() {
            return Ok(children.pop());
        }
        with_children(node, children).map(Some)
    }

    fn is_small(&self, scan: &CayenneScanExec) -> bool {
        let source = scan.source();
        let Some(&rows) = source.statistics.num_rows.get_value() else { return false };
        let filtered = scan.predicates().iter().flat_map(collect_columns).map(|column| column.index());
        let read: BTreeSet<usize> = scan.projection().iter().copied().chain(filtered).collect();
        let fields = read.into_iter().filter_map(|column| source.schema.fields().get(column));
        let width: usize = fields.map(|field| estimated_width(field.data_type())).sum();
        let (max_rows, max_bytes) = match rows.saturating_mul(width) as u64 <= MAX_BYTES {
            true => (MAX_ROWS_IF_NARROW, MAX_BYTES_IF_NARROW),
            false => (MAX_ROWS, MAX_BYTES),
        };
        let Some(table) = self.state.tables.get(&source.table_id) else { return false };
        let stored = source.partitions.iter().map(|p| table.partitions.get(&p.scan.partition).map(|p| p.bytes));
        source.partitions.len() <= MAX_PARTITIONS
            && rows <= max_rows
            && stored.sum::<Option<u64>>().is_some_and(|bytes| bytes <= max_bytes)
    }
}

/// The plan with the streams of each broadcast merged by its producers, once, and not by each of its consumers.
pub(super) fn merge_streams(node: &Plan) -> Result<Plan> {
    let node = map_children(node, &merge_streams)?;
    if let Some(merge) = node.downcast_ref::<CoalescePartitionsExec>().filter(|_| node.fetch().is_none())
        && let Some(boundary) = merge.input().downcast_ref::<NetworkBroadcastExec>()
        && let Stage::Local(stage) = boundary.input_stage()
        && let Some(head) = stage.plan.downcast_ref::<BroadcastExec>()
        && head.input_partition_count() > 1
        && head.consumer_task_count() > 1
    {
        let merged: Plan = Arc::new(CoalescePartitionsExec::new(Arc::clone(head.input())));
        // A boundary takes its number of streams from a head with one consumer.
        let boundary =
            NetworkBroadcastExec::try_new(Arc::new(BroadcastExec::new(Arc::clone(&merged), 1)), stage.tasks)?;
        let mut stage = stage.clone();
        stage.plan = Arc::new(BroadcastExec::new(merged, head.consumer_task_count()));
        let boundary: Plan = boundary.with_input_stage(Stage::Local(stage))?;
        return Ok(boundary);
    }
    Ok(node)
}

/// What is broadcast to a join, and by which stage.
pub(super) fn broadcast_input(join: &Plan) -> Option<(&Plan, &Stage)> {
    if !(join.is::<HashJoinExec>() || join.is::<NestedLoopJoinExec>() || join.is::<CrossJoinExec>()) {
        return None;
    }
    let build = join.children().into_iter().next().filter(|build| build.fetch().is_none())?;
    let stage = build.downcast_ref::<CoalescePartitionsExec>()?.input().as_network_boundary()?.input_stage();
    Some((stage.local_plan()?.downcast_ref::<BroadcastExec>()?.input(), stage))
}

/// Whether an operator gives the same rows in every task, for work in proportion to its input and output.
fn is_repeatable(node: &Plan) -> Result<bool> {
    let equi_join = |join: &HashJoinExec| {
        *join.partition_mode() == PartitionMode::CollectLeft && join.filter().is_none() && !join.null_aware
    };
    let known = node.is::<ProjectionExec>()
        || node.is::<FilterExec>()
        || node.is::<BarrierExec>()
        || node.is::<CooperativeExec>()
        || node.is::<CoalescePartitionsExec>()
        || node.downcast_ref::<HashJoinExec>().is_some_and(equi_join);
    if !known || node.fetch().is_some() {
        return Ok(false);
    }
    let mut volatile = false;
    node.apply_expressions(&mut |expr| {
        volatile |= is_volatile(expr);
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(!volatile)
}
