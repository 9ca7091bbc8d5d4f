//! TPC-H queries whose answers are known from another engine, run round and round beside whatever is measured.
use ancho_benchmarks::{
    compare::{DiffOptions, RowSet, diff_with},
    runner::{FlightSqlEngine, SqlEngine},
    tpch::{QUERIES, Table},
};
use anyhow::{Context, anyhow};

use super::beside::beside;

/// A query and its answer.
pub(super) struct Known {
    sql: String,
    rows: RowSet,
    options: DiffOptions,
}

/// See the module.
pub(super) struct Load {
    pub(super) queries: Vec<Known>,
    /// Reads a column of every partition of every table.
    pub(super) everything: Known,
}

impl Known {
    async fn ask(judge: &mut dyn SqlEngine, sql: String, options: DiffOptions) -> anyhow::Result<Self> {
        Ok(Self { rows: RowSet::from_batches(&judge.run(&sql).await?)?, sql, options })
    }

    /// Fails if the query does, or gives other rows.
    pub(super) async fn check(&self, cluster: &mut FlightSqlEngine) -> anyhow::Result<()> {
        let rows = RowSet::from_batches(&cluster.run(&self.sql).await.with_context(|| format!("run {}", self.sql))?)?;
        diff_with(&self.rows, &rows, &self.options).map_err(|wrong| anyhow!("a wrong answer to {}: {wrong}", self.sql))
    }
}

impl Load {
    pub(super) async fn judged_by(judge: &mut dyn SqlEngine) -> anyhow::Result<Self> {
        let mut queries = Vec::new();
        for query in &QUERIES {
            queries.push(Known::ask(judge, query.sql.to_owned(), query.diff_options()).await?);
        }
        let sums =
            Table::ALL.map(|table| format!("SELECT CAST(sum({}) AS BIGINT) AS n FROM {table}", table.primary_key()[0]));
        Ok(Self { queries, everything: Known::ask(judge, sums.join(" UNION ALL "), DiffOptions::default()).await? })
    }

    /// Runs whole rounds [`beside`] `work`, and returns the times of the queries. A wrong answer is a failure.
    pub(super) async fn beside(
        &self,
        url: &str,
        work: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<Vec<f64>> {
        let query = async |sql: &mut FlightSqlEngine, number: usize| self.queries[number].check(sql).await;
        Ok(beside(url, self.queries.len(), query, work).await?.0)
    }
}
