//! A distributed plan that serves many runs.
//!
//! The template itself never runs. Stages on executors are only encoded here, so all runs share their nodes. The nodes
//! that run in the scheduler hold state, and each run gets its own. Its scans get the run's values and versions.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::ids::PartitionId;
use ancho_semantics::workarounds::barrier::BarrierExec;
use arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::{
    common::{ScalarValue, internal_datafusion_err},
    datasource::{memory::MemorySourceConfig, source::DataSourceExec},
    error::Result,
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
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
    change_scan::ChangeScan,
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
        let version = |read: ScanPartition| versions.get(&read.partition).copied().unwrap_or(read);
        self.copy(values, &version, &BTreeMap::new())
    }

    /// The same for a plan that may read a partition at two versions, or its change. `version` replaces each read, and
    /// changes begin at the versions in `since`.
    ///
    /// # Errors
    /// As [`Self::instantiate`].
    pub fn between(
        &self,
        since: &BTreeMap<PartitionId, u64>,
        version: &dyn Fn(ScanPartition) -> ScanPartition,
    ) -> Result<Plan> {
        self.copy(&[], version, since)
    }

    fn copy(
        &self,
        values: &[ScalarValue],
        version: &dyn Fn(ScanPartition) -> ScanPartition,
        since: &BTreeMap<PartitionId, u64>,
    ) -> Result<Plan> {
        let head = Run { query: Uuid::new_v4(), values, version, since }.copy(&self.head, true)?;
        Ok(Arc::new(DistributedExec::new(head).with_metrics_collection(true)))
    }
}

/// A plan that runs in the scheduler alone, and serves many runs with other rows in its only leaf.
#[derive(Debug)]
pub struct LocalTemplate(Plan);

impl LocalTemplate {
    /// `None` unless the plan reads one stream of rows in memory, and has no state that runs would share. The template
    /// keeps no rows, and `plan` may still run.
    #[must_use]
    pub fn of(plan: &Plan) -> Option<Self> {
        let mut node = plan;
        for _ in 0..MAX_DEPTH {
            match node.children()[..] {
                [input] if can_be_reset(node) && !node.is_network_boundary() => node = input,
                [] => {
                    let rows =
                        node.downcast_ref::<DataSourceExec>()?.data_source().downcast_ref::<MemorySourceConfig>();
                    let is_plain = node.output_partitioning().partition_count() == 1 && node.fetch().is_none();
                    let none = RecordBatch::new_empty(node.schema());
                    return rows.filter(|_| is_plain).and_then(|_| with_rows(plan, &none).ok()).map(Self);
                }
                _ => return None,
            }
        }
        None
    }

    /// The plan for one run, which takes its columns from `rows` by name.
    ///
    /// # Errors
    /// A column is missing or has another type.
    pub fn instantiate(&self, rows: &RecordBatch) -> Result<Plan> {
        with_rows(&self.0, rows)
    }
}

fn with_rows(node: &Plan, rows: &RecordBatch) -> Result<Plan> {
    if let Some(input) = node.children().pop() {
        return replace_children_if_necessary(Arc::clone(node), vec![with_rows(input, rows)?])?.reset_state();
    }
    let (schema, mut columns) = (node.schema(), Vec::new());
    for field in schema.fields() {
        columns.push(Arc::clone(rows.column(rows.schema_ref().index_of(field.name())?)));
    }
    let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
    let batch = RecordBatch::try_new_with_options(Arc::clone(&schema), columns, &options)?;
    Ok(MemorySourceConfig::try_new_exec(&[vec![batch]], schema, None)?)
}

struct Run<'a> {
    query: Uuid,
    values: &'a [ScalarValue],
    version: &'a dyn Fn(ScanPartition) -> ScanPartition,
    since: &'a BTreeMap<PartitionId, u64>,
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
        let mut bound = parameters::bind(scan, self.values)?;
        if let Some(changes) = scan.changes() {
            let since = changes.since.iter().map(|(id, then)| (*id, *self.since.get(id).unwrap_or(then))).collect();
            bound = Some(bound.unwrap_or_else(|| scan.clone()).with_changes(ChangeScan { since, ..changes.clone() }));
        }
        if scan.source().partitions.iter().all(|placed| (self.version)(placed.scan) == placed.scan) {
            return Ok(bound);
        }
        Ok(Some(bound.unwrap_or_else(|| scan.clone()).at_versions(self.version)))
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
