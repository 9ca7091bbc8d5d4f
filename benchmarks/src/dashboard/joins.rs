//! Longer queries that run alone: on two clusters of different sizes, and beside DuckDB.

use super::{
    DashboardBench, Target,
    shapes::{JOINS, LARGE, LONG},
};
use crate::{
    clients::medians,
    runner::{DuckDbEngine, FlightSqlEngine, SqlEngine},
};

impl DashboardBench<'_> {
    /// The joins on a cluster with twice the executors and the same cores and memory, in turns with this one.
    ///
    /// # Errors
    /// A query fails or has a wrong answer.
    pub async fn joins(&mut self, doubled: &Target) -> anyhow::Result<()> {
        let mut clusters = [connect(doubled).await?, connect(&self.target).await?];
        let mut totals = [0.0; 3];
        for sql in JOINS {
            let [many, few, duckdb] = self.times_ms::<3>(sql, &mut clusters).await?;
            totals = [totals[0] + many, totals[1] + few, totals[2] + duckdb];
        }
        let [many, few] = [doubled, &self.target].map(|cluster| cluster.pids.len() - 1);
        let name = format!("joins on {many} executors, total");
        self.findings.cost(&name, "ms", totals[0], ("half the executors", totals[1]), Some(1.15));
        self.findings.cost(&format!("  on {few}"), "ms", totals[1], (DuckDbEngine::NAME, totals[2]), None);
        Ok(())
    }

    /// The queries that other sections run as neighbours, each alone.
    ///
    /// # Errors
    /// A query fails or has a wrong answer.
    pub async fn long_alone(&mut self) -> anyhow::Result<()> {
        let mut clusters = [connect(&self.target).await?];
        for (name, sql) in [("long join", LONG[0]), ("large grouping", LARGE[0]), ("large join", LARGE[1])] {
            let [ours, theirs] = self.times_ms::<2>(sql, &mut clusters).await?;
            self.findings.cost(&format!("{name} alone"), "ms", ours, (DuckDbEngine::NAME, theirs), None);
        }
        Ok(())
    }

    /// The median time on each cluster, and last on DuckDB. With three rounds, a slow first run does not decide it.
    async fn times_ms<const N: usize>(
        &mut self,
        sql: &str,
        clusters: &mut [FlightSqlEngine],
    ) -> anyhow::Result<[f64; N]> {
        let measure = async |side: usize| -> anyhow::Result<f64> {
            let result = match clusters.get_mut(side) {
                Some(cluster) => cluster.run_timed(sql).await?,
                None => self.reference.duckdb.run_timed(sql).await?,
            };
            self.reference.check(sql, &result.batches).await?;
            Ok(result.elapsed.as_secs_f64() * 1e3)
        };
        medians::<N>(measure).await
    }
}

async fn connect(cluster: &Target) -> anyhow::Result<FlightSqlEngine> {
    FlightSqlEngine::connect("ancho", &cluster.flight_url).await
}
