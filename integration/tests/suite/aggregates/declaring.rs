//! Declaring views by SQL and in a spec, and what `ALTER TABLE` and transactions do with them.
use std::fs;

use ancho_core::error::ErrorKind;
use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::{check, refused, rows, run_all, text};

#[test]
fn views_follow_their_columns_and_mistakes_are_refused() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        let columns = "(g TEXT, v INT, w INT, f DOUBLE, at TIMESTAMP)";
        run_all(
            &client,
            &[&format!("CREATE TABLE t {columns}"), "INSERT INTO t (g, v, w) VALUES ('a', 1, 1), ('a', 2, 0)"],
        )
        .await?;
        for (views, reason) in [
            ("sum(x)", "maintained_aggregates[0]: column \"x\" does not exist"),
            ("count(*); min(f)", "maintained_aggregates[1]: min(f) is not supported"),
            ("sum(g)", "sum(g) is not supported"),
            ("median(v)", "cannot be maintained"),
            ("sum(v) WHERE v + 1", "must be boolean"),
            ("sum(v) WHERE x > 1", "filter_sql"),
            ("sum(v) WHERE at > now()", "depend only on the row"),
        ] {
            let option = format!("(maintained_aggregates = '{views}')");
            refused(&client, &format!("CREATE TABLE u {columns} WITH {option}"), reason).await?;
            refused(&client, &format!("ALTER TABLE t SET {option}"), reason).await?;
        }
        let before = "SELECT g, max(v) FROM t WHERE w > 0 GROUP BY g";
        check(&client, before, false).await?;
        client.update("ALTER TABLE t SET (maintained_aggregates = 'max(v) WHERE w > 0 GROUP BY g')").await?;
        check(&client, before, true).await?;
        for column in ["g", "v", "w"] {
            refused(&client, &format!("ALTER TABLE t DROP COLUMN {column}"), "is in maintained_aggregates").await?;
        }
        client.update("CREATE TABLE p (d DECIMAL(20, 2)) WITH (maintained_aggregates = 'sum(d)')").await?;
        refused(&client, "ALTER TABLE p ALTER COLUMN d TYPE DECIMAL(50, 2)", "sum(d) is not supported").await?;
        let changes = [
            "ALTER TABLE t RENAME COLUMN w TO \"W w\"",
            "ALTER TABLE t RENAME COLUMN v TO w",
            "ALTER TABLE t ALTER COLUMN w TYPE BIGINT",
            "ALTER TABLE t DROP COLUMN f",
            "INSERT INTO t VALUES ('b', 5000000000, 1, NULL)",
        ];
        run_all(&client, &changes).await?;
        let after = "SELECT g, max(w) FROM t WHERE \"W w\" > 0 GROUP BY g";
        check(&client, after, true).await?;
        ensure!(rows(&client, after).await? == [["a", "1"], ["b", "5000000000"]]);
        let shown = text(&client, "SHOW CREATE TABLE t").await?;
        ensure!(shown.contains("max(w) WHERE \"W w\" > 0 GROUP BY g"), "{shown}");
        client.update("ALTER TABLE t SET (maintained_aggregates = DEFAULT)").await?;
        check(&client, after, false).await?;
        cluster.stop().await
    });
}

#[test]
fn a_dataset_declares_views_and_changes_them_in_place() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        fs::write(dir.path().join("a.csv"), "k,g,v\n1,a,10\n2,a,-5\n3,b,7\n")?;
        let apply = async |name: &str, views: &str| {
            let spec = format!(
                "datasets: [{{from: 'file://{}/', params: {{file_format: csv}}, name: {name}, acceleration: \
                 {{partition_by: ['bucket(2, k)'], maintained_aggregates: {views}}}}}]",
                dir.path().display()
            );
            let change = client.try_apply(&spec).await?.remove(0);
            anyhow::Ok(format!("{}: {}", change.action, change.detail.unwrap_or_default()))
        };
        let views = |filter: &str| {
            let calls = "[{function: count}, {function: min, column: v}]";
            format!("[{{group_by: [g], aggregates: {calls}, filter_sql: '{filter}'}}]")
        };
        let sql = "SELECT g, count(*), min(v) FROM d WHERE v > 0 GROUP BY g";
        for (declared, action, is_maintained) in [
            (views("v > 0"), "created", true),
            (format!("{{mode: disabled, views: {}}}", views("v > 0")), "adjusted", false),
            (format!("{{mode: enabled, views: {}}}", views("v > 0")), "adjusted", true),
            (views("v"), "failed", true),
        ] {
            let done = apply("d", &declared).await?;
            ensure!(done.starts_with(action), "{declared}: {done}");
            check(&client, sql, is_maintained).await?;
        }
        ensure!(rows(&client, sql).await? == [["a", "1", "10"], ["b", "1", "7"]]);
        for filter in ["v + 1", "missing > 0"] {
            let done = apply("e", &views(filter)).await?;
            ensure!(done.starts_with("failed") && done.contains("maintained_aggregates[0].filter_sql"), "{done}");
        }
        cluster.stop().await
    });
}

#[test]
fn an_answer_from_a_view_counts_as_a_read_of_the_table() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        let create = "CREATE TABLE t (k BIGINT, v BIGINT) WITH (maintained_aggregates = 'sum(v)') PARTITION BY (k)";
        run_all(&client, &[create, "INSERT INTO t VALUES (0, 1), (1, 1)"]).await?;
        let gate = "SELECT assert(sum(v) >= 2) FROM t";
        check(&client, gate, true).await?;
        let both = [client.begin().await?, client.begin().await?];
        for (k, open) in both.iter().enumerate() {
            open.query(gate).await?;
            open.update(&format!("UPDATE t SET v = 0 WHERE k = {k}")).await?;
        }
        both[0].commit().await?;
        let second = both[1].commit().await;
        ensure!(second.as_ref().is_err_and(|failure| failure.kind() == ErrorKind::Conflict), "{second:?}");
        ensure!(rows(&client, "SELECT sum(v) FROM t").await? == [["1"]]);
        cluster.stop().await
    });
}
