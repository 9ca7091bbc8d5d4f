//! CPU times per cluster size, as text and as JSON.

use serde::Serialize;
use std::fmt;

/// All clusters of a run.
#[derive(Debug, Clone, Serialize)]
pub struct ScaleOutReport {
    pub scale: f64,
    /// Timed runs per query and cluster.
    pub repeat: usize,
    /// In the order in which they ran, each with the same queries.
    pub clusters: Vec<ClusterCpu>,
}

/// One cluster.
#[derive(Debug, Clone, Serialize)]
pub struct ClusterCpu {
    pub executors: usize,
    pub queries: Vec<QueryCpu>,
}

/// One query on one cluster.
#[derive(Debug, Clone, Serialize)]
pub struct QueryCpu {
    pub number: usize,
    /// Mean CPU seconds per run of each node, the scheduler first.
    pub node_seconds: Vec<f64>,
}

impl QueryCpu {
    fn seconds(&self) -> f64 {
        self.node_seconds.iter().sum()
    }
}

impl ClusterCpu {
    /// CPU seconds of all nodes for one run of every query.
    pub fn seconds(&self) -> f64 {
        self.queries.iter().map(QueryCpu::seconds).sum()
    }

    /// The same of each query's busiest node. It is found per query, since a query waits for its slowest node however
    /// evenly the whole suite is spread.
    pub fn busiest_seconds(&self) -> f64 {
        self.queries.iter().map(|query| query.node_seconds.iter().copied().fold(0.0, f64::max)).sum()
    }

    fn scheduler_seconds(&self) -> f64 {
        self.queries.iter().filter_map(|query| query.node_seconds.first()).sum()
    }

    fn share(&self, seconds: f64) -> String {
        let total = self.seconds();
        if total > 0.0 { format!("{:.0} %", 100.0 * seconds / total) } else { "-".to_owned() }
    }
}

impl ScaleOutReport {
    /// CPU time of the first cluster divided by that of the last; `None` when that was too short to measure.
    pub fn efficiency(&self) -> Option<f64> {
        let (first, last) = (self.clusters.first()?.seconds(), self.clusters.last()?.seconds());
        (last > 0.0).then_some(first / last)
    }

    /// The report as JSON, with [`ScaleOutReport::efficiency`].
    pub fn to_json(&self) -> anyhow::Result<String> {
        let mut json = serde_json::to_value(self)?;
        json["efficiency"] = serde_json::json!(self.efficiency());
        Ok(serde_json::to_string_pretty(&json)?)
    }

    fn row(&self, f: &mut fmt::Formatter<'_>, label: &str, cell: impl Fn(&ClusterCpu) -> String) -> fmt::Result {
        write!(f, "{label:<14}")?;
        for cluster in &self.clusters {
            write!(f, "{:>10}", cell(cluster))?;
        }
        writeln!(f)
    }
}

impl fmt::Display for ScaleOutReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Some(first), Some(last)) = (self.clusters.first(), self.clusters.last()) else { return Ok(()) };
        writeln!(f, "TPC-H at scale {}: CPU seconds of all nodes, mean of {} timed runs", self.scale, self.repeat)?;
        self.row(f, "executors", |cluster| cluster.executors.to_string())?;
        for (at, query) in first.queries.iter().enumerate() {
            self.row(f, &format!("Q{}", query.number), |cluster| {
                cluster.queries.get(at).map_or_else(|| "-".to_owned(), |query| format!("{:.3}", query.seconds()))
            })?;
        }
        self.row(f, "total", |cluster| format!("{:.3}", cluster.seconds()))?;
        self.row(f, "scheduler", |cluster| cluster.share(cluster.scheduler_seconds()))?;
        self.row(f, "busiest node", |cluster| cluster.share(cluster.busiest_seconds()))?;
        let efficiency = self.efficiency().map_or_else(|| "-".to_owned(), |ratio| format!("{ratio:.2}"));
        writeln!(f, "scale-out: CPU time on {} ÷ on {} executors: {efficiency}", first.executors, last.executors)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(queries: &[&[f64]]) -> ClusterCpu {
        let executors = queries[0].len() - 1;
        let queries = (1..).zip(queries).map(|(number, nodes)| QueryCpu { number, node_seconds: nodes.to_vec() });
        ClusterCpu { executors, queries: queries.collect() }
    }

    #[test]
    fn the_busiest_node_is_found_per_query() {
        let clusters = vec![cluster(&[&[1.0, 3.0], &[1.0, 3.0]]), cluster(&[&[1.0, 4.0, 0.0], &[1.0, 1.0, 3.0]])];
        let report = ScaleOutReport { scale: 1.0, repeat: 3, clusters };
        let text = report.to_string();
        let lines: Vec<String> = text.lines().map(|l| l.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(
            lines[1..],
            [
                "executors 1 2",
                "Q1 4.000 5.000",
                "Q2 4.000 5.000",
                "total 8.000 10.000",
                "scheduler 25 % 20 %",
                "busiest node 75 % 70 %",
                "scale-out: CPU time on 1 ÷ on 2 executors: 0.80",
            ]
        );
        assert!(report.to_json().expect("JSON").contains(r#""efficiency": 0.8"#));
    }
}
