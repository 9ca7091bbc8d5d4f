//! Datasets that follow a stream of changes: their lag, their memory, and their rows at the end.
use std::{path::PathBuf, time::Duration};

use ancho_benchmarks::{
    refresh::{DatabaseFigures, Mode, Orders, Shops, StreamFigures, Workload},
    runner::FlightSqlEngine,
};
use anyhow::Context;
use futures::future::try_join;

use super::{Args, apply_timed, unless_stopped};
use crate::{
    commands::bench::{Cluster, with_cluster},
    connection::Connection,
    local::ClusterFile,
};

/// The changes may take three times their duration, and this much more, to become visible.
const GRACE: Duration = Duration::from_secs(120);
const TRANSACTION_ROWS_AT_SCALE_1: f64 = 5e6;

pub(super) async fn measure(args: &Args, cluster: &Cluster<'_>, orders: &Orders) -> anyhow::Result<StreamFigures> {
    let workload = Workload::new(args.rate, args.duration);
    with_cluster(cluster, async |url: String, _: Vec<PathBuf>| {
        apply_timed(&mut Connection::open(&url).await?, &orders.spec(Mode::Changes, args.buckets)).await?;
        let mut engine = FlightSqlEngine::connect("ancho", &url).await?;
        let (names, pids) = nodes(cluster)?;
        let both = try_join(workload.commit(orders), workload.observe(&mut engine, &pids));
        let (seconds, observed) = in_time(args.duration, both).await?;
        let checksum = orders.checksum().await?;
        Orders::verify(&mut engine, &checksum).await.context("after the changes")?;
        Ok(StreamFigures::new(args.rate, workload.changed_rows(), seconds, names, &observed))
    })
    .await
}

/// The same changes over many tables, and then two large transactions.
pub(super) async fn measure_database(
    args: &Args,
    cluster: &Cluster<'_>,
    orders: &Orders,
) -> anyhow::Result<DatabaseFigures> {
    let workload = Workload::new(args.rate, args.duration);
    orders.drop_slots().await?;
    let shops = unless_stopped(Shops::create(orders, args.tables)).await?;
    with_cluster(cluster, async |url: String, _: Vec<PathBuf>| {
        apply_timed(&mut Connection::open(&url).await?, &shops.spec()).await?;
        let mut engine = FlightSqlEngine::connect("ancho", &url).await?;
        let (names, pids) = nodes(cluster)?;
        let (seconds, observed) = in_time(args.duration, shops.change(&workload, &mut engine, &pids)).await?;
        let stream = StreamFigures::new(args.rate, workload.changed_rows(), seconds, names, &observed);
        let rows = (args.scale * TRANSACTION_ROWS_AT_SCALE_1).ceil() as u64;
        let at_the_rate = Duration::from_secs(rows / u64::from(args.rate));
        let small = in_time(at_the_rate, shops.insert(rows.div_ceil(5), &mut engine, &pids)).await?;
        let large = in_time(at_the_rate, shops.insert(rows, &mut engine, &pids)).await?;
        shops.verify(&mut engine).await?;
        Ok(DatabaseFigures { tables: args.tables, stream, transactions: [small, large] })
    })
    .await
}

async fn in_time<T>(duration: Duration, changes: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let limit = duration.saturating_mul(3).saturating_add(GRACE);
    tokio::time::timeout(limit, changes)
        .await
        .with_context(|| format!("the changes are not visible after {limit:?}"))?
}

/// The names and process IDs of the cluster's nodes.
fn nodes(cluster: &Cluster<'_>) -> anyhow::Result<(Vec<String>, Vec<u32>)> {
    let mut file = ClusterFile::read(&cluster.options().data_dir)?.context("the cluster has no cluster.json")?;
    Ok(file.processes_mut().filter_map(|(name, process)| Some((name.to_owned(), process.pid?))).unzip())
}
