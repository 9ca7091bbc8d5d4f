//! The optimized and distributed plans of the queries that the refreshes of a view derive.
//!
//! Two refreshes with the same changed tables derive equal plans, whose scans differ only in their versions and held rows.
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use ancho_control::state::Table;
use ancho_core::{
    ids::{PartitionId, TableId},
    limits::watch::checkpoint,
    row_ids,
    tree::PlanTree,
};
use ancho_exec::plan::{
    host::ScanPartition,
    scan::{PlacedPartition, ScanSource},
    template::{LocalTemplate, Template},
};
use datafusion::{
    common::tree_node::Transformed,
    datasource::provider_as_source,
    error::Result,
    execution::SessionState,
    logical_expr::{LogicalPlan, TableScan},
    physical_plan::ExecutionPlan,
};
use metrics::counter;
use parking_lot::Mutex;
use url::Url;

use super::{basis::are_similar, commits, inspect::size, memo::Inputs, pages::Page, physical::cluster};
use crate::{
    catalog::{
        changes::{ChangedRows, WEIGHT},
        table::{may_be_infinite, scanned_table},
    },
    distribute::{guard, topology::Topology},
    optimizer::shared::table::SharedTable,
    scans::{for_each_scan, provider},
    statistics::Generations,
};

/// Beyond either, the plans that were used longest ago are dropped.
const MAX_BYTES: usize = 8 << 20;
const MAX_PLANS: usize = 32;
/// A distributed plan serves changes of up to so many times more or fewer rows, and these rows besides.
const DRIFT: (u64, u64) = (2, 64);

/// Those of one view, the last used first.
#[derive(Debug, Default)]
pub(crate) struct DerivedPlans(Mutex<VecDeque<Arc<Entry>>>);

#[derive(Debug)]
struct Entry {
    key: Key,
    optimized: LogicalPlan,
    logical_bytes: usize,
    physical: Mutex<Option<Arc<Physical>>>,
}

#[derive(Debug, PartialEq)]
struct Key {
    /// Scans are compared by name, so this tells what each one reads.
    sources: Vec<Source>,
    inputs: Inputs,
    /// Without held rows.
    plan: LogicalPlan,
}

/// Of the rows that a scan reads, the analysis and the logical rules see only whether they may have infinite times. The
/// analysis also sees distant times, which the basis of the view's query covers.
#[derive(Debug, PartialEq, Eq)]
enum Source {
    /// With the columns that may have them.
    Table(TableId, Vec<usize>),
    Changes(TableId),
    Held {
        has_infinite_times: bool,
    },
}

#[derive(Debug)]
enum Physical {
    /// With the number of rows that it was planned for.
    Local(LocalTemplate, u64),
    Distributed(Distributed),
}

#[derive(Debug)]
struct Distributed {
    template: Template,
    /// Of the derived plan, in its order.
    logical_scans: Vec<TableScan>,
    scans: Vec<Arc<ScanSource>>,
    uses_bounds: bool,
    workers: Vec<Url>,
    /// Those that each of its tables had.
    indexes: Vec<Vec<Vec<String>>>,
    statistics: Generations,
}

/// What a run reads in place of what a template does.
#[derive(Default)]
struct Reads {
    /// By partition and by its version in the template.
    versions: BTreeMap<(PartitionId, u64), ScanPartition>,
    since: BTreeMap<PartitionId, u64>,
}

/// One run of a derived plan.
pub(crate) struct Run<'a> {
    plans: &'a DerivedPlans,
    scans: Vec<TableScan>,
    /// Until it has an entry; `None` if it can get none.
    key: Option<Key>,
    entry: Option<Arc<Entry>>,
}

