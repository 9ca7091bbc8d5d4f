//! The vectorized states in Ancho's operators, in memory and spilled.
use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_semantics::functions::{aggregates, vectorized::vectorize};
use arrow::array::RecordBatch;
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    error::{DataFusionError, Result},
    physical_plan::metrics::MetricsSet,
    physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner},
    prelude::{SessionConfig, SessionContext},
};

use crate::operators::{
    replace,
    spill::testing::{concatenated, context},
};

const AMPLE: usize = 1 << 30;

/// The result over 6000 rows in 1000 groups, and the metrics of all nodes. The row of `v` is in group `v % 1000`.
async fn run(sql: &str, streams: usize, pool_bytes: usize) -> Result<(RecordBatch, MetricsSet)> {
    let config = SessionConfig::new().with_target_partitions(streams).with_batch_size(1000);
    let session = SessionContext::new_with_config(config.clone());
    aggregates().iter().for_each(|function| session.register_udaf(function.as_ref().clone()));
    let rows = "SELECT value % 1000 AS g, value AS v, lpad(value::TEXT, 200, '0') AS s FROM range(6000)";
    let plan = vectorize(session.sql(&format!("WITH t AS ({rows}) {sql}")).await?.into_optimized_plan()?)?;
    let plan = DefaultPhysicalPlanner::default().create_physical_plan(&plan, &session.state()).await?;
    let plan = replace(plan, &config, |_| ())?;
    let (context, mut metrics) = (context(pool_bytes, 1000), MetricsSet::new());
    let result = concatenated(plan.execute(0, Arc::clone(&context))?).await;
    // With more streams, other tasks may still be ending.
    assert!(streams > 1 || context.memory_pool().reserved() == 0);
    plan.apply(|node| {
        for metric in node.metrics().unwrap_or_default().iter() {
            metrics.push(Arc::clone(metric));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok((result?, metrics))
}

#[tokio::test]
async fn every_kind_of_state_spills() {
    let sql = "SELECT g FROM t GROUP BY g HAVING right(string_agg(s, '' ORDER BY v DESC), 5)::INT = g \
        AND (array_agg(v ORDER BY s))[2] = g + 1000 AND arg_max(s, v)::INT = g + 5000 AND min(s)::INT = g \
        AND nth_value(v, 3 ORDER BY s) = g + 2000 AND mode(v % 5000) = g AND quantile_disc(v, 0.5) = g + 2000 \
        AND median(v) = g + 2500 AND abs(approx_median(v) - g - 2500) <= 500 AND abs(regr_slope(2 * v, v) - 2) < 1e-9 \
        AND count(DISTINCT s) = 6 AND sum(DISTINCT v % 2000) = 2 * g + 1000";
    let (groups, metrics) = run(sql, 1, 4 << 20).await.unwrap();
    let spills = metrics.spill_count().unwrap_or(0);
    assert!(groups.num_rows() == 1000 && spills > 0, "{} groups, {spills} spills", groups.num_rows());
}

#[tokio::test]
async fn rows_bypass_a_table_whose_few_groups_hold_all_their_values() {
    let sql = "SELECT g FROM t GROUP BY g \
        HAVING right(string_agg(s, '' ORDER BY v DESC), 5)::INT = g AND length(string_agg(s, ',' ORDER BY v)) = 1205";
    for (pool_bytes, skips) in [(AMPLE, false), (2 << 20, true)] {
        let (groups, metrics) = run(sql, 1, pool_bytes).await.unwrap();
        let skipped = metrics.sum_by_name("skipped_aggregation_rows").map_or(0, |rows| rows.as_usize());
        assert_eq!((groups.num_rows(), skipped > 0), (1000, skips));
    }
}

#[tokio::test]
async fn one_group_is_merged_and_finished_within_the_pool() {
    let sql = "SELECT (array_agg(v ORDER BY s DESC))[2] AS a, median(v) AS b, sum(v) AS c FROM t";
    let (expected, _) = run("SELECT 5998, 2999.5, 17997000", 1, AMPLE).await.unwrap();
    assert_eq!(run(sql, 2, AMPLE).await.unwrap().0.columns(), expected.columns());
    let error = run(sql, 1, 1 << 20).await.unwrap_err();
    assert!(matches!(error, DataFusionError::ResourcesExhausted(_)), "{error}");
}
