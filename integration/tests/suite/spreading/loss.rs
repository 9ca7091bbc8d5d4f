//! Accepted loss in a table that has spread: each source gives its rows back, and none of them twice.
use ancho_core::error::ErrorKind;
use ancho_integration::{run, turns};
use serde_json::json;
use tempfile::TempDir;

use super::{
    snapshots::{SUMS, grow, published},
    *,
};
use crate::snapshots::files;

const APPEND: &str = "INSERT INTO t SELECT * FROM range(2000, 3000)";
const REINSERT: &str = "DELETE FROM t WHERE k < 1500; INSERT INTO t SELECT 1499 - value FROM range(0, 1500)";

/// Two executors with the keys below 2,000, in 16 numbered partitions and in a snapshot.
async fn spread() -> anyhow::Result<(Cluster, Client, TempDir)> {
    let ((cluster, client), store) = (start(2).await?, tempfile::tempdir()?);
    published(&client, "", store.path()).await?;
    grow(&client).await?;
    execute(&client, "CREATE SNAPSHOT OF t").await?;
    Ok((cluster, client, store))
}

/// The IDs of the partitions that are not served, once there are so many.
async fn lost(client: &Client, count: usize) -> anyhow::Result<Vec<u64>> {
    let lost = "FROM system.partitions WHERE table_name = 't' AND state <> 'served'";
    eventually(client, &format!("SELECT count(*) {lost}"), &count.to_string()).await?;
    text(client, &format!("SELECT partition_id {lost}")).await?.split("; ").map(|id| Ok(id.parse()?)).collect()
}

async fn lose_half(cluster: &mut Cluster, client: &Client) -> anyhow::Result<Vec<u64>> {
    cluster.stop_executor(1).await;
    lost(client, 8).await
}

fn request(partition: u64, whole_table: bool) -> String {
    json!({"partition": partition, "accept_loss": true, "whole_table": whole_table}).to_string()
}

async fn recover_each(client: &Client, partitions: &[u64]) -> anyhow::Result<()> {
    for id in partitions {
        client.action("ancho.recover", request(*id, false)).await?;
    }
    Ok(())
}

async fn refused(client: &Client, request: String, kind: ErrorKind, cause: &str) -> anyhow::Result<()> {
    let outcome = client.action("ancho.recover", request).await;
    ensure!(outcome.as_ref().is_err_and(|e| e.kind() == kind && e.to_string().contains(cause)), "{outcome:?}");
    Ok(())
}

/// No partition goes back alone. Together they have each key below `end` once, and take writes.
async fn recover_whole(client: &Client, partitions: &[u64], end: u64) -> anyhow::Result<()> {
    for id in partitions {
        refused(client, request(*id, false), ErrorKind::Unsupported, "--whole-table").await?;
    }
    client.action("ancho.recover", request(partitions[0], true)).await?;
    expect(client, "SELECT count(*), count(DISTINCT k), min(k), max(k) + 1 FROM t", &format!("{end} {end} 0 {end}"))
        .await?;
    execute(client, &format!("{APPEND}; DELETE FROM t WHERE k < 100")).await?;
    expect(client, &about("t", "partitions, rows"), &format!("16 {}", end + 900)).await
}

/// All stored rows are there, and those that were appended to the surviving partitions.
async fn keeps_both(client: &Client) -> anyhow::Result<()> {
    expect(client, &format!("{SUMS} WHERE k < 2000"), "2000 1999000").await?;
    expect(client, "SELECT count(*) BETWEEN 2001 AND 2999, count(*) - count(DISTINCT k) FROM t", "true 0").await
}

#[test]
fn a_lost_numbered_partition_gets_its_own_rows_back() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut cluster, client, _store) = spread().await?;
        execute(&client, &format!("{REINSERT}; CREATE SNAPSHOT OF t; {APPEND}")).await?;
        recover_each(&client, &lose_half(&mut cluster, &client).await?).await?;
        keeps_both(&client).await?;
        cluster.stop().await
    });
}

#[test]
fn after_rows_were_reinserted_only_the_whole_table_goes_back() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut cluster, client, _store) = spread().await?;
        execute(&client, REINSERT).await?;
        let served = text(&client, "SELECT min(partition_id) FROM system.partitions WHERE table_name = 't'").await?;
        refused(&client, request(served.parse()?, true), ErrorKind::Conflict, "is served").await?;
        recover_whole(&client, &lose_half(&mut cluster, &client).await?, 2000).await?;
        cluster.stop().await
    });
}

