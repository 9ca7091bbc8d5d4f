//! TPC-H queries whose answers are known from another engine, run round and round beside whatever is measured.
use ancho_benchmarks::{
    compare::{DiffOptions, RowSet, diff_with},
    runner::{FlightSqlEngine, SqlEngine},
    tpch::{QUERIES, Table},
};
use anyhow::{Context, anyhow};

use super::beside::beside;

/// Enough keys for each hash bucket to have some.
const FIRST_KEYS: u32 = 1000;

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

    /// Reads a few rows of every table, spread over its hash buckets.
    pub(super) async fn first_keys(judge: &mut dyn SqlEngine) -> anyhow::Result<Self> {
        Self::ask(judge, key_sums(Some(FIRST_KEYS)), DiffOptions::default()).await
    }

    /// Fails if the query does, or gives other rows.
    pub(super) async fn check(&self, cluster: &mut FlightSqlEngine) -> anyhow::Result<()> {
        let rows = RowSet::from_batches(&cluster.run(&self.sql).await.with_context(|| format!("run {}", self.sql))?)?;
        diff_with(&self.rows, &rows, &self.options).map_err(|wrong| anyhow!("a wrong answer to {}: {wrong}", self.sql))
    }
}

/// Adds up the first key column of each table, as far as `limit`.
fn key_sums(limit: Option<u32>) -> String {
    let sum = |table: Table| {
        let key = table.primary_key()[0];
        let filter = limit.map_or_else(String::new, |limit| format!(" WHERE {key} <= {limit}"));
        format!("SELECT CAST(sum({key}) AS BIGINT) AS n FROM {table}{filter}")
    };
    Table::ALL.map(sum).join(" UNION ALL ")
}

impl Load {
    pub(super) async fn judged_by(judge: &mut dyn SqlEngine) -> anyhow::Result<Self> {
        let mut queries = Vec::new();
        for query in &QUERIES {
            queries.push(Known::ask(judge, query.sql.to_owned(), query.diff_options()).await?);
        }
        let everything = Known::ask(judge, key_sums(None), DiffOptions::default()).await?;
        Ok(Self { queries, everything })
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
