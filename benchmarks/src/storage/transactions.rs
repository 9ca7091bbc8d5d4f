//! Serializable transactions on disjoint keys, beside the same ones under snapshot isolation.
//!
//! Each transaction reads a row by key and writes its value plus one. A conflict fails the section.

use anyhow::{Context, ensure};
use arrow::{array::AsArray, datatypes::Int64Type};

use super::bench::StorageBench;
use crate::{
    clients::{Clients, expect_integers, medians},
    runner::FlightSqlEngine,
};

const CLIENTS: usize = 8;
const LEVELS: [&str; 2] = ["serializable", "snapshot"];
const AIM: f64 = 0.8;

pub(super) async fn run(bench: &mut StorageBench) -> anyhow::Result<()> {
    let cluster = bench.cluster().await?;
    let mut ancho = cluster.connect().await?;
    let (rows, duration) = (bench.rows(1_000_000), bench.options.duration / 2);
    for (table, buckets, name) in [
        ("spread", bench.options.buckets, "transactions on disjoint keys"),
        ("together", 1, "transactions on disjoint keys of one partition"),
    ] {
        ancho
            .update(&format!(
                "CREATE TABLE {table} (k BIGINT PRIMARY KEY, v BIGINT) PARTITION BY (bucket({buckets}, k))"
            ))
            .await?;
        ancho
            .update(&format!("INSERT INTO {table} SELECT value, 0 FROM generate_series(0, {}) AS g(value)", rows - 1))
            .await?;
        let (clients, mut committed) = (Clients::new(&cluster.url), 0);
        let [serializable, snapshot] = medians(async |side: usize| {
            let clients = clients.with_setup(&format!("SET default_transaction_isolation = '{}'", LEVELS[side]));
            let step = async move |ancho: &mut FlightSqlEngine, client: usize, number: i64| {
                increment(ancho, table, key(client, number, rows)).await
            };
            let timings = clients.run(CLIENTS, duration, step).await?;
            committed += timings.count();
            Ok(timings.rate())
        })
        .await?;
        expect_integers(&mut ancho, &format!("SELECT count(*), sum(v) FROM {table}"), &[rows, committed]).await?;
        bench.findings.rate(name, serializable, ("snapshot isolation", snapshot), Some(AIM));
    }
    Ok(())
}

/// Scattered over the table, and among the keys that only this client writes.
fn key(client: usize, number: i64, rows: i64) -> i64 {
    let clients = CLIENTS as i64;
    (number * 7919) % (rows / clients) * clients + client as i64
}

async fn increment(ancho: &mut FlightSqlEngine, table: &str, key: i64) -> anyhow::Result<()> {
    let mut transaction = ancho.begin().await?;
    let read = transaction.query(&format!("SELECT v FROM {table} WHERE k = {key}")).await?;
    let value =
        read.iter().find_map(|batch| batch.column(0).as_primitive_opt::<Int64Type>()?.values().first().copied());
    let value = value.with_context(|| format!("table {table} has no key {key}"))?;
    let changed = transaction.update(&format!("UPDATE {table} SET v = {} WHERE k = {key}", value + 1)).await?;
    ensure!(changed == 1, "an update of key {key} changed {changed} rows");
    transaction.commit().await
}
