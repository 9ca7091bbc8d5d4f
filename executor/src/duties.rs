//! The list of an executor's background duties.
use std::{path::PathBuf, sync::Arc, time::Duration};

use ancho_core::{
    compute::Compute,
    duty::Supervisor,
    recorder::{fold_histograms, show_tables},
};
use datafusion::execution::memory_pool::MemoryPool;
use tokio::sync::watch;

use crate::{
    copy::TransferService,
    disk::measure_disk,
    host::{Ballast, Mailbox, PartitionHost, Scrubber},
    ingest::Ingest,
    measure,
    session::{DiskGauge, SessionStatus},
};

/// Superseded versions and unassigned partitions are looked for this often.
const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// What the duties work on.
#[derive(Clone)]
pub(crate) struct Parts {
    pub(crate) host: Arc<PartitionHost>,
    pub(crate) assignments: Arc<Mailbox>,
    pub(crate) scrubber: Arc<Scrubber>,
    pub(crate) compute: Compute,
    pub(crate) ingest: Ingest,
    pub(crate) transfer: TransferService,
    pub(crate) status: watch::Receiver<SessionStatus>,
    pub(crate) dir: PathBuf,
    pub(crate) disk: Arc<DiskGauge>,
    pub(crate) disk_reserve: u64,
    pub(crate) pool: Arc<dyn MemoryPool>,
    pub(crate) serves_metrics: bool,
    /// The running tasks of queries.
    pub(crate) tasks: tokio_util::task::TaskTracker,
    pub(crate) is_in_group: bool,
}

pub(crate) fn start(duties: &Supervisor, parts: &Parts) {
    duties.always("assignments", parts, |p| p.host.follow_assignments(p.assignments));
    duties.always("corrupt_partitions", &parts.host, PartitionHost::replace_damaged);
    duties.always("replica_alignment", &parts.host, PartitionHost::follow_primaries);
    duties.always("cold_tier_uploads", &parts.host, PartitionHost::tier_tables);
    duties.always("disk_cache", parts, |p| p.host.run_disk_cache(p.dir, p.disk_reserve));
    if parts.is_in_group {
        duties.always("group_cache", parts, |p| p.host.release_cached_partitions(p.tasks));
    }
    duties.always("scrub", parts, |p| p.scrubber.run(p.compute));
    duties.always("sweep", parts, sweep);
    duties.always("partition_metrics", parts, |p| {
        measure::follow(p.host.id().0.clone(), p.host.loaded(), p.host.hindered(), p.status)
    });
    duties.always("histograms", &(), |()| fold_histograms());
}

async fn sweep(parts: Parts) {
    let host = &parts.host;
    let listed = Arc::clone(host);
    let _shown = show_tables(Box::new(move || listed.table_names()));
    let mut ticker = tokio::time::interval(SWEEP_EVERY);
    ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut index_files = Default::default();
    let mut ballast = Ballast::default();
    for round in 0..=usize::MAX {
        ticker.tick().await;
        if let Ok(space) = measure_disk(parts.dir.clone(), parts.disk_reserve).await {
            parts.disk.set(host.used_bytes(), space.free_bytes);
            space.record("executor");
            ballast.renew(&parts.dir, space).await;
            if space.is_full() {
                host.reclaim_space(&mut ballast).await;
            }
        }
        parts.ingest.reap().await;
        parts.transfer.reap();
        host.sweep().await;
        host.measure_indexes(&mut index_files);
        measure::measure_engine(host, parts.pool.reserved()).await;
        if parts.serves_metrics && measure::directories_are_due(host, round) {
            let host = Arc::clone(host);
            // A disk that cannot be measured shows elsewhere.
            let _ = tokio::task::spawn_blocking(move || measure::measure_directories(&host)).await;
        }
    }
}
