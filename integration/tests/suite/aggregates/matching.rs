//! Which queries are answered from a view, for all supported types.
use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::{SCAN, check, run_all, text};

/// Runs all cases, so that a failure lists each one that is wrong.
pub(super) async fn check_all(client: &ancho_integration::Client, cases: &[(String, bool)]) -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    for (sql, is_maintained) in cases {
        wrong.extend(check(client, sql, *is_maintained).await.err().map(|error| format!("{error:#}")));
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    Ok(())
}

#[test]
fn only_queries_with_the_keys_calls_and_filter_of_a_view_use_it() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        let filter = "at > '2024-01-02' AND v BETWEEN 1 AND 50 AND f < 40.5 AND lower(g) <> 'g1'";
        let views = format!(
            "count(*), sum(v), avg(v), max(v) GROUP BY g, h; count(*), sum(v); sum(v) WHERE {} GROUP BY g; \
             count(*), min(v) GROUP BY f; sum(v) GROUP BY k; sum(v) WHERE h = 1 GROUP BY h",
            filter.replace('\'', "''")
        );
        let create = format!(
            "CREATE TABLE t (k BIGINT NOT NULL, g TEXT, h INT, v INT, f DOUBLE, at TIMESTAMP) \
             WITH (maintained_aggregates = '{views}') PARTITION BY (bucket(4, k))"
        );
        client.update(&create).await?;
        ensure!(super::rows(&client, "SELECT count(*), sum(v) FROM t").await? == [["0", "NULL"]]);
        let fill = "INSERT INTO t SELECT value, 'G' || nullif(value % 4, 0), value % 3, nullif(value % 70, 7), \
                    value % 9 * 10, CAST('2024-01-01' AS DATE) + CAST(value % 5 AS INT) \
                    FROM generate_series(1, 300) AS s(value)";
        let odd = "INSERT INTO t (k, v, f) VALUES (0, 1, CAST('-0' AS DOUBLE)), (-1, 2, CAST('NaN' AS DOUBLE))";
        run_all(&client, &[fill, odd]).await?;
        let filtered = |condition: &str| format!("SELECT g, sum(v) FROM t WHERE {condition} GROUP BY g");
        let mut cases = vec![
            (filtered(filter), true),
            (filtered("lower(g) <> 'g1' AND v <= 50 AND f < 40.5 AND t.at > '2024-01-02' AND v >= 1"), true),
            (filtered(&format!("{filter} AND h > 0")), false),
            (filtered(&format!("{filter} AND random() < 2")), false),
            (filtered("at > '2024-01-02' AND v BETWEEN 1 AND 50"), false),
            (filtered("true"), true),
        ];
        let others = [
            ("SELECT g, h, count(*), sum(v), avg(v), max(v) FROM t GROUP BY g, h", true),
            ("SELECT max(x.v) + 1, count(1) AS n FROM t x GROUP BY g, h HAVING sum(v) > 800", true),
            ("SELECT max(v) AS m FROM t GROUP BY g, h ORDER BY m DESC LIMIT 2", true),
            ("SELECT sum(v), count(k) FROM t", true),
            ("SELECT f, count(*), min(v) FROM t GROUP BY f", true),
            ("SELECT k, sum(v) FROM t GROUP BY k", true),
            ("SELECT h, sum(v) FROM t WHERE h = 1 GROUP BY h ORDER BY h", true),
            (
                "SELECT a.k, s FROM t a JOIN (SELECT k, sum(v) AS s FROM t GROUP BY k) b ON a.v = b.s WHERE a.k < 9",
                true,
            ),
            ("SELECT count(*) FROM t GROUP BY h, g", true),
            ("SELECT min(v) FROM t GROUP BY g, h", false),
            ("SELECT sum(v * 2) FROM t", false),
            ("SELECT count(v) FROM t", true),
            ("SELECT count(f) FROM t", false),
            ("SELECT sum(DISTINCT v) FROM t", false),
            ("SELECT sum(v) FILTER (WHERE h = 2) FROM t", false),
            ("SELECT sum(v) FROM t WHERE h = 2", true),
            ("SELECT count(*) FROM t GROUP BY ROLLUP (g, h)", true),
            ("SELECT count(*) FROM (SELECT * FROM t LIMIT 5)", false),
        ];
        cases.extend(others.map(|(sql, is_maintained)| (sql.to_owned(), is_maintained)));
        check_all(&client, &cases).await?;

        let total = "SELECT count(*), sum(v) FROM t";
        let analyzed = text(&client, &format!("EXPLAIN ANALYZE {total}")).await?;
        ensure!(
            analyzed.contains("aggregate_files_cached") && analyzed.contains("aggregate_rows_read=0"),
            "{analyzed}"
        );
        ensure!(!text(&client, &format!("{SCAN} EXPLAIN {total}")).await?.contains("maintained_aggregate"));
        cluster.stop().await
    });
}

