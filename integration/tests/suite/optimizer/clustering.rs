//! `system.clustering_advice`, `ALTER TABLE … CLUSTER BY`, which follows it, and the order that a table takes on by itself.
use std::time::Duration;

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::{first_column, single_integer, sorted_rows},
    cluster::in_process::ClusterBuilder,
    run, turns, wait_until,
};
use anyhow::{Context, ensure};

use super::scan_metric;

/// Its name must be quoted.
const TABLE: &str = r#""My ""readings""""#;

/// The given columns of the one row with this table name.
async fn advice(client: &Client, table: &str, columns: &str) -> anyhow::Result<Vec<String>> {
    let sql = format!("SELECT {columns} FROM system.clustering_advice WHERE table_name = '{table}'");
    sorted_rows(&client.query(&sql).await?)?.pop().with_context(|| format!("{table} has no advice"))
}

async fn pruned_zones(client: &Client, sql: &str) -> anyhow::Result<u64> {
    scan_metric(client, sql, "zones_pruned").await
}

#[test]
fn the_advice_sums_the_filters_of_all_schedulers_and_its_statement_makes_scans_skip() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().schedulers(3).executors(1).start().await?;
        let clients = cluster.clients()?;
        let (client, name) = (&clients[0], r#"My "readings""#);
        let columns = r#"id BIGINT, "Sensor" BIGINT, v BIGINT"#;
        client.update(&format!("CREATE TABLE {TABLE} ({columns}) WITH (sort_columns = 'id')")).await?;
        client
            .update(&format!("INSERT INTO {TABLE} SELECT value, value % 100, value % 997 FROM range(0, 50000)"))
            .await?;
        let count = |condition: &str| format!("SELECT count(*) FROM {TABLE} WHERE {condition}");

        client.query(&count("v > 10")).await?;
        let found = advice(client, name, "scans, cluster_by, statement").await?;
        ensure!(found == ["1", "NULL", "NULL"], "a wide range is no reason to cluster: {found:?}");
        // The same text twice on each scheduler: a cached plan counts too.
        let hot = count(r#""Sensor" = 7"#);
        for client in clients.iter().chain(&clients) {
            ensure!(single_integer(&client.query(&hot).await?)? == 500);
        }
        client.query(&count("v BETWEEN 5 AND 9")).await?;
        // A scheduler that answers late is left out.
        let found = wait_until("the counts of all schedulers", Duration::from_secs(60), || async {
            let found = advice(&clients[1], name, "scans, filtered_columns, cluster_by, statement, note").await?;
            ensure!(found[..4] == ["8", "Sensor (6), v (1)", "Sensor", "NULL"], "{found:?}");
            Ok(Some(found))
        })
        .await?;
        ensure!(found[4].contains("sort_columns is set"), "{found:?}");

        client.update(&format!("ALTER TABLE {TABLE} SET (cayenne_sort_columns_origin = 'inferred')")).await?;
        let statement = advice(&clients[2], name, "statement").await?.remove(0);
        ensure!(statement == format!(r#"ALTER TABLE "public".{TABLE} CLUSTER BY ("Sensor")"#), "{statement}");
        ensure!(pruned_zones(client, &hot).await? == 0);
        clients[2].update(&statement).await?;
        let pruned = pruned_zones(client, &hot).await?;
        ensure!(pruned >= 5, "{pruned} of 7 zones are skipped");
        let rows = sorted_rows(&client.query(&format!("SELECT count(*), sum(id) FROM {TABLE}")).await?)?;
        ensure!(rows == [["50000", "1249975000"]] && single_integer(&client.query(&hot).await?)? == 500, "{rows:?}");
        let definition = first_column(&client.query(&format!("SHOW CREATE TABLE {TABLE}")).await?)?.join("");
        ensure!(definition.contains("CLUSTER BY") && !definition.contains("sort_columns"), "{definition}");
        let found = advice(client, name, "statement, note").await?;
        ensure!(found[0] == "NULL" && found[1].contains("already"), "{found:?}");
        cluster.stop().await
    });
}

#[test]
fn no_statement_is_advised_or_accepted_where_clustering_cannot_help() {
    run(async {
        let _turn = turns::shared().await?;
        let sources = tempfile::tempdir()?;
        let path = sources.path().join("d.csv");
        std::fs::write(&path, "k,v\n3,1\n1,2\n2,3\n")?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        for sql in [
            "CREATE TABLE t (region INT, code INT, v INT, tags INT[]) WITH (indexes = 'code') PARTITION BY (region)",
            "INSERT INTO t SELECT value % 2, value, value, NULL FROM range(0, 100)",
        ] {
            client.update(sql).await?;
        }
        for condition in ["region = 1", "code = 5 AND v = 5", "v = 5"] {
            client.query(&format!("SELECT sum(v) FROM t WHERE {condition}")).await?;
        }
        let found = advice(&client, "t", "filtered_columns, statement, note").await?;
        ensure!(found[..2] == ["v (1)", "NULL"] && found[2].contains("too small"), "{found:?}");
        client.update("ALTER TABLE t DROP COLUMN v").await?;
        ensure!(advice(&client, "t", "filtered_columns").await? == ["NULL"]);

        let spec = |origin: &str| {
            format!(
                "datasets:\n  - from: file://{}\n    name: d\n    params: {{file_format: csv}}\n    acceleration:\n      \
                 enabled: true\n      params: {{cayenne_sort_columns: k, cayenne_sort_columns_origin: {origin}}}\n",
                path.display()
            )
        };
        let refusal = client.apply(&spec("guessed")).await.err().context("an unknown origin is accepted")?.to_string();
        ensure!(refusal.contains("params.cayenne_sort_columns_origin"), "{refusal}");
        client.apply(&spec("inferred")).await?;
        let order = first_column(&client.query("SELECT k FROM d").await?)?;
        ensure!(order == ["3", "1", "2"], "a load does not sort by inferred columns: {order:?}");

        for (sql, kind, reason) in [
            ("ALTER TABLE t CLUSTER BY (nothing)", ErrorKind::Invalid, "nothing"),
            ("ALTER TABLE t CLUSTER BY (tags)", ErrorKind::Invalid, "tags"),
            ("ALTER TABLE t CLUSTER BY (code + 1)", ErrorKind::Invalid, "CLUSTER BY"),
            ("ALTER TABLE nothing CLUSTER BY (code)", ErrorKind::NotFound, "nothing"),
            ("ALTER TABLE d CLUSTER BY (k)", ErrorKind::Unsupported, "spec"),
        ] {
            let result = client.update(sql).await;
            let is_refused = result.as_ref().is_err_and(|f| f.kind() == kind && f.error.message.contains(reason));
            ensure!(is_refused, "{sql}: {result:?}, not {kind:?} with {reason:?}");
        }
        client.update("ALTER TABLE IF EXISTS nothing CLUSTER BY (code)").await?;
        cluster.stop().await
    });
}

#[test]
fn a_table_takes_on_the_order_of_its_filters_beside_a_transaction() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        for sql in [
            "CREATE TABLE t (id BIGINT, sensor BIGINT, v BIGINT) WITH (replicas = 2, spread = 'off', indexes = 'v', \
             maintained_aggregates = 'count(*), sum(id) GROUP BY sensor')",
            "INSERT INTO t SELECT value, value % 100, value % 997 FROM range(0, 50000) ORDER BY 1",
            "OPTIMIZE TABLE t",
        ] {
            client.update(sql).await?;
        }
        // The maintained aggregate does not answer it.
        let hot = "SELECT max(id) FROM t WHERE sensor = 7";
        ensure!(pruned_zones(&client, hot).await? == 0);
        // Its snapshot keeps the unsorted file.
        let transaction = client.begin().await?;
        transaction.query(hot).await?;
        client.update("INSERT INTO t VALUES (50000, 99, 0)").await?;
        let totals = "SELECT sensor, count(*), sum(id) FROM t GROUP BY sensor";
        let mut expected = sorted_rows(&client.query(totals).await?)?;
        expected.retain(|row| row[0] != "3");

        let reorders = "SELECT table_name, sorted_by, former_order, changes, reason FROM system.reorders";
        let found = wait_until("the new order", Duration::from_secs(120), || async {
            for _ in 0..25 {
                client.query(hot).await?;
            }
            Ok(sorted_rows(&client.query(reorders).await?)?.pop())
        })
        .await?;
        ensure!(found[..4] == ["t", "sensor", "id", "1"] && found[4].contains("scans filtered on sensor"), "{found:?}");
        // An executor that answers late is left out.
        wait_until("the advice to know the order", Duration::from_secs(60), || async {
            let found = advice(&client, "t", "cluster_by, statement, note").await?;
            Ok((found[..2] == ["sensor", "NULL"] && found[2].contains("system.reorders")).then_some(()))
        })
        .await?;
        wait_until("zones to be skipped", Duration::from_secs(60), || async {
            Ok((pruned_zones(&client, hot).await? >= 5).then_some(()))
        })
        .await?;

        ensure!(transaction.update("DELETE FROM t WHERE sensor = 3").await? == 500);
        ensure!(single_integer(&transaction.query("SELECT count(*) FROM t WHERE sensor IN (3, 4)").await?)? == 500);
        transaction.commit().await?;
        ensure!(sorted_rows(&client.query(totals).await?)? == expected);
        ensure!(single_integer(&client.query("SELECT count(*) FROM t WHERE v = 5").await?)? == 50);

        client.update("ALTER TABLE t SET (reorder = 'off')").await?;
        wait_until("the order to end", Duration::from_secs(60), || async {
            Ok((client.query(reorders).await?.rows() == 0).then_some(()))
        })
        .await?;
        cluster.stop().await
    });
}
