//! What the parameters of a table mean for the storage engine. Their values were checked when the table was made, so what
//! cannot be read here was written by another release.
use std::{collections::BTreeMap, num::NonZeroUsize, time::Duration};

use ancho_core::{
    alter::VIEW_HASH,
    table_options::{
        self, Alter, CONFLICT_DETECTION, DELETION_MODE, Group, OptionSpec, TARGET_FILE_SIZE, TableOptions,
    },
};
use arrow::datatypes::Schema;
use cayenne::{
    CompactionOptions, Compression, ConflictDetection, DeletionMode, MetastoreTuning, PartitionOptions, RowOrder,
    TableSettings, Tuning, WriteOptions,
};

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
    /// Chunks of each column that a scan reads ahead; `None` for the engine's choice.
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
pub(super) fn parse(text: &str) -> Result<TableOptions, String> {
    Ok(TableOptions::parse(&stated(text)?))
}

/// The same, with the defaults of a table that has these columns.
pub(super) fn parse_for(text: &str, schema: &Schema) -> Result<TableOptions, String> {
    let mut params = stated(text)?;
    if schema.column_with_name(VIEW_HASH).is_some() {
        // The next refresh of an incremental view may replace these rows, so they are worth no encoding and no file's syncs.
        params.entry("cayenne_tail_max_bytes".to_owned()).or_insert_with(|| (256 << 10).to_string());
    }
    Ok(TableOptions::parse(&params))
}

fn stated(text: &str) -> Result<BTreeMap<String, String>, String> {
    if text.is_empty() {
        return Ok(BTreeMap::new());
    }
    serde_json::from_str(text).map_err(|e| format!("params are not a JSON object of texts: {e}"))
}

/// The primary key and the parameters about it.
pub(super) fn settings(primary_key: &[String], options: &TableOptions) -> Result<TableSettings, String> {
    let mut settings = TableSettings { primary_key: primary_key.to_vec(), ..TableSettings::default() };
    if settings.primary_key.is_empty() {
        return Ok(settings);
    }
    check_readable(options, |name| name == DELETION_MODE || CONFLICT_DETECTION.contains(&name))?;
    settings.time_column.clone_from(&options.time_column);
    settings.conflict_detection =
        if options.detects_conflicts { ConflictDetection::Auto } else { ConflictDetection::None };
    settings.deletion_mode = match options.deletion_mode {
        table_options::DeletionMode::Auto => DeletionMode::Auto,
        table_options::DeletionMode::Key => DeletionMode::Key,
        table_options::DeletionMode::Position => DeletionMode::Position,
    };
    Ok(settings)
}

/// The parameters that say how files are made.
pub(super) fn write_options(options: &TableOptions) -> Result<WriteOptions, String> {
    Ok(WriteOptions {
        target_file_bytes: target_file_bytes(options)?,
        compression: compression(options),
        keep_repeats: !options.detects_conflicts,
        tail_bytes: options.tail_max_bytes,
        ..WriteOptions::default()
    })
}

/// The parameters that may change while partitions are open.
pub(super) fn tuning(options: &TableOptions) -> Result<TableTuning, String> {
    let is_tuning = |option: &OptionSpec| option.group == Group::Storage && option.alter == Alter::Allowed;
    check_readable(options, |name| OptionSpec::find(name).is_some_and(is_tuning))?;
    let period = |millis: u64| (millis > 0).then(|| Duration::from_millis(millis));
    let compaction = CompactionOptions {
        trigger_files: count(options.compaction_trigger_files),
        trigger_commits: count(options.compaction_trigger_commits),
        trigger_age: period(options.compaction_trigger_age_ms),
        interval: period(options.compaction_interval_ms),
        max_levels: count(options.compaction_max_levels),
        max_files_per_pick: count(options.compaction_max_files_per_pick),
        compression: compression(options),
        ..CompactionOptions::default()
    };
    Ok(TableTuning {
        target_file_bytes: target_file_bytes(options)?,
        key_memory_bytes: options.pk_keyset_cache_mb.map(|n| count(megabytes(n.max(1)))),
        compaction: compaction.checked().map_err(|e| e.to_string())?,
        row_order: match (options.sort_columns.is_empty(), options.cluster_by.is_empty()) {
            (true, true) => RowOrder::Arrival,
            (false, _) => RowOrder::Sorted(options.sort_columns.clone()),
            (true, false) => RowOrder::Clustered(options.cluster_by.clone()),
        },
        indexes: options.indexes.clone(),
        // 0 means one split after the other.
        scan_concurrency: options.scan_concurrency.and_then(|n| NonZeroUsize::new(count(n).clamp(1, 1024))),
        write_concurrency: count(options.write_concurrency).max(1),
        metastore: MetastoreTuning {
            cache_bytes: options.metastore_cache_mb.map_or(MetastoreTuning::default().cache_bytes, megabytes),
            mmap_bytes: megabytes(options.metastore_mmap_mb),
            busy_timeout: Duration::from_millis(options.metastore_busy_timeout_ms),
            checkpoint_pages: options.metastore_checkpoint_pages,
            truncate_bytes: megabytes(options.metastore_truncate_mb),
        },
        memory_bound: options.in_memory.then_some(megabytes(options.memory_limit_mb)),
    })
}

/// An option that Cayenne uses is never silently replaced by its default.
fn check_readable(options: &TableOptions, is_used: impl Fn(&str) -> bool) -> Result<(), String> {
    match options.invalid.iter().find(|invalid| is_used(&invalid.name)) {
        Some(invalid) => Err(wrong(&invalid.name, &invalid.value)),
        None => Ok(()),
    }
}

fn target_file_bytes(options: &TableOptions) -> Result<Option<u64>, String> {
    match options.target_file_size_mb {
        Some(0) => Err(wrong(TARGET_FILE_SIZE, "0")),
        given => Ok(given.map(megabytes)),
    }
}

fn compression(options: &TableOptions) -> Compression {
    match options.compression {
        table_options::Compression::Btrblocks => Compression::Btrblocks,
        table_options::Compression::Zstd => Compression::Zstd,
    }
}

fn count(n: u64) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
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

    fn of(params: &[(&str, &str)]) -> TableOptions {
        TableOptions::parse(&params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn tables_without_parameters_have_the_defaults() {
        let tuning = tuning(&of(&[])).unwrap();
        assert_eq!(tuning.compaction, CompactionOptions::default());
        assert_eq!(tuning.metastore, MetastoreTuning::default());
        assert_eq!((tuning.target_file_bytes, tuning.key_memory_bytes), (None, None));
        assert_eq!(tuning.row_order, RowOrder::Arrival);
        let options = PartitionOptions::default();
        let tuned = tuning.for_partition(&options, 3, 7);
        assert_eq!((tuned.target_file_bytes, tuned.key_memory_bytes), (options.target_file_bytes, 7));
    }

    /// SQL accepts blanks around a value and stores them.
    #[test]
    fn unreadable_options_that_cayenne_does_not_use_keep_no_table_from_opening() {
        let options = of(&[
            ("cayenne_deletion_mode", " auto"),
            ("cayenne_metastore", " sqlite"),
            ("cayenne_scan_concurrency", " 4"),
            ("unsupported_type_action", " string"),
        ]);
        assert_eq!(tuning(&options).unwrap().scan_concurrency, NonZeroUsize::new(1));
        assert!(settings(&[], &options).is_ok() && write_options(&options).is_ok());
        assert!(settings(&["k".into()], &options).is_err());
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
