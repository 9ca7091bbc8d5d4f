//! What an executor counts and measures, for Prometheus.
//!
//! | name | kind | labels | what |
//! |---|---|---|---|
//! | `ancho_executor_partitions` | gauge | `executor`, `state` | partitions: `loaded` can be served, `hindered` cannot |
//! | `ancho_executor_session_held` | gauge | `executor` | 1 while the session with the leading scheduler stands |
//! | `ancho_executor_staged_rows_total` | counter | | rows made durable, whether or not they were committed later |
//! | `ancho_executor_staged_bytes_total` | counter | | their bytes in data files |
//! | `ancho_executor_forwarded_bytes_total` | counter | | bytes of bulk ingestions that it converted and routed for a scheduler |
//! | `ancho_executor_scans_total` | counter | | scans of partitions that were begun |
//! | `ancho_executor_lookups_total` | counter | `outcome` | look-ups by key: answered from `memory`, after a `read`, `declined` or `failed` |
//! | `ancho_executor_statistics_rows_total` | counter | | rows read from data files for optimizer statistics |
//! | `ancho_executor_copied_bytes_total` | counter | | bytes of partitions that came from other executors |
//! | `ancho_executor_replicated_bytes_total` | counter | | bytes of writes and rewritten files that came from primaries |
//! | `ancho_executor_journal_bytes_total` | counter | | bytes that went into journals in the object store |
//! | `ancho_executor_restored_bytes_total` | counter | | bytes of data files that came from the object store |
//! | `ancho_executor_restores_total` | counter | `outcome` | attempts to restore a partition: from the `newest` manifest, from a `fallback`, or `failed` |
//! | `ancho_store_only_bytes` | gauge | `table` | data files that are not whole on this disk, and are read from the object store |
//! | `ancho_disk_cache_failures_total` | counter | | failures of evicting and filling files |
//! | `cayenne_cold_transfer_bytes_total` | counter | `direction` | bytes of each `upload` to a cold tier and each `download` from one |
//! | `cayenne_cold_tiering_failures_total` | counter | `table` | failures of the background work on a cold tier |
//! | `cayenne_tier_bytes` | gauge | `executor`, `table`, `tier` | data files of a table with a cold tier: `local` and `cold` |
//! | `cayenne_segment_cache_reads_total` | counter | `outcome` | reads of data files: a `hit` or a `miss` of the cache |
//! | `ancho_scan_rows_total` | counter | | rows that came out of them |
//! | `cayenne_data_dir_bytes` | gauge | `executor`, `kind` | bytes on disk: `data`, `metastore`, `aside` |
//! | `cayenne_memory_account_bytes` | gauge | `kind` | memory: `write_buffer` is rows that wait for their file, `pool` what queries and writes hold, `compaction` what it holds, `keys` what primary keys hold, `lookup_index` what secondary indexes hold, `footer_cache_limit` the most that footers may, `segment_cache` what that cache holds, `segment_cache_limit` the most that it may, `metastore_cache_limit` the most that the page caches of open metastores may; docs/configuration/memory.md has the kinds that detail the caches and the process |
//! | `dataset_acceleration_rows_superseded` | counter | `dataset`, `reason` | rows of committed writes that were not kept, since a row of their key was newer (`older`) or came later (`arrival`) |
//! | `cayenne_lookup_index_probe_total` | counter | `table`, `shape` | look-ups in a secondary index, one for each partition |
//! | `cayenne_lookup_index_files` | gauge | `table`, `shape`, `coverage` | data files that it has `covered` or left `uncovered` |
//! | `cayenne_cached_footers` | gauge | | footers of data files in the cache |
//! | `cayenne_open_metastores` | gauge | | metastores that hold descriptors |
//! | `cayenne_metastore_idle_closes_total` | counter | | metastores that were closed to make room for another |
//! | `cayenne_metastore_log_bytes` | gauge | | bytes of the write-ahead logs of all metastores |
//! | `cayenne_compaction_runs_total` | counter | | looks at a partition |
//! | `cayenne_compaction_failures_total` | counter | | looks that ended with an error |
//! | `cayenne_compaction_conflicts_total` | counter | | passes that gave way to writes |
//! | `cayenne_compaction_passes_total` | counter | | passes that put new files in place |
//! | `cayenne_compaction_files_total` | counter | `side` | files: `in` were rewritten, `out` took their place |
//! | `cayenne_compaction_bytes_total` | counter | `side` | their bytes |
//! | `cayenne_compaction_rows_total` | counter | `kind` | rows: `written` again, `dropped` since they were deleted |
use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

