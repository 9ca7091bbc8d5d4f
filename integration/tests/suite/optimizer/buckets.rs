//! Joins on a bucket column move few rows and use all streams, before and after the cluster grows.
use std::time::Duration;

use ancho_integration::{
    Client,
    client::{single_integer, sorted_rows},
    cluster::in_process::{Cluster, ClusterBuilder},
    run, turns,
    wait::wait_until,
};
use anyhow::ensure;

use super::{JOIN, SCAN, analyzed_without, metric_in, rows_in};

const SHUFFLE: &str = "NetworkShuffleExec";
/// Without it a query has all 32 streams, as over large tables.
const SIZE: &str = "ancho_size_stages";
const LARGE_ROWS: u64 = 270_000;

/// Name, type of the key, partitioning, and whether it lines up with `base`.
const PARTNERS: [(&str, &str, &str, bool); 5] = [
    ("coarser", "BIGINT", "bucket(8, k)", true),
    ("narrower", "INT", "bucket(16, k)", true),
    ("composite", "BIGINT", "v % 2, bucket(8, k)", true),
    ("other_count", "INT", "bucket(5, k)", false),
    ("other_column", "BIGINT", "bucket(4, v)", false),
];
const BASE: Keys = Keys { rows: 900, step: 2 };
const PARTNER: Keys = Keys { rows: 600, step: 3 };

/// Rows `(k, v)` with repeated and NULL keys.
struct Keys {
    rows: i64,
    step: i64,
}

impl Keys {
    fn sql(&self) -> String {
        let Self { rows, step } = self;
        format!("SELECT CASE WHEN value % 299 > 0 THEN value % 500 * {step} END, value FROM generate_series(1, {rows})")
    }

    fn model(&self) -> Vec<(Option<i64>, i64)> {
        (1..=self.rows).map(|v| ((v % 299 > 0).then_some(v % 500 * self.step), v)).collect()
    }
}

/// The `v` of both sides of a full join, or 0.
fn full_join(nulls_match: bool) -> Vec<Vec<String>> {
    let (left, right) = (BASE.model(), PARTNER.model());
    let matches = |a: Option<i64>, b: Option<i64>| a == b && (nulls_match || a.is_some());
    let mut pairs = Vec::new();
    for a in &left {
        pairs.extend(right.iter().filter(|b| matches(a.0, b.0)).map(|b| (a.1, b.1)));
    }
    pairs.extend(left.iter().filter(|a| !right.iter().any(|b| matches(a.0, b.0))).map(|a| (a.1, 0)));
    pairs.extend(right.iter().filter(|b| !left.iter().any(|a| matches(a.0, b.0))).map(|b| (0, b.1)));
    let mut rows: Vec<_> = pairs.into_iter().map(|(a, b)| vec![a.to_string(), b.to_string()]).collect();
    rows.sort();
    rows
}

async fn plan(client: &Client, disabled: &str, sql: &str) -> anyhow::Result<String> {
    analyzed_without(client, disabled, sql, "distributed_plan_with_metrics").await
}

async fn only_rows_away_from_their_bucket_move(client: &Client) -> anyhow::Result<()> {
    let expected = [("=", full_join(false)), ("IS NOT DISTINCT FROM", full_join(true))];
    for (table, _, _, lines_up) in PARTNERS {
        for ((equals, expected), disabled) in expected.iter().zip(["ancho_spread_hot_keys", SIZE]) {
            let sql = format!(
                "SELECT coalesce(a.v, 0), coalesce(b.v, 0) FROM base a FULL JOIN {table} b ON a.k {equals} b.k"
            );
            let plan = plan(client, disabled, &sql).await?;
            ensure!(rows_in(&plan, SHUFFLE)? == if lines_up { 0 } else { PARTNER.rows as u64 }, "{sql}\n{plan}");
            let found = sorted_rows(&client.query(&format!("/*+ disable_rules({disabled}) */ {sql}")).await?)?;
            ensure!(found == *expected, "{sql} gives other rows: {} for {}\n{plan}", found.len(), expected.len());
        }
    }
    let sql = "SELECT a.v, b.v FROM base a FULL JOIN other_column b ON a.k = b.k";
    let plan = plan(client, "ancho_shuffle_one_side", sql).await?;
    ensure!(rows_in(&plan, SHUFFLE)? == (BASE.rows + PARTNER.rows) as u64, "{plan}");
    Ok(())
}

