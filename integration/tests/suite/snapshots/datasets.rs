//! Tables that have a source beside their snapshots: which of the two they turn to, and what they show.
use std::{fs, path::Path, time::Duration};

use ancho_core::{error::ErrorKind, snapshot::Head};
use ancho_integration::{
    Client,
    cluster::{in_process::ClusterBuilder, processes::ProcessBuilder},
    run, turns, wait_until,
};
use anyhow::{Context, ensure};
use serde_json::Value;

use super::{Damage, PATIENCE, damage, number, pinning::http, wait_for_rows, wipe};

/// Makes the source of a dataset hold so many rows.
pub(super) fn source(dir: &Path, name: &str, rows: usize) -> anyhow::Result<()> {
    Ok(fs::write(dir.join(format!("{name}.csv")), (0..rows).fold("k\n".to_owned(), |text, k| format!("{text}{k}\n")))?)
}

pub(super) fn spec(dir: &Path, name: &str, more: &str) -> String {
    let dir = dir.display();
    let acceleration = format!(
        "partition_by: ['bucket(2, k)'], write_mode: acceleration, snapshots_location: 'file://{dir}/{name}', {more}"
    );
    format!("datasets: [{{from: 'file://{dir}/{name}.csv', name: {name}, acceleration: {{{acceleration}}}}}]")
}

pub(super) async fn rows(client: &Client, table: &str) -> anyhow::Result<i64> {
    number(client, &format!("SELECT count(DISTINCT k) FROM {table}")).await
}

pub(super) async fn standing(client: &Client, table: &str) -> anyhow::Result<Value> {
    let all: Vec<Value> = serde_json::from_slice(&client.action("ancho.datasets", "").await?)?;
    all.into_iter().find(|dataset| dataset["name"] == table).context("it is not listed")
}

