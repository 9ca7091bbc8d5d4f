//! Executors that own nothing, and serve the queries that choose their group.
use std::{
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::sorted_rows,
    cluster::processes::{ProcessBuilder, Processes},
    run, turns, wait_until,
};
use anyhow::{Context, ensure};

use super::{Damage, PATIENCE, ancho, damage, files, number};
use crate::faults::evicted::SMALL_CACHE;

const SCANS: &str = "ancho_executor_scans_total";
const LOOKUPS: &str = "ancho_executor_lookups_total";
const FROM_STORE: &str = "ancho_executor_restored_bytes_total";
const FROM_OWNERS: &str = "ancho_executor_replicated_bytes_total";
const QUERIES: [&str; 7] = [
    "SELECT count(*), sum(k), sum(v) FROM a WHERE v <> 3",
    "SELECT count(*), sum(a.v * b.w) FROM a JOIN b USING (k)",
    "SELECT v, count(DISTINCT w) FROM a JOIN b ON a.k = b.w GROUP BY v",
    "SELECT v, count(*), sum(k) FROM a GROUP BY v",
    "SELECT * FROM a WHERE k = 77",
    "SELECT k FROM b WHERE w = 14",
    "SELECT k FROM a ORDER BY k DESC LIMIT 3",
];

/// Starts members of the group `bi`, and returns a session that has chosen it.
async fn join(cluster: &mut Processes, members: usize, flags: &str) -> anyhow::Result<Client> {
    for _ in 0..members {
        cluster.add_executor_with(&format!("--group bi {flags}"))?;
    }
    cluster.wait_executors_ready().await?;
    let client = cluster.client(0)?;
    client.update("SET compute_group = bi").await?;
    Ok(client)
}

/// The tables of [`QUERIES`], whose bucket counts nest.
async fn create(client: &Client) -> anyhow::Result<()> {
    for sql in [
        "CREATE TABLE a (k BIGINT PRIMARY KEY, v BIGINT) WITH (maintained_aggregates = 'count(*), sum(k) GROUP BY v') \
         PARTITION BY (bucket(8, k))",
        "CREATE TABLE b (k BIGINT, w BIGINT) WITH (indexes = 'w') PARTITION BY (bucket(16, k))",
        "INSERT INTO a SELECT value, value % 5 FROM range(2000)",
        "INSERT INTO b SELECT value, 2 * value FROM range(2000)",
    ] {
        client.update(sql).await?;
    }
    Ok(())
}

async fn answers(client: &Client) -> anyhow::Result<Vec<Vec<Vec<String>>>> {
    let mut all = Vec::new();
    for sql in QUERIES {
        all.push(sorted_rows(&client.query(sql).await.with_context(|| sql.to_owned())?)?);
    }
    Ok(all)
}

/// The scans and look-ups of each running executor.
async fn reads(cluster: &Processes) -> anyhow::Result<Vec<u64>> {
    let (scans, lookups) = (cluster.metric_by_node(SCANS).await?, cluster.metric_by_node(LOOKUPS).await?);
    Ok(scans.iter().zip(lookups).skip(1).map(|(scans, lookups)| (scans + lookups) as u64).collect())
}

/// The bytes of a member's cached files, without the holes of sparse ones.
fn cached_bytes(dir: &Path) -> anyhow::Result<u64> {
    use std::os::unix::fs::MetadataExt;
    let dir = dir.join("group");
    Ok(files(&dir)?.keys().filter_map(|name| dir.join(name).metadata().ok()).map(|found| found.blocks() * 512).sum())
}

#[test]
fn members_answer_as_the_owners_do_and_own_nothing() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().executors(2).partition_wait(PATIENCE).start().await?;
        let (owners, group) = (cluster.client(0)?, join(&mut cluster, 2, "").await?);
        // Writes stay on the owners, whatever the session has chosen.
        create(&group).await?;
        for change in [
            "UPDATE a SET v = v + 1 WHERE k % 7 = 0",
            "DELETE FROM b WHERE k % 3 = 0",
            "OPTIMIZE TABLE a",
            "INSERT INTO a VALUES (77, 9), (5000, 1) ON CONFLICT (k) DO UPDATE SET v = excluded.v",
            "ALTER TABLE a ADD COLUMN note VARCHAR DEFAULT 'none'",
            "INSERT INTO b SELECT k, 14 FROM a WHERE k < 5",
        ] {
            let before = reads(&cluster).await?;
            group.update(change).await?;
            let expected = answers(&owners).await?;
            let between = reads(&cluster).await?;
            ensure!(answers(&group).await? == expected, "{change}");
            let after = reads(&cluster).await?;
            let counts = format!("{change}: {before:?}, {between:?}, {after:?}");
            ensure!(before[2..] == between[2..], "members have read for others: {counts}");
            ensure!(between[..2] == after[..2], "owners have read for the group: {counts}");
            ensure!(between[2] < after[2] && between[3] < after[3], "a member was idle: {counts}");
        }
        let sent = cluster.metric(FROM_OWNERS).await?;
        answers(&group).await?;
        ensure!(sent > 0.0 && cluster.metric(FROM_OWNERS).await? == sent, "cached files were fetched again");

        let transaction = group.begin().await?;
        let (count, before) = ("SELECT count(*) FROM a WHERE v < 99", reads(&cluster).await?);
        let rows = number(&transaction, count).await?;
        ensure!(reads(&cluster).await?[..2] == before[..2], "a transaction that only reads has left the group");
        transaction.update("DELETE FROM a WHERE k < 10").await?;
        ensure!(number(&transaction, count).await? == rows - 10 && number(&group, count).await? == rows);
        transaction.commit().await?;
        ensure!(number(&group, count).await? == rows - 10);

        let members = "SELECT count(*) FROM system.executors WHERE compute_group = 'bi' AND partitions = 0";
        ensure!(number(&owners, members).await? == 2);
        let status = ancho(&cluster, "cluster status").await?;
        ensure!(status.contains("compute group"), "{status}");
        for table in ["a", "b"] {
            owners.update(&format!("DROP TABLE {table}")).await?;
        }
        let is_empty = || async { Ok(files(&cluster.executor_dir(2).join("group"))?.is_empty().then_some(())) };
        wait_until("the dropped tables to leave the cache", PATIENCE, is_empty).await?;
        cluster.stop().await
    });
}

