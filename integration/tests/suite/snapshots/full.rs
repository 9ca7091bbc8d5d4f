//! Snapshots in Azure's emulator, compaction before a snapshot, and pins that are refused. Only in `make test-full`.
use ancho_core::{error::ErrorKind, snapshot::Head};
use ancho_integration::{
    client::first_column,
    cluster::processes::ProcessBuilder,
    object_store::S3Server,
    run,
    store_proxy::{Fault, StoreProxy},
    turns,
};
use anyhow::ensure;

use super::{
    PATIENCE, ancho, contents,
    datasets::{rows, source, spec},
    fails, files, fill, number, wipe,
};
use crate::files::azurite::Azurite;

#[test]
fn azure_takes_snapshots_restores_and_mirrors_them() {
    run(async {
        let _turn = turns::shared().await?;
        let server = Azurite::start().await?;
        // A node that missed the parameters would still ask only the emulator.
        let builder = ProcessBuilder::default().env("AZURE_STORAGE_ENDPOINT", &format!("{}/wrong", server.endpoint()));
        let builder = builder.env("AZURE_STORAGE_ACCOUNT_KEY", Azurite::KEY).partition_wait(PATIENCE);
        let mut cluster = builder.executors(1).start().await?;
        let client = cluster.client(0)?;
        let url = format!("abfss://{}@{}.dfs.core.windows.net/state", Azurite::CONTAINER, Azurite::ACCOUNT);
        let params = format!(
            "azure_endpoint: '{}', azure_account_key: '${{env:AZURE_STORAGE_ACCOUNT_KEY}}', allow_http: true",
            server.endpoint()
        );
        client
            .apply(&format!("{{runtime: {{state: {{location: '{url}', params: {{{params}}}}}}}, datasets: []}}"))
            .await?;
        fill(&client, "t", 2000, "").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        client.update("DELETE FROM t WHERE k > 1000").await?;
        ensure!(client.update("CREATE SNAPSHOT OF t").await? == 1000);
        let expected = contents(&client, "t").await?;
        wipe(&mut cluster, 0).await?;
        ensure!(contents(&client, "t").await? == expected);
        client.update("DROP TABLE t").await?;
        let mirror = format!("{{from: '{url}/snapshots', name: t, params: {{file_format: snapshot, {params}}}}}");
        client.apply(&format!("datasets: [{mirror}]")).await?;
        ensure!(contents(&client, "t").await? == expected);
        cluster.stop().await
    });
}

#[test]
fn a_snapshot_compacts_first_and_a_pin_without_room_leaves_the_live_rows_served() {
    run(async {
        let _turn = turns::shared().await?;
        let folder = tempfile::tempdir()?;
        let dir = folder.path();
        let mut cluster = ProcessBuilder::default().executors(1).partition_wait(PATIENCE).start().await?;
        let client = cluster.client(0)?;
        for (setting, expected) in [("disabled", 3), ("enabled", 1)] {
            let place = dir.join(setting);
            let options =
                format!("snapshots_location = 'file://{}', snapshots_compaction = '{setting}'", place.display());
            client.update(&format!("CREATE TABLE t_{setting} (k BIGINT) WITH ({options})")).await?;
            for k in 0..3 {
                client.update(&format!("INSERT INTO t_{setting} VALUES ({k})")).await?;
            }
            ensure!(client.update(&format!("CREATE SNAPSHOT OF t_{setting}")).await? == 3);
            let uploaded = files(&place)?.into_keys().filter(|name| name.ends_with(".vortex")).count();
            ensure!(uploaded == expected, "{setting}: {uploaded} data files");
        }

        source(dir, "d", 10)?;
        client.apply(&spec(dir, "d", "")).await?;
        client.update("CREATE SNAPSHOT OF d").await?;
        let listed = client.query("SELECT snapshot_id FROM system.snapshots WHERE table_name = 'd'").await?;
        let pin = format!("snapshot pin d {}", first_column(&listed)?.concat());
        source(dir, "d", 20)?;
        ancho(&cluster, "refresh d").await?;
        ensure!(ancho(&cluster, &pin).await?.contains("10 rows") && rows(&client, "d").await? == 10);
        let shown = ancho(&cluster, "snapshot list d").await?;
        ensure!(shown.contains("until `ancho snapshot unpin d`"), "{shown}");
        ancho(&cluster, "snapshot unpin d").await?;

        // More than any disk has.
        cluster.add_executor_flags(0, "--disk-reserve 1000000GiB");
        cluster.stop_executor(0).await?;
        cluster.start_executor(0)?;
        cluster.wait_ready().await?;
        fails(ancho(&cluster, &pin).await, "free")?;
        ensure!(rows(&client, "d").await? == 20);
        cluster.stop().await
    });
}

