//! The initial copy in both modes, in turns with psql.
use std::path::PathBuf;

use ancho_benchmarks::{
    refresh::{CopyTimes, Mode, Orders},
    runner::FlightSqlEngine,
};

use super::{Args, apply_timed, unless_stopped};
use crate::{
    commands::bench::{Cluster, with_cluster},
    connection::Connection,
};

pub(super) async fn measure(args: &Args, cluster: &Cluster<'_>, orders: &Orders) -> anyhow::Result<CopyTimes> {
    // This also brings the table into the page cache.
    let checksum = unless_stopped(orders.checksum()).await?;
    let mut times = CopyTimes { rows: orders.rows, ..CopyTimes::default() };
    for _ in 0..args.repeat {
        times.psql_seconds.push(unless_stopped(orders.copy_with_psql()).await?);
        times.full_seconds.push(load(cluster, &orders.spec(Mode::Full, args.buckets), &checksum).await?);
        times.changes_seconds.push(load(cluster, &orders.spec(Mode::Changes, args.buckets), &checksum).await?);
        orders.drop_slots().await?;
    }
    Ok(times)
}

/// Each load has a new cluster, so that no background work runs beside the next turn.
async fn load(cluster: &Cluster<'_>, spec: &str, checksum: &[i64]) -> anyhow::Result<f64> {
    with_cluster(cluster, async |url: String, _: Vec<PathBuf>| {
        let seconds = apply_timed(&mut Connection::open(&url).await?, spec).await?;
        Orders::verify(&mut FlightSqlEngine::connect("ancho", &url).await?, checksum).await?;
        Ok(seconds)
    })
    .await
}
