//! What an executor downloads of the partitions that a stopping one hands over.
use super::*;

/// Two executors with two large files each, of which the second has stopped. Returns the table's [`contents`] too.
async fn after_a_stop(store: &Path, grace: &str) -> anyhow::Result<(Processes, Client, String)> {
    let builder = ProcessBuilder::default().executors(2).scheduler_flags(&format!("--restart-grace {grace}"));
    // The grace is never shorter than this.
    let builder = builder.failover_after(std::time::Duration::from_secs(2));
    let (mut cluster, client) = start(builder, &in_folder(store)).await?;
    let rows = load(&client, "t", 4, "").await?;
    cluster.stop_executor(1).await?;
    Ok((cluster, client, rows))
}

async fn wait_for_even_shares(client: &Client) -> anyhow::Result<()> {
    let settled = "SELECT count(*) FROM system.executors \
                   WHERE state = 'up' AND partitions = 2 AND NOT EXISTS (SELECT 1 FROM system.moves)";
    wait_until(settled, PATIENCE, || async { Ok((number(client, settled).await? == 2).then_some(())) }).await
}

#[test]
fn a_rolling_restart_downloads_only_what_queries_read() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let (mut cluster, client, rows) = after_a_stop(store.path(), "1h").await?;
        ensure!(number(&client, "SELECT count(*) FROM t WHERE k % 2 = 0").await? == 2 * ROWS);
        ensure!(client.update("INSERT INTO t SELECT -value, 'new' FROM range(1, 21)").await? == 20);
        let read = cluster.metric(FROM_STORE).await?;
        ensure!(read < 1e6, "{read} bytes for a query and a write");
        // The gauge is set in the round in which filling would begin.
        let is_measured = || async { Ok((cluster.metric(STORE_ONLY).await? > 2e6).then_some(())) };
        wait_until("the remote files to be measured", PATIENCE, is_measured).await?;

        for executor in [1, 0] {
            if executor == 0 {
                cluster.stop_executor(executor).await?;
            }
            cluster.start_executor(executor)?;
            wait_for_even_shares(&client).await?;
            // Less than one file.
            let read = cluster.metric(FROM_STORE).await? + cluster.metric(FROM_OWNERS).await?;
            ensure!(read < 1e6, "{read} bytes after the restart of executor {executor}");
        }
        ensure!(client.update("DELETE FROM t WHERE k < 0").await? == 20);
        ensure!(contents(&client, "t").await? == rows);
        let read = cluster.metric(FROM_STORE).await?;
        ensure!(read < 1e6, "{read} bytes for a full scan");
        cluster.stop().await
    });
}

#[test]
fn the_partitions_of_an_executor_that_stays_away_are_filled_after_the_grace() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let (cluster, client, rows) = after_a_stop(store.path(), "2s").await?;
        wait_for_files(&cluster, 0, 4).await?;
        ensure!(contents(&client, "t").await? == rows);
        cluster.stop().await
    });
}
