//! TPC-H in tables with journals: beside another cluster, while an executor joins, and after the loss of a disk.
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
    commands::bench::{
        cores,
        import::import,
        known_answers::{Known, Load},
        lose_executor, peers,
    },
    tpch::generate,
};

const WARM_ROUNDS: usize = 5;
const COPIED_BYTES: &str = "ancho_executor_copied_bytes_total";
/// The place of Q6 among the queries, and the columns that it reads.
const Q6: (usize, &str) = (5, "l_shipdate, l_discount, l_quantity, l_extendedprice");
/// Smaller tables have only files that never leave the disk.
const MIN_EVICTED_BYTES: u64 = 4 << 20;

async fn data_and_answers(setup: &Setup<'_>) -> anyhow::Result<(GeneratedData, Load, Known)> {
    let scale = setup.args.scale;
    let data = generate(&setup.dir.join(format!("tpch-{scale}")), scale).await?;
    let suite = SuiteOptions::new(scale, cores());
    let mut judge = peers::start_duckdb(&data.dataset(), &suite).await?;
    Ok((data, Load::judged_by(&mut judge).await?, Known::first_keys(&mut judge).await?))
}

pub(super) async fn measure(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let (data, load, first_keys) = data_and_answers(setup).await?;
    let measure = async |cluster: &mut Running| {
        let compare =
            async |other: &mut Running| all_local(setup, [&mut *cluster, other], &data, &load, findings).await;
        setup
            .with_cluster(if setup.args.baseline.is_some() { Store::OfBaseline } else { Store::Without }, compare)
            .await?;
        lose_disk(setup, cluster, &load, &first_keys, findings).await?;
        join(setup, cluster, &load, findings).await
    };
    setup.with_cluster(Store::With, measure).await
}

