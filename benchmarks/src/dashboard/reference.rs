//! DuckDB's answers, which judge Ancho's.

use std::collections::HashMap;

use anyhow::{Context, ensure};
use arrow::{datatypes::SchemaRef, record_batch::RecordBatch};

use crate::{
    compare::{RowSet, diff},
    runner::{DuckDbEngine, SqlEngine},
};

/// DuckDB with all tables loaded.
pub struct Reference {
    pub(super) duckdb: DuckDbEngine,
    /// By the query's text.
    answers: HashMap<String, (SchemaRef, RowSet)>,
}

impl Reference {
    pub fn new(duckdb: DuckDbEngine) -> Self {
        Self { duckdb, answers: HashMap::new() }
    }

    pub(super) async fn check(&mut self, sql: &str, found: &[RecordBatch]) -> anyhow::Result<()> {
        let (_, expected) = self.answer(sql).await?;
        same_rows(sql, expected, &RowSet::from_batches(found)?)
    }

    /// Checks tab-separated rows.
    pub(super) async fn check_text(&mut self, sql: &str, found: &str) -> anyhow::Result<()> {
        let (schema, expected) = self.answer(sql).await?;
        same_rows(sql, expected, &RowSet::from_tsv(found, schema)?)
    }

    async fn answer(&mut self, sql: &str) -> anyhow::Result<&(SchemaRef, RowSet)> {
        if !self.answers.contains_key(sql) {
            let batches = self.duckdb.run(sql).await.with_context(|| format!("run on DuckDB: {sql}"))?;
            let schema = batches.first().context("DuckDB gave no columns")?.schema();
            self.answers.insert(sql.to_owned(), (schema, RowSet::from_batches(&batches)?));
        }
        Ok(&self.answers[sql])
    }
}

/// Each query has one right order.
fn same_rows(sql: &str, expected: &RowSet, found: &RowSet) -> anyhow::Result<()> {
    diff(expected, found).with_context(|| format!("the answer differs from DuckDB's: {sql}"))?;
    let lines = |rows: &RowSet| rows.rows.iter().map(|row| RowSet::format_row(row)).collect::<Vec<_>>();
    ensure!(lines(expected) == lines(found), "the rows have another order than DuckDB's: {sql}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::datatypes::{DataType, Field, Schema};

    use super::*;

    #[test]
    fn another_value_or_order_is_wrong() {
        let schema = Arc::new(Schema::new(vec![Field::new("n", DataType::Decimal128(12, 2), true)]));
        let rows = |text: &str| RowSet::from_tsv(text, &schema).expect("rows");
        let verdicts = ["n\n1.50\n2", "n\n1.5\n2.01", "n\n2\n1.5", "n\n1.5"]
            .map(|found| same_rows("a query", &rows("n\n1.5\n2"), &rows(found)).is_ok());
        assert_eq!(verdicts, [true, false, false, false]);
    }
}
