//! What the optimizer's rules save, in rows between operators, with each rule on and off.
mod buckets;
mod clustering;
mod distribution;
mod exchanges;
mod generic_plans;
mod implementations;
mod index_joins;
mod join_filters;
mod join_order;
mod json_paths;
mod plan_cache;
mod range_joins;
mod reduction;
mod repeated_work;
mod routing;
mod shuffles;
mod small_queries;
mod stages;
mod sums;
mod view_inputs;
mod windows;
mod writes;

use ancho_integration::Client;
use anyhow::Context;
use arrow::util::display::array_value_to_string;

/// The name of a table's scan in a plan, over all its tasks.
const SCAN: &str = "DistributedLeafExec";
/// Part of the name of every join operator.
const JOIN: &str = "JoinExec";

/// The rules that remove stages. They are off where another rule is measured by the rows of scans and exchanges.
const STAGE_RULES: &str = "ancho_cache_small_tables, ancho_colocate_broadcasts, ancho_prune_tasks, ancho_size_stages";

/// A query would wait only briefly for them, and then get another plan.
async fn collect_statistics(client: &Client) -> anyhow::Result<()> {
    client.update("ANALYZE").await?;
    Ok(())
}

/// As [`analyzed_without`], and without [`STAGE_RULES`].
async fn analyzed(client: &Client, disabled: &str, sql: &str, plan_type: &str) -> anyhow::Result<String> {
    analyzed_without(client, format!("{STAGE_RULES}, {disabled}").trim_end_matches(", "), sql, plan_type).await
}

/// One row of `EXPLAIN ANALYZE`, by its `plan_type`. `disabled` is the list for `disable_rules`, or empty.
async fn analyzed_without(client: &Client, disabled: &str, sql: &str, plan_type: &str) -> anyhow::Result<String> {
    let hint = if disabled.is_empty() { String::new() } else { format!("/*+ disable_rules({disabled}) */ ") };
    let answer = client.query(&format!("{hint}EXPLAIN ANALYZE {sql}")).await.with_context(|| sql.to_owned())?;
    for batch in &answer.batches {
        for row in 0..batch.num_rows() {
            if array_value_to_string(batch.column(0), row)? == plan_type {
                return Ok(array_value_to_string(batch.column(1), row)?);
            }
        }
    }
    anyhow::bail!("EXPLAIN ANALYZE {sql} has no {plan_type}")
}

/// Runs the query, and sums a count of its table scans.
pub(crate) async fn scan_metric(client: &Client, sql: &str, metric: &str) -> anyhow::Result<u64> {
    metric_in(&analyzed_without(client, "", sql, "distributed_plan_with_metrics").await?, SCAN, metric)
}

/// The executed plan with its metrics.
async fn plan(client: &Client, disabled: &str, sql: &str) -> anyhow::Result<String> {
    analyzed(client, disabled, sql, "distributed_plan_with_metrics").await
}

/// Runs the query, and sums the output rows of the operators whose line in the plan contains `operator`.
async fn output_rows(client: &Client, disabled: &str, sql: &str, operator: &str) -> anyhow::Result<u64> {
    rows_in(&plan(client, disabled, sql).await?, operator)
}

/// The same sum of a plan at hand.
fn rows_in(plan: &str, operator: &str) -> anyhow::Result<u64> {
    metric_in(plan, operator, "output_rows")
}

/// The sum of any count. From 1,000 on a plan shows three or four of its digits.
fn metric_in(plan: &str, operator: &str, metric: &str) -> anyhow::Result<u64> {
    let mut total = 0.0;
    for line in plan.lines().filter(|line| line.contains(operator)) {
        // An operator that never ran has no metrics.
        let Some((_, rest)) = line.split_once(&format!("{metric}=")) else { continue };
        let count = rest.split([',', ']']).next().unwrap_or_default();
        let (number, factor) = match count.split_once(' ') {
            Some((number, "K")) => (number, 1e3),
            Some((number, "M")) => (number, 1e6),
            _ => (count, 1.0),
        };
        total += factor * number.parse::<f64>().with_context(|| format!("{metric} of {line}"))?;
    }
    Ok(total.round() as u64)
}
