//! The metrics of a query's scans, from `EXPLAIN ANALYZE`.

use anyhow::Context;
use arrow::{array::RecordBatch, util::display::array_value_to_string};

use crate::runner::{FlightSqlEngine, SqlEngine};

/// An executed plan.
pub(super) struct AnalyzedPlan(String);

impl AnalyzedPlan {
    /// Runs a query. `hint` is a comment for the optimizer, or empty.
    pub(super) async fn of(ancho: &mut FlightSqlEngine, hint: &str, sql: &str) -> anyhow::Result<Self> {
        let batches = ancho.run(&format!("{hint}EXPLAIN ANALYZE {sql}")).await.with_context(|| sql.to_owned())?;
        Ok(Self(texts(&batches)?.join("\n")))
    }

    /// The sum of a count over all scans, to three digits.
    pub(super) fn sum(&self, metric: &str) -> anyhow::Result<f64> {
        let mut total = 0.0;
        for line in self.0.lines().filter(|line| line.contains("DistributedLeafExec")) {
            let Some((_, rest)) = line.split_once(&format!(" {metric}=")) else { continue };
            let count = rest.split([',', ']']).next().unwrap_or_default();
            let (number, factor) = match count.split_once(' ') {
                Some((number, "K")) => (number, 1e3),
                Some((number, "M")) => (number, 1e6),
                Some((number, "B")) => (number, 1e9),
                _ => (count, 1.0),
            };
            total += factor * number.parse::<f64>().with_context(|| format!("{metric} in {line}"))?;
        }
        Ok(total)
    }

    pub(super) fn text(&self) -> &str {
        &self.0
    }
}

/// All values, row after row. NULL is the empty string.
pub(super) fn texts(batches: &[RecordBatch]) -> anyhow::Result<Vec<String>> {
    let mut values = Vec::new();
    for batch in batches {
        for row in 0..batch.num_rows() {
            for column in batch.columns() {
                values.push(array_value_to_string(column, row)?);
            }
        }
    }
    Ok(values)
}