#[test]
fn surviving_partitions_do_not_go_back_past_a_corrupt_snapshot() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut cluster, client, store) = spread().await?;
        let older = files(store.path())?;
        execute(&client, &format!("{APPEND}; CREATE SNAPSHOT OF t; {REINSERT}")).await?;
        let partitions = lose_half(&mut cluster, &client).await?;
        for (name, size) in files(store.path())? {
            if name.ends_with(".cayenne") && !older.contains_key(&name) {
                std::fs::write(store.path().join(name), vec![0; size as usize])?;
            }
        }
        refused(&client, request(partitions[0], true), ErrorKind::Corrupt, "nothing was discarded").await?;
        ensure!(lost(&client, 8).await? == partitions);
        cluster.stop().await
    });
}

#[test]
fn a_snapshot_from_before_the_growth_gives_the_first_partition_its_rows_back() {
    run(async {
        let _turn = turns::shared().await?;
        // One of the two has the first partition.
        for executor in 0..2 {
            let ((mut cluster, client), store) = (start(2).await?, tempfile::tempdir()?);
            published(&client, "", store.path()).await?;
            execute(&client, "INSERT INTO t VALUES (1000)").await?;
            eventually(&client, &about("t", "partitions"), "16").await?;
            execute(&client, APPEND).await?;
            cluster.stop_executor(executor).await;
            recover_each(&client, &lost(&client, 8).await?).await?;
            expect(&client, &format!("{SUMS} WHERE k < 1000"), "1000 499500").await?;
            let counts = "SELECT count(*) BETWEEN 1002 AND 2000, count(*) - count(DISTINCT k) FROM t";
            expect(&client, counts, "true 0").await?;
            cluster.stop().await?;
        }
        Ok(())
    });
}

mod full {
    use super::{super::snapshots::grow_by_copy, *};
    use crate::disaster::lagging::{block, set_store, unblock, wait_for_journals};

    const OVERWRITE: &str = "INSERT OVERWRITE t SELECT * FROM range(500, 2500)";

    #[test]
    fn no_write_that_moves_rows_lets_a_partition_go_back_alone() {
        run(async {
            let _turn = turns::shared().await?;
            let merge = "MERGE INTO t USING (SELECT * FROM range(1000, 3000)) AS s ON k = s.value \
                         WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT VALUES (s.value - 1000)";
            for (script, is_transaction) in [
                (OVERWRITE, false),
                ("DELETE FROM t; INSERT INTO t SELECT 1999 - value FROM range(0, 2000)", true),
                (REINSERT, true),
                ("TRUNCATE t; INSERT INTO t SELECT * FROM range(7, 2000)", false),
                ("UPDATE t SET k = k + 1", false),
                (merge, false),
            ] {
                let (mut cluster, client, _store) = spread().await?;
                if is_transaction {
                    let open = client.begin().await?;
                    execute(&open, script).await?;
                    open.commit().await?;
                } else {
                    execute(&client, script).await?;
                }
                recover_whole(&client, &lose_half(&mut cluster, &client).await?, 2000).await.context(script)?;
                cluster.stop().await?;
            }
            Ok(())
        });
    }

    #[test]
    fn deletes_alone_move_no_rows() {
        run(async {
            let _turn = turns::shared().await?;
            let (mut cluster, client, _store) = spread().await?;
            execute(&client, "DELETE FROM t WHERE k % 2 = 0").await?;
            recover_each(&client, &lose_half(&mut cluster, &client).await?).await?;
            let counts = "SELECT sum(k % 2), count(*) BETWEEN 1001 AND 1999, count(*) - count(DISTINCT k) FROM t";
            expect(&client, counts, "1000 true 0").await?;
            cluster.stop().await
        });
    }

    #[test]
    fn a_table_that_lost_all_partitions_goes_back_whole_also_a_second_time() {
        run(async {
            let _turn = turns::shared().await?;
            let (mut cluster, client, _store) = spread().await?;
            execute(&client, OVERWRITE).await?;
            cluster.stop_executor(1).await;
            for _ in 0..2 {
                cluster.stop_executor(0).await;
                cluster.add_executor().await?;
                recover_whole(&client, &lost(&client, 16).await?, 2000).await?;
            }
            cluster.stop().await
        });
    }

