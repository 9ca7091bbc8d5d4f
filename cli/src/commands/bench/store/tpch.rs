//! TPC-H in tables with journals: beside a cluster without a store, while an executor joins, and after the loss of a disk.
use std::{future::ready, time::Instant};

use ancho_benchmarks::{
    findings::{Findings, percentile},
    runner::SuiteOptions,
    tpch::{DEFAULT_BUCKETS, GeneratedData, Table, schema::create_table_sql},
};
use anyhow::Context;

use super::{
    MB, Setup, at_most,
    cluster::{Running, Store},
};
use crate::{
    commands::bench::{cores, import::import, known_answers::Load, lose_executor, peers},
    tpch::generate,
};

const WARM_ROUNDS: usize = 5;
const COPIED_BYTES: &str = "ancho_executor_copied_bytes_total";

pub(super) async fn measure(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let scale = setup.args.scale;
    let data = generate(&setup.dir.join(format!("tpch-{scale}")), scale).await?;
    let suite = SuiteOptions::new(scale, cores());
    let load = Load::judged_by(&mut peers::start_duckdb(&data.dataset(), &suite).await?).await?;
    let measure = async |cluster: &mut Running| {
        let compare =
            async |without: &mut Running| all_local(setup, [&mut *cluster, without], &data, &load, findings).await;
        setup.with_cluster(Store::Without, compare).await?;
        lose_disk(setup, cluster, &load, findings).await?;
        join(setup, cluster, &load, findings).await
    };
    setup.with_cluster(Store::With, measure).await
}

/// The cluster with a store and the one without take turns.
async fn all_local(
    setup: &Setup<'_>,
    mut sides: [&mut Running; 2],
    data: &GeneratedData,
    load: &Load,
    findings: &mut Findings,
) -> anyhow::Result<()> {
    let mut report = |name, [with, without]: [f64; 2], aim| {
        findings.cost(name, "s", with, ("without a store", without), Some(aim));
    };
    let mut imports = [0.0; 2];
    for table in Table::ALL {
        for (cluster, seconds) in sides.iter_mut().zip(&mut imports) {
            cluster.sql.update(&create_table_sql(table, DEFAULT_BUCKETS)).await?;
            let begun = Instant::now();
            import(&setup.program, &cluster.url, &data.dir, table.name(), &[]).await?;
            *seconds += begun.elapsed().as_secs_f64();
        }
    }
    report("imports", imports, 1.05);
    for cluster in &mut sides {
        cluster.settle().await?;
    }
    let (first, mut later) = (round(&mut sides, load).await?, Vec::new());
    for _ in 0..WARM_ROUNDS {
        later.push(round(&mut sides, load).await?);
    }
    report("TPC-H, first runs", first, 1.03);
    let median = |side: usize| percentile(&later.iter().map(|seconds| seconds[side]).collect::<Vec<_>>(), 50);
    report("TPC-H", [median(0), median(1)], 1.03);
    Ok(())
}

/// The seconds that each side takes for all queries.
async fn round(sides: &mut [&mut Running; 2], load: &Load) -> anyhow::Result<[f64; 2]> {
    let mut seconds = [0.0; 2];
    for (number, query) in load.queries.iter().enumerate() {
        for side in [number % 2, 1 - number % 2] {
            let begun = Instant::now();
            query.check(&mut sides[side].sql).await?;
            seconds[side] += begun.elapsed().as_secs_f64();
        }
    }
    Ok(seconds)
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
    lose_executor(&cluster.options.data_dir).await?;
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
    let url = cluster.url.clone();
    let one_round = || load.beside(&url, ready(Ok(())));
    // It warms the restored partitions.
    one_round().await?;
    let calm = [one_round().await?, one_round().await?].concat();
    let before = setup.proxy.traffic();
    let times = load.beside(&url, cluster.grow_to(2)).await?;
    let copied = cluster.counter_of_last(COPIED_BYTES).await? as f64 / MB;
    let received = copied + (setup.proxy.traffic() - before).downloaded as f64 / MB;
    findings.cost("an executor joins: sent by owners", "MB", copied, ("all it received", received), Some(0.05));
    findings.cost("  p95 of queries", "ms", percentile(&times, 95), ("before", percentile(&calm, 95)), Some(1.5));
    Ok(())
}
