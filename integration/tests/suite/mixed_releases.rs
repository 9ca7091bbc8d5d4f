//! Statements on a cluster in which one executor, and then all of them, have another plan key than the scheduler.
use std::{path::Path, sync::Arc, time::Duration};

use ancho_integration::{
    Client,
    client::first_column,
    cluster::{
        next_binary,
        processes::{ProcessBuilder, Processes},
    },
    run, turns, wait_until,
};
use anyhow::{Context, ensure};
use arrow::{
    array::{ArrayRef, Int64Array, RecordBatch},
    util::display::array_value_to_string,
};

const ACCELERATED: &str = "    acceleration: { enabled: true }\n";

/// Checks the rows of a query: values are separated by spaces, rows by commas.
pub(crate) async fn holds(client: &Client, sql: &str, expected: &str) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    for batch in &client.query(sql).await.with_context(|| sql.to_owned())?.batches {
        for row in 0..batch.num_rows() {
            let values = batch.columns().iter().map(|column| array_value_to_string(column, row));
            rows.push(values.collect::<Result<Vec<_>, _>>()?.join(" "));
        }
    }
    ensure!(rows.join(", ") == expected, "{sql}: {rows:?} instead of {expected}");
    Ok(())
}

/// The distributed plan of a query.
pub(crate) async fn plan(client: &Client, sql: &str) -> anyhow::Result<String> {
    let answer = client.query(&format!("EXPLAIN {sql}")).await?;
    let batch = answer.batches.iter().rfind(|batch| batch.num_rows() > 0).context("EXPLAIN has no rows")?;
    Ok(array_value_to_string(batch.column(1), batch.num_rows() - 1)?)
}

async fn changes(client: &Client, sql: &str, expected: i64) -> anyhow::Result<()> {
    let rows = client.update(sql).await.with_context(|| sql.to_owned())?;
    ensure!(rows == expected, "{sql}: {rows} rows instead of {expected}");
    Ok(())
}

async fn upgrade(cluster: &mut Processes, executor: usize) -> anyhow::Result<()> {
    cluster.stop_executor(executor).await?;
    cluster.set_executor_binary(executor, &next_binary()?);
    cluster.start_executor(executor)?;
    cluster.wait_executors_ready().await
}

async fn reads(client: &Client) -> anyhow::Result<()> {
    for (sql, expected) in [
        ("SELECT count(*) FROM t", "1000"),
        ("SELECT sum(k) FROM replicated", "500500"),
        ("SELECT v, count(*), sum(k) FROM t WHERE v < 2 GROUP BY v ORDER BY v", "0 100 50500, 1 100 49600"),
        ("SELECT count(*), sum(w) FROM t JOIN u ON t.k = u.k", "500 250500"),
        ("SELECT count(*), count(w) FROM t LEFT JOIN u ON t.k = u.k", "1000 500"),
        ("SELECT count(*) FROM t JOIN u ON t.v = u.w", "400"),
        ("SELECT count(*) FROM t JOIN replicated r ON t.k = r.k", "1000"),
        ("SELECT count(*) FROM generate_series(501, 5000) AS g(x) JOIN t ON x = k", "500"),
        ("SELECT count(*) FROM t WHERE k NOT IN (SELECT k FROM u)", "500"),
        ("SELECT s FROM t WHERE k = (SELECT max(k) FROM u)", "s1000"),
        ("SELECT k FROM t WHERE k IN (1, 2, 3, 4, 5) AND s LIKE '%3'", "3"),
        ("SELECT k FROM t WHERE s = 's77'", "77"),
        ("SELECT k FROM t ORDER BY k DESC LIMIT 2", "1000, 999"),
        ("SELECT count(*) FROM (SELECT k FROM t LIMIT 7)", "7"),
        ("SELECT first_value(k) IGNORE NULLS OVER (ORDER BY k DESC) FROM t WHERE k < 3", "2, 2"),
    ] {
        holds(client, sql, expected).await?;
    }
    client.query("EXPLAIN ANALYZE SELECT v, count(*) FROM t GROUP BY v").await?;
    Ok(())
}

