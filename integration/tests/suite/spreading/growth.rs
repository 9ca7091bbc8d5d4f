//! The leader changes layouts as tables and the cluster grow.
use ancho_integration::{postgres::Postgres, run, turns};

use super::*;

#[test]
fn only_large_tables_that_leave_it_to_the_cluster_spread() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(1).await?;
        let tables = [
            ("small", "(k BIGINT)", 1000),
            ("kept", "(k BIGINT) WITH (spread = 'off')", 3000),
            ("declared", "(k BIGINT) PARTITION BY (bucket(2, k))", 3000),
            ("constrained", "(k BIGINT UNIQUE)", 3000),
            ("grown", "(k BIGINT)", 1000),
        ];
        for (name, definition, rows) in tables {
            let script = format!("CREATE TABLE {name} {definition}; INSERT INTO {name} SELECT * FROM range(0, {rows})");
            execute(&client, &script).await?;
        }
        execute(&client, "CREATE TABLE summed AS SELECT sum(k) AS k FROM kept; INSERT INTO grown VALUES (7)").await?;
        // Larger tables would have come first.
        let several = "SELECT table_name, partitions FROM system.tables WHERE partitions > 1";
        eventually(&client, several, "declared 2; grown 16").await?;
        expect(&client, "SELECT count(*), sum(k) FROM grown", "1001 499507").await?;

        let script =
            "ALTER TABLE kept SET (spread = 'auto'); INSERT INTO grown VALUES (8); DELETE FROM grown WHERE k <> 7";
        execute(&client, script).await?;
        eventually(&client, several, "declared 2; kept 16").await?;
        expect(&client, "SELECT k FROM grown", "7; 7").await?;
        fails(&client, "ALTER TABLE kept SET (spread = 'no')", "off").await?;
        fails(&client, "CREATE TABLE u (k INT) PARTITION BY (auto_number(4, 1))", "automatic layout").await?;
        cluster.stop().await
    });
}

#[test]
fn a_hot_value_makes_another_key_column_the_bucket_column() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(1).await?;
        let script = "CREATE TABLE t (a BIGINT, b BIGINT, PRIMARY KEY (a, b));
                      INSERT INTO t SELECT value, value FROM range(0, 2000)";
        execute(&client, script).await?;
        expect(&client, &about("t", "partition_by"), r#"auto_bucket(16, "a")"#).await?;
        execute(&client, "INSERT INTO t SELECT -1, value FROM range(0, 2000)").await?;
        eventually(&client, &about("t", "partition_by"), r#"auto_bucket(16, "b")"#).await?;
        expect(&client, "SELECT a FROM t WHERE b = 5", "-1; 5").await?;
        cluster.stop().await
    });
}

#[test]
fn a_change_stream_goes_on_while_its_dataset_spreads() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, (cluster, client)) = tokio::try_join!(Postgres::start(), start(2))?;
        postgres.execute("CREATE TABLE t (k int PRIMARY KEY, v int); INSERT INTO t VALUES (0, 0)").await?;
        let spec = format!(
            "datasets: [{{name: t, from: 'postgres:public.t', params: {}, acceleration: {{refresh_mode: changes}}}}]",
            postgres.params()
        );
        client.apply(&spec).await?;
        let id = text(&client, &about("t", "table_id")).await?;
        postgres.execute("INSERT INTO t SELECT i, 0 FROM generate_series(1, 2000) i").await?;
        let change = "UPDATE t SET v = v + 1 WHERE k % 100 = 0; UPDATE t SET k = -k WHERE k = (SELECT max(k) FROM t)";
        wait_until("the dataset spreads", TIMEOUT, || async {
            postgres.execute(change).await?;
            expect(&client, &about("t", "partitions"), "16").await.map(Some)
        })
        .await?;
        postgres.execute(change).await?;
        let sums = "SELECT concat(count(*), ' ', sum(k), ' ', sum(v)) FROM t";
        eventually(&client, sums, &postgres.rows(sums).await?.remove(0).remove(0).context("no sums")?).await?;
        ensure!(client.apply(&spec).await?[0].action == "unchanged");
        expect(&client, &about("t", "table_id, partitions"), &format!("{id} 16")).await?;
        cluster.stop().await
    });
}

/// Loads tables on one executor, and waits until so many hold equal shares of their partitions.
async fn join(executors: usize, partitions: &str) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let (mut cluster, client) = start(1).await?;
    let script = "CREATE TABLE plain AS SELECT value AS k FROM range(0, 20000);
                  CREATE TABLE keyed (k BIGINT PRIMARY KEY);
                  INSERT INTO keyed SELECT k FROM plain";
    execute(&client, script).await?;
    for _ in 1..executors {
        cluster.add_executor().await?;
    }
    for table in ["plain", "keyed"] {
        eventually(&client, &about(table, "partitions"), partitions).await?;
        if table == "plain" && partitions != "16" {
            // Its new partitions are empty until it is written.
            expect(&client, &about(table, "version"), "1").await?;
            execute(&client, "INSERT OVERWRITE plain SELECT k FROM plain").await?;
        }
        eventually(&client, &balance(table), &format!("{executors} true")).await?;
    }
    expect(&client, "SELECT count(*), sum(k) FROM plain JOIN keyed USING (k)", "20000 199990000").await?;
    cluster.stop().await
}

#[test]
fn executors_that_join_take_their_share() {
    run(join(4, "16"));
}

mod full {
    use super::*;

    #[test]
    fn seven_executors_join_one() {
        run(join(8, "16"));
    }

    #[test]
    fn nine_executors_need_more_partitions() {
        run(join(9, "64"));
    }
}
