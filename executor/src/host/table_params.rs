//! What the parameters of a table mean for the storage engine. Their values were checked when the table was made, so what
//! cannot be read here was written by another release.
use std::{collections::BTreeMap, num::NonZeroUsize, time::Duration};

use ancho_common::spec::settings::{
    IN_MEMORY, MEMORY_LIMIT, TIME_COLUMN, cluster_columns, indexes, keeps_repeats, sort_columns,
};
use cayenne::{
    CompactionOptions, Compression, ConflictDetection, DeletionMode, MetastoreTuning, PartitionOptions, RowOrder,
    TableSettings, Tuning, WriteOptions,
};

/// Parts of a write with at most so many bytes go to the tail, unless the table says otherwise.
const TAIL_BYTES: u64 = 8 << 10;

/// Files of one write that are encoded at once, unless the table says otherwise.
const WRITE_CONCURRENCY: usize = 4;

/// Bytes of a table in memory, unless it says otherwise.
const MEMORY_BOUND: u64 = 1 << 30;

type Params = BTreeMap<String, String>;

/// The parameters that may change while partitions are open.
#[derive(Debug, Clone, PartialEq)]
pub struct TableTuning {
    /// Size of data files; `None` for what suits the disk.
    pub target_file_bytes: Option<u64>,
    /// Memory for the index of keys, over all partitions of the table that are here; `None` for a share of what there is.
    pub key_memory_bytes: Option<usize>,
    /// When files are rewritten.
    pub compaction: CompactionOptions,
    /// In which order.
    pub row_order: RowOrder,
    /// Columns of each secondary index.
    pub indexes: Vec<Vec<String>>,
    /// Splits of a file that are decoded at once; `None` for the engine's choice.
    pub scan_concurrency: Option<NonZeroUsize>,
    /// Files of one write that are encoded at once, if the executor has as many streams.
    pub write_concurrency: usize,
    /// Settings of SQLite, for each partition.
    pub metastore: MetastoreTuning,
    /// Bytes that the table may take, if it lives in memory. It has one partition then.
    pub memory_bound: Option<u64>,
}

impl TableTuning {
    /// For one partition, where `options` hold for tables that ask for nothing and `partitions` of the table are here.
    /// Without a setting its index of keys gets `key_share` bytes.
    pub(super) fn for_partition(&self, options: &PartitionOptions, partitions: usize, key_share: usize) -> Tuning {
        let own_share = |bytes: usize| bytes / partitions.max(1);
        Tuning {
            target_file_bytes: self.target_file_bytes.unwrap_or(options.target_file_bytes),
            key_memory_bytes: self.key_memory_bytes.map_or(key_share, own_share),
            compaction: self.compaction.clone(),
            row_order: self.row_order.clone(),
            indexes: self.indexes.clone(),
            scan_concurrency: self.scan_concurrency,
            metastore: self.metastore,
            memory_bound: self.memory_bound,
            follows: false,
        }
    }
}

/// Reads the parameters of an assignment.
pub(super) fn parse(text: &str) -> Result<Params, String> {
    if text.is_empty() {
        return Ok(BTreeMap::new());
    }
    serde_json::from_str(text).map_err(|e| format!("params are not a JSON object of texts: {e}"))
}

/// The primary key and the parameters about it.
pub(super) fn settings(primary_key: &[String], params: &Params) -> Result<TableSettings, String> {
    let mut settings = TableSettings { primary_key: primary_key.to_vec(), ..TableSettings::default() };
    if settings.primary_key.is_empty() {
        return Ok(settings);
    }
    settings.time_column = params.get(TIME_COLUMN).cloned();
    for (name, value) in params {
        match name.as_str() {
            "cayenne_pk_conflict_detection" | "pk_conflict_detection" => {
                settings.conflict_detection = ConflictDetection::parse(value).ok_or_else(|| wrong(name, value))?;
            }
            "cayenne_deletion_mode" => {
                settings.deletion_mode = DeletionMode::parse(value).ok_or_else(|| wrong(name, value))?;
            }
            _ => {}
        }
    }
    Ok(settings)
}

