//! A partition that compaction has sorted keeps its rows and its order through failover, restarts, moves and snapshots.
use ancho_integration::{Client, client::sorted_rows, wait_until};
use anyhow::{Result, ensure};

use super::wide::{Change, PATIENCE, Wide};
use crate::optimizer::scan_metric;

/// Some hundred of these make the partition take on the order of `g`. The maintained aggregate cannot answer it.
pub(crate) const HOT: &str = "SELECT count(note) FROM t WHERE g = 7";

/// One partition, in the order of its key.
async fn create(client: &Client, keys: i64, options: &str) -> Result<Wide> {
    let options = format!("{options}, spread = 'off', cayenne_compaction_background_interval_ms = 500");
    let mut wide = Wide::load(client, keys, &options, "").await?;
    wide.apply(client, Change::Optimize).await?;
    Ok(wide)
}

/// One partition of six zones, each of which has all values of `g`.
pub(crate) async fn create_unsorted(client: &Client, options: &str) -> Result<Wide> {
    let wide = create(client, 42_000, options).await?;
    ensure!(scan_metric(client, HOT, "zones_pruned").await? == 0, "the rows are sorted already");
    Ok(wide)
}

/// Waits until a scan skips at least half of the zones.
pub(crate) async fn wait_sorted(client: &Client) -> Result<()> {
    wait_until("zones are skipped", PATIENCE, || async {
        Ok((scan_metric(client, HOT, "zones_pruned").await? >= 3).then_some(()))
    })
    .await
}

async fn reorder(client: &Client) -> Result<Option<Vec<String>>> {
    Ok(sorted_rows(&client.query("SELECT sorted_by, changes, changed_at FROM system.reorders").await?)?.pop())
}

/// Waits for the partition's row of `system.reorders`, which must show its first order.
pub(crate) async fn wait_learned(client: &Client) -> Result<Vec<String>> {
    let found = wait_until("the learned order", PATIENCE, || reorder(client)).await?;
    ensure!(found[..2] == ["g", "1"], "{found:?}");
    Ok(found)
}

mod full {
    use std::time::Instant;

    use ancho_integration::{cluster::processes::Processes, run, turns};
    use anyhow::Context;

    use super::*;
    use crate::faults::{
        cluster_of, drain_primary,
        evicted::{Files, store_in, wait_evicted},
        lose, primary_number, wait_drained, wait_whole,
        wide::{RESTORED, as_of, snapshot, version},
    };

    /// Scans until the partition is sorted. Rows are changed by key before the sort, and as it begins.
    async fn learn(cluster: &Processes, client: &Client, wide: &mut Wide) -> Result<()> {
        wide.change_by_key(cluster, client).await?;
        let (begun, mut scans) = (Instant::now(), 0);
        while reorder(client).await?.is_none() {
            // It takes about 350 scans, however slow they are, and then a round of compaction.
            ensure!(scans < 1000 || begun.elapsed() < 2 * PATIENCE, "no order is learned after {scans} scans");
            for _ in 0..10 {
                client.query(HOT).await?;
                scans += 1;
            }
        }
        for _ in 0..3 {
            wide.change_by_key(cluster, client).await?;
        }
        wait_sorted(client).await
    }

    #[test]
    fn a_learned_order_survives_a_new_leader_a_restart_and_a_move() {
        run(async {
            let _turn = turns::shared().await?;
            let mut cluster = cluster_of(2).schedulers(3).start().await?;
            let leader = cluster.wait_leader(PATIENCE).await?;
            let client = cluster.client(leader)?;
            let mut wide = create_unsorted(&client, "replicas = 1").await?;
            let (unsorted, at) = (wide.clone(), version(&client).await?);
            learn(&cluster, &client, &mut wide).await?;
            let learned = wait_learned(&client).await?;
            let owner = primary_number(&cluster, &client, 2).await?;

            // Only the lost scheduler has seen the scans.
            cluster.kill_scheduler(leader)?;
            let client = cluster.client(cluster.wait_leader(PATIENCE).await?)?;
            ensure!(wait_learned(&client).await? == learned, "with a new leader");
            wide.change(&client, &[Change::Values]).await?;

            cluster.kill_executor(owner)?;
            cluster.start_executor(owner)?;
            cluster.wait_executors_ready().await?;
            ensure!(wait_learned(&client).await? == learned, "after a restart");
            wide.check_all(&client).await.context("after a restart")?;
            unsorted.check(&client, &as_of(at)).await.context("time travel")?;

            let drained = drain_primary(&client).await?;
            wait_drained(&client, &drained).await?;
            ensure!(wait_learned(&client).await? == learned, "after a move");
            wait_sorted(&client).await?;
            // It assigns the column that the rows are sorted by.
            wide.change(&client, &[Change::Merge]).await?;
            wide.check_all(&client).await.context("after a move")?;
            cluster.stop().await
        });
    }

    #[test]
    fn a_follower_that_becomes_the_primary_keeps_the_order() {
        run(lose_the_primary(Files::Local));
    }

    #[test]
    fn a_follower_with_evicted_files_keeps_the_order() {
        run(lose_the_primary(Files::Evicted));
    }

