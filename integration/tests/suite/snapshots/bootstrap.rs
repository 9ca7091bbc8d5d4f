//! Restores that meet damage, a store that fails, and queries that wait.
use std::{fs, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    client::first_column,
    cluster::processes::ProcessBuilder,
    object_store::S3Server,
    run,
    store_proxy::{Fault, StoreProxy},
    turns, wait_until,
};
use anyhow::{Context, ensure};

use super::{
    Damage, PATIENCE, contents, damage, fill, number,
    packs::{checkpoints, flip},
    wait_for_rows, wipe,
};

#[test]
fn n04_n20_what_is_damaged_is_passed_over_and_the_journal_leads_on_from_something_older() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = ProcessBuilder::default().executors(1).partition_wait(PATIENCE).start().await?;
        let client = cluster.client(0)?;
        let cases = ["flipped", "cut", "removed", "manifest"];
        let folder = |table: &str| store.path().join(table);
        let create = async |table: &str, behavior: &str| {
            let options = format!(
                "snapshots_location = 'file://{}/{table}', snapshots_bootstrap_on_failure_behavior = '{behavior}'",
                store.path().display()
            );
            client.update(&format!("CREATE TABLE {table} (k BIGINT) WITH ({options})")).await?;
            client.update(&format!("INSERT INTO {table} SELECT value FROM range(0, 10000)")).await?;
            client.update(&format!("ALTER TABLE {table} SET (durability = 'object_store')")).await
        };
        for table in cases.into_iter().chain(["stubborn"]) {
            create(table, if table == "stubborn" { "retry" } else { "fallback" }).await?;
            client.update(&format!("CREATE SNAPSHOT OF {table}")).await?;
            let checkpoint = checkpoints(&folder(table))?.remove(0);
            let (pack, _) = checkpoint.split_once('#').context("a pack")?;
            match table {
                // A data file comes first.
                "flipped" => flip(&folder(table), &format!("{pack}#0+200")),
                "cut" => damage(&folder(table), pack, Damage::Cut),
                "removed" => damage(&folder(table), pack, Damage::Removed),
                _ => flip(&folder(table), &checkpoint),
            }?;
            client.update(&format!("UPDATE {table} SET k = 5000 WHERE k = 0")).await?;
        }
        // No snapshot, and a journal that has been trimmed to its second checkpoint.
        create("trimmed", "fallback").await?;
        for _ in 0..40 {
            client.update("INSERT INTO trimmed VALUES (125)").await?;
        }
        let trimmed = checkpoints(&folder("trimmed"))?;
        ensure!(trimmed.len() == 2, "{trimmed:?}");
        flip(&folder("trimmed"), &trimmed[1])?;

        let tables = || cases.into_iter().chain(["trimmed"]);
        for fallbacks in [5.0, 0.0] {
            wipe(&mut cluster, 0).await?;
            for table in tables() {
                ensure!(number(&client, &format!("SELECT sum(k) FROM {table}")).await? == 50_000_000, "{table}");
                // With the next write the journal begins anew, and what was damaged is not offered again.
                client.update(&format!("INSERT INTO {table} VALUES (0)")).await?;
            }
            let counted = cluster.metric("ancho_executor_restores_total{outcome=\"fallback\"}").await?;
            ensure!(counted == fallbacks, "{counted} fallbacks");
        }
        ensure!(
            cluster
                .log("executor-1")?
                .lines()
                .any(|line| line.contains("could not be restored") && line.contains(&trimmed[1]))
        );
        wait_for_rows(
            &client,
            1,
            "system.partitions WHERE table_name = 'stubborn' AND hindrance LIKE '%is tried again%'",
        )
        .await?;
        ensure!(!cluster.executor_is_ready(0).await?);
        flip(&folder("stubborn"), &checkpoints(&folder("stubborn"))?[0])?;
        ensure!(number(&client, "SELECT sum(k) FROM stubborn").await? == 50_000_000, "it is mended");
        ensure!(cluster.executor_is_ready(0).await?);
        cluster.stop().await
    });
}

