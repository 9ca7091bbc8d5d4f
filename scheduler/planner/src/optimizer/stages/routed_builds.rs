//! Replaces a broadcast by a shuffle to the buckets of the probe side, if that is bucketed on a key of the join.
//!
//! A build row can match only in the task that reads its bucket. The join stays as it is, with one hash table for all
//! streams of a task, and with its filters on the probe side's scans.
use std::sync::Arc;

use ancho_exec::plan::bucket_route::{BucketRoute, tokens};
use datafusion::{error::Result, physical_expr::PhysicalExpr, physical_plan::joins::HashJoinExec};
use datafusion_distributed::NetworkBoundaryExt;

use super::{Plan, broadcasts::broadcast_input, map_children, shuffles::to_buckets, with_children};
use crate::optimizer::{
    bucket_lineage::{bucketed_scan, key_column},
    bucket_owners::BucketOwners,
    cost::size::MIN_ROUTED_TASKS,
};

/// Rewrites a node of a stage of so many tasks, bottom-up. Routes name tasks, so their number must be final.
pub(super) fn rewrite(node: &Plan, tasks: usize) -> Result<Plan> {
    let below = match node.as_network_boundary() {
        Some(boundary) => boundary.input_stage().task_count(),
        // It numbers the tasks of each input anew.
        None if node.name() == "ChildrenIsolatorUnionExec" => 1,
        None => tasks,
    };
    let node = map_children(node, &|child| rewrite(child, below))?;
    if tasks >= MIN_ROUTED_TASKS
        && let Some(join) = node.downcast_ref::<HashJoinExec>().filter(|join| !join.null_aware)
        && let Some((build, stage)) = broadcast_input(&node)
        && let Some((key, route)) = route(join, tasks)
    {
        return with_children(&node, vec![to_buckets(build, stage, &[key], &route)?, Arc::clone(join.right())]);
    }
    Ok(node)
}

/// A key of the build side, and the task for each of its buckets.
fn route(join: &HashJoinExec, tasks: usize) -> Option<(Arc<dyn PhysicalExpr>, BucketRoute)> {
    join.on().iter().find_map(|(build, probe)| {
        // The key is computed twice, so it must not be volatile.
        key_column(build, join.left())?;
        let scan = bucketed_scan(join.right(), key_column(probe, join.right())?)?;
        let owners = BucketOwners::of(scan.source())?;
        // A stage that lost tasks no longer numbers them by these slots.
        let slots = scan.slots().filter(|slots| slots.len() == tasks)?;
        let route = BucketRoute {
            key: 0,
            hash_version: owners.hash_version,
            tasks: owners.tasks(slots)?,
            streams: 1,
            tokens: tokens(tasks)?,
        };
        Some((Arc::clone(build), route))
    })
}
