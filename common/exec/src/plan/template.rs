//! A distributed plan that serves many runs.
//!
//! The template itself never runs. Stages on executors are only encoded here, so all runs share their nodes. The nodes
//! that run in the scheduler hold state, and each run gets its own. Its scans get the run's values and versions.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::ids::PartitionId;
use ancho_semantics::workarounds::barrier::BarrierExec;
use datafusion::{
    common::{ScalarValue, internal_datafusion_err},
    error::Result,
    physical_plan::{
        ExecutionPlan,
        aggregates::AggregateExec,
        coalesce_partitions::CoalescePartitionsExec,
        coop::CooperativeExec,
        execution_plan::replace_children_if_necessary,
        filter::FilterExec,
        joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec},
        limit::{GlobalLimitExec, LocalLimitExec},
        projection::ProjectionExec,
        repartition::RepartitionExec,
        sorts::{sort::SortExec, sort_preserving_merge::SortPreservingMergeExec},
        union::{InterleaveExec, UnionExec},
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};
use datafusion_distributed::{BroadcastExec, DistributedExec, DistributedLeafExec, NetworkBoundaryExt, Stage};
use uuid::Uuid;

use super::{
    exchange::{ReceiveExec, SendExec},
    group_top_n::GroupTopNExec,
    host::ScanPartition,
    join_filters::JoinKeysExec,
    pace::PacedExec,
    parameters,
    scan::CayenneScanExec,
    stable_scan::small_table::SmallTableExec,
};

type Plan = Arc<dyn ExecutionPlan>;

/// What a run reads of the partitions that have another version than in the template.
pub type Versions = BTreeMap<PartitionId, ScanPartition>;

/// Most levels of a template, which is copied by recursion.
const MAX_DEPTH: usize = 200;
/// Estimated memory of a node, and of each of its columns.
const NODE_BYTES: usize = 768;
const COLUMN_BYTES: usize = 192;

/// See the module.
#[derive(Debug)]
pub struct Template {
    /// The input of the plan's `DistributedExec`.
    head: Plan,
    bytes: usize,
}

impl Template {
    /// `None` if the plan is not distributed, or may have state that runs would share. Otherwise `plan` must never run.
    #[must_use]
    pub fn of(plan: &Plan) -> Option<Self> {
        let head = plan.children().pop().filter(|_| plan.is::<DistributedExec>())?;
        let (mut open, mut bytes) = (vec![(head, true, 1)], 0);
        while let Some((node, is_local, depth)) = open.pop() {
            if depth > MAX_DEPTH || (is_local && !can_be_reset(node)) {
                return None;
            }
            bytes += NODE_BYTES + COLUMN_BYTES * node.schema().fields().len();
            let is_local = node.as_network_boundary().map_or(is_local, |edge| may_run_here(edge.input_stage()));
            open.extend(node.children().into_iter().map(|child| (child, is_local, depth + 1)));
        }
        Some(Self { head: Arc::clone(head), bytes })
    }

    /// An estimate of its memory, without the lists of partitions.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The plan for one run, under a new query ID, with these values for the [`parameters`] of its scans.
    ///
    /// # Errors
    /// A node cannot be rebuilt, such as a small table at a version without a write ID.
    pub fn instantiate(&self, values: &[ScalarValue], versions: &Versions) -> Result<Plan> {
        let head = Run { query: Uuid::new_v4(), values, versions }.copy(&self.head, true)?;
        Ok(Arc::new(DistributedExec::new(head).with_metrics_collection(true)))
    }
}

struct Run<'a> {
    query: Uuid,
    values: &'a [ScalarValue],
    versions: &'a Versions,
}

