//! Packs: the objects that the partitions of a commit share.
use std::{fs, path::Path, process::Command};

use ancho_core::snapshot::pack::{self, PackIndex};
use ancho_integration::{
    cluster::processes::ProcessBuilder, object_store::S3Server, run, store_proxy::StoreProxy, turns,
};
use anyhow::{Context, ensure};

use super::{Damage, PATIENCE, damage, files, number, wait_for_rows, wipe};
use crate::disaster::restore;

/// The keys of the checkpoints in the packs of a store's folder, oldest first for each partition.
pub(super) fn checkpoints(store: &Path) -> anyhow::Result<Vec<String>> {
    let mut found = Vec::new();
    for key in files(store)?.into_keys().filter(|key| key.ends_with(".pack")) {
        let index = PackIndex::decode(&key, &fs::read(store.join(&key))?)?;
        found.extend(index.checkpoints(&key).into_iter().map(|(_, checkpoint)| checkpoint));
    }
    Ok(found)
}

/// Flips a bit in the middle of a part of a pack.
pub(super) fn flip(store: &Path, part: &str) -> anyhow::Result<()> {
    let (pack, range) = pack::locate(part).context("no part of a pack")?;
    let mut bytes = fs::read(store.join(pack))?;
    bytes[((range.start + range.end) / 2) as usize] ^= 1;
    Ok(fs::write(store.join(pack), bytes)?)
}

#[test]
fn a_commit_to_sixteen_partitions_makes_a_pack_per_executor_and_comes_back_from_them() {
    // More than lie between two checkpoints.
    const COMMITS: u64 = 36;
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let builder = ProcessBuilder::default().executors(2).partition_wait(PATIENCE);
        let mut cluster = builder.s3(&server, &proxy.endpoint()).start().await?;
        let client = cluster.client(0)?;
        client.apply(&format!("runtime: {{state: {{location: 's3://{}/state'}}}}", S3Server::BUCKET)).await?;
        client.update("CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT) PARTITION BY (bucket(16, k))").await?;
        let before = proxy.traffic();
        for from in (0..COMMITS).map(|commit| commit * 200) {
            client.update(&format!("INSERT INTO t SELECT value, 1 FROM range({from}, {})", from + 200)).await?;
        }
        let traffic = proxy.traffic() - before;
        ensure!(traffic.writes <= 4 * COMMITS && traffic.reads <= 3 * COMMITS, "{traffic:?}");
        let own = server.keys("state/snapshots/v1/journals").await?;
        ensure!(own.iter().all(|key| key.contains("/history/")), "{own:?}");
        client.update("UPDATE t SET v = 2 WHERE k < 100").await?;

        for executor in 0..2 {
            wipe(&mut cluster, executor).await?;
        }
        let sum = async |from: &str| number(&client, &format!("SELECT CAST(sum(v) AS BIGINT) FROM {from}")).await;
        assert_eq!(sum("t").await?, 7300);
        assert_eq!(sum("t FOR VERSION AS OF 3").await?, 600);
        client.update("DROP TABLE t PURGE").await?;
        assert_eq!(server.keys("state/snapshots/v1/packs").await?, Vec::<String>::new());
        cluster.stop().await
    });
}

#[test]
fn a_purge_deletes_all_earlier_packs_and_no_row_of_concurrent_writes() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = ProcessBuilder::default().executors(1).partition_wait(PATIENCE).start().await?;
        let client = cluster.client(0)?;
        let create = |table: &str| format!("CREATE TABLE {table} (k BIGINT) PARTITION BY (bucket(3, k))");
        // Older than the store, so its journal is asynchronous.
        client.update(&create("lagging")).await?;
        client.apply(&format!("runtime: {{state: {{location: 'file://{}'}}}}", store.path().display())).await?;
        client.update(&create("waiting")).await?;
        let (tables, packs) = (["lagging", "waiting"], store.path().join("snapshots/v1/packs"));
        for table in tables {
            client.update(&format!("INSERT INTO {table} SELECT value FROM range(0, 100)")).await?;
        }
        wait_for_rows(&client, 0, "system.partitions WHERE NOT journaled").await?;
        let earlier = files(&packs)?;
        ensure!(earlier.len() == 2, "{earlier:?}");

        for table in tables {
            let write = async {
                for k in 100..130 {
                    client.update(&format!("INSERT INTO {table} VALUES ({k})")).await?;
                }
                anyhow::Ok(())
            };
            let purge = async {
                for _ in 0..4 {
                    client.update(&format!("PURGE HISTORY OF {table}")).await?;
                }
                anyhow::Ok(())
            };
            tokio::try_join!(write, purge)?;
        }
        let left = files(&packs)?;
        ensure!(earlier.keys().all(|key| !left.contains_key(key)), "{left:?} after {earlier:?}");

        wait_for_rows(&client, 0, "system.partitions WHERE NOT journaled").await?;
        wipe(&mut cluster, 0).await?;
        for table in tables {
            assert_eq!(number(&client, &format!("SELECT sum(k) FROM {table}")).await?, 129 * 65, "{table}");
        }
        cluster.stop().await
    });
}

#[test]
fn a_stored_copy_with_packs_is_restored_unless_one_is_missing() {
    run(async {
        let _turn = turns::shared().await?;
        let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/packs/snapshots");
        assert_eq!(checkpoints(&fixture)?.len(), 9);
        for is_whole in [true, false] {
            let store = tempfile::tempdir()?;
            ensure!(Command::new("cp").arg("-R").arg(&fixture).arg(store.path()).status()?.success());
            // The first of `waiting`.
            let pack = "3_01a2e2cc782a734ebaf32c0cae1324e5.pack";
            if !is_whole {
                damage(store.path(), pack, Damage::Removed)?;
            }
            let cluster = ProcessBuilder::default().executors(1).partition_wait(PATIENCE).start().await?;
            let (complete, report) = restore(&cluster, &format!("--from file://{}", store.path().display())).await?;
            ensure!(complete == is_whole && report.contains(pack) != is_whole, "{report}");
            if is_whole {
                for table in ["lagging", "waiting"] {
                    assert_eq!(number(&cluster.client(0)?, &format!("SELECT sum(k + v) FROM {table}")).await?, 630);
                }
            }
            cluster.stop().await?;
        }
        Ok(())
    });
}
