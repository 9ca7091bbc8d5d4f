//! A dataset that follows a steady stream of changes: its lag, its memory, and its rows at the end.
use std::{path::PathBuf, time::Duration};

use ancho_benchmarks::{
    refresh::{Mode, Orders, StreamFigures, Workload},
    runner::FlightSqlEngine,
};
use anyhow::Context;
use futures::future::try_join;

use super::{Args, apply_timed};
use crate::{
    commands::bench::{Cluster, with_cluster},
    connection::Connection,
    local::ClusterFile,
};

/// The changes may take three times their duration, and this much more, to become visible.
const GRACE: Duration = Duration::from_secs(120);

pub(super) async fn measure(args: &Args, cluster: &Cluster<'_>, orders: &Orders) -> anyhow::Result<StreamFigures> {
    let workload = Workload::new(args.rate, args.duration);
    let limit = args.duration.saturating_mul(3).saturating_add(GRACE);
    with_cluster(cluster, async |url: String, _: Vec<PathBuf>| {
        apply_timed(&mut Connection::open(&url).await?, &orders.spec(Mode::Changes, args.buckets)).await?;
        let mut engine = FlightSqlEngine::connect("ancho", &url).await?;
        let (names, pids) = nodes(cluster)?;
        let both = try_join(workload.commit(orders), workload.observe(&mut engine, &pids));
        let finished = tokio::time::timeout(limit, both).await;
        let (seconds, observed) =
            finished.with_context(|| format!("the changes are not visible after {limit:?}"))??;
        let checksum = orders.checksum().await?;
        Orders::verify(&mut engine, &checksum).await.context("after the changes")?;
        Ok(StreamFigures::new(args.rate, workload.changed_rows(), seconds, names, &observed))
    })
    .await
}

/// The names and process IDs of the cluster's nodes.
fn nodes(cluster: &Cluster<'_>) -> anyhow::Result<(Vec<String>, Vec<u32>)> {
    let mut file = ClusterFile::read(&cluster.options().data_dir)?.context("the cluster has no cluster.json")?;
    Ok(file.processes_mut().filter_map(|(name, process)| Some((name.to_owned(), process.pid?))).unzip())
}
