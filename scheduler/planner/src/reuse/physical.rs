//! The distributed plan of an earlier run, and all that it depends on besides its optimized logical plan.
use std::sync::Arc;

use ancho_control::state::Table;
use ancho_core::{ids::PartitionId, tree::PlanTree};
use ancho_exec::plan::{
    parameters,
    scan::ScanSource,
    template::{Template, Versions},
};
use datafusion::{
    common::{ScalarValue, tree_node::TreeNodeRecursion},
    datasource::source_as_provider,
    error::Result,
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan, TableScan},
    physical_plan::ExecutionPlan,
};
use datafusion_distributed::{DistributedGetterExt, WorkerResolver};
use metrics::counter;
use url::Url;

use super::{bind, commits};
use crate::{
    catalog::table::AnchoTable,
    distribute::{compute_group::ComputeGroup, guard, topology::Topology},
    optimizer::hints::{REUSE_PHYSICAL_PLANS, is_enabled},
    reads::ReadSet,
    statistics::Generations,
};

/// Estimated memory of a scan for each of its partitions, and for each column of its table.
const SCAN_ITEM_BYTES: usize = 320;

#[derive(Debug)]
pub(super) struct PhysicalPlan {
    template: Template,
    /// Also those whose scans were optimized away. Any change of a table, such as a commit, makes a new `Arc`.
    tables: Vec<Arc<Table>>,
    scans: Vec<Arc<ScanSource>>,
    /// Whether it may rely on the bounds of columns.
    uses_bounds: bool,
    /// The logical scans with parameters, and the partitions that their values left.
    pruned: Vec<(TableScan, Vec<PartitionId>)>,
    workers: Vec<Url>,
    statistics: Generations,
}

impl PhysicalPlan {
    /// `physical` was made from `logical`, which is optimized. `None` if it serves one run only.
    pub(super) fn of(
        session: &SessionState,
        logical: &LogicalPlan,
        physical: &Arc<dyn ExecutionPlan>,
        statistics: Generations,
    ) -> Option<Self> {
        let (_, workers) = cluster(session)?;
        let (tables, template) = (tables(logical)?, Template::of(physical)?);
        let pruned = pruned(logical, session)?;
        let (scans, uses_bounds) = (guard::scans(physical), commits::uses_bounds(physical));
        Some(Self { template, tables, scans, uses_bounds, pruned, workers, statistics })
    }

    /// A copy for the run that made it.
    pub(super) fn for_first_run(&self, values: &[ScalarValue]) -> Result<Arc<dyn ExecutionPlan>> {
        self.template.instantiate(values, &Versions::new())
    }

    /// A copy with these values and the session's versions of the tables, if it is valid for both.
    pub(super) fn for_run(
        &self,
        session: &SessionState,
        values: &[ScalarValue],
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let versions = self.versions_in(session).filter(|_| self.prunes_alike(session, values));
        let Some(versions) = versions else { return Ok(None) };
        counter!("ancho_scheduler_reused_physical_plans_total").increment(1);
        self.template.instantiate(values, &versions).map(Some)
    }

    pub(super) fn may_be_kept_in(session: &SessionState) -> bool {
        cluster(session).is_some()
    }

    /// Whether these values leave the partitions that it reads. Its tables must still have the same partitions.
    fn prunes_alike(&self, session: &SessionState, values: &[ScalarValue]) -> bool {
        self.pruned.iter().all(|(scan, then)| {
            let filters: Option<Vec<Expr>> = scan.filters.iter().map(|own| bind::filter(own, values).ok()).collect();
            filters.and_then(|filters| partitions(scan, &filters, session)).is_some_and(|now| now == *then)
        })
    }

    /// The versions that are new in the session. `None` unless it would read the same partitions on the same executors.
    fn versions_in(&self, session: &SessionState) -> Option<Versions> {
        let (topology, workers) = cluster(session)?;
        let tables = &topology.state.tables;
        let is_alike = |then: &Arc<Table>| {
            tables.get(&then.id).is_some_and(|now| Arc::ptr_eq(then, now) || commits::have_same_layout(then, now))
        };
        if workers != self.workers || !self.tables.iter().all(is_alike) || !self.statistics.are_current(session) {
            return None;
        }
        let (mut versions, group) = (Versions::new(), session.config().get_extension::<ComputeGroup>());
        for scan in &self.scans {
            let (then, now) =
                (self.tables.iter().find(|table| table.id == scan.table_id)?, tables.get(&scan.table_id)?);
            let fits = Arc::ptr_eq(then, now)
                || (commits::have_similar_size(scan, then, now)
                    && (!self.uses_bounds || commits::have_same_bounds(scan, then, now)));
            if !fits {
                return None;
            }
            let read: Vec<_> = scan.partitions.iter().filter_map(|p| now.partitions.get(&p.scan.partition)).collect();
            let placed = topology.place_among(now, &read, false, &self.tables, group.as_deref()).ok()?;
            versions.extend(commits::new_versions(&scan.partitions, &placed)?);
        }
        Some(versions)
    }

    pub(super) fn bytes(&self) -> usize {
        let items: usize = self.scans.iter().map(|scan| scan.partitions.len() + scan.schema.fields().len()).sum();
        self.template.bytes() + SCAN_ITEM_BYTES * items
    }
}

/// The session's topology and executors, unless it needs plans of its own: a transaction records its reads as it plans.
pub(super) fn cluster(session: &SessionState) -> Option<(Arc<Topology>, Vec<Url>)> {
    let config = session.config();
    let topology = config.get_extension::<Topology>()?;
    let is_ordinary = is_enabled(session, REUSE_PHYSICAL_PLANS)
        && config.get_extension::<ReadSet>().is_none()
        && topology.staged.is_empty()
        && topology.of_other_releases().is_empty();
    let workers = WorkerResolver::get_urls(config.get_distributed_worker_resolver().ok()?.as_ref()).ok()?;
    is_ordinary.then_some((topology, workers))
}

fn partitions(scan: &TableScan, filters: &[Expr], session: &SessionState) -> Option<Vec<PartitionId>> {
    let provider = source_as_provider(&scan.source).ok()?;
    provider.downcast_ref::<AnchoTable>()?.partitions(session, filters)
}

fn pruned(plan: &LogicalPlan, session: &SessionState) -> Option<Vec<(TableScan, Vec<PartitionId>)>> {
    let (mut found, mut open) = (Vec::new(), vec![plan]);
    while let Some(node) = open.pop() {
        if let LogicalPlan::TableScan(scan) = node
            && scan.filters.iter().any(parameters::occur_in)
        {
            found.push((scan.clone(), partitions(scan, &scan.filters, session)?));
        }
        open.extend(node.inputs());
    }
    Some(found)
}

/// The tables of a plan. `None` if its physical plan may hold rows, or a value of a volatile function.
fn tables(plan: &LogicalPlan) -> Option<Vec<Arc<Table>>> {
    let stop_if = |stops: bool| if stops { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue };
    let mut tables = Vec::new();
    let walk = plan.apply_plans(|node| {
        match node {
            LogicalPlan::TableScan(scan) => match source_as_provider(&scan.source)?.downcast_ref::<AnchoTable>() {
                Some(read) => tables.push(Arc::clone(read.table())),
                None => return Ok(TreeNodeRecursion::Stop),
            },
            LogicalPlan::RecursiveQuery(_) => return Ok(TreeNodeRecursion::Stop),
            _ => {}
        }
        node.apply_expressions(|expr: &Expr| Ok(stop_if(expr.is_volatile())))
    });
    matches!(walk, Ok(TreeNodeRecursion::Continue)).then_some(tables)
}
