//! A repeated query is not optimized again, and still sees everything that has changed.
use std::time::Duration;

use ancho_integration::{
    Client,
    client::{first_column, single_integer},
    cluster::processes::{ProcessBuilder, Processes},
    run, turns, wait_until,
};
use anyhow::{Context, ensure};

const REUSED: &str = "ancho_scheduler_reused_plans_total";
/// Two plans: the subquery's and its own.
const JOINED: &str = "SELECT sum(v) FROM t JOIN u ON t.k = u.k WHERE v < (SELECT max(v) FROM t)";

async fn integer(client: &Client, sql: &str) -> anyhow::Result<i64> {
    single_integer(&client.query(sql).await.with_context(|| sql.to_owned())?)
}

/// The answer of a query, and how many plans it reused.
async fn counted(cluster: &Processes, sql: &str) -> anyhow::Result<(i64, f64)> {
    let before = cluster.metric(REUSED).await?;
    let answer = integer(&cluster.client(0)?, sql).await?;
    Ok((answer, cluster.metric(REUSED).await? - before))
}

async fn writes_and_hints_are_seen(cluster: &Processes, client: &Client) -> anyhow::Result<()> {
    ensure!(counted(cluster, JOINED).await? == (30, 0.0));
    ensure!(counted(cluster, JOINED).await? == (30, 2.0));
    client.update("CREATE TABLE unrelated (k BIGINT)").await?;
    ensure!(counted(cluster, JOINED).await? == (30, 2.0));
    ensure!(counted(cluster, &format!("/*+ disable_rules(all) */ {JOINED}")).await? == (30, 0.0));
    client.update("INSERT INTO t VALUES (4, 40)").await?;
    ensure!(counted(cluster, JOINED).await? == (60, 0.0));

    let inside = client.begin().await?;
    inside.update("DELETE FROM u WHERE k = 1").await?;
    ensure!((integer(&inside, JOINED).await?, integer(client, JOINED).await?) == (50, 60));
    inside.commit().await?;
    ensure!(integer(client, JOINED).await? == 50);
    Ok(())
}

async fn definitions_are_seen(client: &Client) -> anyhow::Result<()> {
    let (all, unused) = ("SELECT * FROM d", "WITH unused AS (SELECT * FROM d) SELECT 1");
    client.update("CREATE TABLE d AS SELECT 1 AS a").await?;
    ensure!(integer(client, all).await? == 1 && integer(client, unused).await? == 1);
    client.update("ALTER TABLE d ADD COLUMN b INT").await?;
    ensure!(client.query(all).await?.batches.iter().any(|batch| batch.num_columns() == 2));
    client.update("ALTER TABLE d RENAME TO renamed").await?;
    ensure!(client.query(all).await.is_err() && client.query(unused).await.is_err());
    for value in ["x", "y"] {
        client.update(&format!("CREATE TABLE d AS SELECT '{value}' AS a")).await?;
        ensure!(first_column(&client.query(all).await?)? == [value]);
        client.update("DROP TABLE d").await?;
    }
    Ok(())
}

async fn time_and_chance_are_not_cached(client: &Client) -> anyhow::Result<()> {
    for sql in ["SELECT now()", "SELECT (SELECT now()) FROM u LIMIT 1", "SELECT random()", "SELECT (SELECT random())"] {
        let first = first_column(&client.query(sql).await?)?;
        ensure!(first != first_column(&client.query(sql).await?)?, "{sql} gave {first:?} twice");
    }
    Ok(())
}

async fn moves_are_seen(cluster: &mut Processes, client: &Client) -> anyhow::Result<()> {
    let executors = "SELECT executor_id FROM system.executors";
    let drained = first_column(&client.query(executors).await?)?.pop().context("an executor")?;
    ensure!(integer(client, JOINED).await? == 50);
    client.action("ancho.drain", format!(r#"{{"executor":"{drained}"}}"#)).await?;
    let owned = format!("SELECT partitions FROM system.executors WHERE executor_id = '{drained}'");
    wait_until("the executor to be empty", Duration::from_secs(120), || async {
        Ok((integer(client, &owned).await? == 0).then_some(()))
    })
    .await?;
    ensure!(integer(client, JOINED).await? == 50);
    cluster.check_alive()
}

#[test]
fn repeated_queries_reuse_their_plans_and_are_never_stale() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().executors(2).start().await?;
        let client = cluster.client(0)?;
        for statement in [
            "CREATE TABLE t (k BIGINT, v BIGINT) PARTITION BY (bucket(2, k))",
            "INSERT INTO t VALUES (1, 10), (2, 20), (3, 30)",
            "CREATE TABLE u AS SELECT value AS k FROM range(5) AS r(value)",
        ] {
            client.update(statement).await?;
        }
        writes_and_hints_are_seen(&cluster, &client).await?;
        definitions_are_seen(&client).await?;
        time_and_chance_are_not_cached(&client).await?;
        moves_are_seen(&mut cluster, &client).await?;
        cluster.stop().await
    });
}
