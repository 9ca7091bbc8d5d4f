//! What a scrub that never rests costs queries, at its default rate.
//!
//! The cluster without a scrub is measured first, since a scrub in the other one would slow it too.

use anyhow::ensure;

use super::bench::{ClusterShape, StorageBench};
use crate::{
    clients::{Clients, expect_integers, medians},
    runner::FlightSqlEngine,
};

const CLIENTS: usize = 4;

pub(super) async fn run(bench: &mut StorageBench) -> anyhow::Result<()> {
    let (without, _) = scans(bench, "--no-scrub").await?;
    let (with, mut ancho) = scans(bench, "--scrub-interval=1ms").await?;
    let idle = "SELECT count(*) FROM system.scrubs WHERE state = 'disabled' OR started_at IS NULL";
    expect_integers(&mut ancho, idle, &[0]).await?;
    expect_integers(&mut ancho, "SELECT count(*) FROM system.scrub_findings", &[0]).await?;
    bench.findings.rate("scans during a scrub", with, ("no scrub", without), None);
    Ok(())
}

/// Scans per second in a new cluster whose executors have a flag, and a connection to it.
async fn scans(bench: &mut StorageBench, flag: &str) -> anyhow::Result<(f64, FlightSqlEngine)> {
    let shape = ClusterShape { executor_flags: vec![flag.to_owned()], ..ClusterShape::default() };
    let cluster = bench.cluster_with(&shape).await?;
    let mut ancho = cluster.connect().await?;
    let (rows, buckets, duration) = (bench.rows(2_000_000), bench.options.buckets, bench.options.duration / 3);
    ancho.update(&format!("CREATE TABLE t (k BIGINT, s TEXT) PARTITION BY (bucket({buckets}, k))")).await?;
    let fill = format!("INSERT INTO t SELECT value, md5(CAST(value AS TEXT)) FROM range(0, {rows})");
    ensure!(ancho.update(&fill).await? == rows, "not all rows were inserted");
    let clients = Clients::new(&cluster.url);
    let [rate] = medians(async |_: usize| {
        let scan = async move |ancho: &mut FlightSqlEngine, _: usize, _: i64| {
            expect_integers(ancho, "SELECT sum(k) FROM t WHERE length(s) = 32", &[rows * (rows - 1) / 2]).await
        };
        Ok(clients.run(CLIENTS, duration, scan).await?.rate())
    })
    .await?;
    Ok((rate, ancho))
}
