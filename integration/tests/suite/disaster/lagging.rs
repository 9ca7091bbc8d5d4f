//! Asynchronous journals: writes do not depend on the store, and what it has of them is one commit.
use std::{fs, path::Path, process::Command};

use ancho_integration::{
    Client,
    client::single_integer,
    cluster::processes::{Processes, binary},
    run, turns, wait_until,
};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{PATIENCE, check_rows, cluster_of, create, insert, restore, restore_fixture};

pub(crate) async fn set_store(client: &Client, dir: &Path) -> Result<()> {
    client.apply(&format!("runtime:\n  state:\n    location: file://{}\ndatasets: []\n", dir.display())).await?;
    Ok(())
}

/// What a status says about the protection of a table.
pub(super) fn protection<'a>(status: &'a Value, name: &str) -> Result<&'a Value> {
    let mut tables = status["tables"].as_array().into_iter().flatten();
    Ok(&tables.find(|table| table["name"] == name).with_context(|| format!("no {name} in {status}"))?["protection"])
}

/// Returns the first status in which every journal is up to date.
pub(crate) async fn wait_for_journals(client: &Client) -> Result<Value> {
    wait_until("the journals", PATIENCE, || async {
        let status = client.status().await?;
        for table in status["tables"].as_array().into_iter().flatten() {
            ensure!(table["protection"]["journal"] == "none" || table["protection"]["restores"] == "all", "{table}");
        }
        Ok(Some(status))
    })
    .await
}

pub(super) fn kill_all(cluster: &mut Processes, executors: usize) -> Result<()> {
    cluster.kill_scheduler(0)?;
    (0..executors).try_for_each(|executor| cluster.kill_executor(executor))
}

fn printed_status(cluster: &Processes) -> Result<String> {
    let output = Command::new(binary()?).args(["cluster", "status", "--url", &cluster.flight_url(0)]).output()?;
    Ok(String::from_utf8(output.stdout)?)
}

/// Puts a file in place of a directory.
pub(crate) fn block(dir: &Path) -> Result<()> {
    fs::rename(dir, dir.with_extension("away"))?;
    Ok(fs::write(dir, "no directory")?)
}

pub(crate) fn unblock(dir: &Path) -> Result<()> {
    fs::remove_file(dir)?;
    Ok(fs::rename(dir.with_extension("away"), dir)?)
}

async fn insert_into_both(client: &Client, first: i64, last: i64) -> Result<()> {
    let transaction = client.begin().await?;
    insert(&transaction, "early", first, last).await?;
    insert(&transaction, "twice", first, last).await?;
    Ok(transaction.commit().await?)
}

#[test]
fn writes_go_on_without_the_store_and_a_restore_gives_the_last_commit_that_it_has() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = cluster_of(1, 2).env("ANCHO_DEFAULT_REPLICAS", "2").start().await?;
        let client = cluster.client(0)?;
        create(&client, "early", " WITH (replicas = 1)").await?;
        create(&client, "twice", "").await?;
        insert_into_both(&client, 1, 100).await?;
        let printed = printed_status(&cluster)?;
        ensure!(printed.contains("AT RISK: one lost disk would lose rows of early\n"), "{printed}");
        set_store(&client, store.path()).await?;
        wait_for_journals(&client).await?;
        let printed = printed_status(&cluster)?;
        ensure!(!printed.contains("AT RISK") && printed.matches("all rows").count() == 2, "{printed}");

        // The catalog goes on, so it has commits and columns that the journals lack.
        let journals = store.path().join("snapshots/v1/packs");
        block(&journals)?;
        insert_into_both(&client, 101, 150).await?;
        client.update("ALTER TABLE twice RENAME COLUMN v TO w").await?;
        wait_until("the lag", PATIENCE, || async {
            Ok((cluster.metric("ancho_journal_lag_seconds").await? > 1.0).then_some(()))
        })
        .await?;
        let printed = printed_status(&cluster)?;
        ensure!(printed.matches("an earlier commit (100 rows)").count() == 2, "{printed}");
        kill_all(&mut cluster, 2)?;
        unblock(&journals)?;

        let cluster = cluster_of(1, 2).start().await?;
        let (complete, report) = restore(&cluster, &format!("--from file://{}", store.path().display())).await?;
        ensure!(complete && report.matches("is restored with the 100 rows").count() == 2, "{report}");
        let client = cluster.client(0)?;
        insert(&client, "twice", 101, 110).await?;
        check_rows(&client, "early", 100).await?;
        check_rows(&client, "twice", 110).await?;
        wait_for_journals(&client).await?;
        cluster.stop().await
    });
}