impl DerivedPlans {
    /// Looks for a plan among those of earlier runs.
    pub(crate) fn begin(&self, plan: &LogicalPlan, session: &SessionState) -> Result<Run<'_>> {
        let mut scans = Vec::new();
        for_each_scan(plan, |scan| scans.push(scan.clone()))?;
        let sources: Option<Vec<Source>> = scans.iter().map(source_of).collect();
        let inputs = Inputs::of(session, &[], Page::default().planned)?;
        let key = sources.zip(without_rows(plan)).map(|(sources, plan)| Key { sources, inputs, plan });
        let mut entries = self.0.lock();
        let entry = entries.iter().position(|entry| Some(&entry.key) == key.as_ref()).and_then(|at| entries.remove(at));
        if let Some(entry) = &entry {
            entries.push_front(Arc::clone(entry));
        }
        Ok(Run { plans: self, scans, key, entry })
    }

    /// An estimate of their memory.
    pub(crate) fn bytes(&self) -> usize {
        self.0.lock().iter().map(|entry| entry.bytes()).sum()
    }

    fn trim(&self) {
        let mut entries = self.0.lock();
        while entries.len() > MAX_PLANS || entries.iter().map(|entry| entry.bytes()).sum::<usize>() > MAX_BYTES {
            entries.pop_back();
        }
    }
}

impl Entry {
    fn bytes(&self) -> usize {
        match self.physical.lock().as_deref() {
            Some(Physical::Distributed(plan)) => self.logical_bytes + plan.template.bytes(),
            _ => self.logical_bytes,
        }
    }
}

impl Run<'_> {
    /// A copy of the last physical plan, if that is valid for this run.
    pub(crate) fn physical(&self, session: &SessionState) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let known = self.entry.as_ref().and_then(|entry| entry.physical.lock().clone());
        let plan = match known.as_deref() {
            Some(Physical::Local(template, then)) => match self.only_held().map(SharedTable::batches) {
                Some([rows]) if is_near(*then, rows.num_rows() as u64) => Some(template.instantiate(rows)?),
                _ => None,
            },
            Some(Physical::Distributed(plan)) => plan.for_run(&self.scans, session)?,
            None => None,
        };
        if plan.is_some() {
            counter!("ancho_scheduler_reused_plans_total").increment(1);
            counter!("ancho_scheduler_reused_physical_plans_total").increment(1);
        }
        Ok(plan)
    }

    /// What `optimize` gives, which is called unless an earlier run has done so.
    pub(crate) fn optimized<E>(&mut self, optimize: impl FnOnce() -> Result<LogicalPlan, E>) -> Result<LogicalPlan, E> {
        if let Some(plan) = self.entry.as_ref().and_then(|entry| self.rebound(&entry.optimized)) {
            counter!("ancho_scheduler_reused_plans_total").increment(1);
            return Ok(plan);
        }
        let plan = optimize()?;
        if self.entry.is_none() {
            self.entry = self.keep(&plan);
        }
        Ok(plan)
    }

    fn keep(&mut self, optimized: &LogicalPlan) -> Option<Arc<Entry>> {
        // A rule may have given a scan a source of its own.
        self.rebound(optimized)?;
        let (key, optimized) = (self.key.take()?, without_rows(optimized)?);
        let logical_bytes = size(&key.plan)? + size(&optimized)?;
        let entry = Arc::new(Entry { key, optimized, logical_bytes, physical: Mutex::default() });
        self.plans.0.lock().push_front(Arc::clone(&entry));
        self.plans.trim();
        Some(entry)
    }

    /// Keeps the physical plan if it can serve other runs, and returns the one for this run.
    pub(crate) fn keep_physical(
        self,
        session: &SessionState,
        statistics: Option<Generations>,
        physical: Arc<dyn ExecutionPlan>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        // Optional rules are skipped once the statement is cancelled or out of time.
        let Some(entry) = self.entry.as_ref().filter(|_| checkpoint().is_ok()) else { return Ok(physical) };
        if let Some(rows) = self.only_held() {
            let kept = LocalTemplate::of(&physical).map(|template| Physical::Local(template, rows.rows() as u64));
            *entry.physical.lock() = kept.map(Arc::new);
            return Ok(physical);
        }
        let kept = statistics.and_then(|statistics| Distributed::of(&self.scans, session, statistics, &physical));
        let Some(kept) = kept else { return Ok(physical) };
        let own = kept.template.between(&BTreeMap::new(), &|read| read)?;
        *entry.physical.lock() = Some(Arc::new(Physical::Distributed(kept)));
        self.plans.trim();
        Ok(own)
    }

    /// The held rows, if the plan reads nothing else.
    fn only_held(&self) -> Option<&SharedTable> {
        if let [scan] = self.scans.as_slice() { provider(scan) } else { None }
    }

    /// A plan with the sources of this run. `None` if it has a scan that the derived plan has not.
    fn rebound(&self, plan: &LogicalPlan) -> Option<LogicalPlan> {
        with_sources(plan, &|then| {
            let is_same = |now: &&TableScan| {
                now.table_name == then.table_name
                    && table_of(now).map(|table| table.id) == table_of(then).map(|table| table.id)
                    && now.source.schema() == then.source.schema()
            };
            self.scans.iter().find(is_same).map(|now| TableScan { source: Arc::clone(&now.source), ..then.clone() })
        })
    }
}

