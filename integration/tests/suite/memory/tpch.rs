//! TPC-H and statements over all of `lineitem` on small executors: the answers of large ones, in bounded resident memory.
use std::{fs, time::Duration};

use ancho_benchmarks::{
    compare::{DiffOptions, RowSet, diff_with},
    tpch::{QUERIES, Table, schema::datasets_yaml},
};
use ancho_integration::{Client, cluster::processes::ProcessBuilder, run, sources, turns};
use anyhow::{Context, ensure};
use arrow::record_batch::RecordBatch;

/// What an executor may take beyond `--memory`, by docs/configuration/memory.md.
const OVERHEAD_BYTES: u64 = 300_000_000;

/// `LAST` is the number of rows less 5.
const LARGE: [&str; 9] = [
    "SELECT count(DISTINCT l_comment) FROM lineitem",
    "SELECT count(DISTINCT l_comment), count(DISTINCT l_partkey), avg(l_quantity) FROM lineitem",
    "SELECT l_returnflag, count(DISTINCT l_comment), count(DISTINCT l_orderkey), sum(l_tax) FROM lineitem GROUP BY 1",
    "SELECT * FROM lineitem ORDER BY l_comment, l_orderkey, l_linenumber OFFSET LAST",
    "SELECT sum(r), max(l_comment) FROM (SELECT l_comment, rank() OVER (ORDER BY l_extendedprice) r FROM lineitem)",
    "SELECT sum(s) FROM (SELECT sum(l_quantity) OVER (ORDER BY l_shipdate, l_orderkey) s FROM lineitem)",
    "SELECT sum(s), max(l_comment) FROM (SELECT l_comment, sum(l_tax) OVER (PARTITION BY l_linestatus) s FROM lineitem)",
    "SELECT sum(s), max(l_comment) FROM (SELECT l_comment, sum(l_tax) OVER () s FROM lineitem)",
    "SELECT count(*), max(a.l_comment), max(b.l_comment) FROM lineitem a JOIN lineitem b \
     ON a.l_partkey = b.l_partkey AND a.l_shipdate = b.l_shipdate",
];

#[test]
fn a_tenth_of_the_scale_in_48_mib() {
    run(within(0.1, 48));
}

#[test]
#[ignore = "takes minutes in a release build"]
fn scale_1_in_128_mib() {
    run(within(1.0, 128));
}

async fn within(scale: f64, memory_mib: u64) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let data = tokio::task::spawn_blocking(move || sources::tpch(scale)).await??;
    let builder = ProcessBuilder::default().session_ttl(Duration::from_secs(30)).scheduler_flags("--memory 128MiB");
    let mut cluster = builder.start().await?;
    let client = cluster.client(0)?;
    client.apply(&datasets_yaml(&data.dir, 8)).await.context("apply the datasets")?;
    let last = (data.row_count(Table::Lineitem) - 5).to_string();
    let mut cases: Vec<_> = QUERIES.iter().map(|query| (query.sql.to_owned(), query.diff_options())).collect();
    cases.extend(LARGE.map(|sql| (sql.replace("LAST", &last), DiffOptions::default())));
    let mut expected = Vec::new();
    for (sql, _) in &cases {
        expected.push(rows(&client, sql).await.with_context(|| format!("with ample memory: {sql}"))?);
    }

    for executor in 0..2 {
        cluster.stop_executor(executor).await?;
        cluster.add_executor_flags(executor, &format!("--memory {memory_mib}MiB"));
        cluster.start_executor(executor)?;
    }
    cluster.wait_executors_ready().await?;
    let mut problems = Vec::new();
    for ((sql, options), expected) in cases.iter().zip(&expected) {
        match rows(&client, sql).await {
            Ok(found) => problems.extend(diff_with(expected, &found, options).err().map(|m| format!("{sql}: {m}"))),
            Err(error) => problems.push(format!("{sql}: {error:#}")),
        }
    }
    for pid in cluster.pids().into_iter().skip(cluster.scheduler_count()) {
        let peak = peak_bytes(pid)?;
        if peak > (memory_mib << 20) + OVERHEAD_BYTES {
            problems.push(format!("an executor took {} MiB", peak >> 20));
        }
    }
    ensure!(problems.is_empty(), "{}", problems.join("\n\n"));
    cluster.stop().await
}

async fn rows(client: &Client, sql: &str) -> anyhow::Result<RowSet> {
    let mut answer = client.query(sql).await?;
    answer.batches.push(RecordBatch::new_empty(answer.schema));
    RowSet::from_batches(&answer.batches)
}

/// The peak of resident memory. The much larger code of a debug build is left out.
fn peak_bytes(pid: u32) -> anyhow::Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let bytes = |field: &str| -> anyhow::Result<u64> {
        let value = status.lines().find_map(|line| line.strip_prefix(field)).with_context(|| format!("no {field}"))?;
        Ok(value.trim().trim_end_matches(" kB").parse::<u64>()? << 10)
    };
    let code = if cfg!(debug_assertions) { bytes("RssFile:")? } else { 0 };
    Ok(bytes("VmHWM:")? - code)
}
