//! The engine under test against one peer, over a whole run.

use super::report::{EngineResult, QueryReport, Report};
use serde::Serialize;
use std::fmt;

/// What the worst query is allowed for planning and round trips, which an embedded peer does not have.
const FIXED_COST_MS: f64 = 20.0;

/// Ratios of median times over the queries that both engines answered; above 1, the engine under test is slower.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Summary {
    /// The peer's name.
    pub peer: String,
    /// How many queries both answered.
    pub queries: usize,
    /// Numbers of the queries that one of the two failed or answered wrongly.
    pub left_out: Vec<usize>,
    /// Ratio of the sums.
    pub total: f64,
    /// Geometric mean of the queries' ratios.
    pub geometric_mean: f64,
    /// Number of the query with the largest ratio beyond the fixed cost.
    pub worst_query: usize,
    /// Its time less 20 ms, divided by the peer's; at least 0.
    pub worst_ratio: f64,
}

impl QueryReport {
    /// The median times of the engine under test and of the engine at position `peer`, if both answered.
    pub(super) fn medians(&self, peer: usize) -> Option<(f64, f64)> {
        let median = |result: &EngineResult| result.median_ms.filter(|ms| *ms > 0.0 && result.error.is_none());
        Some((median(self.subject()?)?, median(self.results.get(peer)?)?))
    }
}

impl Report {
    /// One summary for each peer that has an answered query in common with the engine under test.
    pub fn summaries(&self) -> Vec<Summary> {
        (1..self.engines.len()).filter_map(|peer| self.summary(peer)).collect()
    }

    pub(super) fn summary(&self, peer: usize) -> Option<Summary> {
        let (mut ours, mut theirs, mut logarithms) = (0.0, 0.0, 0.0);
        let (mut beyond, mut left_out) = (Vec::new(), Vec::new());
        for query in &self.queries {
            let Some((subject, other)) = query.medians(peer) else {
                left_out.push(query.number);
                continue;
            };
            ours += subject;
            theirs += other;
            logarithms += (subject / other).ln();
            beyond.push((query.number, (subject - FIXED_COST_MS) / other));
        }
        let &(worst_query, worst_ratio) = beyond.iter().max_by(|a, b| a.1.total_cmp(&b.1))?;
        Some(Summary {
            peer: self.engines.get(peer)?.clone(),
            queries: beyond.len(),
            left_out,
            total: ours / theirs,
            geometric_mean: f64::exp(logarithms / beyond.len() as f64),
            worst_query,
            worst_ratio: worst_ratio.max(0.0),
        })
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "÷ {}: total {:.2}, geometric mean {:.2}, worst beyond {FIXED_COST_MS} ms {:.2} (Q{})",
            self.peer, self.total, self.geometric_mean, self.worst_ratio, self.worst_query
        )?;
        if !self.left_out.is_empty() {
            write!(f, "; without {}", labels(&self.left_out))?;
        }
        Ok(())
    }
}

/// `Q3, Q7`
pub(super) fn labels(numbers: &[usize]) -> String {
    numbers.iter().map(|number| format!("Q{number}")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::runner::SuiteOptions;

    /// A run of `ancho`, `duckdb` and `clickhouse` with these times per query; `None` is a failure.
    pub(in crate::runner) fn report(times: &[[Option<f64>; 3]]) -> Report {
        let names = ["ancho", "duckdb", "clickhouse"];
        let mut report = Report::new(names.map(str::to_owned).into(), &SuiteOptions::new(1.0, 2), None);
        for (number, row) in (1..).zip(times) {
            let results = names.into_iter().zip(*row).map(|(name, ms)| {
                EngineResult::new(name, ms.into_iter().collect(), 1, ms.is_none().then(|| "failed".to_owned()))
            });
            let title = format!("query {number}");
            report.queries.push(QueryReport { number, title, passed: row[0].is_some(), results: results.collect() });
        }
        report
    }

    #[test]
    fn each_peer_is_compared_over_the_queries_that_both_answered() {
        let report = report(&[
            // The largest ratio, but all of it is fixed cost.
            [Some(16.0), Some(1.0), Some(4.0)],
            [Some(400.0), Some(100.0), None],
            [Some(100.0), Some(100.0), Some(400.0)],
            [None, Some(5.0), Some(5.0)],
        ]);
        let lines: Vec<String> = report.summaries().iter().map(Summary::to_string).collect();
        assert_eq!(
            lines,
            [
                "÷ duckdb: total 2.57, geometric mean 4.00, worst beyond 20 ms 3.80 (Q2); without Q4",
                "÷ clickhouse: total 0.29, geometric mean 1.00, worst beyond 20 ms 0.20 (Q3); without Q2, Q4",
            ]
        );
        assert!(report.to_text().ends_with(&format!("{}\ntpch: 3 passed, 1 failed\n", lines[1])));
    }

    #[test]
    fn a_peer_that_answered_nothing_has_no_summary() {
        let summaries = report(&[[Some(1.0), Some(1.0), None]]).summaries();
        assert_eq!(summaries.len(), 1);
        assert_eq!((summaries[0].peer.as_str(), summaries[0].worst_ratio), ("duckdb", 0.0));
    }
}
