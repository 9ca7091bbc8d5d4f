//! Tables with more columns than their executor has MiB of memory.
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, ensure};

use super::answers;

fn create(name: &str, columns: usize) -> String {
    format!("CREATE TABLE {name} ({})", Vec::from_iter((0..columns).map(|at| format!("c{at} INT"))).join(", "))
}

/// Adds the rows `0..rows` to `w`, with the same number in all columns.
async fn insert(client: &Client, columns: usize, rows: i64) -> anyhow::Result<()> {
    let values = vec!["v"; columns].join(", ");
    let numbers = format!("SELECT CAST(value AS INT) AS v FROM range({rows})");
    client.update(&format!("INSERT INTO w SELECT {values} FROM ({numbers})")).await?;
    Ok(())
}

#[test]
fn few_rows_of_many_columns_are_stored_and_too_many_columns_are_refused() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).streams(2).memory(256 << 20).start().await?;
        let client = cluster.client()?;
        client.update(&create("w", 1_000)).await?;
        insert(&client, 1_000, 100).await?;
        answers(&client, "SELECT count(DISTINCT c0) FROM w WHERE c0 = c999", 100).await?;
        let failure = client.update(&create("x", 10_001)).await.err().context("a table has 10,001 columns")?;
        ensure!(failure.error.message.contains("the limit is 10000"), "{failure}");
        cluster.stop().await
    });
}

mod full {
    use super::*;

    #[test]
    fn many_rows_of_two_thousand_columns_are_loaded_and_compacted() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().executors(1).streams(2).memory(1 << 30).start().await?;
            let client = cluster.client()?;
            client.update(&create("w", 2_000)).await?;
            // 480 MB, which is more than one file may hold.
            insert(&client, 2_000, 60_000).await?;
            client.update("OPTIMIZE TABLE w").await?;
            answers(&client, "SELECT count(DISTINCT c0) FROM w WHERE c0 = c1999", 60_000).await?;
            cluster.stop().await
        });
    }
}
