//! A cluster with its catalog on S3 loses its schedulers in three ways, and gets its 400 rows back each time.
use std::{fs, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    cluster::{in_process::ClusterBuilder, processes::Processes},
    gate,
    object_store::S3Server,
    run, turns, wait_until,
};
use anyhow::{Context, ensure};

use super::{
    PATIENCE, back_up, check_rows, cluster_of, create, entries, insert, lose_schedulers, restore, wait_for_advice,
};

const FROM: &str = "--from s3://lake/state";
const PACKS: &str = "state/snapshots/v1/packs";

#[test]
fn all_rows_come_back_after_a_stale_backup_with_survivors_and_from_the_store_alone() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let mut cluster = cluster_of(3, 2).s3(&server, &server.endpoint()).start().await?;
        let client = cluster.client(0)?;
        client.apply("runtime:\n  state:\n    location: s3://lake/state\ndatasets: []\n").await?;
        for table in ["a", "b"] {
            create(&client, table, "").await?;
            insert(&client, table, 1, 100).await?;
        }
        client.update("CREATE SNAPSHOT OF a").await?;
        back_up(&mut cluster).await?;

        let client = cluster.client(0)?;
        let transaction = client.begin().await?;
        insert(&transaction, "a", 101, 150).await?;
        insert(&transaction, "b", 101, 150).await?;
        transaction.commit().await?;
        create(&client, "c", " WITH (replicas = 2)").await?;
        insert(&client, "c", 1, 100).await?;

        o2_a_stale_backup(&mut cluster).await.context("a stale backup")?;
        o3_with_survivors(&mut cluster).await.context("with survivors")?;
        o3_from_the_store_alone(&mut cluster, &server).await.context("from the store alone")?;
        for key in server.keys("state/snapshots/v1/catalog").await? {
            ensure!(!String::from_utf8_lossy(&server.read(&key).await?).contains(S3Server::SECRET), "{key}");
        }
        cluster.stop().await
    });
}

#[test]
fn neither_a_write_nor_its_repeat_is_acknowledged_before_the_catalog_has_it() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        let location = store.path().display();
        client.apply(&format!("runtime:\n  state:\n    location: file://{location}\ndatasets: []\n")).await?;
        create(&client, "a", "").await?;
        create(&client, "unprotected", " WITH (durability = 'local')").await?;
        insert(&client, "a", 1, 10).await?;

        // Journals can be written, the catalog cannot. An upload in the background may create its folder again.
        let catalog = store.path().join("snapshots/v1/catalog");
        wait_until("a file in place of the catalog", PATIENCE, || async {
            fs::remove_dir_all(&catalog)?;
            fs::write(&catalog, "no folder")?;
            Ok(Some(()))
        })
        .await?;
        let named = |id: &str| anyhow::Ok(cluster.client()?.with_header("x-ancho-request-id", id)?);
        let write = "INSERT INTO a VALUES (11, 22)";
        for _ in 0..2 {
            let outcome = named("journaled")?.update(write).await;
            ensure!(outcome.as_ref().is_err_and(|f| f.kind() == ErrorKind::Unknown), "{outcome:?}");
            insert(&named("local")?, "unprotected", 1, 5).await?;
        }
        fs::remove_file(&catalog)?;
        ensure!(named("journaled")?.update(write).await? == 1);
        check_rows(&client, "a", 11).await?;
        check_rows(&client, "unprotected", 5).await?;

        // A graceful stop saves a write that did not wait for the catalog.
        let saved = || -> anyhow::Result<Vec<String>> {
            entries(&catalog.join(entries(&catalog)?.first().context("the cluster's folder")?))
        };
        let before = saved()?;
        insert(&client, "unprotected", 6, 7).await?;
        cluster.stop().await?;
        ensure!(saved()? != before, "the catalog lacks the last write");
        Ok(())
    });
}

#[test]
fn an_empty_executor_that_the_restore_did_not_reach_serves_the_restored_tables() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let location = format!("file://{}", store.path().display());
        let mut cluster = cluster_of(1, 1).start().await?;
        let client = cluster.client(0)?;
        client.apply(&format!("runtime:\n  state:\n    location: {location}\ndatasets: []\n")).await?;
        create(&client, "a", "").await?;
        insert(&client, "a", 1, 10).await?;
        cluster.kill_executor(0)?;
        fs::remove_dir_all(cluster.executor_dir(0))?;
        lose_schedulers(&mut cluster, false).await?;

        // Like one that connects during the restore, it has seen the empty cluster and gives no inventory.
        cluster.start_executor(0)?;
        let seen = cluster.executor_dir(0).join("seen.json");
        wait_until("its first assignments", PATIENCE, || async { Ok(seen.exists().then_some(())) }).await?;
        cluster.kill_executor(0)?;
        let (restored, report) = restore(&cluster, &format!("--from {location}")).await?;
        ensure!(restored && report.contains("no answer"), "{report}");
        cluster.start_executor(0)?;
        let client = cluster.client(0)?;
        check_rows(&client, "a", 10).await?;
        insert(&client, "a", 11, 20).await?;
        check_rows(&client, "a", 20).await?;
        cluster.stop().await
    });
}

