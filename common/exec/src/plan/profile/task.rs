//! The summary of one task's metrics. It is small, so that every task can send it at its end and on request.
use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Weak},
};

use ancho_core::{
    compute::account::Account,
    node_calls::{NodeCalls, decode, encode},
};
use datafusion::physical_plan::{
    ExecutionPlan,
    coop::CooperativeExec,
    metrics::{Count, Label, Metric, MetricValue, MetricsSet},
};
use datafusion_distributed::{DistributedExec, NetworkBoundaryExt};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{memory::TaskMemory, usage};
use crate::plan::{pace::PacedExec, scan::CayenneScanExec, stable_scan::small_table::SmallTableExec};

/// The call that takes names of tasks and returns their summaries so far.
pub(super) const TASKS_CALL: &str = "TaskSummaries";
/// The label that carries a summary among the library's task metrics.
const LABEL: &str = "ancho_summary";
/// Most operators that a summary lists.
const MAX_OPERATORS: usize = 64;

/// What an operator did.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Operator {
    /// As in `EXPLAIN`.
    pub name: String,
    /// The table that it scans.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// Its depth in the stage's tree; the root has 0.
    pub depth: usize,
    /// The rows that it returned, if it counts them.
    pub rows: Option<u64>,
    /// The time that it computed, if it measures that.
    pub compute_ms: Option<f64>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Summary {
    pub(super) rows: Option<u64>,
    /// Stored rows that its scans have read or skipped.
    pub(super) scanned: u64,
    /// In pre-order.
    pub(super) operators: Vec<Operator>,
    /// `None` from an older release.
    #[serde(default)]
    pub(super) bytes: Option<TaskBytes>,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct TaskBytes {
    pub(super) peak_memory: Option<u64>,
    /// From data files.
    pub(super) read: u64,
    /// From other nodes.
    pub(super) received: u64,
    pub(super) spilled: u64,
}

impl TaskBytes {
    fn add(&mut self, metrics: &MetricsSet) {
        for value in metrics.iter().map(|metric| metric.value()) {
            match value.name() {
                "bytes_read" | "bytes_scanned" => self.read += value.as_usize() as u64,
                "bytes_transferred" => self.received += value.as_usize() as u64,
                "spilled_bytes" => self.spilled += value.as_usize() as u64,
                _ => {}
            }
        }
    }
}

impl Summary {
    /// Of the stage that begins at `plan`, as JSON. It is only parsed if somebody asks for it.
    pub(super) fn of(plan: &Arc<dyn ExecutionPlan>) -> String {
        Self::measured(plan, None)
    }

    pub(super) fn measured(plan: &Arc<dyn ExecutionPlan>, peak_memory: Option<u64>) -> String {
        let bytes = Some(TaskBytes { peak_memory, ..TaskBytes::default() });
        let rows = plan.metrics().and_then(|metrics| metrics.output_rows());
        let mut summary = Self { rows: rows.map(|rows| rows as u64), bytes, ..Self::default() };
        let mut open = vec![(plan, 0)];
        while let Some((node, depth)) = open.pop() {
            let is_hidden = node.is::<PacedExec>() || node.is::<CooperativeExec>() || node.is::<DistributedExec>();
            if !is_hidden {
                summary.add(node, depth);
            }
            if !node.is_network_boundary() {
                open.extend(node.children().into_iter().rev().map(|child| (child, depth + usize::from(!is_hidden))));
            }
        }
        serde_json::to_string(&summary).unwrap_or_default()
    }

    pub(super) fn compute_ms(&self) -> f64 {
        self.operators.iter().filter_map(|operator| operator.compute_ms).fold(0.0, |a, b| a + b)
    }

    fn add(&mut self, node: &Arc<dyn ExecutionPlan>, depth: usize) {
        let metrics = node.metrics().unwrap_or_default();
        self.bytes.get_or_insert_default().add(&metrics);
        let rows = metrics.output_rows().map(|rows| rows as u64);
        let scan = node.downcast_ref::<CayenneScanExec>();
        self.scanned += scan.map_or(0, |scan| scanned(scan, rows.unwrap_or(0)));
        if self.operators.len() < MAX_OPERATORS {
            let small = node.downcast_ref::<SmallTableExec>().map(SmallTableExec::table);
            self.operators.push(Operator {
                name: node.name().to_owned(),
                table: scan.map(|scan| scan.source().table.as_str()).or(small).map(str::to_owned),
                depth,
                rows,
                compute_ms: metrics.elapsed_compute().map(|nanos| (nanos / 1000) as f64 / 1e3),
            });
        }
    }
}

/// The rows that were returned, or that the storage engine has counted. Once every stream has ended, all rows.
fn scanned(scan: &CayenneScanExec, returned: u64) -> u64 {
    let (engine, ended) = scan.progress();
    let mut leaves = Vec::new();
    let mut open = Vec::from_iter(engine.as_ref());
    while let Some(node) = open.pop() {
        let children = node.children();
        if children.is_empty() {
            leaves.extend(node.metrics());
        }
        open.extend(children);
    }
    let count = |name: &str| -> u64 {
        leaves.iter().filter_map(|leaf| leaf.sum_by_name(name)).map(|sum| sum.as_usize() as u64).sum()
    };
    let total = count("rows_total").saturating_sub(count("rows_deleted"));
    let counted = (count("rows_pruned") + count("rows_scanned")).min(total);
    returned.max(if ended >= scan.streams() { total } else { counted })
}

/// The summary of a task in the form that the library sends to the scheduler.
pub(in crate::plan) fn as_metrics(plan: &Arc<dyn ExecutionPlan>, peak_memory: Option<u64>) -> MetricsSet {
    let value = MetricValue::Count { name: LABEL.into(), count: Count::new() };
    let mut metrics = MetricsSet::new();
    metrics.push(Arc::new(Metric::new_with_labels(
        value,
        None,
        vec![Label::new(LABEL, Summary::measured(plan, peak_memory))],
    )));
    metrics
}

/// The inverse of [`as_metrics`].
pub(super) fn from_metrics(nodes: &[MetricsSet]) -> Option<String> {
    let mut labels = nodes.iter().flat_map(|node| node.iter()).flat_map(|metric| metric.labels());
    labels.find(|label| label.name() == LABEL).map(|label| label.value().to_owned())
}

/// The tasks that run in this process for a scheduler, by name. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct LiveTasks(Arc<Mutex<HashMap<String, (Weak<dyn ExecutionPlan>, Weak<TaskMemory>, Weak<Account>)>>>);

/// Keeps a task in [`LiveTasks`].
#[derive(Debug)]
pub(in crate::plan) struct LiveTask {
    name: String,
    all: LiveTasks,
}

impl LiveTasks {
    pub(super) fn add(
        &self,
        name: &str,
        plan: &Arc<dyn ExecutionPlan>,
        memory: &Arc<TaskMemory>,
        account: Option<&Arc<Account>>,
    ) -> LiveTask {
        let account = account.map(Arc::downgrade).unwrap_or_default();
        self.0.lock().insert(name.to_owned(), (Arc::downgrade(plan), Arc::downgrade(memory), account));
        LiveTask { name: name.to_owned(), all: self.clone() }
    }

    /// Lets schedulers ask how far the tasks are.
    pub fn serve(&self, calls: &NodeCalls) {
        let tasks = self.clone();
        calls.serve(TASKS_CALL, move |body| {
            let answer = decode::<Vec<String>>(&body).and_then(|names| encode(&tasks.summaries(names)));
            Box::pin(std::future::ready(answer))
        });
    }

    fn summaries(&self, names: Vec<String>) -> BTreeMap<String, String> {
        let summary = |name: String| {
            let (plan, memory, account) = self.0.lock().get(&name)?.clone();
            let report = account.upgrade().map(|account| (usage::key(&name), usage::report(&account)));
            let summary = Summary::measured(&plan.upgrade()?, memory.upgrade()?.peak_bytes());
            Some(report.into_iter().chain([(name, summary)]))
        };
        names.into_iter().filter_map(summary).flatten().collect()
    }
}

impl Drop for LiveTask {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.name);
    }
}
