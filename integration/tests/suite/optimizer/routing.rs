//! A query's tasks, streams and messages follow its data, on two executors and on four.
use ancho_core::error::ErrorKind;
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::{analyzed_without, metric_in, stages::tasks};
use crate::mixed_releases::holds;

const CACHE: &str = "ancho_cache_small_tables";
const PRUNE: &str = "ancho_prune_tasks";

/// Eight days of 100 rows. No filter below names the partition column.
const LOG: [&str; 2] = [
    "CREATE TABLE log (day BIGINT, id BIGINT, note VARCHAR) PARTITION BY (day)",
    "INSERT INTO log SELECT value / 100, value, 'n' || (value / 100) FROM range(800)",
];

const SALES: [&str; 6] = [
    "CREATE TABLE sales (id BIGINT, customer BIGINT, shop BIGINT) PARTITION BY (bucket(8, id))",
    "INSERT INTO sales SELECT value, value, value % 1000 FROM range(150000)",
    "CREATE TABLE shops (id BIGINT, shop BIGINT) PARTITION BY (bucket(8, id))",
    "INSERT INTO shops SELECT value, value FROM range(100)",
    // A query would wait only briefly for statistics.
    "ANALYZE sales",
    "ANALYZE shops",
];

async fn plan(client: &Client, disabled: &str, sql: &str) -> anyhow::Result<String> {
    analyzed_without(client, disabled, sql, "distributed_plan_with_metrics").await
}

/// Whether a plan is one task, which reads so many partitions.
fn is_one_task(plan: &str, partitions: usize) -> anyhow::Result<bool> {
    let read = format!(", partitions={partitions}, projection=");
    Ok(tasks(plan)? == [1] && plan.contains(&read))
}

async fn only_matching_partitions_are_read(client: &Client, executors: usize) -> anyhow::Result<()> {
    for (sql, partitions, expected) in [
        ("SELECT count(*) FROM log WHERE id BETWEEN 110 AND 120", 1, "11"),
        ("SELECT count(*), max(id) FROM log WHERE id < 10 OR id = 20", 1, "11 20"),
        ("SELECT id FROM log WHERE note IN ('n1', 'n9', 'x', 'y') ORDER BY id DESC LIMIT 2", 1, "199, 198"),
        ("SELECT note, count(*) FROM log WHERE id >= 700 GROUP BY note", 1, "n7 100"),
        ("SELECT count(*) FROM log WHERE id > 799", 0, "0"),
    ] {
        let (with, without) = (plan(client, "", sql).await?, plan(client, PRUNE, sql).await?);
        ensure!(is_one_task(&with, partitions)? && tasks(&without)? == [executors], "{with}\n{without}");
        holds(client, sql, expected).await?;
    }
    // The rows of a broadcast go to one task.
    let join = "SELECT count(*) FROM log a JOIN log b ON a.id = b.id + 100 WHERE a.note = 'n2' AND b.note = 'n1'";
    holds(client, &format!("/*+ disable_rules({CACHE}) */ {join}"), "100").await?;
    // With all its streams, a task merges them before a `ReceiveExec`.
    let sorted = "SELECT id FROM log WHERE note = 'n3' ORDER BY id LIMIT 2";
    holds(client, &format!("/*+ disable_rules(ancho_size_stages) */ {sorted}"), "300, 301").await
}