#[test]
fn an_owner_that_returns_saves_what_its_successor_cannot_restore() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let builder =
            ProcessBuilder::default().session_ttl(Duration::from_secs(4)).failover_after(Duration::from_millis(1));
        let mut cluster = builder.scheduler_flags("--restart-grace 2s").start().await?;
        let client = cluster.client(0)?;
        fill(&client, "t", 2000, &format!(" WITH (snapshots_location = 'file://{}')", store.path().display())).await?;
        let expected = contents(&client, "t").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        damage(store.path(), ".vortex", Damage::Flipped)?;
        cluster.stop_executor(1).await?;
        wait_for_rows(&client, 2, "system.partitions WHERE unavailable_reason LIKE '%is lost%'").await?;
        let refused = client.query("SELECT count(*) FROM t").await;
        ensure!(refused.as_ref().is_err_and(|f| f.kind() == ErrorKind::Corrupt), "{refused:?}");

        cluster.start_executor(1)?;
        wait_for_rows(&client, 4, "system.partitions WHERE state = 'served' AND owners NOT LIKE '%,%'").await?;
        ensure!(contents(&client, "t").await? == expected);
        // Nothing has changed, but the next snapshot brings anew what was found damaged.
        client.update("CREATE SNAPSHOT OF t").await?;
        wipe(&mut cluster, 1).await?;
        ensure!(contents(&client, "t").await? == expected);
        cluster.stop().await
    });
}

#[test]
fn n05_a_store_that_fails_is_not_an_empty_one() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let mut cluster = ProcessBuilder::default()
            .executors(1)
            .partition_wait(Duration::from_secs(1))
            .s3(&server, &proxy.endpoint())
            .start()
            .await?;
        let client = cluster.client(0)?;
        for table in ["t", "empty"] {
            client
                .update(&format!(
                    "CREATE TABLE {table} (k BIGINT) WITH (snapshots_location = 's3://{}/s')",
                    S3Server::BUCKET
                ))
                .await?;
        }
        wait_for_rows(&client, 2, "system.partitions WHERE state = 'served'").await?;
        client.update("INSERT INTO t VALUES (1), (2)").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        for (fault, told) in [
            (Fault::Answers(403), "is not allowed"),
            (Fault::Slow(PATIENCE), "waits to be restored"),
            (Fault::NO_ROUTE, "is tried again"),
            (Fault::NO_SUCH_KEY, "is lost"),
            (Fault::Answers(503), "is tried again"),
        ] {
            proxy.set(fault);
            wipe(&mut cluster, 0).await?;
            wait_for_rows(&client, 1, &format!("system.partitions WHERE hindrance LIKE '%{told}%'")).await?;
            let refused = client.query("SELECT count(*) FROM t").await;
            ensure!(refused.as_ref().is_err_and(|f| f.error.message.contains("table t")), "{fault:?}: {refused:?}");
            ensure!(number(&client, "SELECT count(*) FROM empty").await? == 0);
        }
        proxy.set(Fault::None);
        ensure!(
            wait_until("its rows", PATIENCE, || async { number(&client, "SELECT sum(k) FROM t").await.map(Some) })
                .await?
                == 3
        );
        cluster.stop().await
    });
}

#[test]
fn what_a_query_waits_for_is_restored_first_within_the_limits_and_progress_is_shown() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = ProcessBuilder::default().executors(1).partition_wait(PATIENCE).start().await?;
        let client = cluster.client(0)?;
        client
            .update(&format!(
                "CREATE TABLE t (k BIGINT) WITH (snapshots_location = 'file://{}') PARTITION BY (k)",
                store.path().display()
            ))
            .await?;
        client.update("INSERT INTO t SELECT value FROM range(0, 40)").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        // Two seconds for each partition.
        let rate = number(&client, "SELECT CAST(bytes / 80 AS BIGINT) FROM system.snapshots").await?;
        cluster.add_executor_flags(0, &format!("--restores 1 --copy-rate {rate} --zone north"));
        wipe(&mut cluster, 0).await?;
        wait_until("progress", PATIENCE, || async {
            Ok(client.status().await?["unserved"].to_string().contains("0 of 1 MiB").then_some(()))
        })
        .await?;
        let last = first_column(
            &client.query("SELECT partition_key FROM system.partitions ORDER BY partition_id DESC").await?,
        )?;
        ensure!(number(&client, &format!("SELECT count(*) FROM t WHERE {}", last[0])).await? == 1);
        let served = number(&client, "SELECT count(*) FROM system.partitions WHERE state = 'served'").await?;
        ensure!(served < 15, "{served} partitions came before the one that was asked for");
        ensure!(first_column(&client.query("SELECT zone FROM system.executors").await?)? == ["north"]);
        cluster.stop().await
    });
}