impl Run<'_> {
    fn copy(&self, node: &Plan, is_local: bool) -> Result<Plan> {
        if let Some(boundary) = node.as_network_boundary()
            && let Stage::Local(stage) = boundary.input_stage()
        {
            let mut stage = stage.clone();
            stage.plan = self.copy(&stage.plan, may_run_here(boundary.input_stage()))?;
            stage.query_id = self.query;
            let boundary: Plan = boundary.with_input_stage(Stage::Local(stage))?;
            return Ok(boundary);
        }
        let children =
            node.children().into_iter().map(|child| self.copy(child, is_local)).collect::<Result<Vec<_>>>()?;
        if children.is_empty() {
            return self.leaf(node);
        }
        let node = replace_children_if_necessary(Arc::clone(node), children)?;
        if is_local { node.reset_state() } else { Ok(node) }
    }

    /// The same leaf if nothing in it changes.
    fn leaf(&self, leaf: &Plan) -> Result<Plan> {
        if let Some(tasks) = leaf.downcast_ref::<DistributedLeafExec>() {
            let original = self.leaf(tasks.original())?;
            if !Arc::ptr_eq(&original, tasks.original()) {
                let variants = tasks.variants().iter().map(|variant| self.leaf(variant)).collect::<Result<Vec<_>>>()?;
                return Ok(Arc::new(DistributedLeafExec::try_new(original, variants)?));
            }
        } else if let Some(scan) = leaf.downcast_ref::<CayenneScanExec>() {
            if let Some(scan) = self.scan(scan)? {
                return Ok(Arc::new(scan));
            }
        } else if let Some(scan) = leaf.downcast_ref::<SmallTableExec>().and_then(SmallTableExec::original)
            && let Some(scan) = self.scan(scan)?
        {
            let table = SmallTableExec::replacing(&scan)?
                .ok_or_else(|| internal_datafusion_err!("table {} cannot be cached", scan.source().table))?;
            return Ok(Arc::new(table));
        }
        Ok(Arc::clone(leaf))
    }

    /// `None` if it stays as it is.
    fn scan(&self, scan: &CayenneScanExec) -> Result<Option<CayenneScanExec>> {
        let bound = parameters::bind(scan, self.values)?;
        if !scan.source().partitions.iter().any(|placed| self.versions.contains_key(&placed.scan.partition)) {
            return Ok(bound);
        }
        let version = |read: ScanPartition| self.versions.get(&read.partition).copied().unwrap_or(read);
        Ok(Some(bound.unwrap_or_else(|| scan.clone()).at_versions(&version)))
    }
}

/// A stage goes to executors if it has several tasks or scans a table.
pub(super) fn may_run_here(stage: &Stage) -> bool {
    if stage.task_count() > 1 {
        return false;
    }
    let mut open = Vec::from_iter(stage.local_plan());
    while let Some(node) = open.pop() {
        if node.downcast_ref::<DistributedLeafExec>().is_some_and(|leaf| leaf.original().is::<CayenneScanExec>()) {
            return false;
        }
        if !node.is_network_boundary() {
            open.extend(node.children());
        }
    }
    true
}

/// Whether `reset_state` leaves nothing that a run changes. Sorts and joins let go of their dynamic filters, which then
/// pass every row; an aggregate would keep its own.
fn can_be_reset(node: &Plan) -> bool {
    node.is_network_boundary()
        || (node.is::<AggregateExec>() && node.dynamic_expressions_produced().is_empty())
        || node.is::<PacedExec>()
        || node.is::<ProjectionExec>()
        || node.is::<FilterExec>()
        || node.is::<BarrierExec>()
        || node.is::<CooperativeExec>()
        || node.is::<CoalescePartitionsExec>()
        || node.is::<RepartitionExec>()
        || node.is::<BroadcastExec>()
        || node.is::<SendExec>()
        || node.is::<ReceiveExec>()
        || node.is::<SortExec>()
        || node.is::<SortPreservingMergeExec>()
        || node.is::<GlobalLimitExec>()
        || node.is::<LocalLimitExec>()
        || node.is::<GroupTopNExec>()
        || node.is::<WindowAggExec>()
        || node.is::<BoundedWindowAggExec>()
        || node.is::<HashJoinExec>()
        || node.is::<JoinKeysExec>()
        || node.is::<NestedLoopJoinExec>()
        || node.is::<CrossJoinExec>()
        || node.is::<UnionExec>()
        || node.is::<InterleaveExec>()
}