/// The parameters that say how files are made.
pub(super) fn write_options(params: &Params) -> Result<WriteOptions, String> {
    Ok(WriteOptions {
        target_file_bytes: target_file_bytes(params)?,
        compression: compression(params)?,
        keep_repeats: keeps_repeats(params),
        tail_bytes: number(params, "cayenne_tail_max_bytes")?.unwrap_or(TAIL_BYTES),
        ..WriteOptions::default()
    })
}

/// The parameters that may change while partitions are open.
pub(super) fn tuning(params: &Params) -> Result<TableTuning, String> {
    let default = CompactionOptions::default();
    let count = |name: &str, default: usize| -> Result<usize, String> {
        Ok(number(params, name)?.map_or(default, |n| usize::try_from(n).unwrap_or(usize::MAX)))
    };
    let millis = |name: &str, default: Option<Duration>| -> Result<Option<Duration>, String> {
        let given = number(params, name)?.map(|n| (n > 0).then(|| Duration::from_millis(n)));
        Ok(given.unwrap_or(default))
    };
    let compaction = CompactionOptions {
        trigger_files: count("cayenne_compaction_trigger_files", default.trigger_files)?,
        trigger_commits: count("cayenne_compaction_trigger_protected_snapshots", default.trigger_commits)?,
        trigger_age: millis("cayenne_compaction_trigger_snapshot_age_ms", default.trigger_age)?,
        interval: millis("cayenne_compaction_background_interval_ms", default.interval)?,
        max_levels: count("cayenne_compaction_max_levels", default.max_levels)?,
        max_files_per_pick: count("cayenne_compaction_max_files_per_pick", default.max_files_per_pick)?,
        compression: compression(params)?,
        ..default
    };
    let key_megabytes = number(params, "cayenne_pk_keyset_cache_mb")?;
    let (sorted, clustered) = (sort_columns(params), cluster_columns(params));
    Ok(TableTuning {
        target_file_bytes: target_file_bytes(params)?,
        key_memory_bytes: key_megabytes.map(|n| usize::try_from(megabytes(n.max(1))).unwrap_or(usize::MAX)),
        compaction: compaction.checked().map_err(|e| e.to_string())?,
        row_order: match (sorted.is_empty(), clustered.is_empty()) {
            (true, true) => RowOrder::Arrival,
            (false, _) => RowOrder::Sorted(sorted),
            (true, false) => RowOrder::Clustered(clustered),
        },
        indexes: indexes(params),
        scan_concurrency: scan_concurrency(params),
        write_concurrency: count("cayenne_write_concurrency", WRITE_CONCURRENCY)?.max(1),
        metastore: metastore(params)?,
        memory_bound: params
            .contains_key(IN_MEMORY)
            .then_some(number(params, MEMORY_LIMIT)?.map_or(MEMORY_BOUND, megabytes)),
    })
}

fn metastore(params: &Params) -> Result<MetastoreTuning, String> {
    let default = MetastoreTuning::default();
    Ok(MetastoreTuning {
        cache_bytes: number(params, "cayenne_metastore_cache_mb")?.map_or(default.cache_bytes, megabytes),
        mmap_bytes: number(params, "cayenne_metastore_mmap_mb")?.map_or(default.mmap_bytes, megabytes),
        busy_timeout: number(params, "cayenne_metastore_busy_timeout_ms")?
            .map_or(default.busy_timeout, Duration::from_millis),
        checkpoint_pages: number(params, "cayenne_metastore_wal_autocheckpoint_pages")?
            .unwrap_or(default.checkpoint_pages),
        truncate_bytes: number(params, "cayenne_metastore_wal_truncate_threshold_mb")?
            .map_or(default.truncate_bytes, megabytes),
    })
}

/// 0 and the words for it mean one split after the other.
fn scan_concurrency(params: &Params) -> Option<NonZeroUsize> {
    let given = params.get("cayenne_scan_concurrency").filter(|text| *text != "auto")?;
    NonZeroUsize::new(given.parse().unwrap_or(0_usize).clamp(1, 1024))
}

fn target_file_bytes(params: &Params) -> Result<Option<u64>, String> {
    let name = "cayenne_target_file_size_mb";
    match number(params, name)? {
        Some(0) => Err(wrong(name, "0")),
        given => Ok(given.map(megabytes)),
    }
}

