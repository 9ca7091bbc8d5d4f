//! An executor's disk fills up during an update that derives a file. With room again it goes on, without a restart.
use std::time::Duration;

use ancho_core::error::ErrorKind;
use ancho_integration::{
    cluster::processes::{ProcessBuilder, Processes},
    run, turns, wait_until,
};
use anyhow::{Context, Result, ensure};
use futures::future::try_join;
use tokio::time::sleep;

use super::{FULL, wait_for};
use crate::{
    crash_matrix::{
        VICTIM,
        disk::SmallDisk,
        updates::{arm_update, check_updated},
    },
    faults::wide::{Change, PATIENCE, Wide, version},
};

/// After these the file itself cannot be written. Later steps may find room in the metastore's log.
const WRITING: [&str; 3] = ["CreateFile", "EncodeColumn", "WriteBytes"];

async fn filled_at(step: &str, cluster: &mut Processes, disk: &SmallDisk, wide: &mut Wide) -> Result<()> {
    let client = cluster.client(0)?;
    arm_update(cluster, wide, &format!("{step}:0:fill")).await?;
    ensure!(!disk.is_full(), "the step is met before the update");

    let (former, at) = (wide.clone(), version(&client).await?);
    let write = wide.prepare(Change::Values);
    if WRITING.contains(&step) {
        let refusal = write.send_once(&client).await.err().context("the update is not refused")?;
        ensure!(refusal.kind() == ErrorKind::Exhausted && disk.is_full(), "{refusal}");
        former.check(&client, "t").await.context("on the full disk")?;
    }
    let updating = async {
        write.send(&client).await?;
        // A commit may be published only for its first reader.
        wait_until("the table is read", PATIENCE, || async {
            client.query("SELECT max(k + v) FROM t").await?;
            Ok(Some(()))
        })
        .await
    };
    let freeing = async {
        wait_until("the step is met", PATIENCE, || async { Ok(disk.is_full().then_some(())) }).await?;
        // The steps that follow are to meet the full disk too.
        sleep(Duration::from_secs(2)).await;
        disk.make_room()
    };
    try_join(updating, freeing).await?;

    cluster.check_alive()?;
    check_updated(cluster, wide, (&former, at)).await?;
    wait_for(&client, FULL, 0).await
}

fn filled(steps: &'static [&'static str]) {
    run(async move {
        let _turn = turns::alone().await?;
        let mut cluster = ProcessBuilder::default().executors(2).start().await?;
        cluster.stop_executor(VICTIM).await?;
        let disk = SmallDisk::mount_over(cluster.executor_dir(VICTIM), 96 << 20)?;
        cluster.start_executor(VICTIM)?;
        cluster.wait_executors_ready().await?;
        let client = cluster.client(0)?;
        let mut wide = Wide::create(&client, "replicas = 1").await?;
        for &step in steps {
            filled_at(step, &mut cluster, &disk, &mut wide).await.context(step)?;
        }
        cluster.stop().await
    });
}

#[test]
fn an_update_whose_file_has_no_room_is_refused_and_leaves_nothing() {
    filled(&WRITING);
}

#[test]
fn an_update_is_applied_once_if_the_disk_fills_as_it_is_indexed_prepared_or_published() {
    filled(&["CreateRun", "Seal", "Publish"]);
}
