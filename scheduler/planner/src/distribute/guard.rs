//! Refuses a distributed plan that would not read each partition exactly once, on its owner.
//!
//! The distribution library does not check its plans; a leaf in the wrong place would give a short answer. The guard
//! checks the finished plan: a plan that reads tables is distributed; no scan is in the coordinator's own stage; every
//! scan is split into as many variants as its stage has tasks; the scans of one stage agree on their executors; the
//! variants together read each partition once, also of a snapshot; nothing below relies on an order across a shuffle or on range
//! partitioning; no rows between stages are of a type that the library announces as another one; a small table, which every task
//! reads in full, is on the build side of a join; a shuffle to buckets sends each to the task that reads it. The scans of a
//! compute group's query run on its members, and no others on a member of any group.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{error::Error, ids::PartitionId};
use ancho_exec::plan::{
    bucket_route::BucketRoute,
    scan::{CayenneScanExec, ScanSource},
    split_scan::as_leaf,
    stable_scan::small_table::SmallTableExec,
};
use arrow::datatypes::DataType;
use datafusion::{
    physical_expr::Partitioning,
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode},
        repartition::RepartitionExec,
    },
    prelude::SessionConfig,
};
use datafusion_distributed::{DistributedExec, DistributedLeafExec, NetworkBoundaryExt, NetworkShuffleExec};

use super::{compute_group::ComputeGroup, topology::Topology};
use crate::refusal::{PlanError, PlanResult, Replan};

/// Checks a plan before it runs.
///
/// # Errors
/// `Internal`, with what is unsafe.
pub fn check(plan: &Arc<dyn ExecutionPlan>) -> PlanResult<()> {
    check_small_tables(plan)?;
    let Some(distributed) = plan.downcast_ref::<DistributedExec>() else {
        return walk(plan, None);
    };
    for child in distributed.children() {
        walk(child, None)?;
    }
    Ok(())
}

/// As [`check`], and that the plan keeps to the compute group of its session, or to none.
pub(crate) fn check_in(plan: &Arc<dyn ExecutionPlan>, config: &SessionConfig) -> PlanResult<()> {
    check(plan)?;
    let Some(topology) = config.get_extension::<Topology>() else { return Ok(()) };
    let group = config.get_extension::<ComputeGroup>();
    if let Some(group) = &group
        && plan.is::<DistributedExec>()
        && group.members(&topology.state).is_empty()
    {
        return Err(group.has_no_member().into());
    }
    let executors = topology.state.executors.values();
    let groups: BTreeMap<&str, &str> = executors.filter_map(|e| Some((e.id.0.as_str(), e.group()?))).collect();
    if groups.is_empty() {
        return Ok(());
    }
    let wanted = group.as_ref().map(|group| group.name.as_str());
    for scan in scans(plan) {
        for placed in &scan.partitions {
            if groups.get(placed.owner.executor.as_str()).copied() != wanted {
                return Err(unsafe_plan(&format!("table {} would be read in another compute group", scan.table)));
            }
        }
    }
    Ok(())
}

/// What the scans of a plan read, in no particular order.
#[must_use]
pub fn scans(plan: &Arc<dyn ExecutionPlan>) -> Vec<Arc<ScanSource>> {
    let mut found = Vec::new();
    let mut open: Vec<Arc<dyn ExecutionPlan>> = vec![Arc::clone(plan)];
    while let Some(node) = open.pop() {
        let stage = node.as_network_boundary().and_then(|b| b.input_stage().local_plan().cloned());
        if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
            found.extend(leaf.original().downcast_ref::<CayenneScanExec>().map(|s| Arc::clone(s.source())));
        } else if let Some(table) = node.downcast_ref::<SmallTableExec>() {
            found.extend(table.original().map(|scan| Arc::clone(scan.source())));
        } else if let Some(stage) = stage {
            open.push(stage);
        } else {
            open.extend(node.children().into_iter().cloned());
        }
    }
    found
}

/// `tasks` is the task count of the stage, `None` in the coordinator's own.
fn walk(node: &Arc<dyn ExecutionPlan>, tasks: Option<usize>) -> PlanResult<()> {
    if let Some(boundary) = node.as_network_boundary() {
        let stage = boundary.input_stage();
        let plan = stage.local_plan().ok_or_else(|| unsafe_plan("a stage has no plan"))?;
        if let Some(field) = plan.schema().fields().iter().find(|field| holds_large_lists(field.data_type())) {
            let text = format!(
                "column {} is of type {}, which cannot be sent between nodes; cast it to a List",
                field.name(),
                field.data_type()
            );
            return Err(Error::unsupported(text).into());
        }
        check_routes(plan, stage.task_count())?;
        return walk(plan, Some(stage.task_count()));
    }
    if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
        if let Some(scan) = as_leaf(leaf.original()) {
            return scan.check(leaf.variants(), tasks).map_err(|why| unsafe_plan(&why));
        }
        return match leaf.original().downcast_ref::<CayenneScanExec>() {
            Some(scan) => check_leaf(leaf, scan, tasks),
            None => Ok(()),
        };
    }
    if let Some(scan) = as_leaf(node) {
        return scan.check(std::slice::from_ref(node), tasks).map_err(|why| unsafe_plan(&why));
    }
    if let Some(scan) = node.downcast_ref::<CayenneScanExec>() {
        return Err(unsafe_plan(&format!("the scan of table {} is not spread over its owners", scan.source().table)));
    }
    if matches!(node.output_partitioning(), Partitioning::Range(_)) {
        return Err(unsafe_plan("it relies on range partitioning"));
    }
    if let Some(repartition) = node.downcast_ref::<RepartitionExec>()
        && repartition.preserve_order()
    {
        return Err(PlanError::refused(Replan::InOnePiece, "it relies on the order of rows across a shuffle"));
    }
    node.children().into_iter().try_for_each(|child| walk(child, tasks))
}

