//! `UPDATE` and `MERGE` of some columns read and encode only those, and give the rows that whole ones give.
use ancho_core::error::ErrorKind;
use ancho_exec::plan::host::ScanPartition;
use ancho_integration::{
    Client,
    cluster::in_process::{Cluster, ClusterBuilder},
    run, turns,
};
use anyhow::{Context, ensure};

use super::{refused, texts};

const COLUMNS: &str = "k BIGINT PRIMARY KEY, n BIGINT NOT NULL, most BIGINT, u BIGINT UNIQUE, a TEXT, b TEXT, c TEXT, \
                       d TEXT, CHECK (n <= most)";
const ROWS: &str = "SELECT value, value, 1000000, value, 'a' || value % 7, 'b', NULL, 'd' || value % 100 \
                    FROM generate_series(1, 6000) AS g(value)";

async fn rows(client: &Client, sql: &str) -> anyhow::Result<Vec<String>> {
    texts(&client.query(sql).await.with_context(|| sql.to_owned())?)
}

/// The data files of the table `narrow` and their deleted rows, in all copies.
async fn stored(cluster: &Cluster) -> anyhow::Result<(u64, u64)> {
    let (mut files, mut deleted) = (0, 0);
    for executor in cluster.executors() {
        for info in executor.partitions().into_iter().filter(|info| info.table.ends_with("narrow")) {
            let scan = ScanPartition {
                partition: info.partition,
                epoch: info.epoch.context("no epoch")?,
                version: info.version.context("no version")?,
                write_id: None,
                staged: None,
            };
            let pin = executor.host().pin(&scan).await?;
            (files, deleted) = (files + pin.summary().files, deleted + pin.summary().deleted_rows);
        }
    }
    Ok((files, deleted))
}

/// Runs a statement on `narrow`, and with `RETURNING`, which needs whole rows, on `whole`.
async fn on_both(client: &Client, sql: &str, changed: i64) -> anyhow::Result<()> {
    ensure!(client.update(&sql.replace("{t}", "narrow")).await.with_context(|| sql.to_owned())? == changed, "{sql}");
    client.update(&format!("{} RETURNING t.k", sql.replace("{t}", "whole"))).await?;
    ensure!(rows(client, "SELECT * FROM narrow").await? == rows(client, "SELECT * FROM whole").await?, "{sql}");
    Ok(())
}

#[test]
fn updates_of_some_columns_replace_files_and_equal_those_of_whole_rows() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        for table in ["narrow", "whole"] {
            let create = format!("CREATE TABLE {table} ({COLUMNS}) WITH (replicas = 2) PARTITION BY (bucket(2, k))");
            client.update(&create).await?;
            client.update(&format!("INSERT INTO {table} {ROWS}")).await?;
        }
        let plan = rows(&client, "EXPLAIN UPDATE narrow SET n = n + 1").await?.join("\n");
        ensure!(plan.contains("__ancho_carry"), "{plan}");
        let plan = rows(&client, "EXPLAIN UPDATE narrow SET u = u + 1").await?.join("\n");
        ensure!(!plan.contains("__ancho_carry"), "{plan}");

        on_both(&client, "UPDATE {t} AS t SET n = n + 1 WHERE k % 5 < 2", 2400).await?;
        ensure!(stored(&cluster).await? == (4, 0), "each copy has one file, which hides no row");
        ensure!(rows(&client, "SELECT sum(n - k) FROM narrow FOR VERSION AS OF 1").await? == ["0"]);
        ensure!(rows(&client, "SELECT n, a FROM narrow WHERE k = 11").await? == ["12 a4"]);
        on_both(&client, "UPDATE {t} AS t SET c = a || 'x', b = NULL WHERE k % 100 = 3", 60).await?;
        let merge = "MERGE INTO {t} AS t USING (SELECT value AS k FROM generate_series(1001, 7000) AS g(value)) AS s \
                     ON t.k = s.k WHEN MATCHED AND s.k % 10 = 0 THEN DELETE WHEN MATCHED AND s.k % 2 = 0 THEN UPDATE \
                     SET c = 'even' WHEN MATCHED THEN UPDATE SET n = -s.k";
        on_both(&client, merge, 5000).await?;

        let transaction = client.begin().await?;
        on_both(&transaction, "UPDATE {t} AS t SET n = n * 2", 5500).await?;
        on_both(&transaction, "UPDATE {t} AS t SET d = 'again' WHERE k <= 900", 900).await?;
        transaction.commit().await?;
        on_both(&client, "UPDATE {t} AS t SET most = n", 5500).await?;

        refused(&client, "UPDATE narrow SET n = n + 1 WHERE k = 7", ErrorKind::Invalid, "CHECK").await?;
        refused(&client, "UPDATE narrow SET n = NULL WHERE k = 7", ErrorKind::Invalid, "NOT NULL").await?;
        let twice = "UPDATE narrow SET a = s.v FROM (VALUES (7, 'x'), (7, 'y')) AS s (k, v) WHERE narrow.k = s.k";
        refused(&client, twice, ErrorKind::Invalid, "more than one row").await?;
        ensure!(rows(&client, "SELECT * FROM narrow").await? == rows(&client, "SELECT * FROM whole").await?);
        cluster.stop().await
    });
}

#[test]
fn a_transaction_commits_after_the_file_of_its_row_was_replaced() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        client.update(&format!("CREATE TABLE narrow ({COLUMNS})")).await?;
        client.update(&format!("INSERT INTO narrow {ROWS}")).await?;
        let transaction = client.begin().await?;
        ensure!(rows(&transaction, "SELECT n FROM narrow WHERE k = 4").await? == ["4"]);
        ensure!(client.update("UPDATE narrow SET n = n + 1 WHERE k % 5 < 2").await? == 2400);
        ensure!(stored(&cluster).await? == (1, 0));
        ensure!(transaction.update("UPDATE narrow SET n = n * 10 WHERE k = 4").await? == 1);
        transaction.commit().await?;
        ensure!(rows(&client, "SELECT k, n FROM narrow WHERE k IN (4, 5, 9)").await? == ["4 40", "5 6", "9 9"]);
        cluster.stop().await
    });
}
