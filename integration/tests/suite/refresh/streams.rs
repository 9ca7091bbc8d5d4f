//! Datasets that follow the changes of a real PostgreSQL server.
mod full;

use std::time::Duration;

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client, client::first_column, cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns, wait_until,
};
use anyhow::ensure;
use serde_json::{Value, json};

const DEADLINE: Duration = Duration::from_secs(90);

/// A dataset of the table of its name, with more keys for it and for its acceleration.
fn dataset(postgres: &Postgres, name: &str, keys: &str, acceleration: &str) -> String {
    let params = postgres.params();
    format!(
        "{{name: {name}, from: 'postgres:public.{name}', params: {params}, {keys} \
         acceleration: {{{acceleration} refresh_mode: changes}}}}"
    )
}

/// Applies datasets, and returns what was done to each.
async fn apply(client: &Client, datasets: &[String]) -> anyhow::Result<Vec<String>> {
    let changes = client.apply(&format!("datasets: [{}]", datasets.join(", "))).await?;
    Ok(changes.into_iter().map(|change| change.action).collect())
}

/// Refreshes a dataset, and returns what was done to it.
async fn refresh(client: &Client, name: &str) -> anyhow::Result<String> {
    let reply = client.action("ancho.refresh", json!({ "table": name }).to_string()).await?;
    Ok(serde_json::from_slice::<Value>(&reply)?["action"].as_str().unwrap_or_default().to_owned())
}

async fn in_source(postgres: &Postgres, sql: &str) -> anyhow::Result<Vec<String>> {
    Ok(postgres.rows(sql).await?.into_iter().map(|mut row| row.remove(0).unwrap_or_else(|| "NULL".into())).collect())
}

/// Checks that a query of one column has the same rows here and in the source.
async fn compare(client: &Client, postgres: &Postgres, sql: &str) -> anyhow::Result<()> {
    let (mut here, mut there) = (first_column(&client.query(sql).await?)?, in_source(postgres, sql).await?);
    here.sort();
    there.sort();
    let difference = here.iter().zip(&there).find(|(here, there)| here != there);
    ensure!(here == there, "{sql}: {} rows, and {} in the source; {difference:?}", here.len(), there.len());
    Ok(())
}

async fn converge(client: &Client, postgres: &Postgres, sql: &str) -> anyhow::Result<()> {
    wait_until(sql, DEADLINE, || async move { compare(client, postgres, sql).await.map(Some) }).await
}

/// Each copy of a table has a new ID.
async fn copies(client: &Client) -> anyhow::Result<Vec<String>> {
    first_column(&client.query("SELECT concat(table_name, ' ', table_id) FROM system.tables ORDER BY 1").await?)
}

async fn wait_for_slots(postgres: &Postgres, count: usize) -> anyhow::Result<()> {
    wait_until("the number of slots", DEADLINE, || async move {
        Ok((postgres.rows("SELECT slot_name FROM pg_replication_slots").await?.len() == count).then_some(()))
    })
    .await
}

#[test]
fn a_dataset_follows_every_kind_of_change_and_releases_its_slot() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        postgres
            .execute(
                "CREATE TABLE t (id int PRIMARY KEY, seen bigint, body text); \
                 ALTER TABLE t ALTER body SET STORAGE EXTERNAL; \
                 INSERT INTO t SELECT i, 100, repeat(i::text, 5000) FROM generate_series(1, 9) i",
            )
            .await?;
        let spec = [dataset(&postgres, "t", "time_column: seen,", "partition_by: ['bucket(4, id)'],")];
        let rows = "SELECT concat(id, ' ', seen, ' ', md5(body)) FROM t";
        ensure!(apply(&client, &spec).await? == ["created"]);
        compare(&client, &postgres, rows).await?;

        let first = copies(&client).await?;
        for changes in [
            // The updates send no `body`, and an older time does not make them lose.
            "INSERT INTO t VALUES (10, 1, 'new'); DELETE FROM t WHERE id = 1; UPDATE t SET seen = 5 WHERE id = 2; \
             UPDATE t SET id = id + 20 WHERE id IN (3, 4, 5); INSERT INTO t VALUES (3, 1, NULL)",
            "UPDATE t SET body = repeat('x', 5000) WHERE id = 6; UPDATE t SET id = 1 WHERE id = 6; \
             UPDATE t SET id = 6 WHERE id = 7; UPDATE t SET seen = 7 WHERE id = 6",
            // These need no stored row, and one deleted key has none.
            "INSERT INTO t VALUES (12, 1, 'a'), (13, 1, 'b'); DELETE FROM t WHERE id IN (8, 9, 12)",
            "ALTER TABLE t ADD note text; UPDATE t SET seen = 8, note = 'n' WHERE id = 13",
            "INSERT INTO t VALUES (11, 1, 'gone'); TRUNCATE t; INSERT INTO t VALUES (2, 2, 'after')",
        ] {
            postgres.execute(changes).await?;
            ensure!(refresh(&client, "t").await? == "followed");
            compare(&client, &postgres, rows).await?;
        }
        ensure!(copies(&client).await? == first, "the table was copied again");
        ensure!(apply(&client, &spec).await? == ["unchanged"]);
        for sql in [
            "INSERT INTO t VALUES (50, 1, 'x', NULL)",
            "UPDATE t SET seen = 0",
            "DELETE FROM t WHERE id = 2",
            "TRUNCATE t",
        ] {
            let refused = client.update(sql).await.err().map(|failure| failure.kind());
            ensure!(refused == Some(ErrorKind::Unsupported), "{sql}: {refused:?}");
        }

        wait_for_slots(&postgres, 1).await?;
        client.update("DROP TABLE t").await?;
        wait_for_slots(&postgres, 0).await?;
        cluster.stop().await
    });
}
