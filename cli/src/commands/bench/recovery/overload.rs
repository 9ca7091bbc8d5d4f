//! Counts failovers while statements and other threads saturate the cores and the disk.
use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    time::{Duration, Instant},
};

use ancho_benchmarks::{outln, runner::FlightSqlEngine};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use super::{
    bulk::{Bulk, COLUMNS, TABLE},
    clients::{expect_each_once, longest_waits},
    cluster::{FAILOVERS, Replicated},
};
use crate::commands::bench::cores;

/// Written between two syncs.
const DIRTY_MIB: u64 = 256;

pub(super) async fn measure(cluster: &Replicated, rows: u64, duration: Duration) -> anyhow::Result<()> {
    let url = &cluster.follower().await?;
    let mut sql = FlightSqlEngine::connect("ancho", url).await?;
    let bulk = Bulk::generate(&mut sql, rows).await?;
    let (failovers, (_, term)) = (cluster.counter(FAILOVERS).await?, cluster.leader().await?);

    let over = CancellationToken::new();
    let hogs = over.clone().drop_guard();
    for over in vec![over.clone(); cores()] {
        spawn_blocking(move || {
            while !over.is_cancelled() {
                std::hint::black_box((0..1_000_000_u64).map(std::hint::black_box).sum::<u64>());
            }
        });
    }
    let file = tempfile::tempfile_in(cluster.dir())?;
    let writer = spawn_blocking(move || keep_writing(&file, &over));
    let loads = async {
        let begun = Instant::now();
        while begun.elapsed() < duration {
            cluster.create(&mut sql, TABLE, COLUMNS).await?;
            bulk.ingest(url, || Ok(())).await?;
            tokio::try_join!(bulk.read(url, || Ok(())), expect_each_once(&mut sql, TABLE, rows))?;
        }
        Ok(())
    };
    let waits = longest_waits(cluster, loads).await?;
    drop(hogs);
    writer.await??;

    let (failovers, elections) = (cluster.counter(FAILOVERS).await? - failovers, cluster.leader().await?.1 - term);
    let verdict = if failovers + elections == 0 { "met" } else { "MISSED" };
    outln!("{duration:?} of full CPU and disk: {failovers} failovers, {elections} elections; target 0 {verdict}");
    outln!("  longest insert, scan and look-up meanwhile: {waits:.2?}");
    Ok(())
}

fn keep_writing(file: &File, over: &CancellationToken) -> io::Result<()> {
    let block = vec![0xa5; 1 << 20];
    while !over.is_cancelled() {
        (0..DIRTY_MIB).try_for_each(|n| file.write_all_at(&block, n << 20))?;
        file.sync_all()?;
    }
    Ok(())
}
