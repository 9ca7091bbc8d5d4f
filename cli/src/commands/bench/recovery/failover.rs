//! What clients notice when a node fails and returns.
use std::time::Duration;

use ancho_benchmarks::{outln, runner::FlightSqlEngine};
use anyhow::Context;
use tokio::time::sleep;

use super::{
    bulk::{Bulk, COLUMNS, TABLE},
    clients::{expect_each_once, longest_waits},
    cluster::{EXECUTORS, Fault, Replicated},
};

const TARGET: Duration = Duration::from_millis(2500);
const CALM: Duration = Duration::from_secs(2);
/// Longer than a lease, so that its expiry is covered too.
const OUTAGE: Duration = Duration::from_secs(12);
const RESUMED: &str = "ancho_scheduler_resumed_statements_total";

pub(super) async fn measure_waits(cluster: &Replicated) -> anyhow::Result<()> {
    outln!("{:<24}{:>9}{:>9}{:>9}   target", "longest wait in seconds", "insert", "scan", "look-up");
    let calm = async {
        sleep(CALM).await;
        Ok(())
    };
    print_waits("no fault", longest_waits(cluster, calm).await?);
    for (name, fault, executor) in [
        ("executor killed", Fault::Kill, Some(EXECUTORS[0])),
        ("executor frozen", Fault::Freeze, Some(EXECUTORS[1])),
        ("executor cut off", Fault::CutOff, Some(EXECUTORS[2])),
        ("leader killed", Fault::Kill, None),
        ("leader frozen", Fault::Freeze, None),
    ] {
        if let (Fault::CutOff, Err(error)) = (fault, &cluster.network) {
            outln!("{name:<24}skipped without network namespaces: {error:#}");
            continue;
        }
        let node = executor.unwrap_or(cluster.leader().await?.0);
        let outage = async {
            sleep(CALM).await;
            cluster.inject(fault, node)?;
            sleep(OUTAGE).await;
            cluster.heal(fault, node).await
        };
        print_waits(name, longest_waits(cluster, outage).await.context(name)?);
    }
    Ok(())
}

fn print_waits(name: &str, waits: [Duration; 3]) {
    let verdict = if waits.iter().all(|wait| *wait <= TARGET) { "met" } else { "MISSED" };
    let [insert, scan, lookup] = waits.map(|wait| wait.as_secs_f64());
    outln!("{name:<24}{insert:>9.2}{scan:>9.2}{lookup:>9.2}   ≤ {} {verdict}", TARGET.as_secs_f64());
}

pub(super) async fn measure_long_statements(cluster: &Replicated, rows: u64) -> anyhow::Result<()> {
    let url = &cluster.follower().await?;
    let mut sql = FlightSqlEngine::connect("ancho", url).await?;
    let bulk = Bulk::generate(&mut sql, rows).await?;
    for (name, fault, [writing, reading]) in
        [("killed", Fault::Kill, [EXECUTORS[0], EXECUTORS[1]]), ("frozen", Fault::Freeze, [EXECUTORS[2], EXECUTORS[0]])]
    {
        cluster.create(&mut sql, TABLE, COLUMNS).await?;
        let before = cluster.counter(RESUMED).await?;
        bulk.ingest(url, || cluster.inject(fault, writing)).await.context("a bulk ingestion")?;
        cluster.heal(fault, writing).await?;
        expect_each_once(&mut sql, TABLE, bulk.rows).await?;
        bulk.read(url, || cluster.inject(fault, reading)).await.context("a result that has begun")?;
        cluster.heal(fault, reading).await?;
        let resumed = cluster.counter(RESUMED).await? - before;
        outln!(
            "executor {name} during an ingestion and a result of {rows} rows: both finished, each row once ({resumed} resumed)"
        );
    }
    Ok(())
}
