//! TPC-H queries whose answers are known from another engine, run round and round beside whatever is measured.
use std::cell::Cell;

use ancho_benchmarks::{
    compare::{DiffOptions, RowSet, diff_with},
    runner::{FlightSqlEngine, SqlEngine},
    tpch::{QUERIES, Table},
};
use anyhow::{Context, anyhow};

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

    /// Runs until `work` and a round are over, and says how many queries that were. The first that fails, or is wrong, ends both.
    pub(super) async fn beside(
        &self,
        url: &str,
        work: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<usize> {
        let (mut cluster, over) = (FlightSqlEngine::connect("ancho", url).await?, Cell::new(false));
        let querying = async {
            let mut count = 0;
            while !over.get() {
                for query in &self.queries {
                    query.check(&mut cluster).await?;
                }
                count += self.queries.len();
            }
            Ok(count)
        };
        Ok(tokio::try_join!(querying, async { work.await.map(|()| over.set(true)) })?.0)
    }
}
