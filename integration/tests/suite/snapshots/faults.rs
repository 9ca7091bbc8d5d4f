//! Stores that are down, slow, lie, or lose their answers.
use ancho_core::{error::ErrorKind, snapshot::Head};
use ancho_integration::{
    Client,
    client::{first_column, single_integer},
    cluster::processes::ProcessBuilder,
    object_store::S3Server,
    run,
    store_proxy::{Fault, StoreProxy},
    turns, wait_until,
};
use anyhow::{Context, ensure};
use bytes::Bytes;
use std::time::Duration;

use super::{PATIENCE, fails, fill, number, wait_for_rows, wipe};

async fn more(client: &Client, table: &str) -> anyhow::Result<()> {
    client.update(&format!("INSERT INTO {table} VALUES (0, 'one more')")).await?;
    Ok(())
}

async fn head(server: &S3Server, table: &str) -> anyhow::Result<Head> {
    Ok(Head::decode(&server.read(&format!("snap/v1/dataset={table}/metadata.json")).await?)?)
}

#[test]
fn a_failing_store_costs_no_snapshot_and_no_write() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let mut builder = ProcessBuilder::default().executors(1).partition_wait(Duration::from_secs(5));
        builder = builder.s3(&server, &proxy.endpoint());
        let cluster = builder.start().await?;
        let client = cluster.client(0)?;
        let bucket = S3Server::BUCKET;
        fill(&client, "t", 2000, &format!(" WITH (snapshots_location = 's3://{bucket}/snap')")).await?;
        ensure!(client.update("CREATE SNAPSHOT OF t").await? == 2000);

        // Down: the table is read and written as ever, and the lease is given back.
        proxy.set(Fault::Down);
        more(&client, "t").await?;
        let refused = client.update("CREATE SNAPSHOT OF t").await;
        ensure!(refused.as_ref().is_err_and(|f| f.kind() == ErrorKind::Unavailable && f.from_server), "{refused:?}");
        ensure!(single_integer(&client.query("SELECT count(*) FROM t").await?)? == 2001);
        ensure!(single_integer(&client.query("SELECT count(*) FROM system.leases").await?)? == 0);
        let failures = cluster.metric("dataset_acceleration_snapshot_failure_count").await?;
        ensure!(failures >= 1.0, "{failures} failures");

        // Slow, and losing the answers to conditional writes.
        proxy.set(Fault::Slow(Duration::from_millis(100)));
        ensure!(client.update("CREATE SNAPSHOT OF t").await? == 2001);
        more(&client, "t").await?;
        proxy.set(Fault::LosesAnswers(2));
        ensure!(client.update("CREATE SNAPSHOT OF t").await? == 2002);
        ensure!(proxy.lost_answers() > 0, "no answer was lost");
        let listed = head(&server, "t").await?;
        let versions: Vec<u64> = listed.snapshots.iter().map(|entry| entry.table_version).collect();
        ensure!(versions == [1, 2, 3], "each snapshot is listed once: {versions:?}");
        ensure!(listed.current == listed.newest().map(|newest| newest.id));

        // Somebody with a later epoch has been here: nothing is written over it.
        proxy.set(Fault::None);
        let stranger = Head { epoch: listed.epoch + 100, head_version: listed.head_version + 1, ..listed };
        server.write("snap/v1/dataset=t/metadata.json", Bytes::from(stranger.encode()?)).await?;
        more(&client, "t").await?;
        let refused = client.update("CREATE SNAPSHOT OF t").await;
        let over =
            |f: &ancho_integration::Failure| f.kind() == ErrorKind::Conflict && f.error.message.contains("is over");
        ensure!(refused.as_ref().is_err_and(over), "{refused:?}");
        ensure!(head(&server, "t").await? == stranger);
        cluster.stop().await
    });
}