async fn check_400_rows(client: &Client) -> anyhow::Result<()> {
    check_rows(client, "a", 150).await?;
    check_rows(client, "b", 150).await?;
    check_rows(client, "c", 100).await
}

fn partitions(cluster: &Processes) -> anyhow::Result<Vec<Vec<String>>> {
    (0..2).map(|executor| entries(&cluster.executor_dir(executor).join("partitions"))).collect()
}

async fn o2_a_stale_backup(cluster: &mut Processes) -> anyhow::Result<()> {
    let before = partitions(cluster)?;
    // One executor meets the older state while it runs, the other after a restart.
    cluster.kill_executor(1)?;
    lose_schedulers(cluster, true).await?;
    cluster.start_executor(1)?;
    let client = cluster.client(0)?;
    wait_for_advice(&client).await?;
    let refused = create(&client, "d", "").await;
    ensure!(refused.as_ref().is_err_and(|e| e.to_string().contains("ancho cluster restore")), "{refused:?}");
    // Unassigned partitions are removed after a minute.
    tokio::time::sleep(Duration::from_secs(gate::pick(0, 75))).await;
    ensure!(partitions(cluster)? == before);

    wait_for_executors(cluster, "").await?;
    let (restored, report) = restore(cluster, "").await?;
    ensure!(restored && report.contains("from the catalog in the object store"), "{report}");
    check_400_rows(&client).await
}

async fn o3_with_survivors(cluster: &mut Processes) -> anyhow::Result<()> {
    let client = cluster.client(0)?;
    let open = client.begin().await?;
    insert(&open, "a", 900, 999).await?;
    create(&client, "last", "").await?;
    insert(&client, "last", 1, 10).await?;
    lose_schedulers(cluster, false).await?;

    let client = cluster.client(0)?;
    wait_for_executors(cluster, FROM).await?;
    ensure!(client.query("SELECT * FROM a").await.is_err(), "a dry run restores nothing");
    let (restored, report) = restore(cluster, FROM).await?;
    ensure!(restored && !report.contains("missing:"), "{report}");
    check_400_rows(&client).await?;
    check_rows(&client, "last", 10).await
}

async fn o3_from_the_store_alone(cluster: &mut Processes, server: &S3Server) -> anyhow::Result<()> {
    let client = cluster.client(0)?;
    client.update("ALTER TABLE c SET (durability = 'object_store')").await?;
    client.update("CREATE TABLE unprotected (k BIGINT, v BIGINT) WITH (durability = 'local')").await?;
    insert(&client, "unprotected", 1, 7).await?;
    insert(&client, "last", 11, 30).await?;
    // A transaction uploads when it commits. One that then loses a conflict leaves entries that no commit names.
    let loser = client.begin().await?;
    insert(&loser, "b", 900, 999).await?;
    loser.update("DELETE FROM last WHERE k > 15").await?;
    client.update("DELETE FROM last WHERE k > 20").await?;
    let before = server.keys(PACKS).await?;
    let refused = loser.commit().await;
    ensure!(refused.as_ref().is_err_and(|f| f.kind() == ErrorKind::Conflict), "{refused:?}");
    ensure!(server.keys(PACKS).await?.iter().any(|key| !before.contains(key)));
    for executor in 0..2 {
        cluster.kill_executor(executor)?;
        fs::remove_dir_all(cluster.executor_dir(executor))?;
    }
    lose_schedulers(cluster, false).await?;
    for executor in 0..2 {
        cluster.start_executor(executor)?;
    }
    cluster.wait_executors_ready().await?;

    let (complete, report) = restore(cluster, FROM).await?;
    let missing: Vec<&str> = report.lines().filter(|line| line.starts_with("missing:")).collect();
    ensure!(!complete && report.contains("restored cluster"), "{report}");
    ensure!(matches!(missing[..], [line] if line.contains("table unprotected") && line.contains("7 rows")), "{report}");
    let client = cluster.client(0)?;
    check_400_rows(&client).await?;
    check_rows(&client, "last", 20).await?;

    // It is the same cluster to the store: it writes on, and publishes snapshots where the lost one did.
    insert(&client, "a", 151, 160).await?;
    ensure!(client.update("CREATE SNAPSHOT OF a").await? == 160);
    Ok(())
}

/// Waits until a dry run reaches both executors.
async fn wait_for_executors(cluster: &Processes, flags: &str) -> anyhow::Result<()> {
    let flags = format!("--dry-run {flags}");
    ancho_integration::wait_until("a dry run with both executors", super::PATIENCE, || async {
        let (_, report) = restore(cluster, &flags).await?;
        ensure!(report.contains("would restore") && report.contains("and 2 executors"), "{report}");
        Ok(Some(()))
    })
    .await
}
