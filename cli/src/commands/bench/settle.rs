//! Waits until a cluster has got somewhere, or has no background work.
use std::time::{Duration, Instant};

use ancho_benchmarks::scale_out::cpu_seconds;
use anyhow::ensure;

use crate::{cluster_status::ClusterStatus, connection::Connection};

/// Longest wait for the cluster to get somewhere.
pub(super) const PATIENCE: Duration = Duration::from_secs(900);
/// A cluster has settled after this long without a move or other work.
const QUIET: Duration = Duration::from_secs(3);
/// An executor that uses more CPU seconds in a second is copying or compacting.
const IDLE_CPU: f64 = 0.1;
const TIMEOUT: Duration = Duration::from_secs(3600);

/// Asks for the status after each `pause`, until it shows `what`.
pub(super) async fn wait(
    connection: &mut Connection,
    pause: Duration,
    what: &str,
    is_there: impl Fn(&ClusterStatus) -> bool,
) -> anyhow::Result<()> {
    let begun = Instant::now();
    while !is_there(&connection.cluster_status().await?) {
        ensure!(begun.elapsed() < PATIENCE, "waited {PATIENCE:?} in vain until {what}");
        tokio::time::sleep(pause).await;
    }
    Ok(())
}

/// Waits until tables have spread, partitions have moved and compaction has ended. `pids` has the scheduler first.
pub(super) async fn settle(url: &str, pids: &[u32]) -> anyhow::Result<()> {
    let clocks = || pids.iter().skip(1).copied().map(cpu_seconds).collect::<anyhow::Result<Vec<f64>>>();
    let mut connection = Connection::open(url).await?;
    let (start, mut quiet_since, mut last) = (Instant::now(), Instant::now(), None);
    while quiet_since.elapsed() < QUIET {
        ensure!(start.elapsed() < TIMEOUT, "the cluster is still busy after {TIMEOUT:?}");
        let before = clocks()?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let busy = clocks()?.iter().zip(&before).any(|(after, before)| after - before > IDLE_CPU);
        let status = connection.cluster_status().await?;
        let placed: Vec<u64> = status.executors.iter().map(|executor| executor.partitions).collect();
        let changed = last.replace(placed.clone()).is_some_and(|last| last != placed);
        if busy || changed || !status.moves.is_empty() || status.unassigned() > 0 {
            quiet_since = Instant::now();
        }
    }
    Ok(())
}