#[test]
fn writes_that_wait_for_a_hung_store_hold_no_slot_and_can_be_ended() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        // Two writes can run at once.
        let builder = ProcessBuilder::default().executors(1).scheduler_flags("--max-concurrent-statements 1");
        let mut cluster = builder.partition_wait(PATIENCE).s3(&server, &proxy.endpoint()).start().await?;
        let client = cluster.client(0)?;
        let options = format!("durability = 'object_store', snapshots_location = 's3://{}/snap'", S3Server::BUCKET);
        client.update(&format!("CREATE TABLE t (k BIGINT) WITH ({options})")).await?;
        client.update("CREATE TABLE unrelated (k BIGINT)").await?;
        client.update("INSERT INTO t VALUES (1)").await?;
        client.update(&format!("CREATE TABLE purged WITH ({options}) AS SELECT 1 AS k")).await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        let snapshot = head(&server, "t").await?.current.context("no snapshot is current")?;

        proxy.set(Fault::Slow(Duration::from_secs(3600)));
        let mut waiting = Vec::new();
        for sql in [
            "INSERT INTO t VALUES (10)",
            "INSERT INTO t VALUES (20)",
            "UPDATE t SET k = 30",
            "CREATE SNAPSHOT OF t",
            "PIN SNAPSHOT '$id' OF t",
            "UNPIN SNAPSHOT OF t",
            "RESTORE TABLE t FROM SNAPSHOT '$id'",
            "RESTORE TABLE t FROM SNAPSHOT '$id' AS restored",
            "PURGE HISTORY OF t",
        ] {
            let (client, sql) = (cluster.client(0)?, sql.replace("$id", &snapshot.to_string()));
            waiting.push(tokio::spawn(async move { client.update(&sql).await }));
        }
        let purging = cluster.client(0)?;
        let purge = tokio::spawn(async move { purging.update("DROP TABLE purged PURGE").await });
        wait_until("the writes have left their slots", PATIENCE, || async {
            Ok((cluster.metric("ancho_admission_stalled").await? == 10.0).then_some(()))
        })
        .await?;
        ensure!(client.update("INSERT INTO unrelated VALUES (1)").await? == 1);
        let running = "SELECT query_id FROM system.queries WHERE state = 'running' AND sql NOT LIKE 'SELECT%'";
        for id in first_column(&client.query(running).await?)? {
            client.update(&format!("KILL QUERY '{id}'")).await?;
        }
        for write in waiting {
            let killed = write.await?;
            ensure!(killed.as_ref().is_err_and(|f| f.kind() == ErrorKind::Cancelled), "{killed:?}");
        }
        // The drop was committed, so it only stops waiting.
        purge.await??;
        fails(client.update("UNDROP TABLE purged").await, "no dropped table")?;

        let impatient = cluster.client(0)?;
        let open = impatient.begin().await?;
        open.update("INSERT INTO t VALUES (40)").await?;
        impatient.update("SET statement_timeout = '2s'").await?;
        let cold =
            format!("CREATE TABLE cold (k BIGINT) WITH (cayenne_datalake_location = 's3://{}/cold')", S3Server::BUCKET);
        let (insert, delete, create, commit) = tokio::join!(
            impatient.update("INSERT INTO t VALUES (50)"),
            impatient.update("DELETE FROM t WHERE k = 1"),
            impatient.update(&cold),
            open.commit()
        );
        for late in [insert.map(drop), delete.map(drop), create.map(drop), commit] {
            ensure!(late.as_ref().is_err_and(|f| f.kind() == ErrorKind::Deadline), "{late:?}");
        }

        // What failed is neither in the table nor in its journal.
        proxy.set(Fault::None);
        client.update("INSERT INTO t VALUES (2)").await?;
        ensure!(number(&client, "SELECT CAST(sum(k) AS BIGINT) FROM t").await? == 3);
        client.update("CREATE TABLE restored (k BIGINT)").await?;
        ensure!(head(&server, "t").await?.pinned.is_none());
        wipe(&mut cluster, 0).await?;
        ensure!(number(&client, "SELECT CAST(sum(k) AS BIGINT) FROM t").await? == 3);
        ensure!(client.update("CREATE SNAPSHOT OF t").await? == 2);
        cluster.stop().await
    });
}