impl Distributed {
    fn of(
        logical_scans: &[TableScan],
        session: &SessionState,
        statistics: Generations,
        physical: &Arc<dyn ExecutionPlan>,
    ) -> Option<Self> {
        let (topology, workers) = cluster(session)?;
        Some(Self {
            indexes: indexes_of(logical_scans, &topology)?,
            template: Template::of(physical)?,
            logical_scans: logical_scans.to_vec(),
            scans: guard::scans(physical),
            uses_bounds: commits::uses_bounds(physical),
            workers,
            statistics,
        })
    }

    fn for_run(&self, scans: &[TableScan], session: &SessionState) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let Some(Reads { versions, since }) = self.reads(scans, session) else { return Ok(None) };
        let version = |read: ScanPartition| versions.get(&(read.partition, read.version)).copied().unwrap_or(read);
        self.template.between(&since, &version).map(Some)
    }

    /// `None` unless a plan of these scans would read the same partitions on the same executors.
    fn reads(&self, scans: &[TableScan], session: &SessionState) -> Option<Reads> {
        let (topology, workers) = cluster(session)?;
        if workers != self.workers
            || indexes_of(scans, &topology)? != self.indexes
            || !self.statistics.are_current(session)
        {
            return None;
        }
        let (mut reads, tables) = (Reads::default(), Vec::from_iter(scans.iter().filter_map(table_of).cloned()));
        for (then, now) in self.logical_scans.iter().zip(scans) {
            match provider::<ChangedRows>(then).zip(provider::<ChangedRows>(now)) {
                Some((then, now)) => reads.add_changes(then, now)?,
                None => self.add_table(&mut reads, (scanned_table(then)?, scanned_table(now)?), &topology, &tables)?,
            }
        }
        let mut all = self.scans.iter().flat_map(|scan| &scan.partitions);
        all.all(|placed| reads.versions.contains_key(&(placed.scan.partition, placed.scan.version))).then_some(reads)
    }

    /// Adds the reads of the scans that may be of one version of a table.
    fn add_table(
        &self,
        reads: &mut Reads,
        (then, now): (&Table, &Table),
        topology: &Topology,
        tables: &[Arc<Table>],
    ) -> Option<()> {
        if !(commits::have_same_layout(then, now) && are_similar(then, now)) {
            return None;
        }
        let is_read = |placed: &PlacedPartition| {
            then.partitions.get(&placed.scan.partition).is_some_and(|own| own.version == placed.scan.version)
        };
        for scan in self.scans.iter().filter(|scan| scan.table_id == then.id) {
            if scan.schema.column_with_name(WEIGHT).is_some() || !scan.partitions.iter().all(is_read) {
                continue;
            }
            if !commits::have_similar_size(scan, then, now)
                || (self.uses_bounds && !commits::have_same_bounds(scan, then, now))
            {
                return None;
            }
            let read = Vec::from_iter(scan.partitions.iter().filter_map(|own| now.partitions.get(&own.scan.partition)));
            let placed = topology.place_among(now, &read, row_ids::are_in(&scan.schema), tables, None).ok()?;
            reads.add(&scan.partitions, &placed)?;
        }
        Some(())
    }
}

