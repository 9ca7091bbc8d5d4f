//! A `GROUP BY` from a maintained aggregate, beside the same query as a scan, with updates between the queries.
//!
//! Both sides read one table, and each query follows its own updates at once. Every answer is checked against a model.

use anyhow::{Context, ensure};
use arrow::{array::AsArray, datatypes::Int64Type};

use super::bench::StorageBench;
use crate::{
    findings::percentile,
    runner::{FlightSqlEngine, SqlEngine},
};

const GROUPS: i64 = 100;
const UPDATES: i64 = 100;
/// Of each side.
const QUERIES: usize = 9;
const QUERY: &str = "SELECT g, count(*), sum(v) FROM sales GROUP BY g";
const HINTS: [&str; 2] = ["", "/*+ disable_rules(ancho_maintained_aggregates) */ "];
const AIM: f64 = 0.1;

/// The table, and what it must hold.
struct Sales {
    ancho: FlightSqlEngine,
    rows: i64,
    /// The count and sum of each group.
    totals: Vec<[i64; 2]>,
    updated: i64,
}

pub(super) async fn run(bench: &mut StorageBench) -> anyhow::Result<()> {
    let cluster = bench.cluster().await?;
    let mut sales = Sales::load(cluster.connect().await?, bench.rows(10_000_000), bench.options.buckets).await?;
    let first = sales.query(HINTS[0]).await?;
    sales.query(HINTS[1]).await?;
    bench.findings.note(format!("the first query, which builds the maintained aggregate, took {first:.1} ms"));
    // Updates by single statements leave time for upkeep. After one scattered update, the query does most of that work.
    for (name, per_statement, aim) in
        [("GROUP BY after 100 updates", 1, Some(AIM)), ("GROUP BY after one update of 100 rows", UPDATES, None)]
    {
        let rounds = if bench.options.scale < 0.01 { 1 } else { QUERIES };
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..rounds {
            for (hint, times) in HINTS.iter().zip(&mut times) {
                for _ in 0..UPDATES / per_statement {
                    sales.update(per_statement).await?;
                }
                times.push(sales.query(hint).await?);
            }
        }
        let [maintained, scanned] = times.map(|times| percentile(&times, 50));
        bench.findings.cost(name, "ms", maintained, ("scan", scanned), aim);
    }
    Ok(())
}

impl Sales {
    async fn load(mut ancho: FlightSqlEngine, rows: i64, buckets: u32) -> anyhow::Result<Self> {
        let create = format!(
            "CREATE TABLE sales (k BIGINT PRIMARY KEY, g BIGINT, v BIGINT) \
             WITH (maintained_aggregates = 'count(*), sum(v) GROUP BY g') PARTITION BY (bucket({buckets}, k))"
        );
        ancho.update(&create).await?;
        let fill = format!(
            "INSERT INTO sales SELECT value, value % {GROUPS}, value * 7919 % 100003 FROM range({rows}) s(value)"
        );
        ancho.update(&fill).await?;
        let mut totals = vec![[0, 0]; GROUPS as usize];
        for key in 0..rows {
            let [count, sum] = &mut totals[(key % GROUPS) as usize];
            *count += 1;
            *sum += key * 7919 % 100_003;
        }
        Ok(Self { ancho, rows, totals, updated: 0 })
    }

    /// Adds 1 to so many rows, scattered over the table.
    async fn update(&mut self, rows: i64) -> anyhow::Result<()> {
        let mut keys: Vec<i64> = (self.updated..self.updated + rows).map(|n| n * 2_654_435_761 % self.rows).collect();
        self.updated += rows;
        keys.sort_unstable();
        keys.dedup();
        keys.iter().for_each(|key| self.totals[(key % GROUPS) as usize][1] += 1);
        let list = keys.iter().map(i64::to_string).collect::<Vec<_>>().join(", ");
        self.ancho.update(&format!("UPDATE sales SET v = v + 1 WHERE k IN ({list})")).await?;
        Ok(())
    }

    /// Returns the milliseconds that it took.
    async fn query(&mut self, hint: &str) -> anyhow::Result<f64> {
        let result = self.ancho.run_timed(&format!("{hint}{QUERY}")).await?;
        let mut found = Vec::new();
        for batch in &result.batches {
            let column = |at: usize| batch.column(at).as_primitive_opt::<Int64Type>().context("a column is no BIGINT");
            let (groups, counts, sums) = (column(0)?, column(1)?, column(2)?);
            found.extend((0..batch.num_rows()).map(|row| (groups.value(row), [counts.value(row), sums.value(row)])));
        }
        found.sort_unstable();
        let expected = (0..GROUPS).zip(self.totals.iter().copied());
        ensure!(found.iter().copied().eq(expected), "{hint}{QUERY} gives {found:?}, not {:?}", self.totals);
        Ok(result.elapsed.as_secs_f64() * 1e3)
    }
}
