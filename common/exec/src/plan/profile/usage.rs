//! What a query has used in all processes, from the reports of its tasks.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_core::compute::account::{Account, Usage};
use datafusion::physical_plan::metrics::{Count, Label, Metric, MetricValue, MetricsSet};
use serde::{Deserialize, Serialize};

/// The label that carries a report among the library's task metrics.
const LABEL: &str = "ancho_usage";

/// An account at one moment. All tasks of a query in a process report the same account.
#[derive(Debug, Serialize, Deserialize)]
struct AccountReport {
    serial: u64,
    cpu_micros: u64,
    waited_micros: u64,
    peak_memory: u64,
    spilled: u64,
}

pub(super) fn report(account: &Account) -> String {
    let Usage { cpu, waited, peak_memory, spilled } = account.usage();
    let (cpu_micros, waited_micros) = (cpu.as_micros() as u64, waited.as_micros() as u64);
    let report = AccountReport { serial: account.serial(), cpu_micros, waited_micros, peak_memory, spilled };
    serde_json::to_string(&report).unwrap_or_default()
}

/// The report in the form that the library sends to the scheduler.
pub(super) fn as_metric(account: &Account) -> Arc<Metric> {
    let value = MetricValue::Count { name: LABEL.into(), count: Count::new() };
    Arc::new(Metric::new_with_labels(value, None, vec![Label::new(LABEL, report(account))]))
}

pub(super) fn from_metrics(nodes: &[MetricsSet]) -> Option<&str> {
    let mut labels = nodes.iter().flat_map(|node| node.iter()).flat_map(|metric| metric.labels());
    labels.find(|label| label.name() == LABEL).map(Label::value)
}

/// The name of the report beside the summary of a running task.
pub(super) fn key(task: &str) -> String {
    format!("{task}/usage")
}

/// The usage of two processes, or of two attempts. Memory is limited for each process, so the peak is the higher one.
#[must_use]
pub fn combined(a: Usage, b: Usage) -> Usage {
    Usage {
        cpu: a.cpu + b.cpu,
        waited: a.waited + b.waited,
        peak_memory: a.peak_memory.max(b.peak_memory),
        spilled: a.spilled + b.spilled,
    }
}

/// The latest usage of each account, by its node and serial number.
#[derive(Debug, Default)]
pub(super) struct Reports(BTreeMap<(String, u64), Usage>);

impl Reports {
    /// Reports can overtake each other, but an account only grows.
    pub(super) fn note(&mut self, node: &str, report: &str) {
        let Ok(report) = serde_json::from_str::<AccountReport>(report) else { return };
        let known = self.0.entry((node.to_owned(), report.serial)).or_default();
        known.cpu = known.cpu.max(Duration::from_micros(report.cpu_micros));
        known.waited = known.waited.max(Duration::from_micros(report.waited_micros));
        known.peak_memory = known.peak_memory.max(report.peak_memory);
        known.spilled = known.spilled.max(report.spilled);
    }

    pub(super) fn total(&self) -> Usage {
        self.0.values().copied().fold(Usage::default(), combined)
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::compute::{account::Accounts, workload::Workload};

    use super::*;

    #[test]
    fn each_account_counts_once_however_many_tasks_report_it() {
        let (accounts, mut reports) = (Accounts::default(), Reports::default());
        let account = accounts.open("q", Workload::default());
        account.add_spill(1);
        let early = report(&account);
        account.add_spill(2);
        account.record_memory(50);
        let mut metrics = MetricsSet::new();
        metrics.push(as_metric(&account));
        let sent = [metrics];
        let late = from_metrics(&sent).unwrap();
        for (node, text) in [("a", late), ("a", early.as_str()), ("a", late), ("b", late)] {
            reports.note(node, text);
        }
        assert_eq!((reports.total().spilled, reports.total().peak_memory), (6, 50));

        // It closes between a subquery and its query.
        drop(account);
        let again = accounts.open("q", Workload::default());
        again.add_spill(1);
        reports.note("a", &report(&again));
        assert_eq!(reports.total().spilled, 7);
    }
}