/// `name` is that of a new dataset.
async fn writes(client: &Client, dir: &Path, name: &str) -> anyhow::Result<()> {
    let totals = "SELECT count(*), sum(v) FROM w";
    client.update("CREATE TABLE w (k BIGINT PRIMARY KEY, v BIGINT) PARTITION BY (bucket(6, k))").await?;
    changes(client, "INSERT INTO w SELECT k, v FROM t", 1000).await?;
    changes(client, "UPDATE w SET v = v + 100 WHERE k <= 10", 10).await?;
    changes(client, "DELETE FROM w WHERE k > 900", 100).await?;
    let merge = "MERGE INTO w a USING u ON a.k = u.k WHEN MATCHED THEN UPDATE SET v = a.v + 1 \
                 WHEN NOT MATCHED THEN INSERT VALUES (u.k, 0)";
    changes(client, merge, 500).await?;
    holds(client, "SELECT count(*), sum(v) FROM w FOR VERSION AS OF 1", "1000 4500").await?;

    let transaction = client.begin().await?;
    changes(&transaction, "DELETE FROM w WHERE k <= 10", 10).await?;
    changes(&transaction, "UPDATE w SET v = 0 WHERE k <= 11", 1).await?;
    holds(&transaction, totals, "940 4449").await?;
    holds(client, totals, "950 5500").await?;
    transaction.commit().await?;

    let file = format!("file://{}/{name}.parquet", dir.display());
    changes(client, &format!("COPY w TO '{file}'"), 940).await?;
    holds(client, &format!("SELECT count(*) FROM read_parquet('{file}') f JOIN t ON f.k = t.k"), "940").await?;
    changes(client, "DELETE FROM w", 940).await?;
    changes(client, &format!("COPY w FROM '{file}'"), 940).await?;
    let column = |value: i64| Arc::new(Int64Array::from(vec![value])) as ArrayRef;
    client.append("w", RecordBatch::try_from_iter([("k", column(2000)), ("v", column(1))])?).await?;
    holds(client, totals, "941 4450").await?;
    client.update("DROP TABLE w").await?;

    client
        .apply(&format!(
            "datasets:\n  - name: {name}\n    from: {file}\n    params: {{ file_format: parquet }}\n{ACCELERATED}"
        ))
        .await?;
    holds(client, &format!("SELECT count(*), sum(v) FROM {name}"), "940 4449").await
}

async fn restores(client: &Client, snapshot: &str) -> anyhow::Result<()> {
    changes(client, "UPDATE prices SET price = 0", 2).await?;
    changes(client, &format!("RESTORE TABLE prices FROM SNAPSHOT '{snapshot}'"), 2).await?;
    holds(client, "SELECT sum(price) FROM prices", "290").await
}

#[test]
fn statements_run_while_plan_keys_differ() {
    run(async {
        let _turn = turns::shared().await?;
        let folder = tempfile::tempdir()?;
        let dir = folder.path();
        let flags = format!("--local-files {}", dir.display());
        let mut cluster = ProcessBuilder::default().executors(3).scheduler_flags(&flags).start().await?;
        let client = cluster.client(0)?;
        let store = format!("file://{}/snapshots/", dir.display());
        let prices = format!(
            "CREATE TABLE prices (k BIGINT, price BIGINT) WITH (snapshots_location = '{store}') PARTITION BY (bucket(2, k))"
        );
        for sql in [
            "CREATE TABLE t (k BIGINT, v BIGINT, s VARCHAR) PARTITION BY (bucket(6, k))",
            "INSERT INTO t SELECT x, x % 10, 's' || CAST(x AS VARCHAR) FROM generate_series(1, 1000) AS g(x)",
            "CREATE TABLE u (k BIGINT, w BIGINT) PARTITION BY (bucket(6, k))",
            "INSERT INTO u SELECT k, k FROM t WHERE k % 2 = 0",
            "CREATE TABLE replicated (k BIGINT) WITH (replicas = 2) PARTITION BY (bucket(6, k))",
            "INSERT INTO replicated SELECT k FROM t",
            prices.as_str(),
            "INSERT INTO prices VALUES (1, 250), (2, 40)",
            "CREATE SNAPSHOT OF prices",
        ] {
            client.update(sql).await.with_context(|| sql.to_owned())?;
        }
        let listed = "SELECT snapshot_id FROM system.snapshots WHERE table_name = 'prices' ORDER BY version";
        let snapshot = first_column(&client.query(listed).await?)?.pop().context("no snapshot is listed")?;
        let text = plan(&client, "SELECT k FROM t").await?;
        ensure!(!text.contains("StableScanExec"), "{text}");

        upgrade(&mut cluster, 0).await?;
        reads(&client).await?;
        let text = plan(&client, "SELECT k FROM t").await?;
        ensure!(text.contains("StableScanExec") && text.contains("CayenneScanExec"), "{text}");
        wait_until("replicas of the scheduler's release are read", Duration::from_secs(60), || async {
            Ok((!plan(&client, "SELECT k FROM replicated").await?.contains("StableScanExec")).then_some(()))
        })
        .await?;
        writes(&client, dir, "one_upgraded").await?;
        restores(&client, &snapshot).await?;

        upgrade(&mut cluster, 1).await?;
        upgrade(&mut cluster, 2).await?;
        reads(&client).await?;
        let text = plan(&client, "SELECT k FROM t").await?;
        ensure!(text.contains("StableScanExec: table=t, partitions=6") && !text.contains("Network"), "{text}");
        writes(&client, dir, "all_upgraded").await?;
        restores(&client, &snapshot).await?;
        client.update("DROP TABLE prices").await?;
        let mirror = format!(
            "datasets:\n  - name: prices\n    from: {store}\n    params: {{ file_format: snapshot }}\n{ACCELERATED}"
        );
        client.apply(&mirror).await?;
        holds(&client, "SELECT count(*) FROM prices", "2").await?;
        cluster.stop().await
    });
}
