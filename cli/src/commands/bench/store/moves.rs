//! Executors that join and leave, beside a client that queries without a pause.
use std::{
    cell::Cell,
    fs,
    time::{Duration, Instant},
};

use ancho_benchmarks::{
    findings::{Findings, percentile},
    runner::{FlightSqlEngine, SqlEngine},
};
use anyhow::ensure;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::{
    MB, Setup, at_most,
    cluster::{Running, Store, check_all, select_rows},
};
use crate::{
    commands::bench::{
        beside::beside,
        import::import,
        peers::{empty_duckdb, quoted},
        settle::PATIENCE,
    },
    local,
};

const SMALL_TABLES: usize = 8;
const SMALL_ROWS: i64 = 1000;
/// How long queries run before and after a change.
const CALM: Duration = Duration::from_secs(2);
/// A query of the small tables that takes longer counts as failed.
const QUERY_LIMIT: Duration = Duration::from_secs(5);

pub(super) async fn growth(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let rows = setup.args.rows;
    let measure = async |cluster: &mut Running| {
        // The layout follows from the size of an import, whereas that of an `INSERT` is not known.
        let files = tempfile::tempdir_in(setup.dir)?;
        fs::create_dir(files.path().join("events"))?;
        let file = quoted(&files.path().join("events/rows.parquet"));
        empty_duckdb(files.path(), None).await?.run_update(&format!("COPY ({}) TO {file}", select_rows(rows))).await?;
        import(&setup.program, &cluster.url, files.path(), "events", &[]).await?;
        cluster.settle().await?;
        let (url, size) = (cluster.url.clone(), cluster.table_bytes().await? as f64 / MB);
        let query = async |sql: &mut FlightSqlEngine, _: usize| check_all(sql, "events", rows).await;
        let (calm, ()) = beside(&url, 1, &query, pause()).await?;
        let growing = async {
            let begun = Instant::now();
            cluster.grow_to(4, |executor| executor.bytes).await?;
            let seconds = begun.elapsed().as_secs_f64();
            pause().await.map(|()| seconds)
        };
        let (times, seconds) = beside(&url, 1, &query, growing).await?;
        at_most(findings, &format!("two join two, {size:.0} MB: their share"), "s", seconds, 6.0);
        let median = ("the median before", percentile(&calm, 50));
        findings.cost("  the slowest query", "ms", percentile(&times, 100), median, Some(4.0));
        Ok(())
    };
    setup.with_cluster(Store::With, measure).await
}

pub(super) async fn scale_in(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let drain = async |cluster: &mut Running| {
        let all = small_tables(cluster).await?;
        let (url, id) = (cluster.url.clone(), cluster.executor_id(2).await?);
        let draining = async {
            let begun = Instant::now();
            cluster.connection.act("ancho.drain", json!({ "executor": id }).to_string()).await?;
            cluster
                .wait("the executor is empty", |status| {
                    status.moves.is_empty() && status.executors.iter().all(|own| own.id != id || own.partitions == 0)
                })
                .await?;
            Ok(begun.elapsed().as_secs_f64())
        };
        let query = async |sql: &mut FlightSqlEngine, _: usize| check_all(sql, &all, SMALL_ROWS).await;
        at_most(findings, "drain of small tables", "s", beside(&url, 1, &query, draining).await?.1, 5.0);
        Ok(())
    };
    setup.with_cluster(Store::With, drain).await?;

    let terminate = async |cluster: &mut Running| {
        let (all, failed) = (small_tables(cluster).await?, Cell::new(0));
        let query = async |sql: &mut FlightSqlEngine, _: usize| {
            let begun = Instant::now();
            loop {
                match timeout(QUERY_LIMIT, check_all(sql, &all, SMALL_ROWS)).await {
                    Ok(answered) => return answered,
                    Err(_) => failed.set(failed.get() + 1),
                }
                ensure!(begun.elapsed() < PATIENCE, "no answer for {PATIENCE:?}");
            }
        };
        let stopping = async {
            local::down_some(&cluster.options.data_dir, Some(&["executor-2"]), false).await?;
            pause().await
        };
        let (times, ()) = beside(&cluster.url, 1, &query, stopping).await?;
        let (slowest, limit) = (percentile(&times, 100) / 1e3, QUERY_LIMIT.as_secs_f64());
        at_most(findings, "SIGTERM with one replica: the longest wait", "s", slowest, limit);
        findings.note(format!("{} queries were aborted after {QUERY_LIMIT:?}, and sent again", failed.get()));
        Ok(())
    };
    setup.with_cluster(Store::With, terminate).await
}

/// Creates tables on both executors. Returns a subquery that has the rows of one, and reads all.
async fn small_tables(cluster: &mut Running) -> anyhow::Result<String> {
    let mut selects = Vec::new();
    for number in 0..SMALL_TABLES {
        cluster.create(&format!("small_{number}"), SMALL_ROWS).await?;
        selects.push(format!("SELECT k, v FROM small_{number} WHERE k % {SMALL_TABLES} = {number}"));
    }
    let status = cluster.connection.cluster_status().await?;
    ensure!(status.up_executors().all(|executor| executor.partitions > 0), "an executor has no table");
    Ok(format!("({}) AS small", selects.join(" UNION ALL ")))
}

async fn pause() -> anyhow::Result<()> {
    sleep(CALM).await;
    Ok(())
}