#[test]
fn a_store_of_cluster_version_3_is_restored() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = cluster_of(1, 1).start().await?;
        let (_store, report) = restore_fixture(&cluster, "async_journals").await?;
        ensure!(report.contains("table behind is restored with the 10 rows"), "{report}");
        check_rows(&cluster.client(0)?, "behind", 10).await?;
        check_rows(&cluster.client(0)?, "idle", 20).await?;
        cluster.stop().await
    });
}

mod full {
    use super::*;

    fn lose_disk(cluster: &mut Processes) -> Result<()> {
        cluster.kill_executor(0)?;
        Ok(fs::remove_dir_all(cluster.executor_dir(0))?)
    }

    #[test]
    fn the_only_replica_comes_back_from_its_journal_and_older_rows_only_on_request() {
        run(async {
            let _turn = turns::shared().await?;
            let dir = tempfile::tempdir()?;
            let store = dir.path().join("store");
            let mut cluster = cluster_of(1, 1).start().await?;
            let client = cluster.client(0)?;
            client.update("CREATE TABLE t (k BIGINT, v BIGINT)").await?;
            insert(&client, "t", 1, 50).await?;
            set_store(&client, &store).await?;
            wait_for_journals(&client).await?;
            block(&store)?;
            insert(&client, "t", 51, 100).await?;
            ensure!(protection(&client.status().await?, "t")?["restores"] == "earlier");
            unblock(&store)?;
            wait_for_journals(&client).await?;
            lose_disk(&mut cluster)?;
            cluster.start_executor(0)?;
            check_rows(&client, "t", 100).await?;

            block(&store)?;
            insert(&client, "t", 101, 110).await?;
            lose_disk(&mut cluster)?;
            unblock(&store)?;
            cluster.start_executor(0)?;
            let lost = wait_until("the loss, and the new executor", PATIENCE, || async {
                let status = client.status().await?;
                let is_up = status["executors"].as_array().into_iter().flatten().any(|e| e["state"] == "up");
                Ok(status["unserved"][0]["partition"].as_u64().filter(|_| is_up))
            })
            .await?;
            client.action("ancho.recover", json!({"partition": lost, "accept_loss": true}).to_string()).await?;
            check_rows(&client, "t", 100).await?;
            wait_for_journals(&client).await?;
            cluster.stop().await
        });
    }

    #[test]
    fn under_steady_transactions_the_store_has_whole_ones() {
        run(async {
            let _turn = turns::shared().await?;
            let store = tempfile::tempdir()?;
            let mut cluster = cluster_of(1, 2).start().await?;
            let client = cluster.client(0)?;
            create(&client, "early", "").await?;
            set_store(&client, store.path()).await?;
            create(&client, "twice", " WITH (replicas = 2)").await?;
            let (mut written, mut promised) = (0, 0);
            while promised < 300 {
                ensure!(written < 20_000, "the journals do not follow");
                insert_into_both(&client, written + 1, written + 10).await?;
                written += 10;
                promised = protection(&client.status().await?, "twice")?["restorable_rows"].as_i64().context("rows")?;
            }
            kill_all(&mut cluster, 2)?;

            let cluster = cluster_of(1, 2).start().await?;
            let (complete, report) = restore(&cluster, &format!("--from file://{}", store.path().display())).await?;
            ensure!(complete, "{report}");
            let client = cluster.client(0)?;
            let rows = single_integer(&client.query("SELECT count(*) FROM twice").await?)?;
            ensure!(rows >= promised && rows % 10 == 0, "{rows} of {promised} rows");
            check_rows(&client, "twice", rows).await?;
            check_rows(&client, "early", rows).await?;
            cluster.stop().await
        });
    }
}
