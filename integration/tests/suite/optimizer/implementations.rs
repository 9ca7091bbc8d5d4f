//! `EXPLAIN ANALYZE` says which implementation ran a node, and whether it can spill.
use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::plan;

const JOIN: &str = "SELECT a.k FROM t a JOIN t b ON a.v = b.k";
const LOOPS: &str = "SELECT a.k FROM t a JOIN t b ON a.v <> b.k";
const GROUPS: &str = "SELECT v, count(*) FROM t GROUP BY v";
const SORT: &str = "SELECT k FROM t ORDER BY v";
const WINDOW: &str = "SELECT count(*) OVER (PARTITION BY v) FROM t";

/// The disabled rule, the query, its node, the implementation, and whether that can spill.
const CASES: [(&str, &str, &str, &str, bool); 20] = [
    ("", JOIN, "HashJoinExec", "ancho_hash_join", true),
    ("ancho_spilling_join", JOIN, "HashJoinExec", "ancho_hash_join", false),
    ("ancho_hash_join", JOIN, "HashJoinExec", "datafusion", false),
    ("", LOOPS, "NestedLoopJoinExec", "ancho_loop_join", true),
    ("ancho_spilling_join", LOOPS, "NestedLoopJoinExec", "ancho_loop_join", false),
    ("ancho_hash_join", LOOPS, "NestedLoopJoinExec", "ancho_loop_join", true),
    ("", GROUPS, "AggregateExec: mode=Final", "ancho_hash_aggregate", true),
    ("", GROUPS, "AggregateExec: mode=Partial", "ancho_hash_aggregate", false),
    ("ancho_hash_aggregate", GROUPS, "AggregateExec: mode=Final", "datafusion", true),
    ("", "SELECT sum(v) FROM t", "AggregateExec: mode=Partial", "ancho_shared_sums", false),
    ("", "SELECT count(*) FROM t", "AggregateExec: mode=Partial", "ancho_shared_sums", false),
    ("ancho_shared_sums", "SELECT count(*) FROM t", "AggregateExec: mode=Partial", "datafusion", false),
    ("", SORT, "SortExec", "ancho_sort", true),
    ("", "VERBOSE SELECT k FROM t ORDER BY v", "SortExec", "ancho_sort", true),
    ("", "SELECT * FROM (VALUES (2), (1)) v(n) ORDER BY n", "SortExec", "ancho_sort", true),
    ("ancho_sort", SORT, "SortExec", "datafusion", true),
    ("", "SELECT k FROM t ORDER BY v LIMIT 3", "SortExec", "datafusion", false),
    ("", WINDOW, "WindowAggExec", "ancho_window_partitions", true),
    ("ancho_window_partitions", WINDOW, "WindowAggExec", "datafusion", false),
    ("", "SELECT rank() OVER (ORDER BY v) FROM t", "WindowAggExec", "ancho_window_ranking", false),
];

#[test]
fn explain_analyze_names_the_implementation_that_ran() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k BIGINT, v BIGINT) PARTITION BY (bucket(4, k))").await?;
        client.update("INSERT INTO t SELECT value, value % 7 FROM generate_series(1, 100)").await?;
        for (disabled, sql, node, implementation, can_spill) in CASES {
            let plan = plan(&client, disabled, sql).await?;
            let expected = format!(", implementation={implementation}, can_spill={can_spill}, metrics=[");
            let says_it = |line: &str| line.contains(&expected) && line.matches("implementation").count() == 1;
            ensure!(
                plan.contains(node) && plan.lines().filter(|line| line.contains(node)).all(says_it),
                "{sql} without [{disabled}]: {node} lacks `{expected}`\n{plan}"
            );
        }
        cluster.stop().await?;
        Ok(())
    });
}