#[test]
fn snapshots_hold_under_writes_compaction_moves_and_the_loss_of_a_member() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().executors(1).partition_wait(PATIENCE).start().await?;
        let (owners, group) = (cluster.client(0)?, join(&mut cluster, 2, "").await?);
        create(&owners).await?;
        let is_over = AtomicBool::new(false);
        // Each round keeps the sum of `v`, and the number of rows.
        let writing = async {
            for round in 0_i64.. {
                if is_over.load(Ordering::Relaxed) {
                    break;
                }
                let (low, high) = (round % 1000, round % 1000 + 1000);
                let shift = format!("CASE WHEN k = {low} THEN 1 ELSE -1 END");
                owners.update(&format!("UPDATE a SET v = v + {shift} WHERE k IN ({low}, {high})")).await?;
                let seen = format!("SELECT v FROM a WHERE k = {low}");
                ensure!(number(&group, &seen).await? == number(&owners, &seen).await?, "round {round}");
                if round % 10 == 9 {
                    owners.update("OPTIMIZE TABLE a").await?;
                }
            }
            anyhow::Ok(())
        };
        let check = || async {
            let sum = number(&group, "SELECT CAST(sum(v) AS BIGINT) FROM a JOIN b USING (k)").await?;
            ensure!(sum == 4000, "{sum}");
            anyhow::Ok(())
        };
        let reading = async {
            check().await?;
            cluster.add_executor()?;
            let moved = "SELECT count(*) FROM system.executors WHERE partitions = 12";
            let begun = std::time::Instant::now();
            while number(&owners, moved).await? != 2 {
                check().await?;
                ensure!(begun.elapsed() < PATIENCE, "the new owner has not got its share");
            }
            cluster.kill_executor(1)?;
            for _ in 0..10 {
                check().await?;
            }
            is_over.store(true, Ordering::Relaxed);
            anyhow::Ok(())
        };
        tokio::try_join!(writing, reading)?;
        ensure!(answers(&group).await? == answers(&owners).await?);
        cluster.stop().await
    });
}

#[test]
fn large_files_come_from_the_journal_through_a_bounded_cache() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = ProcessBuilder::default().executors(1).partition_wait(PATIENCE).start().await?;
        let (owners, group) = (cluster.client(0)?, join(&mut cluster, 1, "--disk-cache 3MiB").await?);
        owners.apply(&format!("runtime: {{state: {{location: 'file://{}'}}}}", store.path().display())).await?;
        // Four files of about 2 MiB.
        let text =
            Vec::from_iter((0..16).map(|part| format!("md5(CAST(value * 16 + {part} AS VARCHAR))"))).join(" || ");
        for table in ["t", "lost"] {
            owners.update(&format!("CREATE TABLE {table} (k BIGINT, s VARCHAR) PARTITION BY (bucket(4, k))")).await?;
            owners.update(&format!("INSERT INTO {table} SELECT value, {text} FROM range(32000)")).await?;
        }
        let rows = |table: &str| format!("SELECT count(*) FROM {table} WHERE s NOT LIKE '%g%'");
        ensure!(number(&group, &rows("t")).await? == 32_000);
        let (stored, sent) = (cluster.metric_by_node(FROM_STORE).await?[2], cluster.metric(FROM_OWNERS).await?);
        ensure!(stored > 6e6 && sent == 0.0, "{stored} bytes from the store, {sent} from the owner");
        owners.update("INSERT INTO t VALUES (-1, 'new')").await?;
        owners.update("DELETE FROM t WHERE k BETWEEN 0 AND 99").await?;
        ensure!(number(&group, &rows("t")).await? == 31_901);
        let sent = cluster.metric(FROM_OWNERS).await?;
        ensure!(sent > 0.0 && sent < 1e5, "{sent} bytes for one row");
        let fits = || async { Ok((1 << 20..4 << 20).contains(&cached_bytes(cluster.executor_dir(1))?).then_some(())) };
        wait_until("the cache to keep its bound", PATIENCE, fits).await?;

        // The owner still has the files.
        damage(store.path(), ".vortex", Damage::Removed)?;
        ensure!(number(&group, &rows("lost")).await? == 32_000);
        cluster.stop().await
    });
}