fn compression(params: &Params) -> Result<Compression, String> {
    let name = "cayenne_compression_strategy";
    match params.get(name).map(String::as_str) {
        None | Some("btrblocks") => Ok(Compression::Btrblocks),
        Some("zstd") => Ok(Compression::Zstd),
        Some(other) => Err(wrong(name, other)),
    }
}

/// A whole number; `auto` is as good as no setting.
fn number(params: &Params, name: &str) -> Result<Option<u64>, String> {
    match params.get(name).map(String::as_str) {
        None | Some("auto") => Ok(None),
        Some(text) => text.parse().map(Some).map_err(|_| wrong(name, text)),
    }
}

fn megabytes(n: u64) -> u64 {
    n.saturating_mul(1 << 20)
}

fn wrong(name: &str, value: &str) -> String {
    format!("parameter {name} has the value {value:?}, which means nothing here")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(params: &[(&str, &str)]) -> Params {
        params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn tables_without_parameters_have_the_defaults() {
        let tuning = tuning(&Params::new()).unwrap();
        assert_eq!(tuning.compaction, CompactionOptions::default());
        assert_eq!((tuning.target_file_bytes, tuning.key_memory_bytes), (None, None));
        assert_eq!(tuning.row_order, RowOrder::Arrival);
        let options = PartitionOptions::default();
        let tuned = tuning.for_partition(&options, 3, 7);
        assert_eq!((tuned.target_file_bytes, tuned.key_memory_bytes), (options.target_file_bytes, 7));
    }

    #[test]
    fn each_parameter_has_its_effect() {
        let params = of(&[
            ("cayenne_compaction_trigger_files", "1"),
            ("cayenne_compaction_trigger_protected_snapshots", "5"),
            ("cayenne_compaction_trigger_snapshot_age_ms", "0"),
            ("cayenne_compaction_background_interval_ms", "250"),
            ("cayenne_compaction_max_levels", "2"),
            ("cayenne_compaction_max_files_per_pick", "9"),
            ("cayenne_compression_strategy", "zstd"),
            ("cayenne_target_file_size_mb", "64"),
            ("cayenne_pk_keyset_cache_mb", "0"),
            ("cayenne_metastore_busy_timeout_ms", "1"),
            ("cayenne_metastore_cache_mb", "2"),
            ("cayenne_metastore_mmap_mb", "3"),
            ("cayenne_metastore_wal_autocheckpoint_pages", "4"),
            ("cayenne_metastore_wal_truncate_threshold_mb", "5"),
            ("sort_columns", "b, a"),
            ("indexes", "a, (b, c)"),
        ]);
        let tuning = tuning(&params).unwrap();
        let compaction = &tuning.compaction;
        assert_eq!((compaction.trigger_files, compaction.trigger_commits, compaction.trigger_age), (2, 5, None));
        assert_eq!(compaction.interval, Some(Duration::from_millis(250)));
        assert_eq!((compaction.max_levels, compaction.max_files_per_pick), (2, 9));
        assert_eq!(compaction.compression, Compression::Zstd);
        assert_eq!(tuning.row_order, RowOrder::Sorted(vec!["b".into(), "a".into()]));
        assert_eq!(tuning.indexes, [vec!["a".to_owned()], vec!["b".to_owned(), "c".to_owned()]]);
        let tuned = tuning.for_partition(&PartitionOptions::default(), 4, 7);
        assert_eq!((tuned.target_file_bytes, tuned.key_memory_bytes), (64 << 20, (1 << 20) / 4));
        let busy_timeout = Duration::from_millis(1);
        assert_eq!(
            tuned.metastore,
            MetastoreTuning {
                busy_timeout,
                cache_bytes: 2 << 20,
                mmap_bytes: 3 << 20,
                checkpoint_pages: 4,
                truncate_bytes: 5 << 20
            }
        );
        let clustered = super::tuning(&of(&[("cayenne_cluster_by", "x,y")])).unwrap();
        assert_eq!(clustered.row_order, RowOrder::Clustered(vec!["x".into(), "y".into()]));
        let keyed = settings(&["k".into()], &of(&[("time_column", "at")])).unwrap();
        assert_eq!(keyed.time_column.as_deref(), Some("at"));
        assert!(super::tuning(&of(&[("cayenne_compaction_max_levels", "many")])).is_err());
    }
}
