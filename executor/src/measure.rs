//! Samples the state of the host and the session into metrics.
use std::sync::Arc;

use ancho_core::{heap, machine::resident_bytes};
use cayenne::CompactionStats;
use metrics::{counter, gauge};
use tokio::sync::watch;

use crate::{
    host::{HinderedPartition, LoadedPartition, PartitionHost},
    metric::{
        CACHED_FOOTERS, COMPACTION_BYTES, COMPACTION_CONFLICTS, COMPACTION_FAILURES, COMPACTION_FILES,
        COMPACTION_PASSES, COMPACTION_ROWS, COMPACTION_RUNS, DATA_DIR_BYTES, IDLE_CLOSES, MEMORY_BYTES,
        METASTORE_LOG_BYTES, OPEN_METASTORES, PARTITIONS, SEGMENT_READS, SESSION_HELD, number,
    },
    session::SessionStatus,
};

/// Directories of partitions that are measured in a round, on average.
const DIRECTORIES_PER_ROUND: usize = 100;

/// What the storage engine holds and has done.
pub(crate) async fn measure_engine(host: &PartitionHost, pool_bytes: usize) {
    let segments = host.partition_options().cache.segment_stats().await;
    counter!(SEGMENT_READS, "outcome" => "hit").absolute(segments.hits);
    counter!(SEGMENT_READS, "outcome" => "miss").absolute(segments.misses);
    let (footers, footer_limit) = host.footers();
    let accounts = [
        ("pool", pool_bytes),
        ("segment_cache", usize::try_from(segments.bytes).unwrap_or(usize::MAX)),
        ("segment_cache_limit", usize::try_from(segments.limit_bytes).unwrap_or(usize::MAX)),
        ("compaction", host.compaction_bytes()),
        ("footer_cache_limit", footer_limit),
        ("lookup_index", host.index_bytes()),
        ("maintained_aggregates", host.aggregate_bytes()),
        ("keys", host.key_bytes()),
    ];
    for (kind, bytes) in accounts {
        gauge!(MEMORY_BYTES, "kind" => kind).set(number(bytes));
    }
    let cached = host.partition_options().cache.bytes();
    let buffers = heap::buffers();
    let details = [
        ("segment_cache_copies", Some(cached.copies)),
        ("segment_cache_decoded", Some(cached.expanded)),
        ("segment_cache_lent", Some(cached.lent)),
        ("footer_cache", Some(cached.footers)),
        ("buffers", buffers.map(|buffers| buffers.used as u64)),
        ("idle_buffers", buffers.map(|buffers| buffers.idle as u64)),
        ("resident", resident_bytes()),
    ];
    for (kind, bytes) in details {
        if let Some(bytes) = bytes {
            gauge!(MEMORY_BYTES, "kind" => kind).set(number(usize::try_from(bytes).unwrap_or(usize::MAX)));
        }
    }
    gauge!(CACHED_FOOTERS).set(number(footers));
    if let Ok(metastores) = tokio::task::spawn_blocking(cayenne::metastore_usage).await {
        let size = |n: u64| number(usize::try_from(n).unwrap_or(usize::MAX));
        gauge!(OPEN_METASTORES).set(size(metastores.open));
        counter!(IDLE_CLOSES).absolute(metastores.idle_closes);
        gauge!(METASTORE_LOG_BYTES).set(size(metastores.log_bytes));
        gauge!(MEMORY_BYTES, "kind" => "metastore_cache_limit").set(size(metastores.cache_limit_bytes));
    }
    let CompactionStats { runs, failures, done } = host.compaction_stats();
    counter!(COMPACTION_RUNS).absolute(runs);
    counter!(COMPACTION_FAILURES).absolute(failures);
    counter!(COMPACTION_CONFLICTS).absolute(done.conflicts);
    counter!(COMPACTION_PASSES).absolute(done.passes);
    for (side, files, bytes) in [("in", done.files_in, done.bytes_in), ("out", done.files_out, done.bytes_out)] {
        counter!(COMPACTION_FILES, "side" => side).absolute(files);
        counter!(COMPACTION_BYTES, "side" => side).absolute(bytes);
    }
    for (kind, rows) in [("written", done.rows), ("dropped", done.rows_dropped)] {
        counter!(COMPACTION_ROWS, "kind" => kind).absolute(rows);
    }
}

/// Whether the directories are measured in a round: the more there are, the less often.
pub(crate) fn directories_are_due(host: &PartitionHost, round: usize) -> bool {
    round.is_multiple_of(1 + host.partition_count() / DIRECTORIES_PER_ROUND)
}

/// Measures the directories. Blocks.
pub(crate) fn measure_directories(host: &PartitionHost) {
    let bytes = host.dir_bytes();
    for (kind, bytes) in [("data", bytes.data), ("metastore", bytes.metastore), ("aside", bytes.aside)] {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        gauge!(DATA_DIR_BYTES, "executor" => host.id().0.clone(), "kind" => kind).set(number(bytes));
    }
}

/// Follows what can be served and how the session stands, for as long as the host lives.
pub(crate) async fn follow(
    executor: String,
    mut loaded: watch::Receiver<Arc<Vec<LoadedPartition>>>,
    mut hindered: watch::Receiver<Arc<Vec<HinderedPartition>>>,
    mut session: watch::Receiver<SessionStatus>,
) {
    loop {
        let partitions = |state: &'static str| gauge!(PARTITIONS, "executor" => executor.clone(), "state" => state);
        partitions("loaded").set(number(loaded.borrow_and_update().len()));
        partitions("hindered").set(number(hindered.borrow_and_update().len()));
        let held = session.borrow_and_update().scheduler.is_some();
        gauge!(SESSION_HELD, "executor" => executor.clone()).set(if held { 1.0 } else { 0.0 });
        let changed = tokio::select! {
            changed = loaded.changed() => changed,
            changed = hindered.changed() => changed,
            changed = session.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}
