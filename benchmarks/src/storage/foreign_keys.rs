//! Loads into a table with a foreign key, beside the same ones into a table without it.

use std::time::Instant;

use anyhow::ensure;

use super::bench::StorageBench;
use crate::clients::{expect_integers, medians};

const AIM: f64 = 1.3;

pub(super) async fn run(bench: &mut StorageBench) -> anyhow::Result<()> {
    let cluster = bench.cluster().await?;
    let mut ancho = cluster.connect().await?;
    let (rows, parents) = (bench.rows(6_000_000), bench.rows(150_000));
    let layout = format!("PARTITION BY (bucket({}, k))", bench.options.buckets);
    ancho.update(&format!("CREATE TABLE customers (k BIGINT PRIMARY KEY) {layout}")).await?;
    ancho.update(&format!("INSERT INTO customers SELECT value FROM range({parents}) AS g(value)")).await?;
    let load = format!(
        "INSERT INTO orders SELECT value, value * 7919 % {parents}, value % 1000, md5(CAST(value AS TEXT)) \
         FROM range({rows}) AS g(value)"
    );
    let [checked, unchecked] = medians(async |side: usize| {
        let key = ["REFERENCES customers", ""][side];
        let columns = format!("k BIGINT PRIMARY KEY, customer BIGINT {key}, amount BIGINT, note TEXT");
        ancho.update(&format!("CREATE TABLE orders ({columns}) {layout}")).await?;
        let started = Instant::now();
        ancho.update(&load).await?;
        let seconds = started.elapsed().as_secs_f64();
        expect_integers(&mut ancho, "SELECT count(*) FROM orders", &[rows]).await?;
        let orphan = ancho.update("INSERT INTO orders VALUES (-1, -1, 0, '')").await;
        ensure!(orphan.is_ok() == key.is_empty(), "a row without a customer, with `{key}`: {orphan:?}");
        ancho.update("DROP TABLE orders").await?;
        Ok(seconds)
    })
    .await?;
    bench.findings.cost("a load with a foreign key", "s", checked, ("without it", unchecked), Some(AIM));
    Ok(())
}