#[test]
fn every_supported_type_has_the_result_and_the_limits_of_a_scan() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        let (numbers, extremes) = (["count", "sum", "avg", "min", "max"].as_slice(), ["min", "max"].as_slice());
        let columns = [
            ("TINYINT", "n - 100", numbers),
            ("INT", "n * 1000000", numbers),
            ("BIGINT", "-n * 1000000000000", numbers),
            ("SMALLINT UNSIGNED", "n", numbers),
            ("BIGINT UNSIGNED", "n", numbers),
            ("DECIMAL(7, 2)", "n / 4.0", numbers),
            ("DECIMAL(38, 10)", "n * 1000000000000000.5", numbers),
            ("REAL", "n / 4.0", &numbers[..3]),
            ("DOUBLE", "n / 8.0", &numbers[..3]),
            ("TEXT", "n", &numbers[..1]),
            ("DATE", "CAST('1969-12-01' AS DATE) + CAST(n AS INT)", extremes),
            ("TIMESTAMPTZ", "to_timestamp(n)", extremes),
        ];
        let (mut declared, mut values, mut calls) = (Vec::new(), Vec::new(), Vec::new());
        for (index, (data_type, value, functions)) in columns.iter().enumerate() {
            declared.push(format!("c{index} {data_type}"));
            values.push(format!("CAST({value} AS {data_type})"));
            calls.extend(functions.iter().map(|function| format!("{function}(c{index})")));
        }
        let (declared, values, calls) = (declared.join(", "), values.join(", "), calls.join(", "));
        // Group 0 has only NULLs.
        let source =
            "SELECT value AS k, CASE WHEN value % 4 > 0 THEN value END AS n FROM generate_series(1, 200) s(value)";
        run_all(
            &client,
            &[
                &format!(
                    "CREATE TABLE t (k BIGINT, g BIGINT, {declared}) \
                     WITH (maintained_aggregates = '{calls} GROUP BY g; {calls}')"
                ),
                &format!("INSERT INTO t SELECT k, k % 4, {values} FROM ({source})"),
            ],
        )
        .await?;
        let cases = [(format!("SELECT g, {calls} FROM t GROUP BY g"), true), (format!("SELECT {calls} FROM t"), true)];
        check_all(&client, &cases).await?;
        for condition in ["k BETWEEN 50 AND 60", "g = 1 OR k > 195"] {
            client.update(&format!("DELETE FROM t WHERE {condition}")).await?;
            check_all(&client, &cases).await?;
        }

        client
            .update(
                "CREATE TABLE big (i BIGINT, d DECIMAL(38, 0)) WITH (maintained_aggregates = 'sum(i), sum(d), avg(d)')",
            )
            .await?;
        let largest = format!("({}, {})", i64::MAX, "9".repeat(38));
        client.update(&format!("INSERT INTO big VALUES {largest}, {largest}, (1, 0)")).await?;
        for sql in ["SELECT sum(i) FROM big", "SELECT sum(d) FROM big"] {
            let (Err(found), Err(scanned)) = (client.query(sql).await, client.query(&format!("{SCAN} {sql}")).await)
            else {
                anyhow::bail!("{sql} did not overflow");
            };
            ensure!(found.kind() == scanned.kind() && found.error.message.contains("does not fit"), "{sql}: {found}");
        }
        client.update("DELETE FROM big WHERE i > 1").await?;
        check(&client, "SELECT sum(i), sum(d), avg(d) FROM big", true).await?;
        cluster.stop().await
    });
}
