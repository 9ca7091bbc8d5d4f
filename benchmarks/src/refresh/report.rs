//! What the refresh benchmark found, and how that compares with the aims.

use serde::Serialize;

use super::workload::Observed;
use crate::{
    findings::{measure, percentile},
    load::FileFormat,
    measure::{Better, Measure},
};

/// A whole run.
#[derive(Debug, Clone, Serialize)]
pub struct RefreshReport {
    pub scale: f64,
    /// Cores of the machine, which PostgreSQL and the cluster shared.
    pub cores: usize,
    pub executors: usize,
    pub copy: CopyTimes,
    pub stream: StreamFigures,
    /// The formats in which an append with nothing new read no data file.
    pub appends_without_reads: Vec<FileFormat>,
    /// The printed lines.
    pub measures: Vec<Measure>,
}

/// The time of each round's initial copies.
#[derive(Debug, Clone, Default, Serialize)]
pub struct CopyTimes {
    pub rows: u64,
    pub psql_seconds: Vec<f64>,
    pub full_seconds: Vec<f64>,
    pub changes_seconds: Vec<f64>,
}

impl CopyTimes {
    /// Rows per second at the median times.
    pub fn measures(&self) -> Vec<Measure> {
        let rate = |seconds: &[f64]| self.rows as f64 / percentile(seconds, 50);
        let against_psql = |name: &str, seconds: &[f64]| {
            let psql = ("psql COPY TO", rate(&self.psql_seconds));
            Measure { better: Better::Higher, ..measure(name, "rows/s", rate(seconds), psql, Some(0.8)) }
        };
        vec![
            against_psql("initial copy, full", &self.full_seconds),
            against_psql("initial copy, changes", &self.changes_seconds),
        ]
    }
}

/// How a dataset followed a workload.
#[derive(Debug, Clone, Serialize)]
pub struct StreamFigures {
    /// The changed rows per second that were asked for.
    pub rate: u32,
    pub changed_rows: u64,
    /// How long the source took to commit them.
    pub seconds: f64,
    pub markers: usize,
    pub lag_p50_ms: f64,
    pub lag_p99_ms: f64,
    pub lag_max_ms: f64,
    /// The median time of the query that looks for markers, which is part of each lag.
    pub query_p50_ms: f64,
    /// Empty without Linux's `/proc`.
    pub memory: Vec<NodeMemory>,
}

/// The resident memory of one node.
#[derive(Debug, Clone, Serialize)]
pub struct NodeMemory {
    pub name: String,
    /// The median of each quarter of the run.
    pub quarters_mib: [f64; 4],
}

impl StreamFigures {
    /// `nodes` names the processes that were observed.
    pub fn new(rate: u32, changed_rows: u64, seconds: f64, nodes: Vec<String>, observed: &Observed) -> Self {
        let sampled = nodes.into_iter().zip(&observed.resident_bytes).filter(|(_, samples)| !samples.is_empty());
        let memory = sampled.map(|(name, samples)| NodeMemory { name, quarters_mib: quarters_mib(samples) });
        Self {
            rate,
            changed_rows,
            seconds,
            markers: observed.lags_ms.len(),
            lag_p50_ms: percentile(&observed.lags_ms, 50),
            lag_p99_ms: percentile(&observed.lags_ms, 99),
            lag_max_ms: percentile(&observed.lags_ms, 100),
            query_p50_ms: percentile(&observed.queries_ms, 50),
            memory: memory.collect(),
        }
    }

    /// The rate, the lag, and the memory of the last quarter against the second.
    pub fn measures(&self) -> Vec<Measure> {
        let (achieved, asked) = (self.changed_rows as f64 / self.seconds, ("--rate", f64::from(self.rate)));
        let second = ("one second", 1000.0);
        let mut measures = vec![
            Measure { better: Better::Higher, ..measure("changes committed", "rows/s", achieved, asked, Some(0.95)) },
            measure("lag, p50", "ms", self.lag_p50_ms, second, None),
            measure("lag, p99", "ms", self.lag_p99_ms, second, Some(1.0)),
        ];
        let growth = |name: &str, nodes: &[NodeMemory], aim: Option<f64>| {
            let sum = |quarter: usize| nodes.iter().map(|node| node.quarters_mib[quarter]).sum::<f64>();
            measure(name, "MiB", sum(3), ("second quarter", sum(1)), aim)
        };
        if !self.memory.is_empty() {
            measures.push(growth("memory in the last quarter, all nodes", &self.memory, Some(1.1)));
        }
        let nodes =
            self.memory.iter().map(|node| growth(&format!("  {}", node.name), std::slice::from_ref(node), None));
        measures.extend(nodes);
        measures
    }
}

/// Of at least one sample. Quarters overlap if the samples do not divide by four.
fn quarters_mib(bytes: &[f64]) -> [f64; 4] {
    std::array::from_fn(|quarter| {
        let samples = &bytes[bytes.len() * quarter / 4..(bytes.len() * (quarter + 1)).div_ceil(4)];
        percentile(samples, 50) / 1_048_576.0
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdicts(measures: &[Measure]) -> Vec<(f64, Option<bool>)> {
        measures.iter().map(|measure| (measure.ratio(), measure.reached())).collect()
    }

    #[test]
    fn copies_are_compared_by_their_medians() {
        let times = CopyTimes {
            rows: 1000,
            psql_seconds: vec![9.0, 2.0, 1.0],
            full_seconds: vec![1.0; 3],
            changes_seconds: vec![4.0, 0.1, 5.0],
        };
        assert_eq!(verdicts(&times.measures()), [(2.0, Some(true)), (0.5, Some(false))]);
    }

    #[test]
    fn slow_markers_and_growing_memory_miss_their_aims() {
        let mib = |samples: &[f64]| samples.iter().map(|mib| mib * 1_048_576.0).collect::<Vec<f64>>();
        let observed = Observed {
            lags_ms: [vec![250.0; 98], vec![3000.0, 2000.0]].concat(),
            queries_ms: vec![5.0],
            resident_bytes: vec![mib(&[900.0, 100.0, 150.0, 200.0]), mib(&[100.0]), Vec::new()],
        };
        let figures = StreamFigures::new(5000, 50_000, 10.0, ["a", "b", "c"].map(str::to_owned).to_vec(), &observed);
        assert_eq!((figures.markers, figures.lag_max_ms), (100, 3000.0));
        assert_eq!(
            verdicts(&figures.measures()),
            [(1.0, Some(true)), (0.25, None), (2.0, Some(false)), (1.5, Some(false)), (2.0, None), (1.0, None)]
        );
    }
}
