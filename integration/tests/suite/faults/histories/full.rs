//! Random transactions, under faults for `ANCHO_HISTORY_SECONDS`, and at snapshot isolation.
use std::{collections::BTreeSet, env, path::PathBuf, time::Duration};

use ancho_integration::{
    cluster::{in_process::ClusterBuilder, processes::Processes},
    run, turns, wait_until,
};
use anyhow::{Context, bail, ensure};
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::Instant;

use super::{
    nemesis::{EACH, Nemesis, round},
    workload::Workload,
};
use crate::{
    crash_matrix::disk::suffixes,
    faults::{
        wait_whole,
        wide::{BY_KEY, PATIENCE},
    },
};

/// Required before the first step and after each, since a history without commits would pass.
const MIN_COMMITS: u64 = 10;

fn setting(name: &str, default: u64) -> anyhow::Result<u64> {
    env::var(name).map_or(Ok(default), |value| value.parse().with_context(|| format!("{name}={value}")))
}

/// What shows which paths the writes have taken.
struct Paths {
    /// Short updates and deletes, since each scheduler's start.
    by_key: [f64; 2],
    sweeps: u64,
    suffixes: BTreeSet<PathBuf>,
}

impl Paths {
    async fn now(cluster: &Processes, workload: &Workload) -> anyhow::Result<Self> {
        let mut found = BTreeSet::new();
        for executor in 0..EACH {
            found.extend(suffixes(&cluster.executor_dir(executor).join("partitions"))?);
        }
        Ok(Self { by_key: cluster.scheduler_metrics(BY_KEY).await?, sweeps: workload.sweeps(), suffixes: found })
    }

    fn check_taken_since(&self, before: &Self) -> anyhow::Result<()> {
        ensure!(self.by_key[0] > before.by_key[0], "no update takes the short path");
        ensure!(self.by_key[1] > before.by_key[1], "no delete takes the short path");
        ensure!(self.sweeps > before.sweeps, "no sweep is acknowledged");
        ensure!(!self.suffixes.is_subset(&before.suffixes), "no sweep derives a file that shares a base");
        Ok(())
    }
}

/// Fails unless writes commit and all replicas return, and with `on_all_paths` unless each kind of write takes its path.
async fn recover(cluster: &Processes, workload: &Workload, on_all_paths: bool) -> anyhow::Result<()> {
    let before =
        wait_until("the metrics", PATIENCE, || async { Paths::now(cluster, workload).await.map(Some) }).await?;
    workload.advance(MIN_COMMITS).await?;
    wait_whole(&cluster.client(0)?).await?;
    if on_all_paths {
        let taken = || async { Paths::now(cluster, workload).await?.check_taken_since(&before).map(Some) };
        wait_until("writes on all paths", 2 * PATIENCE, taken).await?;
    }
    Ok(())
}

/// The first round is always completed, so that each kind of fault occurs.
async fn strike_for(length: Duration, seed: u64, nemesis: &mut Nemesis, workload: &Workload) -> anyhow::Result<()> {
    let (end, mut random, mut first) = (Instant::now() + length, StdRng::seed_from_u64(seed), true);
    recover(&nemesis.cluster, workload, true).await?;
    loop {
        for step in round(&mut random) {
            if !first && Instant::now() >= end {
                return Ok(());
            }
            let context = || format!("seed {seed}, {step:?}");
            nemesis.strike(step, workload).await.with_context(context)?;
            // A long run uses up the deletable rows.
            recover(&nemesis.cluster, workload, first).await.with_context(context)?;
        }
        first = false;
    }
}

#[test]
fn faults_leave_a_serializable_history() {
    run(async {
        let _turn = turns::alone().await?;
        let (seconds, seed) = (setting("ANCHO_HISTORY_SECONDS", 60)?, setting("ANCHO_HISTORY_SEED", 1)?);
        let mut nemesis = Nemesis::start().await?;
        let clients = (0..EACH).map(|n| nemesis.cluster.client(n)).collect::<anyhow::Result<Vec<_>>>()?;
        let workload = Workload::create(&clients[0], "faults").await?;
        let workers = workload.spawn(&clients, seed).await?;
        let recovered = strike_for(Duration::from_secs(seconds), seed, &mut nemesis, &workload).await;
        // The history of a cluster that did not recover is worth checking too.
        let anomaly = workload.finish(&clients[0], workers).await;
        ensure!(matches!(anomaly, Ok(None)), "seed {seed}: {anomaly:?}; recovery: {recovered:?}");
        recovered?;
        nemesis.stop().await
    });
}

/// The workload has enough contention to expose a weaker level.
#[test]
fn the_random_workload_is_rejected_at_snapshot_isolation() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(EACH).start().await?;
        let client = cluster.client()?;
        client.update("SET default_transaction_isolation = 'snapshot'").await?;
        let workload = Workload::create(&client, "random_skew").await?;
        let clients = vec![client.clone(); EACH];
        for seed in 0..40 {
            let workers = workload.spawn(&clients, seed).await?;
            workload.advance(40).await?;
            if let Some(anomaly) = workload.finish(&client, workers).await? {
                ensure!(anomaly.matches("-rw->").count() >= 2, "snapshot isolation does not allow this: {anomaly}");
                return cluster.stop().await;
            }
        }
        bail!("no write skew was found")
    });
}