    async fn lose_the_primary(files: Files) -> Result<()> {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = files.configure(cluster_of(3)).start().await?;
        let client = cluster.client(0)?;
        let mut wide = create_unsorted(&client, "replicas = 2").await?;
        wait_whole(&client).await?;
        learn(&cluster, &client, &mut wide).await?;
        wait_learned(&client).await?;
        if files == Files::Evicted {
            // The store comes last, since compaction by itself sorts no evicted file.
            wide.widen(&client).await?;
            store_in(&client, store.path()).await?;
            wait_evicted(&client, "t").await?;
        }
        // The follower needs the sorted file for these.
        wide.change_by_key(&cluster, &client).await?;

        let lost = primary_number(&cluster, &client, 3).await?;
        lose(&mut cluster, lost)?;
        wide.check_all(&client).await.context("after the failover")?;
        wide.check_evicted(&cluster, &client).await?;
        wait_sorted(&client).await?;
        // Without an order, this compaction would sort by the key.
        wide.change(&client, &[Change::Upsert, Change::Optimize, Change::Values]).await?;
        wait_sorted(&client).await.context("after a compaction")?;
        wide.check_all(&client).await?;
        cluster.stop().await
    }

    #[test]
    fn snapshots_from_before_and_after_a_learned_order_are_restored() {
        run(async {
            let _turn = turns::shared().await?;
            let store = tempfile::tempdir()?;
            let mut cluster = cluster_of(1).start().await?;
            let client = cluster.client(0)?;
            let options = format!("durability = 'local', snapshots_location = 'file://{}'", store.path().display());
            let mut wide = create_unsorted(&client, &options).await?;
            let (unsorted, first) = (wide.clone(), snapshot(&client).await?);
            learn(&cluster, &client, &mut wide).await?;
            wide.change_by_key(&cluster, &client).await?;
            ensure!(snapshot(&client).await? != first);

            lose(&mut cluster, 0)?;
            cluster.start_executor(0)?;
            wide.check_all(&client).await.context("on an empty disk")?;
            ensure!(cluster.metric(RESTORED).await? > 0.0, "nothing was restored");
            wait_learned(&client).await?;
            wait_sorted(&client).await?;

            client.update(&format!("RESTORE TABLE t FROM SNAPSHOT '{first}'")).await?;
            unsorted.check_all(&client).await.context("after the restore")?;
            cluster.stop().await
        });
    }

    /// The zones that a scan of a range of keys reads.
    async fn zones_of_range(client: &Client) -> Result<u64> {
        let range = "SELECT max(g) FROM t WHERE k BETWEEN 28000 AND 30000";
        let total = scan_metric(client, range, "zones_total").await?;
        Ok(total.saturating_sub(scan_metric(client, range, "zones_pruned").await?))
    }

    /// Unsorted, the scattered rows add three zones to those of the load, which depend on how its streams took turns.
    async fn wait_in_key_order(client: &Client, loaded: u64) -> Result<()> {
        wait_until("the new file is sorted", PATIENCE, || async {
            let zones = zones_of_range(client).await?;
            ensure!((1..loaded + 3).contains(&zones), "{zones} zones are read, and {loaded} after the load");
            Ok(Some(()))
        })
        .await
    }

    #[test]
    fn a_scattered_write_is_sorted_and_reaches_followers_and_snapshots() {
        const REWRITTEN: &str = r#"cayenne_compaction_rows_total{kind="written"}"#;
        run(async {
            let _turn = turns::shared().await?;
            let store = tempfile::tempdir()?;
            // One stream writes one file, which has enough rows to be sorted.
            let mut cluster = cluster_of(3).streams(1).start().await?;
            let client = cluster.client(0)?;
            let options = format!(
                "replicas = 2, durability = 'replicated', snapshots_location = 'file://{}'",
                store.path().display()
            );
            let mut wide = create(&client, 63_000, &options).await?;
            wait_whole(&client).await?;
            // The aggregate now has states, which the sort must not leave stale.
            wide.check_all(&client).await?;

            let (rewritten, loaded) = (cluster.metric(REWRITTEN).await?, zones_of_range(&client).await?);
            wide.apply(&client, Change::Scatter).await?;
            let (scattered, at) = (wide.clone(), version(&client).await?);
            wide.change_by_key(&cluster, &client).await?;
            wait_until("compaction rewrites the new file", PATIENCE, || async {
                Ok((cluster.metric(REWRITTEN).await? >= rewritten + 20_000.0).then_some(()))
            })
            .await?;
            wait_in_key_order(&client, loaded).await?;
            wide.check_all(&client).await?;
            scattered.check(&client, &as_of(at)).await.context("time travel")?;

            let (sorted, id) = (wide.clone(), snapshot(&client).await?);
            // The follower needs the sorted file for these.
            wide.change_by_key(&cluster, &client).await?;
            let lost = primary_number(&cluster, &client, 3).await?;
            lose(&mut cluster, lost)?;
            wide.check_all(&client).await.context("after the failover")?;
            wait_in_key_order(&client, loaded).await?;
            sorted.check(&client, &format!("t FOR SNAPSHOT AS OF '{id}'")).await?;
            cluster.stop().await
        });
    }
}