#[test]
fn each_pin_probes_the_store_but_a_restore_does_not_and_a_restart_downloads_nothing() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let builder = ProcessBuilder::default().executors(1).partition_wait(PATIENCE);
        let mut cluster = builder.s3(&server, &proxy.endpoint()).start().await?;
        let client = cluster.client(0)?;
        fill(&client, "t", 100, &format!(" WITH (snapshots_location = 's3://{}/p')", S3Server::BUCKET)).await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        let id = first_column(&client.query("SELECT snapshot_id FROM system.snapshots").await?)?.concat();
        let (pin, expected) = (format!("PIN SNAPSHOT '{id}' OF t"), contents(&client, "t").await?);
        let head = async || server.read("p/v1/dataset=t/metadata.json").await;
        let before = head().await?;

        // The store has passed the probe before. The unpin would change nothing.
        proxy.set(Fault::IgnoresConditions);
        for sql in [pin.as_str(), "UNPIN SNAPSHOT OF t"] {
            fails(client.update(sql).await, "does not keep the conditions")?;
        }
        ensure!(head().await? == before);
        wipe(&mut cluster, 0).await?;
        ensure!(contents(&client, "t").await? == expected);
        proxy.set(Fault::None);
        ensure!(client.update(&pin).await? == 100);

        proxy.set(Fault::Down);
        cluster.kill_executor(0)?;
        cluster.start_executor(0)?;
        ensure!(contents(&client, "t").await? == expected);
        cluster.stop().await
    });
}

#[test]
fn a_pin_whose_copy_does_not_fit_names_the_bytes_and_changes_nothing() {
    run(async {
        let _turn = turns::shared().await?;
        let folder = tempfile::tempdir()?;
        let dir = folder.path();
        let mut cluster = ProcessBuilder::default().executors(1).partition_wait(PATIENCE).start().await?;
        let client = cluster.client(0)?;
        source(dir, "d", 1000)?;
        client.apply(&spec(dir, "d", "")).await?;
        client.update("CREATE SNAPSHOT OF d").await?;
        let id = first_column(&client.query("SELECT snapshot_id FROM system.snapshots").await?)?.concat();
        let bytes = number(&client, "SELECT CAST(bytes AS BIGINT) FROM system.snapshots").await?;

        // More than any disk has.
        cluster.add_executor_flags(0, "--disk-reserve 1000000GiB");
        cluster.stop_executor(0).await?;
        cluster.start_executor(0)?;
        cluster.wait_ready().await?;
        // Once it serves, it also answers the question about its disk.
        ensure!(rows(&client, "d").await? == 1000);
        let refused = client.update(&format!("PIN SNAPSHOT '{id}' OF d")).await;
        ensure!(refused.as_ref().is_err_and(|failure| failure.kind() == ErrorKind::Exhausted), "{refused:?}");
        fails(refused, &format!("needs {bytes} bytes of disk, and the executors have 0 bytes free"))?;
        let head = std::fs::read(dir.join("d/v1/dataset=d/metadata.json"))?;
        ensure!(Head::decode(&head)?.pinned.is_none() && rows(&client, "d").await? == 1000);
        cluster.stop().await
    });
}
