//! The leader's hourly clean-up, in this process, on the journals of a table that is gone.
use std::{
    collections::BTreeMap,
    process,
    time::{Duration, Instant},
};

use ancho_benchmarks::{findings::Findings, s3::Server};
use ancho_control::state::ClusterState;
use ancho_core::{
    ids::{PartitionId, WriteId},
    snapshot::{SnapshotLocation, SnapshotStore, names},
};
use ancho_scheduler::clean_journals;
use anyhow::ensure;
use futures::{StreamExt, TryStreamExt, stream};

use super::{MB, Setup, at_most};
use crate::commands::bench::peak_memory;

const PARTITIONS: u32 = 16;
const UPLOADS_AT_ONCE: usize = 16;
const MEMORY_TARGET_MB: f64 = 20.0;

pub(super) async fn measure(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let (direct, linked) = (open(setup.server.params())?, open(Server::params_at(setup.proxy.endpoint()))?);
    let (mut state, objects) = (ClusterState::default(), setup.args.objects);
    state.cluster_id = "bench".into();
    // A first clean-up loads the code, which a leader has in memory.
    fill(&direct, &state, PARTITIONS).await?;
    clean_journals(&linked, &state, Duration::ZERO).await?;
    // The lower of both counts: the uploads may leave memory for the clean-up to reuse, or outlast a purge.
    let before = peak_memory::reset(process::id())?;
    fill(&direct, &state, objects).await?;
    let before = before.min(peak_memory::reset(process::id())?);

    let (traffic, begun) = (setup.proxy.traffic(), Instant::now());
    let removed = clean_journals(&linked, &state, Duration::ZERO).await?;
    let (seconds, grown, traffic) = (
        begun.elapsed().as_secs_f64(),
        peak_memory::bytes(process::id())?.saturating_sub(before),
        setup.proxy.traffic() - traffic,
    );
    let left = direct.objects(&names::journals(&state.cluster_id)).count().await;
    ensure!(
        (removed, left) == (objects as usize, 0),
        "of {objects} objects, {removed} were removed and {left} are left"
    );

    at_most(findings, &format!("clean-up of {objects} objects: memory"), "MB", grown as f64 / MB, MEMORY_TARGET_MB);
    findings.note(format!("it took {seconds:.1} s, {} LIST and {} DELETE requests", traffic.lists, traffic.deletes));
    Ok(())
}

async fn fill(store: &SnapshotStore, state: &ClusterState, objects: u32) -> anyhow::Result<()> {
    let keys = stream::iter(0..objects).map(|number| {
        let folder = names::journal(&state.cluster_id, PartitionId((number % PARTITIONS).into()));
        Ok(names::journal_write(&folder, WriteId::new()))
    });
    keys.try_for_each_concurrent(UPLOADS_AT_ONCE, |key| async move { store.write(&key, "".into()).await }).await?;
    // The store tells times in whole seconds.
    tokio::time::sleep(Duration::from_secs(1)).await;
    Ok(())
}

fn open(params: [(&str, String); 4]) -> anyhow::Result<SnapshotStore> {
    let params: BTreeMap<String, String> = params.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    let location = SnapshotLocation::parse(&format!("s3://{}/cleanup", Server::BUCKET), &params);
    Ok(location.map_err(anyhow::Error::msg)?.open()?)
}