pub(crate) const PARTITIONS: &str = "ancho_executor_partitions";
pub(crate) const SESSION_HELD: &str = "ancho_executor_session_held";
pub(crate) const STAGED_ROWS: &str = "ancho_executor_staged_rows_total";
pub(crate) const STAGED_BYTES: &str = "ancho_executor_staged_bytes_total";
pub(crate) const FORWARDED_BYTES: &str = "ancho_executor_forwarded_bytes_total";
pub(crate) const SCANS: &str = "ancho_executor_scans_total";
pub(crate) const LOOKUPS: &str = "ancho_executor_lookups_total";
pub(crate) const STATISTICS_ROWS: &str = "ancho_executor_statistics_rows_total";
pub(crate) const COPIED_BYTES: &str = "ancho_executor_copied_bytes_total";
pub(crate) const REPLICATED_BYTES: &str = "ancho_executor_replicated_bytes_total";
pub(crate) const JOURNAL_BYTES: &str = "ancho_executor_journal_bytes_total";
pub(crate) const RESTORED_BYTES: &str = "ancho_executor_restored_bytes_total";
pub(crate) const RESTORES: &str = "ancho_executor_restores_total";
pub(crate) const STORE_ONLY_BYTES: &str = "ancho_store_only_bytes";
pub(crate) const DISK_CACHE_FAILURES: &str = "ancho_disk_cache_failures_total";
pub(crate) const COLD_TRANSFERS: &str = "cayenne_cold_transfer_bytes_total";
pub(crate) const COLD_FAILURES: &str = "cayenne_cold_tiering_failures_total";
pub(crate) const TIER_BYTES: &str = "cayenne_tier_bytes";
pub(crate) const SEGMENT_READS: &str = "cayenne_segment_cache_reads_total";
const SUPERSEDED: &str = "dataset_acceleration_rows_superseded";
pub(crate) const DATA_DIR_BYTES: &str = "cayenne_data_dir_bytes";
pub(crate) const MEMORY_BYTES: &str = "cayenne_memory_account_bytes";
pub(crate) const INDEX_PROBES: &str = "cayenne_lookup_index_probe_total";
pub(crate) const INDEX_FILES: &str = "cayenne_lookup_index_files";
pub(crate) const CACHED_FOOTERS: &str = "cayenne_cached_footers";
pub(crate) const OPEN_METASTORES: &str = "cayenne_open_metastores";
pub(crate) const IDLE_CLOSES: &str = "cayenne_metastore_idle_closes_total";
pub(crate) const METASTORE_LOG_BYTES: &str = "cayenne_metastore_log_bytes";
pub(crate) const COMPACTION_RUNS: &str = "cayenne_compaction_runs_total";
pub(crate) const COMPACTION_FAILURES: &str = "cayenne_compaction_failures_total";
pub(crate) const COMPACTION_CONFLICTS: &str = "cayenne_compaction_conflicts_total";
pub(crate) const COMPACTION_PASSES: &str = "cayenne_compaction_passes_total";
pub(crate) const COMPACTION_FILES: &str = "cayenne_compaction_files_total";
pub(crate) const COMPACTION_BYTES: &str = "cayenne_compaction_bytes_total";
pub(crate) const COMPACTION_ROWS: &str = "cayenne_compaction_rows_total";

