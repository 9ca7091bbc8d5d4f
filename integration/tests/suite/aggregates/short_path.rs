//! Which queries read a view without a plan, and when they fall back to one.
use ancho_integration::{
    Client,
    cluster::processes::{ProcessBuilder, Processes},
    run, turns,
};
use anyhow::ensure;

use super::{rows, run_all, same_as_scan, text};

const TAKEN: &str = r#"ancho_short_path_statements_total{kind="aggregate"}"#;
const QUERY: &str = "SELECT g, count(*), sum(v) FROM t GROUP BY g";

/// The query's rows, and whether it took the short path.
async fn ask(cluster: &Processes, client: &Client, sql: &str) -> anyhow::Result<(Vec<Vec<String>>, bool)> {
    let before = cluster.metric(TAKEN).await?;
    let found = rows(client, sql).await?;
    Ok((found, cluster.metric(TAKEN).await? > before))
}

#[test]
fn an_unfiltered_view_is_read_without_a_plan_unless_many_rows_must_be_scanned() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().executors(2).start().await?;
        let client = cluster.client(0)?;
        let create = "CREATE TABLE t (k BIGINT, g BIGINT, v BIGINT) PARTITION BY (bucket(2, k))";
        let views = "count(*), sum(v) GROUP BY g; count(*), avg(v); sum(v) WHERE v IS NULL";
        run_all(&client, &[create, &format!("ALTER TABLE t SET (maintained_aggregates = '{views}')")]).await?;
        ensure!(ask(&cluster, &client, QUERY).await? == (Vec::new(), true));
        let (found, is_short) = ask(&cluster, &client, "SELECT count(*), avg(v) FROM t").await?;
        ensure!(found == [["0", "NULL"]] && is_short, "{found:?}, {is_short}");

        // No query has read these partitions, so their states are missing.
        client.update("INSERT INTO t SELECT value, value % 2, 3 FROM range(200000) s(value)").await?;
        let (found, is_short) = ask(&cluster, &client, QUERY).await?;
        ensure!(found == [["0", "100000", "300000"], ["1", "100000", "300000"]] && !is_short, "{found:?}, {is_short}");
        run_all(&client, &["UPDATE t SET g = NULL, v = 10 WHERE k < 3", "DELETE FROM t WHERE k = 4"]).await?;
        let (found, is_short) = ask(&cluster, &client, QUERY).await?;
        let expected = [["0", "99997", "299991"], ["1", "99999", "299997"], ["NULL", "3", "30"]];
        ensure!(found == expected && is_short, "{found:?}, {is_short}");
        ensure!(text(&client, &format!("EXPLAIN {QUERY}")).await?.contains("short_path"));

        for (sql, expected) in [
            ("SELECT sum(v) - 1 AS s FROM public.t x GROUP BY x.g HAVING count(*) > 3 ORDER BY s DESC LIMIT 1", true),
            ("SELECT sum(v), max(g) FROM t", true),
            ("SELECT sum(v) FROM t WHERE v IS NULL", false),
            ("SELECT g, sum(v) FROM t GROUP BY g HAVING g > 0", false),
            ("SELECT g, max(v) FROM t GROUP BY g", false),
            ("SELECT g, count(*) FROM t FOR VERSION AS OF 1 GROUP BY g", false),
        ] {
            ensure!(ask(&cluster, &client, sql).await?.1 == expected, "{sql}");
            same_as_scan(&client, sql).await?;
        }
        client.update("ALTER TABLE t SET (maintained_aggregates = DEFAULT)").await?;
        let (found, is_short) = ask(&cluster, &client, QUERY).await?;
        ensure!(found == expected && !is_short, "{found:?}, {is_short}");
        cluster.stop().await
    });
}