fn check_routes(stage: &Arc<dyn ExecutionPlan>, tasks: usize) -> PlanResult<()> {
    let (mut open, mut leaves, mut routes) = (vec![stage], Vec::new(), Vec::new());
    while let Some(node) = open.pop() {
        leaves.extend(node.downcast_ref::<DistributedLeafExec>());
        if !node.is_network_boundary() {
            open.extend(node.children());
        } else if node.is::<NetworkShuffleExec>()
            && let Partitioning::Hash(keys, streams) = node.output_partitioning()
        {
            routes.extend(keys.iter().filter_map(BucketRoute::of).map(|route| (route, *streams)));
        }
    }
    let is_valid = |(route, streams): &(BucketRoute, usize)| {
        (route.streams as usize, route.tokens.len()) == (*streams, tasks * streams)
            && leaves.iter().any(|leaf| follows(route, leaf) == Some(true))
    };
    if routes.iter().all(is_valid) { Ok(()) } else { Err(unsafe_plan("a shuffle misses the readers of its buckets")) }
}

/// Whether the route sends each bucket of the leaf to the executor that reads it.
fn follows(route: &BucketRoute, leaf: &DistributedLeafExec) -> Option<bool> {
    let source = leaf.original().downcast_ref::<CayenneScanExec>()?.source();
    let nests = (source.layout.as_ref()?.buckets as usize).is_multiple_of(route.tasks.len());
    source.partitions.iter().try_fold(nests, |all, partition| {
        let task = route.tasks[partition.bucket? as usize % route.tasks.len()];
        let slot = leaf.variants().get(task as usize)?.downcast_ref::<CayenneScanExec>()?.variant_slot()?;
        Some(all && *slot == partition.owner)
    })
}

fn holds_large_lists(data_type: &DataType) -> bool {
    match data_type {
        DataType::LargeList(_) | DataType::LargeListView(_) => true,
        DataType::List(item) | DataType::FixedSizeList(item, _) => holds_large_lists(item.data_type()),
        DataType::Struct(fields) => fields.iter().any(|field| holds_large_lists(field.data_type())),
        DataType::Dictionary(_, values) => holds_large_lists(values),
        _ => false,
    }
}

fn check_leaf(leaf: &DistributedLeafExec, scan: &CayenneScanExec, tasks: Option<usize>) -> PlanResult<()> {
    let table = &scan.source().table;
    let Some(tasks) = tasks else {
        return Err(unsafe_plan(&format!("the scan of table {table} is in the coordinator's own stage")));
    };
    if leaf.variants().len() != tasks {
        return Err(unsafe_plan(&format!(
            "the scan of table {table} has {} parts for {tasks} tasks",
            leaf.variants().len()
        )));
    }
    let mut read: BTreeMap<PartitionId, usize> = BTreeMap::new();
    for variant in leaf.variants() {
        let parts = variant.downcast_ref::<CayenneScanExec>().and_then(CayenneScanExec::encode_parts);
        let parts = parts.ok_or_else(|| unsafe_plan(&format!("a part of the scan of table {table} has no owner")))?;
        for partition in parts.partitions {
            *read.entry(partition.partition).or_default() += 1;
        }
    }
    let wanted = &scan.source().partitions;
    if read.len() != wanted.len() || wanted.iter().any(|p| read.get(&p.scan.partition) != Some(&1)) {
        return Err(unsafe_plan(&format!("table {table} would not be read exactly once")));
    }
    Ok(())
}

/// Anywhere but in a build side that each task collects, the rows of a small table would count once for each task.
fn check_small_tables(plan: &Arc<dyn ExecutionPlan>) -> PlanResult<()> {
    let mut open = vec![(plan, false)];
    while let Some((node, in_build_side)) = open.pop() {
        if let Some(table) = node.downcast_ref::<SmallTableExec>().filter(|_| !in_build_side) {
            return Err(unsafe_plan(&format!("table {} would be read once by each task", table.table())));
        }
        let collects = node.is::<NestedLoopJoinExec>()
            || node.is::<CrossJoinExec>()
            || node.downcast_ref::<HashJoinExec>().is_some_and(|j| *j.partition_mode() == PartitionMode::CollectLeft);
        let inherited = in_build_side && !node.is_network_boundary();
        let children = node.children().into_iter().enumerate();
        open.extend(children.map(|(index, child)| (child, inherited || (collects && index == 0))));
    }
    Ok(())
}

fn unsafe_plan(why: &str) -> PlanError {
    Error::internal(format!("the plan of this statement is unsafe to run and was refused: {why}")).into()
}