#[test]
fn n16_objects_that_are_removed_by_hand_are_told_and_brought_again() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = ProcessBuilder::default().executors(1).start().await?;
        let client = cluster.client(0)?;
        fill(&client, "t", 2000, &format!(" WITH (snapshots_location = 'file://{}')", store.path().display())).await?;
        let expected = contents(&client, "t").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        for (ending, how) in [
            (".vortex", Damage::Removed),
            (".vortex", Damage::Flipped),
            (".vortex", Damage::Cut),
            (".cayenne", Damage::Removed),
        ] {
            damage(store.path(), ending, how)?;
            let listed: serde_json::Value =
                serde_json::from_slice(&client.action("ancho.snapshots", r#"{"table": "t"}"#).await?)?;
            let told = listed["incomplete"][listed["current"].as_str().context("a current one")?].is_string();
            ensure!(told == matches!(how, Damage::Removed), "{listed}");
            client.update("CREATE SNAPSHOT OF t").await?;
            wipe(&mut cluster, 0).await?;
            ensure!(contents(&client, "t").await? == expected, "{ending} {how:?}");
        }
        cluster.stop().await
    });
}

#[test]
fn a_promise_of_durability_that_failed_is_kept_when_its_request_comes_again() {
    run(async {
        let _turn = turns::shared().await?;
        let dir = tempfile::tempdir()?;
        let cluster = ProcessBuilder::default().executors(1).partition_wait(Duration::from_secs(3)).start().await?;
        let (client, store) = (cluster.client(0)?, dir.path().join("store"));
        fill(&client, "t", 100, &format!(" WITH (snapshots_location = 'file://{}')", store.display())).await?;
        let (named, alter) = (
            client.clone().with_header("x-ancho-request-id", "promise")?,
            "ALTER TABLE t SET (durability = 'object_store')",
        );
        fs::write(&store, "no folder")?;
        ensure!(named.update(alter).await.is_err());
        fs::remove_file(&store)?;
        named.update(alter).await?;
        ensure!(number(&client, "SELECT count(*) FROM system.partitions WHERE journaled").await? == 4);
        cluster.stop().await
    });
}

#[test]
fn a_local_file_that_is_found_damaged_is_fetched_again() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        // The scrub rereads a restored partition, and could repair the next round's file without a restore.
        let builder = ProcessBuilder::default().executors(1).executor_flags("--no-scrub");
        let cluster = builder.partition_wait(PATIENCE).start().await?;
        let client = cluster.client(0)?;
        let place = format!("snapshots_location = 'file://{}'", store.path().display());
        fill(&client, "t", 20_000, &format!(" WITH ({place}, durability = 'object_store')")).await?;
        let expected = contents(&client, "t").await?;
        for (restores, how) in [(4.0, Damage::Flipped), (8.0, Damage::Cut), (12.0, Damage::Removed)] {
            damage(&cluster.executor_dir(0).join("partitions"), ".vortex", how)?;
            client.action("ancho.verify", "{}").await?;
            wait_until("all four partitions are restored", PATIENCE, || async {
                let counted = cluster.metric("ancho_executor_restores_total{outcome=\"newest\"}").await?;
                Ok((counted >= restores).then_some(()))
            })
            .await?;
            ensure!(contents(&client, "t").await? == expected, "{how:?}");
            let report = client.action("ancho.verify", "{}").await?;
            ensure!(!String::from_utf8_lossy(&report).contains(".vortex"), "{how:?}: {report:?}");
        }
        cluster.stop().await
    });
}