async fn streams_share_a_join(client: &Client, executors: u64) -> anyhow::Result<()> {
    // The small table gets 4 streams of whole buckets. The large one has too few buckets for 32.
    for (table, rows, disabled, streams) in [("base", BASE.rows as u64, "", 4), ("large", LARGE_ROWS, SIZE, 32)] {
        let plan =
            plan(client, disabled, &format!("SELECT count(b.k) FROM {table} a FULL JOIN {table} b ON a.k = b.k"))
                .await?;
        let (busiest, mean) = (metric_in(&plan, JOIN, "max_stream_rows")?, rows / (executors * streams));
        ensure!((mean..2 * mean).contains(&busiest), "a stream has {busiest} rows, the mean is {mean}\n{plan}");
        ensure!(!plan.contains(SHUFFLE) && plan.contains("by_bucket") == (table == "base"), "{plan}");
    }
    Ok(())
}

async fn join_filters_pass_a_local_repartition(client: &Client) -> anyhow::Result<()> {
    let sql = "SELECT sum(b.k) FROM large a LEFT JOIN large b ON a.k = b.k WHERE a.v = 7";
    let plan = plan(client, SIZE, sql).await?;
    ensure!(plan.contains("RepartitionExec") && metric_in(&plan, JOIN, " input_rows")? == LARGE_ROWS / 1000, "{plan}");
    let sum = single_integer(&client.query(&format!("/*+ disable_rules({SIZE}) */ {sql}")).await?)?;
    ensure!(sum == (7..LARGE_ROWS as i64).step_by(1000).sum::<i64>(), "{sum}");
    Ok(())
}

/// Build sides that end in an aggregate, a join and a shuffle.
async fn any_build_side_filters_split_buckets(client: &Client) -> anyhow::Result<()> {
    for build in [
        "SELECT k FROM large GROUP BY k HAVING sum(v) = 7",
        "SELECT x.k FROM large x LEFT JOIN large y ON x.k = y.k WHERE x.v + coalesce(y.v, 0) = 14",
        "SELECT k + 1 AS k FROM large WHERE v = 6",
    ] {
        let sql = format!("SELECT sum(b.k) FROM ({build}) a LEFT JOIN large b ON a.k = b.k");
        let disabled = format!("{SIZE}, ancho_push_keys_to_scans");
        let plan = plan(client, &disabled, &sql).await?;
        let scans = plan.lines().filter(|line| line.contains(SCAN));
        let scanned = scans.map(|line| rows_in(line, SCAN)).collect::<anyhow::Result<Vec<_>>>()?;
        // Only the shuffled build side has a filter of its own.
        let filtered = scanned.iter().filter(|rows| **rows == LARGE_ROWS / 1000).count();
        ensure!(filtered == 1 + plan.matches(SHUFFLE).count() && !plan.contains("by_bucket"), "{scanned:?}\n{plan}");
        let sum = single_integer(&client.query(&format!("/*+ disable_rules({disabled}) */ {sql}")).await?)?;
        ensure!(sum == (7..LARGE_ROWS as i64).step_by(1000).sum::<i64>(), "{build}: {sum}");
    }
    Ok(())
}

/// The build side has rows for two threads, with repeated and NULL keys.
async fn threads_share_the_build_of_a_broadcast(client: &Client) -> anyhow::Result<()> {
    for key in ["* 1000000007", "|| 'x'"] {
        let sql = format!(
            "SELECT sum(a.k) FROM large a JOIN large b ON nullif(a.k % 50000, 9) {key} = b.k {key} WHERE a.k <= 66000"
        );
        let plan = plan(client, SIZE, &sql).await?;
        ensure!(metric_in(&plan, "CollectLeft", "build_input_rows")? == 2 * 66_000, "{plan}");
        let sum = single_integer(&client.query(&format!("/*+ disable_rules({SIZE}) */ {sql}")).await?)?;
        ensure!(sum == (1..=66_000_i64).filter(|k| ![0, 9].contains(&(k % 50_000))).sum::<i64>(), "{key}: {sum}");
    }
    Ok(())
}

