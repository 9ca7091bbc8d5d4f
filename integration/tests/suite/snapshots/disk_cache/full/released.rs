//! The journals, history and cold files that the last release has stored, and its mirrors.
use std::{collections::BTreeMap, time::SystemTime};

use ancho_integration::{
    client::first_column,
    cluster::processes::{binary, released_binary},
};

use super::*;
use crate::snapshots::wait_for_rows;

/// When each large object was written.
fn uploads(store: &Path) -> anyhow::Result<BTreeMap<String, SystemTime>> {
    let with_time = |(name, _): (String, u64)| Ok((name.clone(), fs::metadata(store.join(name))?.modified()?));
    large_files(store)?.into_iter().map(with_time).collect()
}

async fn cold_files(lake: &S3Server) -> anyhow::Result<Vec<String>> {
    Ok(lake.keys("cold").await?.into_iter().filter(|key| key.ends_with(".vortex")).collect())
}

async fn upgrade(cluster: &mut Processes) -> anyhow::Result<Client> {
    cluster.stop_executor(0).await?;
    cluster.stop_scheduler(0).await?;
    cluster.set_scheduler_binary(0, &binary()?);
    cluster.set_executor_binary(0, &binary()?);
    cluster.add_executor_flags(0, "--disk-cache 1MiB");
    cluster.start_scheduler(0)?;
    cluster.start_executor(0)?;
    cluster.wait_ready().await?;
    let client = cluster.client(0)?;
    let finalized = || async { Ok(Some(client.action("ancho.upgrade_finalize", "").await?)) };
    wait_until("the upgrade is finalized", PATIENCE, finalized).await?;
    Ok(client)
}

#[test]
fn what_the_last_release_stored_is_served_without_a_new_upload() {
    run(async {
        let _turn = turns::shared().await?;
        let (old, dir, lake) = (released_binary()?, tempfile::tempdir()?, S3Server::start().await?);
        let store = dir.path();
        let released = || ProcessBuilder::default().binary(&old).executors(1).s3(&lake, &lake.endpoint());
        let (mut cluster, client) = start(released(), &in_folder(store)).await?;
        let tier = format!(
            " WITH (durability = 'local', cayenne_datalake_location = 's3://{}/cold', \
             cayenne_datalake_warm_max_bytes = 1, cayenne_datalake_tiering_check_interval_ms = 300)",
            S3Server::BUCKET
        );
        let (cold, former) = (load(&client, "cold", 1, &tier).await?, load(&client, "t", 2, "").await?);
        let then = first_column(&client.query("SELECT CAST(now() AS VARCHAR)").await?)?.pop().context("a time")?;
        client.update("DELETE FROM t WHERE k % 10 = 0").await?;
        let rows = contents(&client, "t").await?;
        wait_for_files(&cluster, 0, 2).await?;
        let before = (uploads(store)?, cold_files(&lake).await?);
        ensure!(before.0.len() == 2 && !before.1.is_empty(), "{before:?}");

        let client = upgrade(&mut cluster).await?;
        wait_for_files(&cluster, 0, 0).await?;
        ensure!(contents(&client, "cold").await? == cold && contents(&client, "t").await? == rows);
        wipe(&mut cluster, 0).await?;
        ensure!(contents(&client, "t").await? == rows);
        ensure!(contents(&client, &format!("t FOR TIMESTAMP AS OF '{then}'")).await? == former);
        let after = (uploads(store)?, cold_files(&lake).await?);
        ensure!(after == before, "{after:#?} instead of {before:#?}");
        wait_for_files(&cluster, 0, 0).await?;

        client.update("INSERT INTO t VALUES (-1, 'new')").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        let reading = released().start().await?;
        let mirror = reading.client(0)?;
        let from = in_folder(&store.join("snapshots"));
        mirror.apply(&format!("datasets: [{{name: t, from: '{from}/', params: {{file_format: snapshot}}}}]")).await?;
        wait_for_rows(&mirror, 2 * ROWS * 9 / 10 + 1, "t").await?;
        ensure!(contents(&mirror, "t").await? == contents(&client, "t").await?);
        tokio::try_join!(cluster.stop(), reading.stop()).map(drop)
    });
}