#[test]
fn a_group_without_members_fails_its_queries_and_an_owner_cannot_join() {
    run(async {
        let _turn = turns::shared().await?;
        let builder = ProcessBuilder::default().executors(1).partition_wait(Duration::from_secs(2));
        let mut cluster = builder.start().await?;
        let (owners, reports) = (cluster.client(0)?, cluster.client(0)?);
        owners.update("CREATE TABLE t (k BIGINT PRIMARY KEY)").await?;
        let unknown = reports.update("SET compute_group = bi").await.err().context("an unknown group was chosen")?;
        ensure!(unknown.kind() == ErrorKind::NotFound, "{unknown}");

        owners.update("CREATE WORKLOAD CLASS reports WITH (compute_group = bi)").await?;
        reports.update("SET workload_class = reports").await?;
        ensure!(reports.update("INSERT INTO t VALUES (1), (2)").await? == 2);
        ensure!(
            number(&reports, "SELECT count(*) FROM system.workload_classes WHERE compute_group = 'bi'").await? == 1
        );
        for sql in ["SELECT max(k + 1) FROM t", "SELECT k FROM t WHERE k = 1"] {
            let failure = reports.query(sql).await.err().context("the owners have answered")?;
            let names_group = failure.error.message.contains("no executor of compute group bi is up");
            ensure!(failure.kind() == ErrorKind::Unavailable && names_group, "{failure}");
        }
        join(&mut cluster, 1, "").await?;
        ensure!(number(&reports, "SELECT max(k + 1) FROM t").await? == 3);

        cluster.stop_executor(0).await?;
        // Nothing is placed on a member, even if it is the only executor.
        owners.update("CREATE TABLE later (k BIGINT)").await?;
        ensure!(owners.update("INSERT INTO later VALUES (1)").await.is_err_and(|e| e.kind() == ErrorKind::Unavailable));
        cluster.add_executor_flags(0, "--group bi");
        cluster.start_executor(0)?;
        ensure!(!cluster.executor_exit(0).await?.success());
        let log = cluster.log("executor-1")?;
        ensure!(log.contains("cannot join compute group bi"), "{log}");
        cluster.stop().await
    });
}

mod full {
    use arrow::{array::AsArray, datatypes::Int64Type};
    use futures::TryStreamExt;

    use super::*;
    use crate::snapshots::disk_cache::{large_files, long_text};

    #[test]
    fn a_purge_waits_for_a_member_that_reads_superseded_files() {
        run(async {
            let _turn = turns::shared().await?;
            let store = tempfile::tempdir()?;
            // Without a spool, a query runs only as fast as its client reads.
            let builder = ProcessBuilder::default().executors(1).scheduler_flags("--spool-size 0");
            let mut cluster = builder.partition_wait(PATIENCE).start().await?;
            let owners = cluster.client(0)?;
            let group = join(&mut cluster, 1, SMALL_CACHE).await?;
            owners.apply(&format!("runtime: {{state: {{location: 'file://{}'}}}}", store.path().display())).await?;
            owners.update("CREATE TABLE t (k BIGINT, s VARCHAR) PARTITION BY (bucket(6, k))").await?;
            owners.update(&format!("INSERT INTO t SELECT value, {} FROM range(30000)", long_text())).await?;
            let former = large_files(store.path())?;
            let kept = || anyhow::Ok(large_files(store.path())?.iter().filter(|file| former.contains(file)).count());
            let mut rows = group.stream("SELECT unnest(range(length(s))) FROM t").await?;
            let mut batch = rows.try_next().await?;

            // The owner has the files on its disk, so only the member holds their objects.
            ensure!(owners.update("DELETE FROM t WHERE k < 100").await? == 100);
            owners.update("OPTIMIZE TABLE t").await?;
            let refused = owners.update("PURGE HISTORY OF t").await.err().context("files in use were purged")?;
            ensure!(refused.kind() == ErrorKind::Unavailable && kept()? == 6, "{refused}");

            let (before, mut sum) = (cluster.metric_by_node(FROM_STORE).await?[2], 0);
            while let Some(values) = batch {
                sum += values.column(0).as_primitive::<Int64Type>().values().iter().sum::<i64>();
                batch = rows.try_next().await?;
            }
            let read = cluster.metric_by_node(FROM_STORE).await?[2] - before;
            ensure!(sum == 30_000 * (0..512).sum::<i64>() && read > 1e6, "{sum}, and {read} bytes after the purge");

            owners.update("PURGE HISTORY OF t").await?;
            ensure!(kept()? == 0 && number(&group, "SELECT count(*) FROM t WHERE s NOT LIKE '%g%'").await? == 29_900);
            cluster.stop().await
        });
    }
}
