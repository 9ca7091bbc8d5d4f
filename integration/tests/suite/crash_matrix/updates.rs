//! An executor dies at each step of an update that derives a file from a derived one.
use ancho_integration::cluster::processes::Processes;
use anyhow::{Result, ensure};

use super::{VICTIM, arm, disk::suffixes, wait_tidy};
use crate::faults::{
    wait_whole,
    wide::{Change, Wide, as_of, version},
};

/// Starts the victim anew with a failpoint for the next [`Change::Values`].
pub(super) async fn arm_update(cluster: &mut Processes, wide: &mut Wide, failpoint: &str) -> Result<()> {
    let client = cluster.client(0)?;
    // This leaves compaction nothing to meet the step with, and shows that the same update derives files.
    wide.change(&client, &[Change::Optimize, Change::DeleteByKey, Change::Values]).await?;
    ensure!(!suffixes(&cluster.executor_dir(VICTIM).join("partitions"))?.is_empty(), "no derived file shares a base");
    arm(cluster, failpoint).await?;
    cluster.wait_executors_ready().await?;
    wait_whole(&client).await?;
    wide.check_all(&client).await
}

/// The update is the one version after the former one, and has left no file behind.
pub(super) async fn check_updated(cluster: &Processes, wide: &Wide, (former, at): (&Wide, i64)) -> Result<()> {
    let client = cluster.client(0)?;
    wait_whole(&client).await?;
    wide.check_all(&client).await?;
    ensure!(version(&client).await? == at + 1, "the update is not one version");
    former.check(&client, &as_of(at)).await?;
    wait_tidy(cluster).await
}

mod full {
    use ancho_integration::{cluster::processes::ProcessBuilder, run, turns};
    use anyhow::Context;
    use futures::future::try_join;

    use super::*;
    use crate::{
        crash_matrix::{start_unarmed, wait_dead},
        faults::wide::PATIENCE,
    };

    async fn killed_at(step: &str, cluster: &mut Processes, wide: &mut Wide) -> Result<()> {
        let client = cluster.client(0)?;
        arm_update(cluster, wide, &format!("{step}:0:kill")).await?;
        ensure!(!cluster.executor_ended(VICTIM)?, "the step is met before the update");

        let (former, at) = (wide.clone(), version(&client).await?);
        let write = wide.prepare(Change::Values);
        // A commit may be published only for its first reader.
        let updating = async {
            write.send(&client).await?;
            wide.check(&client, "t").await
        };
        let restarting = async {
            wait_dead(cluster, PATIENCE).await?;
            start_unarmed(cluster)
        };
        try_join(updating, restarting).await?;

        cluster.wait_executors_ready().await?;
        check_updated(cluster, wide, (&former, at)).await
    }

    fn killed(replicas: usize, steps: &'static [&'static str]) {
        run(async move {
            let _turn = turns::alone().await?;
            let mut cluster = ProcessBuilder::default().executors(2).start().await?;
            let client = cluster.client(0)?;
            let mut wide = Wide::create(&client, &format!("replicas = {replicas}")).await?;
            for &step in steps {
                killed_at(step, &mut cluster, &mut wide).await.context(step)?;
            }
            cluster.stop().await
        });
    }

    #[test]
    fn killed_while_the_file_is_written() {
        killed(1, &["CreateFile", "FileCreated", "EncodeColumn", "WriteBytes"]);
    }

    #[test]
    fn killed_while_the_file_and_its_index_are_synced() {
        killed(1, &["CreateRun", "SyncRun", "SyncFile", "VerifyFile", "SyncDirectory"]);
    }

    #[test]
    fn killed_while_the_write_is_prepared_and_published() {
        killed(1, &["Seal", "Sealed", "Publish", "Published"]);
    }

    #[test]
    fn one_of_two_replicas_is_killed_while_the_write_is_prepared() {
        killed(2, &["Seal", "Sealed"]);
    }
}
