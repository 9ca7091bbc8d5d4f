//! What `dialect.sql` cannot compare with PostgreSQL: plans, refusals and long chains of operators.
use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};

use super::harness::{connect, rows, sqlstate};

#[test]
fn fast_paths_stay_and_near_misses_are_refused() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let port = connect(&cluster.postgres_url()).await?;
        for (table, options) in [("t", ""), ("totals", "WITH (maintained_aggregates = 'sum(b), avg(k)')")] {
            port.batch_execute(&format!("CREATE TABLE {table} (k INT, b BIGINT, day DATE, s VARCHAR(3)) {options}"))
                .await?;
            port.batch_execute(&format!(
                "INSERT INTO {table} VALUES (1, 9223372036854775807, '1995-02-01', 'a'), (2, 1, NULL, 'b')"
            ))
            .await?;
        }
        let chain =
            |first: &str, link: &str, links: usize| format!("SELECT {first}{} FROM t WHERE k = 1", link.repeat(links));
        let totals = "SELECT sum(b), avg(k) FROM totals";
        for (sql, expected) in [
            (totals.to_owned(), "9223372036854775808|1.5000000000000000"),
            (chain("k / 3.0", " + k", 33), "33.33333333333333333333"),
            (chain("2 ^ 3", " + k", 33), "41"),
            (chain("0.5", " + k", 101), "101.5"),
            (chain("k::float", " || ''", 101), "1"),
        ] {
            assert_eq!(rows(&port, &sql).await?, [expected], "{sql}");
        }
        for sql in [
            chain("k / 3.0", " + k", 101).as_str(),
            "SELECT 1e400",
            "SELECT exp(-123.4)",
            "SELECT stddev(DISTINCT k) FROM t",
        ] {
            assert_eq!(sqlstate(&port, sql).await, "0A000", "{sql}");
        }
        for (sql, expected) in [
            ("SELECT k FROM t WHERE day < DATE '1995-01-01' + INTERVAL '1 year'", "< 1996-01-01"),
            ("SELECT k FROM t WHERE date_part('year', day) = 1995", "< 1996-01-01"),
            ("SELECT k FROM t WHERE s::text = 'a'", "predicate=s@3 = a"),
            (totals, "maintained"),
        ] {
            let plan = rows(&port, &format!("EXPLAIN {sql}")).await?.concat();
            assert!(plan.contains(expected), "{sql}: {plan}");
        }
        cluster.stop().await
    });
}
