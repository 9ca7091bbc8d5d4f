//! Longer histories, and those that move or lose an executor.
use std::time::Duration;

use ancho_exec::plan::host::ScanPartition;
use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns, wait_until};
use anyhow::{Context, ensure};
use futures::future::try_join;

use crate::faults::{
    cluster_of, drain_primary,
    evicted::{Files, wait_evicted},
    lose, primary_number, wait_drained, wait_whole,
    wide::{
        Change::{self, Delete, DeleteByKey, Merge, Most, Notes, Optimize, UpdateByKey, Upsert, Values},
        PATIENCE, RESTORED, Wide, as_of, snapshot, version,
    },
};

/// Derives loaded, derived and compacted files, with and without deleted rows.
const HISTORY: [Change; 14] = [
    Values,
    Notes,
    UpdateByKey,
    DeleteByKey,
    Merge,
    Delete(1),
    Upsert,
    Values,
    Most,
    DeleteByKey,
    Optimize,
    Notes,
    Merge,
    Values,
];

#[test]
fn every_version_of_a_history_agrees_with_a_model() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        let mut wide = Wide::create(&client, "replicas = 2").await?;
        let mut versions = Vec::new();
        for change in HISTORY {
            versions.push((wide.clone(), version(&client).await?));
            wide.change(&client, &[change]).await?;
            wide.check_all(&client).await.with_context(|| format!("{change:?}"))?;
        }
        let (before, pinned) = (wide.clone(), client.begin().await?);
        before.check(&pinned, "t").await?;
        wide.change(&client, &[Values]).await?;
        wide.thin_out(&client).await?;
        wide.check_all(&client).await?;
        before.check(&pinned, "t").await.context("a pinned snapshot")?;
        pinned.roll_back().await?;
        for (former, at) in versions {
            former.check(&client, &as_of(at)).await?;
        }
        cluster.stop().await
    });
}

#[test]
fn derived_files_outlive_their_former_versions_and_move_beside_writes() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(3).version_retention(Duration::from_secs(5)).start().await?;
        let client = cluster.client()?;
        let mut wide = Wide::create(&client, "replicas = 1").await?;
        wide.change(&client, &[Values, DeleteByKey, Merge, Notes]).await?;
        wide.check(&client, "t").await?;
        for executor in cluster.executors() {
            let host = executor.host();
            for held in host.partitions() {
                let (Some(epoch), Some(newest)) = (held.epoch, held.version) else { continue };
                let (partition, version) = (held.partition, newest - 1);
                let former = &ScanPartition { partition, epoch, version, write_id: None, staged: None };
                wait_until("the former versions expire", PATIENCE, || async move {
                    host.sweep().await;
                    Ok(host.pin(former).await.err())
                })
                .await?;
            }
        }

        // The new owner has nothing cached.
        let drained = drain_primary(&client).await?;
        wait_drained(&client, &drained).await?;
        wide.check_all(&client).await.context("after a move")?;
        wide.change(&client, &[Values]).await?;

        let drained = drain_primary(&client).await?;
        let writing = async {
            for change in [Values, DeleteByKey, Merge, UpdateByKey, Notes] {
                wide.apply(&client, change).await?;
            }
            anyhow::Ok(())
        };
        try_join(writing, wait_drained(&client, &drained)).await?;
        wide.check_all(&client).await.context("after a move beside writes")?;
        wide.change(&client, &[Optimize, Values]).await?;
        wide.check_all(&client).await?;
        cluster.stop().await
    });
}

#[test]
fn primaries_are_lost_right_after_updates() {
    run(lose_primaries(Files::Local));
}

#[test]
fn primaries_are_lost_right_after_updates_of_evicted_files() {
    run(lose_primaries(Files::Evicted));
}

