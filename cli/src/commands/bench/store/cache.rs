//! Queries of the hot tenth of a table that is four times as large as the disks, beside a cluster that has all of it on disk.
use std::time::Instant;

use ancho_benchmarks::{clients::expect_integers, findings::Findings};

use super::{
    MB, Setup,
    cluster::{Running, Store, select_rows},
};

/// Memory would hold all of a table of this size, and hide the disks.
const NO_MEMORY_CACHE: &str = "--segment-cache=0";
const TIMES_THE_DISKS: u64 = 4;
const WARM_UP_RUNS: usize = 3;
const RUNS: usize = 20;

/// What the queries of the hot rows took.
struct Runs {
    /// The mean with small disks, and with all data local.
    ms: [f64; 2],
    requests: u64,
}

pub(super) async fn measure(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let rows = setup.args.rows;
    let measure = async |local: &mut Running| {
        create(local, rows).await?;
        local.settle().await?;
        let size = local.table_bytes().await?;
        let limit = format!("--disk-cache={}", size / TIMES_THE_DISKS / local.options.executors as u64);
        let compare = async |small: &mut Running| {
            create(small, rows).await?;
            small.until_evicted().await?;
            hot_runs(setup, [&mut *small, &mut *local], WARM_UP_RUNS).await?;
            let first = hot_runs(setup, [&mut *small, &mut *local], RUNS).await?;
            let before = setup.proxy.traffic();
            scan_from(small, 0, rows).await?;
            let scan = ("a full scan", (setup.proxy.traffic() - before).reads as f64);
            let second = hot_runs(setup, [&mut *small, &mut *local], RUNS).await?;
            let name = format!("the hot tenth of {:.0} MB, {TIMES_THE_DISKS} × the disks", size as f64 / MB);
            for (name, runs) in [(name.as_str(), first), ("  after a full scan", second)] {
                findings.cost(name, "ms", runs.ms[0], ("all local", runs.ms[1]), Some(1.1));
                findings.cost(&format!("    requests of {RUNS} queries"), "GET", runs.requests as f64, scan, Some(0.0));
            }
            Ok(())
        };
        setup.with_flags(Store::With, &[NO_MEMORY_CACHE, &limit], compare).await
    };
    setup.with_flags(Store::Without, &[NO_MEMORY_CACHE], measure).await
}

async fn create(cluster: &mut Running, rows: i64) -> anyhow::Result<()> {
    let layout = "WITH (sort_columns = 'k') PARTITION BY (bucket(4, k))";
    cluster.sql.update(&format!("CREATE TABLE events (k BIGINT, v BIGINT, token TEXT) {layout}")).await?;
    cluster.sql.update(&format!("INSERT INTO events {}", select_rows(rows))).await?;
    Ok(())
}

/// The clusters take turns at going first.
async fn hot_runs(setup: &Setup<'_>, sides: [&mut Running; 2], runs: usize) -> anyhow::Result<Runs> {
    let (rows, before, mut ms) = (setup.args.rows, setup.proxy.traffic(), [0.0; 2]);
    for side in (0..runs).flat_map(|run| [run % 2, 1 - run % 2]) {
        let begun = Instant::now();
        scan_from(&mut *sides[side], rows - rows / 10, rows).await?;
        ms[side] += begun.elapsed().as_secs_f64() * 1e3 / runs as f64;
    }
    Ok(Runs { ms, requests: (setup.proxy.traffic() - before).reads })
}

/// Reads all columns of the keys `from..rows`, by conditions that no statistics answer.
async fn scan_from(cluster: &mut Running, from: i64, rows: i64) -> anyhow::Result<()> {
    let query = format!("SELECT count(*) FROM events WHERE k >= {from} AND v = 2 * k AND token NOT LIKE '%x%'");
    expect_integers(&mut cluster.sql, &query, &[rows - from]).await
}