#[test]
fn a_purge_removes_replaced_files_although_an_older_upload_overtakes_its_own() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let builder = ProcessBuilder::default().executors(2).partition_wait(PATIENCE);
        let cluster = builder.s3(&server, &proxy.endpoint()).start().await?;
        let client = cluster.client(0)?;
        client.apply(&format!("runtime:\n  state:\n    location: s3://{}/a\ndatasets: []\n", S3Server::BUCKET)).await?;
        client.update("CREATE TABLE t (k BIGINT) WITH (replicas = 2)").await?;
        client.update("INSERT INTO t SELECT value FROM range(0, 100)").await?;
        let behind = "system.partitions WHERE NOT journaled";
        wait_for_rows(&client, 0, behind).await?;
        let replaced = stored_packs(&server).await?;
        ensure!(!replaced.is_empty());

        // The upload of the delete names the files that `OPTIMIZE` replaces, and is recorded while the purge's waits.
        proxy.hold_writes("/packs/");
        client.update("DELETE FROM t WHERE k = 7").await?;
        wait_for_held_writes(&proxy, 1).await?;
        client.update("OPTIMIZE TABLE t").await?;
        let purging = cluster.client(0)?;
        let purge = tokio::spawn(async move { purging.update("PURGE HISTORY OF t").await });
        wait_for_held_writes(&proxy, 2).await?;
        proxy.release_writes(1);
        wait_for_rows(&client, 0, behind).await?;
        proxy.release_writes(usize::MAX);
        purge.await??;

        let left = stored_packs(&server).await?;
        // Those of the last two renewals.
        ensure!(left.len() == 2 && left.iter().all(|key| !replaced.contains(key)), "{left:?} after {replaced:?}");
        cluster.stop().await
    });
}

async fn stored_packs(server: &S3Server) -> anyhow::Result<Vec<String>> {
    Ok(server.keys("a").await?.into_iter().filter(|key| key.ends_with(".pack")).collect())
}

async fn wait_for_held_writes(proxy: &StoreProxy, count: usize) -> anyhow::Result<()> {
    wait_until("a checkpoint's upload", PATIENCE, || async { Ok((proxy.held_writes() >= count).then_some(())) }).await
}

#[test]
fn the_first_read_of_the_stored_catalog_ends_at_the_timeout() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let mut cluster = ProcessBuilder::default().executors(1).s3(&server, &proxy.endpoint()).start().await?;
        let client = cluster.client(0)?;
        client.apply(&format!("runtime:\n  state:\n    location: s3://{}/a\ndatasets: []\n", S3Server::BUCKET)).await?;
        client.update("CREATE TABLE t (k BIGINT)").await?;

        proxy.set(Fault::Slow(Duration::from_secs(3600)));
        cluster.kill_scheduler(0)?;
        cluster.start_scheduler(0)?;
        cluster.wait_scheduler_ready(0).await?;
        let impatient = cluster.client(0)?;
        impatient.update("SET statement_timeout = '2s'").await?;
        let late = impatient.update("CREATE TABLE late (k BIGINT)").await;
        ensure!(late.as_ref().is_err_and(|f| f.kind() == ErrorKind::Deadline), "{late:?}");
        proxy.set(Fault::None);
        cluster.client(0)?.update("CREATE TABLE late (k BIGINT)").await?;
        cluster.stop().await
    });
}

#[test]
fn a_store_that_does_not_keep_conditions_is_not_published_in() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let mut builder = ProcessBuilder::default().executors(1).partition_wait(Duration::from_secs(5));
        builder = builder.s3(&server, &proxy.endpoint());
        let cluster = builder.start().await?;
        let client = cluster.client(0)?;
        let bucket = S3Server::BUCKET;
        for (table, fault, reason) in [
            ("refuses", Fault::RefusesConditions, "does not keep the conditions of writes"),
            ("ignores", Fault::IgnoresConditions, "If-None-Match"),
        ] {
            fill(&client, table, 100, &format!(" WITH (snapshots_location = 's3://{bucket}/{table}')")).await?;
            proxy.set(Fault::Down);
            let refused = client.update(&format!("CREATE SNAPSHOT OF {table}")).await;
            ensure!(
                refused.as_ref().is_err_and(|f| f.kind() == ErrorKind::Unavailable),
                "nothing was found out: {refused:?}"
            );
            for fault in [fault, Fault::None] {
                // What was found out holds until the scheduler is started anew.
                proxy.set(fault);
                let refused = client.update(&format!("CREATE SNAPSHOT OF {table}")).await;
                let told = |f: &ancho_integration::Failure| {
                    f.kind() == ErrorKind::Unsupported && f.error.message.contains(reason)
                };
                ensure!(refused.as_ref().is_err_and(told), "{table}, {fault:?}: {refused:?}");
            }
            let left = server.keys(table).await?;
            ensure!(left.iter().all(|key| key.contains("conditional-write-probe")), "{left:?}");
        }
        cluster.stop().await
    });
}
