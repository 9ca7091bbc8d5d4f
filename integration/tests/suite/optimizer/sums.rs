//! Arithmetic moves into the aggregate only if nothing but exact sums use it, and a count alone takes no pass over the rows.
use ancho_integration::{client::sorted_rows, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::{SCAN, metric_in, plan};

const RULE: &str = "ancho_inline_sum_arguments";

#[test]
fn shared_arithmetic_needs_no_projection_below_sums() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k INT, d DECIMAL(9, 2), f DOUBLE)").await?;
        client.update("INSERT INTO t VALUES (1, 1.25, 1), (2, NULL, 2), (NULL, 3, 3), (4, -2, 4)").await?;
        for (calls, moves) in [
            ("sum(k + 1), sum(k + 2)", true),
            ("sum(d * d), sum(d * d * (1 - d))", true),
            ("sum(d * d), max(d * d)", false),
            ("sum(f * f), avg(f * f)", false),
        ] {
            let sql = format!("SELECT {calls} FROM t");
            for (disabled, is_projected) in [("", !moves), (RULE, true)] {
                let plan = plan(&client, disabled, &sql).await?;
                ensure!(plan.contains(" as __common_expr") == is_projected, "{sql} without [{disabled}]\n{plan}");
            }
            let plain = client.query(&format!("/*+ disable_rules({RULE}, ancho_shared_sums) */ {sql}")).await?;
            ensure!(client.query(&sql).await?.batches == plain.batches, "{sql}");
        }
        cluster.stop().await?;
        Ok(())
    });
}

#[test]
fn a_count_takes_one_batch_of_a_scan_however_many_rows_are_deleted() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k BIGINT) PARTITION BY (bucket(1, k))").await?;
        client.update("INSERT INTO t SELECT value FROM generate_series(1, 40000)").await?;
        client.update("DELETE FROM t WHERE k % 10 = 0").await?;
        let plan = plan(&client, "", "SELECT count(*) FROM t").await?;
        ensure!(metric_in(&plan, SCAN, "output_batches")? == 1 && metric_in(&plan, SCAN, "bytes_read")? == 0, "{plan}");
        for (sql, expected) in [
            ("SELECT count(*), count(1) FROM t", "36000, 36000"),
            ("SELECT count(*) FROM t WHERE k > 100", "35910"),
            ("SELECT count(*) FROM t WHERE k < 0", "0"),
            ("SELECT count(*), count(NULL) FROM t", "36000, 0"),
            ("SELECT count(*) FILTER (WHERE k < 10) FROM t", "9"),
            ("SELECT count(DISTINCT 1) FROM t", "1"),
            ("SELECT count(*) FROM (SELECT 1 FROM t LIMIT 9000) AS l", "9000"),
        ] {
            let found = sorted_rows(&client.query(sql).await?)?;
            ensure!(found.concat().join(", ") == expected, "{sql}: {found:?}");
        }
        cluster.stop().await?;
        Ok(())
    });
}
