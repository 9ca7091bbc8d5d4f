//! An executor dies, or its disk becomes full, exactly at each durable step of the storage engine while statements of every
//! kind run. Afterwards the tables hold what was asked for, once, and its disk no file that nothing names.
pub(crate) mod disk;
mod full;
mod load;
mod sorting;
mod updates;
mod upkeep;

use std::{fs, path::Path, time::Duration};

use ancho_integration::{
    cluster::{
        executors_up,
        processes::{ProcessBuilder, Processes},
    },
    gate, run, turns, wait_until,
};
use anyhow::{Context, ensure};
use uuid::Uuid;

use self::{disk::SmallDisk, load::Load};

/// Steps of writes of all kinds, in the order in which they meet them (`cayenne::Step`).
const STEPS: [&str; 14] = [
    "CreateFile",
    "FileCreated",
    "WriteBytes",
    "SyncFile",
    "VerifyFile",
    "SyncDirectory",
    "Seal",
    "Sealed",
    "Publish",
    "Published",
    "Rebase",
    "Discard",
    "DiscardFiles",
    "RemoveFile",
];
/// Steps that need room on the disk.
const HUNGRY: [&str; 9] =
    ["CreateFile", "FileCreated", "WriteBytes", "SyncFile", "SyncDirectory", "Seal", "Publish", "Rebase", "Discard"];
/// The samples of a quick run.
const QUICK_STEPS: [&str; 5] = ["WriteBytes", "Sealed", "Publish", "Published", "Discard"];
const QUICK_HUNGRY: [&str; 2] = ["WriteBytes", "Publish"];
/// Tests that share the steps of one matrix, each on a cluster of its own.
const SHARDS: usize = 2;
/// Rounds within which a step is met.
const ROUNDS: usize = 25;
/// The executor that suffers.
const VICTIM: usize = 0;
const VARIABLE: &str = "ANCHO_FAILPOINT";

fn nodes() -> ProcessBuilder {
    ProcessBuilder::default().executors(2).partition_wait(Duration::from_secs(2)).session_ttl(Duration::from_secs(3))
}

async fn start() -> anyhow::Result<Processes> {
    nodes().start().await
}

/// The failpoints of one shard. Each step is passed some times before it counts.
fn failpoints(steps: &[&str], action: &str, shard: usize) -> Vec<String> {
    let mut failpoints = Vec::new();
    for step in steps.iter().skip(shard).step_by(SHARDS) {
        let skips = if is_seldom(step) { vec![0] } else { gate::pick(vec![3], vec![0, 1, 3, 5, 17]) };
        failpoints.extend(skips.iter().map(|skip| format!("{step}:{skip}:{action}")));
    }
    failpoints
}

fn is_seldom(step: &str) -> bool {
    matches!(step, "Rebase" | "Discard" | "DiscardFiles" | "RemoveFile")
}

/// Starts the victim anew with a failpoint.
async fn arm(cluster: &mut Processes, failpoint: &str) -> anyhow::Result<()> {
    cluster.kill_executor(VICTIM)?;
    cluster.set_executor_env(VICTIM, VARIABLE, Some(failpoint));
    cluster.start_executor(VICTIM)?;
    cluster.wait_ready().await
}

/// Starts it without one.
fn start_unarmed(cluster: &mut Processes) -> anyhow::Result<()> {
    cluster.set_executor_env(VICTIM, VARIABLE, None);
    cluster.start_executor(VICTIM)
}

/// Waits until the victim has ended by itself.
async fn wait_dead(cluster: &mut Processes, limit: Duration) -> anyhow::Result<()> {
    wait_until("the executor dies", limit, || {
        let ended = cluster.executor_ended(VICTIM);
        async move { ended.map(|ended| ended.then_some(())) }
    })
    .await
}

/// Checks everything when all are up.
async fn recover(cluster: &mut Processes, load: &mut Load) -> anyhow::Result<()> {
    cluster.wait_ready().await?;
    load.finish().await?;
    load.check().await?;
    wait_tidy(cluster).await
}

async fn wait_tidy(cluster: &Processes) -> anyhow::Result<()> {
    let partitions = cluster.executor_dir(VICTIM).join("partitions");
    wait_until("no file is left that nothing names", Duration::from_secs(15), || async {
        disk::check_tidy(&partitions).map(Some)
    })
    .await
}