impl Reads {
    /// `None` if they differ in more than their commits, or if one read of the template stands for two now.
    fn add(&mut self, then: &[PlacedPartition], now: &[PlacedPartition]) -> Option<()> {
        commits::new_versions(then, now)?;
        let mut pairs = then.iter().zip(now).map(|(then, now)| ((then.scan.partition, then.scan.version), now.scan));
        pairs.all(|(then, now)| *self.versions.entry(then).or_insert(now) == now).then_some(())
    }

    fn add_changes(&mut self, then: &ChangedRows, now: &ChangedRows) -> Option<()> {
        if !(is_near(then.rows(), now.rows()) && commits::have_same_layout(then.table(), now.table())) {
            return None;
        }
        self.since.extend(now.changed().iter().map(|(placed, before)| (placed.scan.partition, *before)));
        let placed = |rows: &ChangedRows| Vec::from_iter(rows.changed().iter().map(|(placed, _)| placed.clone()));
        self.add(&placed(then), &placed(now))
    }
}

fn is_near(then: u64, now: u64) -> bool {
    then.max(now) <= DRIFT.0 * then.min(now) + DRIFT.1
}

fn table_of(scan: &TableScan) -> Option<&Arc<Table>> {
    scanned_table(scan).or_else(|| provider::<ChangedRows>(scan).map(ChangedRows::table))
}

fn source_of(scan: &TableScan) -> Option<Source> {
    if let Some(rows) = provider::<SharedTable>(scan) {
        return Some(Source::Held { has_infinite_times: rows.has_infinite_times() });
    }
    let Some(table) = scanned_table(scan) else { return table_of(scan).map(|table| Source::Changes(table.id)) };
    let columns = table.schema.0.fields().iter().map(|field| field.data_type()).enumerate();
    let times = columns.filter(|(_, own)| own.is_temporal() || own.is_nested()).map(|(column, _)| column);
    Some(Source::Table(table.id, times.filter(|column| may_be_infinite(table, *column)).collect()))
}

/// The indexes of each scan's table. `None` if one reads held rows, whose values a distributed plan may depend on.
fn indexes_of(scans: &[TableScan], topology: &Topology) -> Option<Vec<Vec<Vec<String>>>> {
    scans.iter().map(|scan| table_of(scan).map(|table| topology.state.indexes_of(table))).collect()
}

fn without_rows(plan: &LogicalPlan) -> Option<LogicalPlan> {
    with_sources(plan, &|scan| {
        let source = match provider::<SharedTable>(scan) {
            Some(_) => provider_as_source(Arc::new(SharedTable::unfilled(scan.source.schema(), 0))),
            None => Arc::clone(&scan.source),
        };
        Some(TableScan { source, ..scan.clone() })
    })
}

/// The plan with each scan replaced; `None` if one has no replacement.
fn with_sources(plan: &LogicalPlan, replace: &dyn Fn(&TableScan) -> Option<TableScan>) -> Option<LogicalPlan> {
    let mut is_complete = true;
    let replaced = plan.clone().transform_plans_down(|node| {
        let LogicalPlan::TableScan(scan) = &node else { return Ok(Transformed::no(node)) };
        let scan = replace(scan);
        is_complete &= scan.is_some();
        Ok(scan.map_or(Transformed::no(node), |scan| Transformed::yes(LogicalPlan::TableScan(scan))))
    });
    replaced.ok().filter(|_| is_complete).map(|replaced| replaced.data)
}