/// Texts for whoever reads the metrics.
pub(crate) fn describe() {
    describe_gauge!(PARTITIONS, "Partitions that are assigned, by whether they can be served");
    describe_gauge!(SESSION_HELD, "1 while the session with the leading scheduler stands");
    describe_counter!(FORWARDED_BYTES, Unit::Bytes, "Ingested rows that were converted and routed for a scheduler");
    describe_counter!(STAGED_ROWS, "Rows made durable");
    describe_counter!(STAGED_BYTES, Unit::Bytes, "Bytes of data files made durable");
    describe_counter!(STATISTICS_ROWS, "Rows read from data files for optimizer statistics");
    describe_counter!(SCANS, "Scans of partitions that were begun");
    describe_counter!(LOOKUPS, "Look-ups by key, by how they ended");
    describe_counter!(COPIED_BYTES, Unit::Bytes, "Bytes of partitions that came from other executors");
    describe_counter!("ancho_scan_rows_total", "Rows that came out of scans");
    describe_counter!(REPLICATED_BYTES, Unit::Bytes, "Bytes of writes and rewritten files that came from primaries");
    describe_counter!(JOURNAL_BYTES, Unit::Bytes, "Bytes that went into journals in the object store");
    describe_counter!(RESTORED_BYTES, Unit::Bytes, "Bytes of data files that came from the object store");
    describe_counter!(RESTORES, "Attempts to restore a partition, by how they ended");
    describe_gauge!(STORE_ONLY_BYTES, Unit::Bytes, "Bytes of data files that are read from the object store");
    describe_counter!(DISK_CACHE_FAILURES, "Failures of evicting and filling files");
    describe_counter!(COLD_TRANSFERS, Unit::Bytes, "Bytes uploaded to and downloaded from cold tiers");
    describe_counter!(COLD_FAILURES, "Failures of the background work on a cold tier");
    describe_gauge!(TIER_BYTES, Unit::Bytes, "Bytes of data files of a table with a cold tier, by where they are");
    describe_counter!(SEGMENT_READS, "Reads of data files, by whether the cache had them");
    describe_counter!(SUPERSEDED, "Rows that were received and not kept, since another row of their key counts more");
    describe_gauge!(DATA_DIR_BYTES, Unit::Bytes, "Bytes on disk, by kind");
    describe_gauge!(MEMORY_BYTES, Unit::Bytes, "Memory of the storage engine, by kind");
    describe_counter!(INDEX_PROBES, "Look-ups in a secondary index");
    describe_gauge!(INDEX_FILES, "Data files, by whether a secondary index covers them");
    describe_gauge!(CACHED_FOOTERS, "Footers of data files in the cache");
    describe_gauge!(OPEN_METASTORES, "Metastores that hold descriptors");
    describe_counter!(IDLE_CLOSES, "Metastores that were closed to make room for another");
    describe_gauge!(METASTORE_LOG_BYTES, Unit::Bytes, "Bytes of the write-ahead logs of all metastores");
    describe_counter!(COMPACTION_RUNS, "Looks of compaction at a partition");
    describe_counter!(COMPACTION_FAILURES, "Looks of compaction that ended with an error");
    describe_counter!(COMPACTION_CONFLICTS, "Passes of compaction that gave way to writes");
    describe_counter!(COMPACTION_PASSES, "Passes of compaction that put new files in place");
    describe_counter!(COMPACTION_FILES, "Files that compaction rewrote, and those that took their place");
    describe_counter!(COMPACTION_BYTES, Unit::Bytes, "Bytes of files that compaction rewrote, and of their successors");
    describe_counter!(COMPACTION_ROWS, "Rows that compaction wrote again, and deleted rows that it dropped");
}

/// Of a write that is published at the primary: so one that is tried again, or replicated, counts once.
pub(crate) fn count_superseded(table: &str, write: &cayenne::StagedInfo, ties: u64) {
    let Some(counts) = write.summary.keys.filter(|counts| counts.superseded > 0) else { return };
    let by_arrival = write.key_rule == Some(cayenne::KeyRule::LastArrival);
    let arrival = if by_arrival { counts.superseded } else { ties.min(counts.superseded) };
    for (reason, rows) in [("arrival", arrival), ("older", counts.superseded - arrival)] {
        counter!(SUPERSEDED, "dataset" => table.to_owned(), "reason" => reason).increment(rows);
    }
}

/// Bytes of rows that wait for their file.
pub(crate) fn write_buffer(bytes: usize) {
    gauge!(MEMORY_BYTES, "kind" => "write_buffer").set(number(bytes));
}

#[expect(clippy::cast_precision_loss, reason = "gauges are for people")]
pub(crate) fn number(n: usize) -> f64 {
    n as f64
}
