//! How each query's time grows with the rows, beside the n log n of a sort.

use super::measurement::ADDED_MS;
use super::report::{EngineResult, Report};
use super::summary::labels;
use serde::Serialize;
use std::fmt;

/// The same queries at two scales.
#[derive(Debug, Serialize)]
pub struct Growth {
    smaller: Report,
    /// The factor by which a sort of the largest table grows.
    sort: f64,
    queries: Vec<QueryGrowth>,
    /// The queries that grew by more than that and by more than their result, or failed only at the larger scale.
    faster_than_a_sort: Vec<usize>,
}

#[derive(Debug, Serialize)]
struct QueryGrowth {
    number: usize,
    /// The factor of the result's rows.
    rows: f64,
    /// For each engine, the factor of the median with [`ADDED_MS`]; `None` after a failure.
    times: Vec<Option<f64>>,
}

impl Growth {
    /// `rows` are those of the largest table in the `smaller` run.
    pub fn new(smaller: Report, larger: &Report, rows: u64) -> Self {
        let (factor, rows) = (larger.scale / smaller.scale, rows.max(2) as f64);
        let sort = factor * (factor * rows).log(rows);
        let time = |result: &EngineResult| result.median_ms.filter(|_| result.error.is_none()).map(|ms| ms + ADDED_MS);
        let (mut queries, mut faster_than_a_sort) = (Vec::new(), Vec::new());
        for (small, large) in smaller.queries.iter().zip(&larger.queries) {
            let pairs = small.results.iter().zip(&large.results);
            let times: Vec<Option<f64>> = pairs.map(|(small, large)| Some(time(large)? / time(small)?)).collect();
            let [few, many] = [small, large].map(|query| query.subject().map_or(1, |result| result.rows.max(1)));
            let rows = many as f64 / few as f64;
            if small.passed && times.first().copied().flatten().is_none_or(|time| time > sort.max(rows)) {
                faster_than_a_sort.push(small.number);
            }
            queries.push(QueryGrowth { number: small.number, rows, times });
        }
        Self { smaller, sort, queries, faster_than_a_sort }
    }
}

impl fmt::Display for Growth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "growth from scale {}, with {ADDED_MS} ms added to both times", self.smaller.scale)?;
        write!(f, "{:<5}{:>8}", "query", "rows")?;
        self.smaller.engines.iter().try_for_each(|engine| write!(f, "{engine:>20}"))?;
        for query in &self.queries {
            write!(f, "\nQ{:<4}{:>8.1}", query.number, query.rows)?;
            for time in &query.times {
                write!(f, "{:>20}", time.map_or("-".to_owned(), |factor| format!("{factor:.1}")))?;
            }
        }
        let faster = labels(&self.faster_than_a_sort);
        writeln!(
            f,
            "\ngrowing faster than a sort ({:.1}): {}",
            self.sort,
            if faster.is_empty() { "none" } else { &faster }
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::summary::tests::report;

    #[test]
    fn a_query_may_grow_like_a_sort_or_like_its_result() {
        let smaller = report(&[[Some(90.0), None, None]; 4]);
        let mut larger = report(&[Some(1180.0), Some(1200.0), Some(5000.0), None].map(|ms| [ms, None, None]));
        larger.scale = 10.0;
        larger.queries[2].results[0].rows = 100;
        let text = Growth::new(smaller, &larger, 100_000).to_string();
        assert!(text.ends_with("growing faster than a sort (12.0): Q2, Q4\n"), "{text}");
    }
}
