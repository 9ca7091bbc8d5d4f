//! Loads into a table with a primary key, beside an earlier release, and with a foreign key, beside the same without it.

use std::time::Instant;

use anyhow::ensure;

use super::bench::{ClusterShape, StorageBench};
use crate::{
    clients::{expect_integers, medians},
    runner::FlightSqlEngine,
};

const PRIMARY_KEY_AIM: f64 = 1.1;
const FOREIGN_KEY_AIM: f64 = 1.3;

struct Orders {
    rows: i64,
    customers: i64,
    layout: String,
}

impl Orders {
    /// The seconds of a load into a new table, whose column `customer` has this clause.
    async fn load(&self, ancho: &mut FlightSqlEngine, clause: &str) -> anyhow::Result<f64> {
        let Self { rows, customers, layout } = self;
        let columns = format!("k BIGINT PRIMARY KEY, customer BIGINT {clause}, amount BIGINT, note TEXT");
        ancho.update(&format!("CREATE TABLE orders ({columns}) {layout}")).await?;
        let load = format!(
            "INSERT INTO orders SELECT value, value * 7919 % {customers}, value % 1000, md5(CAST(value AS TEXT)) \
             FROM range({rows}) AS g(value)"
        );
        let started = Instant::now();
        ancho.update(&load).await?;
        let seconds = started.elapsed().as_secs_f64();
        expect_integers(ancho, "SELECT count(*) FROM orders", &[*rows]).await?;
        let orphan = ancho.update("INSERT INTO orders VALUES (-1, -1, 0, '')").await;
        ensure!(orphan.is_ok() == clause.is_empty(), "a row without a customer, with `{clause}`: {orphan:?}");
        ancho.update("DROP TABLE orders").await?;
        Ok(seconds)
    }
}

pub(super) async fn run(bench: &mut StorageBench) -> anyhow::Result<()> {
    let mut ancho = bench.cluster().await?.connect().await?;
    let (customers, layout) = (bench.rows(150_000), format!("PARTITION BY (bucket({}, k))", bench.options.buckets));
    ancho.update(&format!("CREATE TABLE customers (k BIGINT PRIMARY KEY) {layout}")).await?;
    ancho.update(&format!("INSERT INTO customers SELECT value FROM range({customers}) AS g(value)")).await?;
    let orders = Orders { rows: bench.rows(6_000_000), customers, layout };
    let clauses = ["REFERENCES customers", ""];
    let [checked, unchecked] = medians(async |side: usize| orders.load(&mut ancho, clauses[side]).await).await?;
    bench.findings.cost("a load with a foreign key", "s", checked, ("without it", unchecked), Some(FOREIGN_KEY_AIM));

    let Some(program) = bench.options.baseline.clone() else {
        bench.findings.note("without --baseline, the load with a primary key is compared with nothing".to_owned());
        return Ok(());
    };
    let baseline = bench.cluster_with(&ClusterShape { program: Some(program), ..ClusterShape::default() }).await?;
    let mut sides = [ancho, baseline.connect().await?];
    let [ours, theirs] = medians(async |side: usize| orders.load(&mut sides[side], "").await).await?;
    bench.findings.cost("a load with a primary key", "s", ours, ("the baseline", theirs), Some(PRIMARY_KEY_AIM));
    Ok(())
}