#[test]
fn what_is_lost_comes_from_the_source_unless_that_would_cost_rows() {
    run(async {
        let _turn = turns::shared().await?;
        let folder = tempfile::tempdir()?;
        let dir = folder.path();
        let mut cluster = ProcessBuilder::default()
            .session_ttl(Duration::from_secs(4))
            .failover_after(Duration::from_secs(1))
            .partition_wait(PATIENCE)
            .start()
            .await?;
        let client = cluster.client(0)?;
        let published = [
            ("sound", "warn"),
            ("damaged", "fallback"),
            ("stubborn", "retry"),
            ("hasty", "warn"),
            ("patient", "fallback"),
        ];
        for (name, behavior) in
            published.into_iter().chain(["plain", "written", "shrunk"].map(|name| (name, "fallback")))
        {
            source(dir, name, 100)?;
            client.apply(&spec(dir, name, &format!("snapshots_bootstrap_on_failure_behavior: {behavior}"))).await?;
            // The number of rows tells from now on where they are from.
            source(dir, name, if name == "shrunk" { 10 } else { 101 })?;
        }
        for (name, _) in published {
            client.update(&format!("CREATE SNAPSHOT OF {name}")).await?;
        }
        client.update("INSERT INTO written VALUES (-1)").await?;
        for name in ["damaged", "stubborn"] {
            damage(&dir.join(name), ".vortex", Damage::Flipped)?;
        }
        for name in ["hasty", "patient"] {
            fs::remove_dir_all(dir.join(name)).and_then(|()| fs::write(dir.join(name), "no folder"))?;
        }

        wipe(&mut cluster, 0).await?;
        for (name, expected) in [("sound", 100), ("damaged", 101), ("hasty", 101), ("plain", 101)] {
            ensure!(rows(&client, name).await? == expected, "{name}");
        }
        for (name, told) in [
            ("stubborn", "is tried again"),
            ("patient", "is tried again"),
            ("written", "is damaged"),
            ("shrunk", "only 10 of 100"),
        ] {
            wait_until(name, PATIENCE, || async {
                let found = standing(&client, name).await?;
                ensure!(found["ready"] == false && found["error_message"].to_string().contains(told), "{found}");
                Ok(Some(()))
            })
            .await?;
        }
        client.action("ancho.refresh", r#"{"table": "shrunk"}"#).await?;
        ensure!(rows(&client, "shrunk").await? == 10);

        // The same when an executor never comes back.
        source(dir, "plain", 102)?;
        cluster.kill_executor(1)?;
        ensure!(rows(&client, "plain").await? == 102 && standing(&client, "plain").await?["status"] == "Ready");
        cluster.stop().await
    });
}

#[test]
fn n19_pins_and_rebuilds_decide_what_a_dataset_shows_here_and_in_new_clusters() {
    run(async {
        let _turn = turns::shared().await?;
        let folder = tempfile::tempdir()?;
        let dir = folder.path();
        let (cluster, other) =
            (ClusterBuilder::default().start().await?, ClusterBuilder::default().executors(1).start().await?);
        let (client, reader, at) = (cluster.client()?, other.client()?, cluster.http_address().context("an address")?);
        let head = || anyhow::Ok(Head::decode(&fs::read(dir.join("t/v1/dataset=t/metadata.json"))?)?);
        let refresh = async |rows| {
            source(dir, "t", rows)?;
            ensure!(http(&at, "POST", "t/acceleration/refresh", "").await?.0 == 201);
            Ok(())
        };
        let published =
            async |rows| wait_for_rows(&client, 1, &format!("system.snapshots WHERE \"rows\" = {rows}")).await;
        source(dir, "t", 100)?;
        client.apply(&spec(dir, "t", "snapshots: enabled")).await?;
        published(100).await?;
        refresh(110).await.and(published(110).await)?;

        // Under a pin it is refreshed and published as ever, and shows what is pinned.
        client.update(&format!("PIN SNAPSHOT '{}' OF t", head()?.snapshots[0].id)).await?;
        refresh(120).await.and(published(120).await)?;
        ensure!(rows(&client, "t").await? == 100);
        for write in ["INSERT INTO t VALUES (1)", "DELETE FROM t WHERE k = 1", "TRUNCATE TABLE t"] {
            let refused = client.update(write).await;
            ensure!(refused.as_ref().is_err_and(|f| f.error.message.contains("UNPIN")), "{write}: {refused:?}");
        }
        client.update(&format!("PIN SNAPSHOT '{}' OF t", head()?.snapshots[1].id)).await?;
        ensure!(rows(&client, "t").await? == 110);

        // Without the source it is served on, and others begin with its snapshots: behind a damaged one, with an older one only.
        fs::remove_file(dir.join("t.csv"))?;
        ensure!(http(&at, "POST", "t/acceleration/refresh", "").await?.0 >= 400);
        let found = standing(&client, "t").await?;
        ensure!(found["ready"] == true && found["status"] == "Error" && found["last_refresh"].is_string(), "{found}");
        ensure!(reader.apply(&spec(dir, "t", "snapshots: bootstrap_only")).await?[0].action == "restored");
        ensure!(rows(&reader, "t").await? == 110);
        reader.update("DROP TABLE t").await?;
        damage(&dir.join("t"), &head()?.snapshots[1].set.key, Damage::Removed)?;
        let follower =
            |more: &str| spec(dir, "t", &format!("refresh_mode: snapshot, snapshots: bootstrap_only, {more}"));
        let refused = reader.try_apply(&follower("snapshots_bootstrap_on_failure_behavior: retry")).await?;
        ensure!(refused[0].error == Some(ErrorKind::Corrupt), "{refused:?}");
        reader.apply(&follower("")).await?;
        ensure!(rows(&reader, "t").await? == 100);
        client.update("UNPIN SNAPSHOT OF t").await?;
        ensure!(rows(&client, "t").await? == 120 && number(&client, "SELECT count(*) FROM system.tables").await? == 1);
        wait_until("a look", PATIENCE, || async {
            Ok(Some(reader.action("ancho.refresh", r#"{"table": "t"}"#).await?))
        })
        .await?;
        ensure!(rows(&reader, "t").await? == 120);
        reader.apply(&follower("durability: object_store")).await?;
        ensure!(number(&reader, "SELECT count(*) FROM system.partitions WHERE journaled").await? == 2);

        // The failed refresh is retried until one succeeds, at once after an apply, and would replace the rows below.
        refresh(120).await?;
        wait_for_rows(&client, 1, "system.snapshots JOIN system.tables USING (version)").await?;

        // A rebuild is preceded by a snapshot, and takes nothing from one; what has shrunk is published only on demand.
        let rarely = "snapshots: enabled, snapshots_trigger: time_interval";
        source(dir, "t", 7)?;
        client.apply(&spec(dir, "t", rarely)).await?;
        client.update("INSERT INTO t VALUES (-1)").await?;
        let is_withheld = async |step: &str| {
            let shown = rows(&client, "t").await?;
            let listed = Vec::from_iter(head()?.snapshots.iter().map(|entry| entry.rows));
            ensure!(shown == 7 && listed.last() == Some(&121), "{step}: {shown} rows, snapshots of {listed:?}");
            anyhow::Ok(())
        };
        for step in ["a rebuild of what was written", "a rebuild of what has shrunk"] {
            client.apply(&spec(dir, "t", "snapshots: enabled, mode: file_create")).await?;
            is_withheld(step).await?;
        }
        client.update("DROP TABLE t").await?;
        client.apply(&spec(dir, "t", "snapshots: enabled")).await?;
        tokio::time::sleep(Duration::from_secs(2)).await;
        is_withheld("a new dataset").await?;
        ensure!(client.update("CREATE SNAPSHOT OF t").await? == 7);
        other.stop().await.and(cluster.stop().await)
    });
}

#[test]
fn a_dataset_that_appends_begins_with_its_snapshot_and_an_old_head_takes_no_reader_back() {
    run(async {
        let _turn = turns::shared().await?;
        let folder = tempfile::tempdir()?;
        let (dir, head) = (folder.path(), folder.path().join("t/v1/dataset=t/metadata.json"));
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let other = ClusterBuilder::default().executors(1).start().await?;
        let (client, reader) = (cluster.client()?, other.client()?);
        let appending = spec(dir, "t", "snapshots: enabled, snapshots_trigger: time_interval, refresh_mode: append")
            .replace("name: t,", "name: t, time_column: k,");
        let mut heads = Vec::new();
        for count in [50, 100] {
            source(dir, "t", count)?;
            client.apply(&appending).await?;
            client.update("CREATE SNAPSHOT OF t").await?;
            heads.push(fs::read(&head)?);
        }

        // The source has forgotten what the snapshot holds.
        fs::write(dir.join("t.csv"), "k\n99\n100\n101\n")?;
        reader.apply(&appending).await?;
        ensure!(number(&reader, "SELECT count(*) FROM t").await? == 102);
        let listed: Value = serde_json::from_slice(&reader.action("ancho.snapshots", r#"{"table": "t"}"#).await?)?;
        ensure!(listed["snapshots"][1]["former"] == true, "{listed}");
        reader.update("DROP TABLE t").await?;

        let follower = spec(dir, "t", "refresh_mode: snapshot, snapshots: bootstrap_only");
        reader.apply(&follower).await?;
        fs::write(&head, &heads[0])?;
        let refused = reader.try_apply(&follower).await?;
        ensure!(refused[0].action == "failed" && rows(&reader, "t").await? == 100, "{refused:?}");
        other.stop().await.and(cluster.stop().await)
    });
}