mod killed_at_every_step {
    #[test]
    fn shard_0() {
        super::killed(0);
    }

    #[test]
    fn shard_1() {
        super::killed(1);
    }
}

fn killed(shard: usize) {
    run(async move {
        let _turn = turns::alone().await?;
        let mut cluster = start().await?;
        let mut load = Load::start(cluster.client(0)?, "kill").await?;
        for failpoint in failpoints(gate::pick(&QUICK_STEPS[..], &STEPS[..]), "kill", shard) {
            kill_at(&mut cluster, &mut load, &failpoint).await?;
        }
        if shard == SHARDS - 1 {
            killed_while_it_clears_up(&mut cluster, &mut load).await?;
        }
        cluster.stop().await
    });
}

/// Runs the load until the victim dies at a failpoint, and checks everything once it is back.
async fn kill_at(cluster: &mut Processes, load: &mut Load, failpoint: &str) -> anyhow::Result<()> {
    arm(cluster, failpoint).await?;
    for _ in 0..ROUNDS {
        load.advance().await.with_context(|| failpoint.to_owned())?;
        if cluster.executor_ended(VICTIM)? {
            break;
        }
    }
    wait_dead(cluster, Duration::from_secs(5)).await.with_context(|| format!("{failpoint} is never met"))?;
    start_unarmed(cluster)?;
    recover(cluster, load).await.with_context(|| failpoint.to_owned())
}

/// What an unfinished write left behind is removed at the start, which dies at it.
async fn killed_while_it_clears_up(cluster: &mut Processes, load: &mut Load) -> anyhow::Result<()> {
    cluster.kill_executor(VICTIM)?;
    let partitions = cluster.executor_dir(VICTIM).join("partitions");
    for partition in fs::read_dir(&partitions)? {
        plant_orphan(&partition?.path())?;
    }
    ensure!(disk::check_tidy(&partitions).is_err(), "files that nothing names are found");
    cluster.set_executor_env(VICTIM, VARIABLE, Some("RemoveOrphan:1:kill"));
    cluster.start_executor(VICTIM)?;
    wait_dead(cluster, Duration::from_secs(20)).await?;
    start_unarmed(cluster)?;
    recover(cluster, load).await.context("RemoveOrphan")
}

fn plant_orphan(partition: &Path) -> anyhow::Result<()> {
    let name = format!("{}.vortex", Uuid::now_v7().simple());
    fs::write(partition.join("files").join(name), b"left behind")?;
    Ok(())
}

mod a_full_disk_at_every_step {
    #[test]
    fn shard_0() {
        super::filled(0);
    }

    #[test]
    fn shard_1() {
        super::filled(1);
    }
}

fn filled(shard: usize) {
    run(async move {
        let _turn = turns::alone().await?;
        let mut cluster = start().await?;
        let dir = cluster.executor_dir(VICTIM).to_owned();
        cluster.stop_executor(VICTIM).await?;
        let small = SmallDisk::mount_over(&dir, 96 << 20)?;
        cluster.start_executor(VICTIM)?;
        cluster.wait_ready().await?;
        let client = cluster.client(0)?;
        let mut load = Load::start(client.clone(), "full").await?;
        for failpoint in failpoints(gate::pick(&QUICK_HUNGRY[..], &HUNGRY[..]), "fill", shard) {
            arm(&mut cluster, &failpoint).await?;
            for _ in 0..ROUNDS {
                load.advance().await.with_context(|| failpoint.clone())?;
                if small.is_full() {
                    break;
                }
            }
            ensure!(small.is_full(), "{failpoint} is never met");
            cluster.check_alive().with_context(|| failpoint.clone())?;
            // It starts on a disk without a free byte, and by itself goes on when there is room again.
            cluster.kill_executor(VICTIM)?;
            start_unarmed(&mut cluster)?;
            wait_until("it is up on a full disk", Duration::from_secs(20), || async {
                Ok((executors_up(&client.status().await?)? == 2).then_some(()))
            })
            .await
            .with_context(|| failpoint.clone())?;
            cluster.check_alive()?;
            small.make_room()?;
            recover(&mut cluster, &mut load).await.with_context(|| failpoint.clone())?;
        }
        cluster.stop().await
    });
}
