//! A large first load writes its rows once, into the final partitions.
use std::{fs, sync::Arc};

use ancho_integration::{run, turns};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};

use super::*;

#[test]
fn every_kind_of_first_load_spreads_without_a_copy() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(4).await?;
        fs::create_dir_all(cluster.dir().join("files"))?;
        let file = cluster.dir().join("files/rows.csv");
        let lines: Vec<String> = (0..4000).map(|k| format!("{},{k}", k % 2)).collect();
        fs::write(&file, format!("g,k\n{}\n", lines.join("\n")))?;
        let script = format!(
            "CREATE TABLE selected AS SELECT value % 2 AS g, value AS k FROM range(0, 4000);
             CREATE TABLE copied (g INT, k BIGINT, PRIMARY KEY (g, k));
             COPY copied FROM '{}';
             CREATE TABLE ingested (g BIGINT, k BIGINT, PRIMARY KEY (g, k))",
            file.display()
        );
        execute(&client, &script).await?;
        let column = |of: fn(i64) -> i64| Arc::new(Int64Array::from_iter_values((0..4000).map(of))) as ArrayRef;
        client
            .append("ingested", RecordBatch::try_from_iter([("g", column(|k| k % 2)), ("k", column(|k| k))])?)
            .await?;
        let spec =
            format!("datasets: [{{name: loaded, from: 'file://{}', acceleration: {{enabled: true}}}}]", file.display());
        client.apply(&spec).await?;

        let (numbered, hashed) = ("auto_number(16, 32) 1", r#"auto_bucket(16, "k") 1"#);
        for (table, layout) in [("selected", numbered), ("copied", hashed), ("ingested", hashed), ("loaded", numbered)]
        {
            expect(&client, &about(table, "partition_by, version"), layout).await?;
            expect(&client, &format!("SELECT count(*), sum(k), sum(g) FROM {table}"), "4000 7998000 2000").await?;
            expect(&client, &balance(table), "4 true").await?;
        }
        ensure!(client.apply(&spec).await?[0].action == "unchanged");
        fs::write(&file, format!("g,k\n{}\n", lines[..100].join("\n")))?;
        client.action("ancho.refresh", r#"{"table": "loaded"}"#).await?;
        expect(&client, "SELECT count(*), sum(k) FROM loaded", "100 4950").await?;
        expect(&client, "SELECT count(*) FROM system.relayouts", "0").await?;
        cluster.stop().await
    });
}

#[test]
fn a_first_load_does_not_undo_an_open_transaction() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(1).await?;
        execute(&client, "CREATE TABLE t (k BIGINT)").await?;
        let open = client.begin().await?;
        execute(&open, "INSERT INTO t VALUES (-1)").await?;
        execute(&client, "INSERT INTO t SELECT value FROM range(0, 2000)").await?;
        open.commit().await?;
        eventually(&client, &about("t", "partitions"), "16").await?;
        expect(&client, "SELECT count(*), sum(k) FROM t", "2001 1998999").await?;
        cluster.stop().await
    });
}

#[test]
fn the_last_row_of_a_key_wins_and_order_by_holds() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start(2).await?;
        execute(&client, "CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT) WITH (on_conflict = 'replace')").await?;
        let column = |of: fn(i64) -> i64| Arc::new(Int64Array::from_iter_values((0..6000).map(of))) as ArrayRef;
        client.append("t", RecordBatch::try_from_iter([("k", column(|v| v % 2000)), ("v", column(|v| v))])?).await?;
        expect(&client, "SELECT count(*), min(v) FROM t", "2000 4000").await?;
        execute(&client, "CREATE TABLE sorted AS SELECT v FROM t ORDER BY v").await?;
        expect(&client, "SELECT partitions FROM system.tables", "16; 16").await?;
        let found = ancho_integration::client::first_column(&client.query("SELECT v FROM sorted ORDER BY v").await?)?;
        ensure!(found.into_iter().eq((4000..6000).map(|v| v.to_string())));
        cluster.stop().await
    });
}