async fn skipping_hides_no_row(client: &Client) -> anyhow::Result<()> {
    let sql = "SELECT count(*) FROM log WHERE id > 799";
    // By now its plan is cached.
    for _ in 0..3 {
        holds(client, sql, "0").await?;
    }
    client.update("INSERT INTO log VALUES (0, 800, 'n0')").await?;
    holds(client, sql, "1").await?;

    let transaction = client.begin().await?;
    transaction.update("INSERT INTO log VALUES (1, 801, 'n1')").await?;
    holds(&transaction, sql, "2").await?;
    // The transaction has skipped this partition, and yet depends on it.
    client.update("INSERT INTO log VALUES (2, 802, 'n2')").await?;
    let outcome = transaction.commit().await;
    ensure!(outcome.as_ref().is_err_and(|failure| failure.kind() == ErrorKind::Conflict), "{outcome:?}");

    client.update("DELETE FROM log WHERE day <> 7").await?;
    let all = plan(client, "", "SELECT sum(id) FROM log").await?;
    ensure!(is_one_task(&all, 1)?, "{all}");
    holds(client, "SELECT count(*) FROM log FOR VERSION AS OF 1 WHERE id < 150", "150").await
}

/// The scans have 8 or 16 streams on each executor.
async fn a_join_of_few_rows_has_few_streams(client: &Client, executors: usize) -> anyhow::Result<()> {
    let sql = "SELECT count(*), count(a.id) FROM (SELECT * FROM sales WHERE shop = 3) a
        FULL JOIN (SELECT * FROM sales WHERE shop IN (3, 4)) b ON a.customer = b.customer";
    let plan = plan(client, "", sql).await?;
    ensure!(tasks(&plan)? == [2, executors, executors], "{plan}");
    ensure!(plan.matches("NetworkShuffleExec: output_partitions=4,").count() == 2, "{plan}");
    ensure!(plan.contains("NetworkCoalesceExec: output_partitions=8,"), "{plan}");
    holds(client, sql, "300 150").await
}

async fn small_inputs_take_one_call_for_each_task(client: &Client, executors: usize) -> anyhow::Result<()> {
    for (on, exchange, expected) in [
        ("a.shop = b.shop AND a.customer > b.id", "NetworkBroadcastExec", "14900"),
        ("a.id = b.shop AND a.customer >= b.id", "NetworkShuffleExec", "100"),
    ] {
        let sql = format!("SELECT count(*) FROM sales a JOIN shops b ON {on}");
        let plan = plan(client, CACHE, &sql).await?;
        if executors == 2 {
            ensure!(tasks(&plan)? == [2, 2], "a relay would save no call\n{plan}");
        } else {
            // A schema and a batch for each consumer.
            ensure!(tasks(&plan)? == [4, 1, 4] && metric_in(&plan, exchange, "msg_count")? == 8, "{plan}");
        }
        // Also as a cached plan.
        for _ in 0..3 {
            holds(client, &format!("/*+ disable_rules({CACHE}) */ {sql}"), expected).await?;
        }
    }
    Ok(())
}

/// Only an estimate says that the inner join has few rows.
async fn the_scheduler_holds_no_broadcast_of_unknown_size(client: &Client, executors: usize) -> anyhow::Result<()> {
    let sql = "SELECT count(*) FROM sales WHERE shop IN (SELECT b.shop FROM shops b JOIN shops c ON b.id = c.id)";
    let plan = plan(client, CACHE, sql).await?;
    ensure!(plan.contains("NetworkBroadcastExec") && tasks(&plan)? == [executors; 2], "{plan}");
    holds(client, &format!("/*+ disable_rules({CACHE}) */ {sql}"), "15000").await
}

async fn check(executors: usize) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let cluster = ClusterBuilder::default().executors(executors).executor_streams(64).start().await?;
    let client = cluster.client()?;
    for statement in LOG.into_iter().chain(SALES) {
        client.update(statement).await?;
    }
    only_matching_partitions_are_read(&client, executors).await?;
    skipping_hides_no_row(&client).await?;
    a_join_of_few_rows_has_few_streams(&client, executors).await?;
    small_inputs_take_one_call_for_each_task(&client, executors).await?;
    the_scheduler_holds_no_broadcast_of_unknown_size(&client, executors).await?;
    cluster.stop().await
}

#[test]
fn work_follows_the_data_on_two_executors() {
    run(check(2));
}

#[test]
fn work_follows_the_data_on_four_executors() {
    run(check(4));
}
