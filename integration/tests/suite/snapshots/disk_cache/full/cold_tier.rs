//! Tables that have a cold tier beside their journal or snapshots.
use super::*;

/// The catalog and the snapshots are in a folder, and the cold tier is on the server.
async fn start_with(server: &S3Server, store: &Path) -> anyhow::Result<(Processes, Client)> {
    start(ProcessBuilder::default().executors(1).s3(server, &server.endpoint()), &in_folder(store)).await
}

fn cold_options(server: &S3Server, local_bytes: u64) -> String {
    format!(
        "cayenne_datalake_location = 's3://{}/cold', cayenne_datalake_s3_endpoint = '{}', \
         cayenne_datalake_warm_max_bytes = '{local_bytes}', cayenne_datalake_tiering_check_interval_ms = '300', \
         cayenne_target_file_size_mb = '64'",
        S3Server::BUCKET,
        server.endpoint()
    )
}

#[test]
fn a_move_takes_local_files_from_the_journal_and_they_go_cold_later() {
    run(async {
        let _turn = turns::shared().await?;
        let (server, store) = (S3Server::start().await?, tempfile::tempdir()?);
        let (mut cluster, client) = start_with(&server, store.path()).await?;
        let rows = load(&client, "t", 2, &format!(" WITH ({})", cold_options(&server, 1 << 30))).await?;
        cluster.add_executor()?;
        cluster.wait_executors_ready().await?;
        wait_for_files(&cluster, 1, 1).await?;
        ensure!(contents(&client, "t").await? == rows);
        let (stored, sent) = (cluster.metric(FROM_STORE).await?, cluster.metric(FROM_OWNERS).await.unwrap_or(0.0));
        ensure!(stored > 1e6 && sent == 0.0, "{stored} bytes from the store, {sent} from owners");

        client.update("ALTER TABLE t SET (cayenne_datalake_warm_max_bytes = '1')").await?;
        wait_for_files(&cluster, 1, 0).await?;
        ensure!(contents(&client, "t").await? == rows);
        cluster.stop().await
    });
}

#[test]
fn a_restore_uploads_the_older_files_and_does_not_wait_for_the_newer() {
    run(async {
        let _turn = turns::shared().await?;
        let (server, store) = (S3Server::start().await?, tempfile::tempdir()?);
        let (mut cluster, client) = start_with(&server, store.path()).await?;
        // One file fits, and two do not.
        load(&client, "t", 1, &format!(" WITH (durability = 'local', {})", cold_options(&server, 3_500_000))).await?;
        let newer = format!("SELECT value, {} FROM range({}, {})", long_text(), ROWS + 1, 2 * ROWS + 1);
        client.update(&format!("INSERT INTO t {newer}")).await?;
        wait_for_files(&cluster, 0, 1).await?;
        let rows = contents(&client, "t").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        ensure!(large_files(store.path())?.len() == 2, "the snapshot has its own copy of the cold file");

        // It leaves no room for filling.
        cluster.add_executor_flags(0, "--disk-cache 1MiB");
        wipe(&mut cluster, 0).await?;
        ensure!(contents(&client, "t").await? == rows && on_disk(&cluster, 0)? == 0);
        wait_until("one remote file", PATIENCE, || async {
            Ok((1e6..3.5e6).contains(&cluster.metric(STORE_ONLY).await?).then_some(()))
        })
        .await?;
        ensure!(client.update("DELETE FROM t WHERE k % 100 = 0").await? == 160);
        cluster.kill_executor(0)?;
        cluster.start_executor(0)?;
        ensure!(number(&client, "SELECT count(*) FROM t WHERE s <> ''").await? == 2 * ROWS - 160);
        cluster.stop().await
    });
}