async fn lose_primaries(files: Files) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let (mut cluster, _store) = files.start(cluster_of(3)).await?;
    let client = cluster.client(0)?;
    let mut wide = Wide::create(&client, "replicas = 2").await?;
    for last in [Values, UpdateByKey] {
        wait_whole(&client).await?;
        wide.change(&client, &[Merge]).await?;
        wide.change_by_key(&cluster, &client).await?;
        wide.change(&client, &[Notes]).await?;
        if files == Files::Evicted {
            // In each round, since the updates leave only small files.
            wide.widen(&client).await?;
            wait_evicted(&client, "t").await?;
        }
        let lost = primary_number(&cluster, &client, 3).await?;
        // No read follows, so the follower may not have published it.
        wide.apply(&client, last).await?;
        lose(&mut cluster, lost)?;
        wide.check_all(&client).await.with_context(|| format!("after {last:?}"))?;
        // This write waits for a new replica.
        wide.apply(&client, DeleteByKey).await?;
        cluster.start_executor(lost)?;
        cluster.wait_executors_ready().await?;
        wide.check_evicted(&cluster, &client).await?;
    }
    wait_whole(&client).await?;
    wide.change(&client, &[Values]).await?;

    // The follower has to take over the compacted files.
    wide.thin_out(&client).await?;
    wide.change_by_key(&cluster, &client).await?;
    let lost = primary_number(&cluster, &client, 3).await?;
    lose(&mut cluster, lost)?;
    wide.check_all(&client).await.context("after a compaction")?;
    cluster.stop().await
}

#[test]
fn snapshots_of_derived_files_are_read_restored_and_fill_an_empty_disk() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = cluster_of(1).start().await?;
        let client = cluster.client(0)?;
        let options = format!("durability = 'local', snapshots_location = 'file://{}'", store.path().display());
        let mut wide = Wide::create(&client, &options).await?;
        // Few deletes after many are stored as differences, of which each snapshot must have whole vectors.
        wide.change(&client, &[Values, Delete(1)]).await?;
        wide.change_by_key(&cluster, &client).await?;
        let (mut former, first) = (wide.clone(), snapshot(&client).await?);
        wide.change(&client, &[Merge, UpdateByKey, Notes]).await?;
        wide.change_by_key(&cluster, &client).await?;
        ensure!(snapshot(&client).await? != first);

        lose(&mut cluster, 0)?;
        cluster.start_executor(0)?;
        wide.check_all(&client).await.context("on an empty disk")?;
        ensure!(cluster.metric(RESTORED).await? > 0.0, "nothing was restored");
        wide.change(&client, &[Values]).await?;
        wide.check_all(&client).await?;

        former.check(&client, &format!("t FOR SNAPSHOT AS OF '{first}'")).await?;
        client.update(&format!("RESTORE TABLE t FROM SNAPSHOT '{first}'")).await?;
        former.check_all(&client).await.context("after the restore")?;
        former.change(&client, &[Values]).await?;
        former.check_all(&client).await?;
        cluster.stop().await
    });
}

#[test]
fn a_journal_replays_derived_files_on_an_empty_disk_and_undoes_them() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = cluster_of(1).start().await?;
        let client = cluster.client(0)?;
        client.apply(&format!("runtime:\n  state:\n    location: file://{}/\n", store.path().display())).await?;
        let mut wide = Wide::create(&client, "durability = 'object_store'").await?;
        wide.change(&client, &[Values, Merge]).await?;
        let (mut former, at) = (wide.clone(), version(&client).await?);
        wide.change_by_key(&cluster, &client).await?;
        wide.change(&client, &[Most, Optimize, Notes, Delete(1), Values]).await?;

        // The second time, the journal also has the writes of the restored partitions.
        for _ in 0..2 {
            lose(&mut cluster, 0)?;
            cluster.start_executor(0)?;
            wide.check_all(&client).await.context("on an empty disk")?;
            ensure!(cluster.metric(RESTORED).await? > 0.0, "nothing was restored");
            wide.change(&client, &[Merge, DeleteByKey]).await?;
        }
        former.check(&client, &as_of(at)).await.context("time travel")?;

        client.update("DROP TABLE t").await?;
        client.update("UNDROP TABLE t").await?;
        wide.check_all(&client).await.context("after UNDROP")?;
        client.update(&format!("RESTORE TABLE t TO VERSION {at}")).await?;
        former.check_all(&client).await.context("after the restore")?;
        former.change(&client, &[Values]).await?;
        former.check_all(&client).await?;
        cluster.stop().await
    });
}
