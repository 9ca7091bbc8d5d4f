//! DataFusion features that are switched off.
use datafusion::config::ConfigOptions;

/// A physical optimizer rule that is left out. Above an aggregate with `FILTER` it answers with the statistics of the next
/// aggregate below. Statistics of tables are estimates, so it could only answer for constants. No report is known.
pub const DISABLED_RULE: &str = "aggregate_statistics";

/// Applies the switches to a session's options.
pub fn configure(options: &mut ConfigOptions) {
    // The filter that `min` and `max` hand to the scan skips rows that other aggregates need (apache/datafusion#24816),
    // and loses its bound after a batch of NULLs (apache/datafusion#25147).
    options.optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    // A limit is pushed below stacked windows with the largest look-ahead of one, not their sum (apache/datafusion#26773).
    options.optimizer.enable_window_limits = false;
    // See `subquery_order`.
    options.sql_parser.enable_subquery_sort_elimination = false;
    // Logical and physical plans disagree on whether a CASE is nullable (apache/datafusion#25369). The physical schema
    // is the one that is used.
    options.execution.skip_physical_aggregate_schema_check = true;
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use object_store::memory::InMemory;

    use crate::workarounds::canary::{Fails, Rows, context, rows, still_wrong_on_tables};

    /// The fault depends on the timing of scans, so this looks for the filter itself.
    #[tokio::test]
    async fn canary_dynamic_filter_ignores_other_aggregates() {
        let context = context();
        context.register_object_store(&"memory://".parse().unwrap(), Arc::new(InMemory::new()));
        // Two files, since only a partial aggregate makes the filter.
        for file in ["a", "b"] {
            rows(&context, &format!("COPY (SELECT 1 AS v) TO 'memory:///m/{file}.parquet'")).await.unwrap();
        }
        rows(&context, "CREATE EXTERNAL TABLE m STORED AS PARQUET LOCATION 'memory:///m/'").await.unwrap();
        let plan = rows(&context, "EXPLAIN SELECT min(v + 1), max(v) FROM m").await.unwrap().concat();
        assert!(plan.contains("DynamicFilter"), "DataFusion no longer filters this scan by max(v) alone: {plan}");
    }

    #[tokio::test]
    async fn canary_filtered_aggregate_takes_the_value_of_the_one_below() {
        still_wrong_on_tables(
            "SELECT count(*) FILTER (WHERE c < 0) FROM (SELECT count(*) AS c FROM u)",
            &["0"],
            Fails("does not match with the projection expression"),
        )
        .await;
    }

    #[tokio::test]
    async fn canary_nullability_of_case() {
        let query = "SELECT DISTINCT CASE WHEN k > 0 AND s <> 'b' THEN s ELSE 'z' END FROM t";
        still_wrong_on_tables(query, &["a", "c", "z"], Fails("Physical input schema should be the same")).await;
    }

    #[tokio::test]
    async fn canary_limit_below_stacked_windows() {
        let query = "SELECT id, sum(a) OVER (ORDER BY id ROWS BETWEEN CURRENT ROW AND 2 FOLLOWING) FROM (SELECT id, \
                     sum(id) OVER (ORDER BY id ROWS BETWEEN CURRENT ROW AND 2 FOLLOWING) a FROM t) q ORDER BY id LIMIT 1";
        still_wrong_on_tables(query, &["1|27"], Rows(&["1|14"])).await;
    }
}