    #[test]
    fn a_lost_partition_gets_the_rows_that_were_uploaded_for_its_swap() {
        run(async {
            let _turn = turns::shared().await?;
            for (key, script) in [("PRIMARY KEY", APPEND), ("", APPEND), ("", REINSERT)] {
                let ((mut cluster, client), store) = (start(2).await?, tempfile::tempdir()?);
                published(&client, key, store.path()).await?;
                grow_by_copy(&client).await?;
                execute(&client, script).await?;
                recover_after(&client, &lose_half(&mut cluster, &client).await?, script).await?;
                cluster.stop().await?;
            }
            Ok(())
        });
    }

    async fn recover_after(client: &Client, partitions: &[u64], script: &str) -> anyhow::Result<()> {
        if script == REINSERT {
            return recover_whole(client, partitions, 2000).await;
        }
        recover_each(client, partitions).await?;
        keeps_both(client).await
    }

    #[test]
    fn a_snapshot_of_the_former_layout_gives_its_rows_back() {
        run(async {
            let _turn = turns::shared().await?;
            for key in ["PRIMARY KEY", ""] {
                let ((mut cluster, client), store) = (start(2).await?, tempfile::tempdir()?);
                published(&client, key, store.path()).await?;
                // The new partitions are then not uploaded.
                execute(&client, "ALTER TABLE t SET (snapshots = 'bootstrap_only')").await?;
                grow_by_copy(&client).await?;
                let partitions = lose_half(&mut cluster, &client).await?;
                if key.is_empty() {
                    recover_whole(&client, &partitions, 1000).await?;
                } else {
                    refused(&client, request(partitions[0], true), ErrorKind::Invalid, "primary key").await?;
                    recover_each(&client, &partitions).await?;
                    expect(&client, "SELECT count(*) BETWEEN 1001 AND 1999 FROM t", "true").await?;
                    expect(&client, &format!("{SUMS} WHERE k < 1000"), "1000 499500").await?;
                    // A key in the wrong bucket would not be replaced.
                    execute(&client, "ALTER TABLE t SET (on_conflict = 'replace')").await?;
                    execute(&client, "INSERT INTO t SELECT * FROM range(0, 2000)").await?;
                    expect(&client, SUMS, "2000 1999000").await?;
                }
                cluster.stop().await?;
            }
            Ok(())
        });
    }

    /// Loses an executor after the journal has stopped, just before the table's swap or some time after it.
    async fn from_journal(stops_before_swap: bool, script: &str) -> anyhow::Result<()> {
        let ((mut cluster, client), store) = (start(2).await?, tempfile::tempdir()?);
        // A table that is older than the store gets an asynchronous journal.
        execute(&client, "CREATE TABLE t (k BIGINT); INSERT INTO t VALUES (0)").await?;
        set_store(&client, store.path()).await?;
        wait_for_journals(&client).await?;
        // It holds the swap up.
        let open = client.begin().await?;
        execute(&open, "INSERT INTO t VALUES (-1)").await?;
        execute(&client, "INSERT INTO t SELECT * FROM range(0, 2000) WHERE value > 0").await?;
        let journals = store.path().join("snapshots/v1/packs");
        if stops_before_swap {
            // No system table shows a copy's backup, which is taken within a second.
            let waited = "SELECT phase FROM system.relayouts WHERE changed_at < now() - INTERVAL '5 seconds'";
            eventually(&client, waited, "catching_up").await?;
            block(&journals)?;
        }
        open.roll_back().await?;
        eventually(&client, &about("t", "partitions"), "16").await?;
        if !stops_before_swap {
            wait_for_journals(&client).await?;
            block(&journals)?;
        }
        execute(&client, script).await?;
        let partitions = lose_half(&mut cluster, &client).await?;
        unblock(&journals)?;
        recover_after(&client, &partitions, script).await?;
        wait_for_journals(&client).await?;
        cluster.stop().await
    }

    #[test]
    fn the_backup_of_a_relayout_copy_gives_its_rows_back() {
        run(async {
            let _turn = turns::shared().await?;
            from_journal(true, APPEND).await?;
            from_journal(true, REINSERT).await
        });
    }

    #[test]
    fn the_whole_table_goes_back_to_its_asynchronous_journal() {
        run(async {
            let _turn = turns::shared().await?;
            from_journal(false, REINSERT).await
        });
    }
}