/// The two clusters take turns.
async fn all_local(
    setup: &Setup<'_>,
    mut sides: [&mut Running; 2],
    data: &GeneratedData,
    load: &Load,
    findings: &mut Findings,
) -> anyhow::Result<()> {
    let has_baseline = setup.args.baseline.is_some();
    let label = if has_baseline { "the baseline" } else { "without a store" };
    let mut report = |name, [own, other]: [f64; 2], aim| findings.cost(name, "s", own, (label, other), aim);
    let mut imports = [0.0; 2];
    for table in Table::ALL {
        for (cluster, seconds) in sides.iter_mut().zip(&mut imports) {
            cluster.sql.update(&create_table_sql(table, DEFAULT_BUCKETS)).await?;
            let begun = Instant::now();
            import(&setup.program, &cluster.url, &data.dir, table.name(), &[]).await?;
            *seconds += begun.elapsed().as_secs_f64();
        }
    }
    // A commit waits for its upload, so only another cluster with a store sets the target.
    report("imports", imports, has_baseline.then_some(1.05));
    for cluster in &mut sides {
        cluster.settle().await?;
    }
    let (first, mut later) = (round(&mut sides, load).await?, Vec::new());
    for _ in 0..WARM_ROUNDS {
        later.push(round(&mut sides, load).await?);
    }
    report("TPC-H, first runs", first, Some(1.03));
    let median = |side: usize| percentile(&later.iter().map(|seconds| seconds[side]).collect::<Vec<_>>(), 50);
    report("TPC-H", [median(0), median(1)], Some(1.03));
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

/// The first executor takes over what the second had.
async fn lose_disk(
    setup: &Setup<'_>,
    cluster: &mut Running,
    load: &Load,
    first_keys: &Known,
    findings: &mut Findings,
) -> anyhow::Result<()> {
    let before = setup.proxy.traffic();
    let (lost, assigned) = fail_over(cluster).await?;
    let so_far = || (assigned.elapsed().as_secs_f64(), (setup.proxy.traffic() - before).downloaded as f64 / MB);
    first_keys.check(&mut cluster.sql).await?;
    let (served, _) = so_far();
    load.everything.check(&mut cluster.sql).await?;
    let (scanned, scanned_mb) = so_far();
    cluster.until_filled(1).await?;
    let (filled, read) = so_far();
    at_most(findings, &format!("a lost disk of {:.0} MB: until all serve", lost as f64 / MB), "s", served, 3.0);
    let transfer = ("their transfer", scanned_mb * MB / setup.link.bytes_per_second);
    findings.cost("  until all keys are read", "s", scanned, transfer, None);
    findings.rate("  filling, MB", read / filled, ("the link", setup.link.bytes_per_second / MB), Some(0.8));
    Ok(())
}

/// Loses the second executor, and waits until its partitions are open on the first. Returns their bytes, and when they were assigned.
async fn fail_over(cluster: &mut Running) -> anyhow::Result<(u64, Instant)> {
    let id = cluster.executor_id(2).await?;
    let status = cluster.connection.cluster_status().await?;
    let lost = status.executors.iter().find(|executor| executor.id == id).context("the executor is not listed")?.bytes;
    lose_executor(&cluster.options.data_dir).await?;
    cluster
        .wait("its partitions are assigned", |status| {
            status.executors.iter().all(|executor| executor.id != id || executor.partitions == 0)
        })
        .await?;
    let assigned = Instant::now();
    cluster.wait("all partitions are open", |status| status.unassigned() == 0).await?;
    Ok((lost, assigned))
}

/// The proxy cannot tell a query's reads from those that fill a disk, so the executors get no room to fill.
pub(super) async fn first_query(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let ((data, load, _), (number, columns)) = (data_and_answers(setup).await?, Q6);
    let measure = async |cluster: &mut Running| {
        cluster.sql.update(&create_table_sql(Table::Lineitem, 2)).await?;
        import(&setup.program, &cluster.url, &data.dir, Table::Lineitem.name(), &[]).await?;
        let size = cluster.table_bytes().await?;
        if size < MIN_EVICTED_BYTES {
            findings.note("no first Q6: at this scale all files stay on disk".to_owned());
            return Ok(());
        }
        cluster.until_evicted().await?;
        fail_over(cluster).await?;
        let size = cluster.table_bytes().await?;
        let (share, before) = (cluster.store_only_bytes(1).await? as f64 / size as f64, setup.proxy.traffic());
        load.queries[number].check(&mut cluster.sql).await?;
        let traffic = setup.proxy.traffic() - before;

        cluster.sql.update(&format!("CREATE TABLE narrow AS SELECT {columns} FROM lineitem")).await?;
        let tables = cluster.connection.cluster_status().await?.tables;
        let narrow = tables.iter().find(|table| table.name.ends_with("narrow")).context("the copy is not listed")?;
        let own = ("its columns", share * narrow.bytes as f64 / MB);
        findings.cost("the first Q6 after a lost disk: read", "MB", traffic.downloaded as f64 / MB, own, Some(1.3));
        findings.note(format!(
            "in {} requests; {:.0} % of the table was only in the store",
            traffic.reads,
            share * 100.0
        ));
        Ok(())
    };
    setup.with_flags(Store::With, &["--disk-cache=1"], measure).await
}

/// An empty executor takes the place of the lost one.
async fn join(setup: &Setup<'_>, cluster: &mut Running, load: &Load, findings: &mut Findings) -> anyhow::Result<()> {
    let url = cluster.url.clone();
    let one_round = || load.beside(&url, ready(Ok(())));
    // It warms the restored partitions.
    one_round().await?;
    let calm = [one_round().await?, one_round().await?].concat();
    let before = setup.proxy.traffic();
    let joining = async {
        cluster.grow_to(2, |executor| executor.partitions).await?;
        cluster.until_filled(2).await
    };
    let times = load.beside(&url, joining).await?;
    let copied = cluster.counter_of_last(COPIED_BYTES).await? as f64 / MB;
    let received = copied + (setup.proxy.traffic() - before).downloaded as f64 / MB;
    findings.cost("an executor joins: sent by owners", "MB", copied, ("all it received", received), Some(0.05));
    findings.cost("  p95 of queries", "ms", percentile(&times, 95), ("before", percentile(&calm, 95)), Some(1.5));
    Ok(())
}