async fn start() -> anyhow::Result<(Cluster, Client)> {
    let cluster = ClusterBuilder::default().executors(2).executor_streams(32).start().await?;
    let client = cluster.client()?;
    let large = format!("SELECT value, value % 1000 FROM generate_series(1, {LARGE_ROWS})");
    let own = [("base", BASE.sql()), ("large", large)].map(|(name, rows)| (name, "BIGINT", "bucket(16, k)", rows));
    let partners = PARTNERS.map(|(name, key, layout, _)| (name, key, layout, PARTNER.sql()));
    for (name, key, layout, rows) in own.into_iter().chain(partners) {
        client.update(&format!("CREATE TABLE {name} (k {key}, v BIGINT) PARTITION BY ({layout})")).await?;
        client.update(&format!("INSERT INTO {name} {rows}")).await?;
    }
    super::collect_statistics(&client).await?;
    Ok((cluster, client))
}

#[test]
fn joins_on_buckets_are_local_and_even() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = start().await?;
        only_rows_away_from_their_bucket_move(&client).await?;
        streams_share_a_join(&client, 2).await?;
        join_filters_pass_a_local_repartition(&client).await?;
        any_build_side_filters_split_buckets(&client).await?;
        threads_share_the_build_of_a_broadcast(&client).await?;
        cluster.stop().await
    });
}

mod full {
    use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

    use super::*;

    #[test]
    fn a_replacement_becomes_the_primary_of_some_buckets_under_writes() {
        run(async {
            let _turn = turns::shared().await?;
            let mut cluster = ClusterBuilder::default().executors(3).start().await?;
            let client = cluster.client()?;
            client
                .update("CREATE TABLE t (k BIGINT, v BIGINT) WITH (replicas = 3) PARTITION BY (bucket(6, k))")
                .await?;
            client.update("INSERT INTO t SELECT value, 0 FROM generate_series(1, 100)").await?;
            let updated = AtomicI64::new(0);
            let write_until = |primaries: i64| {
                let (client, updated) = (&client, &updated);
                wait_until("other primaries", Duration::from_secs(60), move || async move {
                    let sql = "SELECT count(DISTINCT split_part(owners, ',', 1)) FROM system.partitions";
                    let found = single_integer(&client.query(sql).await?)?;
                    updated.fetch_add(client.update("UPDATE t SET v = v + 1").await?, Relaxed);
                    Ok((found == primaries).then_some(()))
                })
            };
            cluster.stop_executor(0).await;
            write_until(2).await?;
            cluster.add_executor().await?;
            write_until(3).await?;
            // Queries take turns among the replicas.
            for _ in 0..6 {
                let sum = single_integer(&client.query("SELECT sum(b.v) FROM t a FULL JOIN t b ON a.k = b.k").await?)?;
                ensure!(sum == updated.load(Relaxed), "{sum} after {updated:?} updates");
            }
            cluster.stop().await
        });
    }

    #[test]
    fn joins_on_buckets_stay_local_and_even_after_growth() {
        run(async {
            let _turn = turns::shared().await?;
            let (mut cluster, client) = start().await?;
            cluster.add_executor().await?;
            cluster.add_executor().await?;
            wait_until("the new executors to have their share", Duration::from_secs(80), || async {
                let sql = "SELECT count(DISTINCT owners) FROM system.partitions
                WHERE table_name = 'large' AND NOT EXISTS (SELECT 1 FROM system.moves)";
                Ok((single_integer(&client.query(sql).await?)? == 4).then_some(()))
            })
            .await?;
            only_rows_away_from_their_bucket_move(&client).await?;
            streams_share_a_join(&client, 4).await?;
            cluster.stop().await
        });
    }
}
