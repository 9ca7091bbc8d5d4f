//! TPC-H in tables with journals: beside a cluster without a store, while an executor joins, and after the loss of a disk.
use std::{cell::Cell, time::Instant};

use ancho_benchmarks::{
    clients::medians,
    findings::{Findings, percentile},
    runner::{FlightSqlEngine, SuiteOptions},
    tpch::{DEFAULT_BUCKETS, GeneratedData, QUERIES, Table, schema::create_table_sql},
};
use anyhow::Context;

use super::{
    MB, Setup, at_most,
    cluster::{PAUSE, Running, Store},
    moves::beside,
};
use crate::{
    commands::bench::{cores, import::import, known_answers::Load, peers},
    tpch::generate,
};

const COPIED_BYTES: &str = "ancho_executor_copied_bytes_total";

pub(super) async fn measure(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let scale = setup.args.scale;
    let data = generate(&setup.dir.join(format!("tpch-{scale}")), scale).await?;
    let suite = SuiteOptions::new(scale, cores());
    let load = Load::judged_by(&mut peers::start_duckdb(&data.dataset(), &suite).await?).await?;
    // The two clusters would not fit into one disk or memory at large scales.
    let without = setup.with_cluster(Store::Without, async |cluster| local_seconds(setup, cluster, &data, &load).await);
    let without = without.await?;
    let measure = async |cluster: &mut Running| {
        let with = local_seconds(setup, cluster, &data, &load).await?;
        for (step, name, aim) in [(0, "imports", 1.05), (1, "TPC-H, first runs", 1.03), (2, "TPC-H", 1.03)] {
            findings.cost(name, "s", with[step], ("without a store", without[step]), Some(aim));
        }
        lose_disk(setup, cluster, &load, findings).await?;
        join(setup, cluster, &load, findings).await
    };
    setup.with_cluster(Store::With, measure).await
}

/// The times of the imports, of the first round of queries, and the median of further rounds.
async fn local_seconds(
    setup: &Setup<'_>,
    cluster: &mut Running,
    data: &GeneratedData,
    load: &Load,
) -> anyhow::Result<[f64; 3]> {
    let begun = Instant::now();
    for table in Table::ALL {
        cluster.sql.update(&create_table_sql(table, DEFAULT_BUCKETS)).await?;
        import(&setup.program, &cluster.url, &data.dir, table.name(), &[]).await?;
    }
    let imports = begun.elapsed().as_secs_f64();
    cluster.settle().await?;
    let mut round = async |_: usize| {
        let begun = Instant::now();
        for query in &load.queries {
            query.check(&mut cluster.sql).await?;
        }
        anyhow::Ok(begun.elapsed().as_secs_f64())
    };
    let first = round(0).await?;
    let [warm] = medians(round).await?;
    Ok([imports, first, warm])
}

/// The first executor restores what the second had.
async fn lose_disk(
    setup: &Setup<'_>,
    cluster: &mut Running,
    load: &Load,
    findings: &mut Findings,
) -> anyhow::Result<()> {
    let id = cluster.executor_id(2).await?;
    let status = cluster.connection.cluster_status().await?;
    let lost = status.executors.iter().find(|executor| executor.id == id).context("the executor is not listed")?.bytes;
    let before = setup.proxy.traffic();
    cluster.lose_executor(2).await?;
    cluster
        .wait("its partitions are assigned", |status| {
            status.executors.iter().all(|executor| executor.id != id || executor.partitions == 0)
        })
        .await?;
    let assigned = Instant::now();
    cluster.wait("all partitions serve", |status| status.unassigned() == 0).await?;
    let (seconds, read) = (assigned.elapsed().as_secs_f64(), (setup.proxy.traffic() - before).downloaded as f64 / MB);
    load.everything.check(&mut cluster.sql).await?;
    at_most(findings, &format!("a lost disk of {:.0} MB: until all serve", lost as f64 / MB), "s", seconds, 3.0);
    findings.rate("  filling, MB", read / seconds, ("the link", setup.link.bytes_per_second / MB), Some(0.8));
    Ok(())
}

/// An empty executor takes the place of the lost one.
async fn join(setup: &Setup<'_>, cluster: &mut Running, load: &Load, findings: &mut Findings) -> anyhow::Result<()> {
    let (url, next) = (cluster.url.clone(), Cell::new(0));
    let query =
        async |sql: &mut FlightSqlEngine| load.queries[next.replace(next.get() + 1) % QUERIES.len()].check(sql).await;
    // Whole rounds, so that both sides have the same mix. The first warms the restored partitions.
    let until_rounds = async |more: usize| {
        let end = (next.get() + more * QUERIES.len()).next_multiple_of(QUERIES.len());
        while next.get() < end {
            tokio::time::sleep(PAUSE / 10).await;
        }
        anyhow::Ok(())
    };
    beside(&url, &query, until_rounds(1)).await?;
    let (calm, ()) = beside(&url, &query, until_rounds(2)).await?;
    let before = setup.proxy.traffic();
    let joining = async {
        cluster.grow_to(2).await?;
        until_rounds(0).await
    };
    let (times, ()) = beside(&url, &query, joining).await?;
    let copied = cluster.counter_of_last(COPIED_BYTES).await? as f64 / MB;
    let received = copied + (setup.proxy.traffic() - before).downloaded as f64 / MB;
    findings.cost("an executor joins: sent by owners", "MB", copied, ("all it received", received), Some(0.05));
    findings.cost("  p95 of queries", "ms", percentile(&times, 95), ("before", percentile(&calm, 95)), Some(1.5));
    Ok(())
}
