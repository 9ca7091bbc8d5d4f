//! Table options, declared once: names, types, allowed values, defaults and descriptions.
//!
//! A table stores its options as a map of strings; [`TableOptions::parse`] turns that into values. Validation, `ALTER TABLE`
//! and `docs/table-options.md` all follow the declaration below.
pub mod aggregates;
mod check;
pub mod cold;
pub mod durability;
mod indexes;
pub(crate) mod moot;
mod reference;
pub mod snapshots;
#[cfg(test)]
mod tests;
pub mod undo;
mod values;

use std::{collections::BTreeMap, time::Duration};

use self::{
    aggregates::MAINTAINED_AGGREGATES,
    cold::{EXPRESS_PATH, LOCATION as COLD_LOCATION},
    durability::{DURABILITY, Durability, REPLICAS},
    snapshots::{
        COMPACTION, CREATION, DEFAULT_RETENTION, MAX_SHRINK, MIN_KEEP, MODE, ON_FAILURE, OnFailure, RETENTION,
        SnapshotMode, THRESHOLD, TRIGGER, TriggerKind,
    },
    undo::UNDO_RETENTION,
    values::{
        Checked, Choice, Columns, Custom,
        Number::{AtLeast, AtMost},
        Values, Words,
    },
};
pub use self::{
    check::{check_param, check_table_option},
    indexes::{index_list, parse_indexes},
    reference::reference,
};

/// The table option that datasets have as a key of their own.
pub const TIME_COLUMN: &str = "time_column";
/// The option that says whether a new row replaces the one with its primary key.
pub const ON_CONFLICT: &str = "on_conflict";
/// The table option that lists secondary indexes, which datasets have as a map of their own.
pub const INDEXES: &str = "indexes";
/// The option that lists the columns that compaction sorts by.
pub const SORT_COLUMNS: &str = "sort_columns";
/// The option that says whether the user chose the sort columns.
pub const SORT_COLUMNS_ORIGIN: &str = "cayenne_sort_columns_origin";
/// The option that `CLUSTER BY` sets.
pub const CLUSTER_BY: &str = "cayenne_cluster_by";
/// The option that keeps a table from getting an automatic layout.
pub const SPREAD: &str = "spread";
/// The option that keeps compaction from choosing the order of a table's rows.
pub const REORDER: &str = "reorder";
/// The option that sets the size of data files.
pub const TARGET_FILE_SIZE: &str = "cayenne_target_file_size_mb";
/// The option that says how deletes and compaction interact.
pub const DELETION_MODE: &str = "cayenne_deletion_mode";
/// Both spellings of the parameter that says whether a key is kept in one row.
pub const CONFLICT_DETECTION: [&str; 2] = [CAYENNE_PK_CONFLICT_DETECTION, PK_CONFLICT_DETECTION];
const PK_CONFLICT_DETECTION: &str = "pk_conflict_detection";
const CAYENNE_PK_CONFLICT_DETECTION: &str = "cayenne_pk_conflict_detection";
/// The option that the table of a dataset with `mode: memory` has, and no other.
pub const IN_MEMORY: &str = "in_memory";
/// The parameter that bounds such a table.
pub const MEMORY_LIMIT: &str = "cayenne_memory_limit_mb";
/// The parameter of a mirror that copies the publisher's files, and so neither compacts nor repartitions by itself. Users cannot set it.
pub const COPIES_FILES: &str = "snapshots_copy_files";
/// The table options that say where snapshots of the table go; datasets have them as keys of their acceleration.
pub const SNAPSHOTS_LOCATION: &str = "snapshots_location";
/// How that place is reached: a JSON object of texts, by the names that datasets have for them.
pub const SNAPSHOTS_PARAMS: &str = "snapshots_params";

/// The defaults of compaction for datasets that are written all the time: those that follow changes, or append often.
pub const STREAMING_COMPACTION: [(&str, &str); 4] = [
    ("cayenne_compaction_trigger_files", "4"),
    ("cayenne_compaction_trigger_protected_snapshots", "4"),
    ("cayenne_compaction_trigger_snapshot_age_ms", "60000"),
    ("cayenne_compaction_background_interval_ms", "10000"),
];

const DELTA_ENCODING: &str = "cayenne_delta_encoding";
const AUTO_VACUUM: &str = "cayenne_metastore_auto_vacuum";
const VACUUM_PAGES: &str = "cayenne_metastore_incremental_vacuum_pages";

const AUTO: &[&str] = &["auto"];
const BOOLEAN: Words<bool> = Words(&[("true", true), ("false", false)]);
const BY_KEY: Words<bool> = Words(&[("iam_role", false), ("key", true)]);
const KEY_ID: Custom<String> = Custom("text, or `${env:NAME}`", parse_string);
const SECRET: Custom<String> = Custom("`${env:NAME}`", parse_string);
const REGION: Custom<String> = Custom("a region", cold::parse_region);
const ENDPOINT: Custom<String> = Custom("a URL", cold::parse_endpoint);
const TIMEOUT: Custom<Duration> = Custom("a duration", cold::parse_timeout);

/// Declares the fields of [`TableOptions`] and the rows of `OPTIONS`. An entry is its description, then
/// `field: Type = default, "default as documented"; name | alias, Group, Alter, values;`.
/// A default that is a plain number is documented as written.
macro_rules! table_options {
    ($(
        $(#[doc = $doc:literal])+
        $field:ident: $type:ty = $default:expr $(, $shown:literal)?;
        $name:tt $(| $alias:tt)?, $group:ident, $alter:ident, $values:expr;
    )+) => {
        /// The options of a table. What is not set, is `auto` or cannot be read has its default.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct TableOptions {
            $($(#[doc = $doc])+ pub $field: $type,)+
            /// The table is a dataset with `mode: memory`. Users cannot set this as an option.
            pub in_memory: bool,
            /// The values that could not be read.
            pub invalid: Vec<InvalidOption>,
        }

        impl Default for TableOptions {
            fn default() -> Self {
                Self { $($field: $default,)+ in_memory: false, invalid: Vec::new() }
            }
        }

        impl TableOptions {
            // `into` wraps the value where the field is an `Option`.
            #[allow(clippy::useless_conversion)]
            fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
                match name {
                    $($name $(| $alias)? => {
                        if let Some(value) = $values.read(text)? {
                            self.$field = value.into();
                        }
                    })+
                    IN_MEMORY => self.in_memory = true,
                    _ => {}
                }
                Ok(())
            }
        }

        const OPTIONS: &[OptionSpec] = &[$(OptionSpec {
            names: &[$name $(, $alias)?],
            group: Group::$group,
            alter: Alter::$alter,
            values: &$values,
            default: [$($shown,)? stringify!($default)][0],
            description: concat!($($doc),+),
        }),+];
    };
}

table_options! {
    /// executors that hold each partition; the schedulers' `--default-replicas` changes the default
    replicas: usize = 1;
    REPLICAS, General, Allowed, Custom("1 to 9", durability::parse_replicas);

    /// where a write is before it is acknowledged
    durability: Option<Durability> = None, "[depends on the table](tables.md#replicas-and-durability)";
    DURABILITY, General, Allowed, Custom("`local`, `replicated`, `object_store`", Durability::parse);

    /// how long a drop or a write can be [undone](undo.md#retention)
    undo_retention: Option<Duration> = None, "the cluster's: `1d` with an object store, else 0";
    UNDO_RETENTION, General, Allowed, Custom("a duration up to `90d`", undo::parse_retention);

    /// whether inserts and loads are [upserts](tables/upserts.md); not for datasets
    replaces_rows: bool = false, "`error`";
    ON_CONFLICT, General, Allowed, Words(&[("error", false), ("replace", true)]);

    /// of rows with one primary key, the [newest](tables/upserts.md#keeping-the-newest-row) by this column stays. In a dataset, `INSERT` ignores it
    time_column: Option<String> = None, "none";
    TIME_COLUMN, General, Fixed, Custom("an integer, date or timestamp column", parse_column);

    /// secondary indexes, each of up to 16 columns
    indexes: Vec<Vec<String>> = Vec::new(), "none";
    INDEXES, General, Allowed, Custom("`'a, (b, c)'`", parse_indexes);

    /// [aggregates that are kept up to date](tables.md#maintained-aggregates), separated by `;`
    maintained_aggregates: Option<String> = None, "none";
    MAINTAINED_AGGREGATES, General, Allowed,
    Checked("`'count(*), sum(a) WHERE b > 0 GROUP BY c'`", |text| aggregates::parse_views(text).map(drop));

    /// whether a table without `PARTITION BY` [is partitioned automatically](tables.md#automatic-partitioning); `off` keeps its current layout
    spreads: bool = true, "`auto`";
    SPREAD, Storage, Allowed, Words(&[("auto", true), ("off", false)]);

    /// whether compaction [chooses the order of rows](tables/row-order.md) if none is declared
    reorders: bool = true, "`auto`";
    REORDER, Storage, Allowed, Words(&[("auto", true), ("off", false)]);

    /// compaction sorts rows by these columns
    sort_columns: Vec<String> = Vec::new(), "none";
    SORT_COLUMNS | "cayenne_sort_columns", Storage, Allowed, Columns;

    /// with `inferred`, `sort_columns` is only a guess: a full refresh does not sort by it, and
    /// an [order for the queries](tables/row-order.md) may replace it
    sort_is_inferred: bool = false, "`user`";
    SORT_COLUMNS_ORIGIN, Storage, Allowed, Words(&[("user", false), ("inferred", true)]);

    /// compaction clusters rows by up to 16 columns, as with `CLUSTER BY`; excludes `sort_columns`
    cluster_by: Vec<String> = Vec::new(), "none";
    CLUSTER_BY, Storage, Allowed, Columns;

    /// light encodings that can be filtered without decoding, or smaller files
    compression: Compression = Compression::Btrblocks, "`btrblocks`";
    "cayenne_compression_strategy", Storage, Allowed,
    Words(&[("btrblocks", Compression::Btrblocks), ("zstd", Compression::Zstd)]);

    /// how appended rows are compressed: 0 not at all, 1 to 6 with zstd for text, 7 to 10 fully
    delta_encoding: Option<u64> = None, "`auto`: 1 for files up to 512 KiB, else 7";
    DELTA_ENCODING, Storage, Allowed, AtMost(10, AUTO);

    /// size of data files
    target_file_size_mb: Option<u64> = None, "256";
    TARGET_FILE_SIZE, Storage, Allowed, AtLeast(1, AUTO);

    /// a write of up to this size per partition goes to the metastore instead of a file of its own
    tail_max_bytes: u64 = 8192;
    "cayenne_tail_max_bytes", Storage, Allowed, AtMost(262_144, AUTO);

    /// files of one write that are encoded in parallel
    write_concurrency: u64 = 4;
    "cayenne_write_concurrency", Storage, Allowed, AtLeast(0, AUTO);

    /// chunks of each column that a scan reads ahead; 0, `off`, `disabled` and `none` mean one
    scan_concurrency: Option<u64> = None, "`auto`";
    "cayenne_scan_concurrency", Storage, Allowed, AtLeast(0, &["auto", "off", "disabled", "none"]);

    /// small files (under a quarter of the target size) that start compaction; 1 counts as 2. A dataset is *streaming* if it
    /// follows changes, or appends at least every 5 minutes
    compaction_trigger_files: u64 = 8, "8; streaming 4";
    "cayenne_compaction_trigger_files", Storage, Allowed, AtLeast(1, &[]);

    /// uncompacted commits that start compaction; 1 counts as 2
    compaction_trigger_commits: u64 = 8, "8; streaming 4";
    "cayenne_compaction_trigger_protected_snapshots", Storage, Allowed, AtLeast(1, &[]);

    /// age of an uncompacted file that starts compaction; 0 is never
    compaction_trigger_age_ms: u64 = 300000, "300000; streaming 60000";
    "cayenne_compaction_trigger_snapshot_age_ms", Storage, Allowed, AtLeast(0, &[]);

    /// how often a partition without writes is checked for compaction; 0 is never
    compaction_interval_ms: u64 = 30000, "30000; full refresh 0; streaming 10000";
    "cayenne_compaction_background_interval_ms", Storage, Allowed, AtLeast(0, &[]);

    /// files that one pass reads; 1 counts as 2
    compaction_max_files_per_pick: u64 = 32;
    "cayenne_compaction_max_files_per_pick", Storage, Allowed, AtLeast(1, &[]);

    /// passes after one trigger
    compaction_max_levels: u64 = 3;
    "cayenne_compaction_max_levels", Storage, Allowed, AtLeast(1, &[]);

    /// when a delete meets a running compaction of a table with a primary key, `key` carries it over to the new files and `position` restarts the compaction
    deletion_mode: DeletionMode = DeletionMode::Auto, "`auto`";
    DELETION_MODE, Storage, Fixed,
    Words(&[("auto", DeletionMode::Auto), ("key", DeletionMode::Key), ("position", DeletionMode::Position)]);

    /// `none` appends rows without looking for their keys; it cannot be changed back
    detects_conflicts: bool = true, "`auto`";
    PK_CONFLICT_DETECTION | CAYENNE_PK_CONFLICT_DETECTION, Storage, OnlyOff, Words(&[("auto", true), ("none", false)]);

    /// memory for the table's primary key index on each executor
    pk_keyset_cache_mb: Option<u64> = None, "a share of an eighth of `--memory`, by rows and use";
    "cayenne_pk_keyset_cache_mb", Storage, Allowed, AtLeast(0, AUTO);

    /// a column whose type cannot be stored is stored as a string, or left out with or without a warning; with `error`,
    /// one from files is converted (a map to a list of structs, a duration to `BIGINT`) or else refused
    unsupported_type_action: UnsupportedTypeAction = UnsupportedTypeAction::Error, "`error`";
    "unsupported_type_action" | "cayenne_unsupported_type_action", Storage, Fixed,
    Words(&[
        ("error", UnsupportedTypeAction::Error),
        ("string", UnsupportedTypeAction::String),
        ("warn", UnsupportedTypeAction::Warn),
        ("ignore", UnsupportedTypeAction::Ignore),
    ]);

    /// size limit of a dataset with `mode: memory`
    memory_limit_mb: u64 = 1024;
    MEMORY_LIMIT, Storage, Allowed, AtLeast(1, AUTO);

    /// the metastore of each partition
    metastore: Metastore = Metastore::Sqlite, "`sqlite`";
    "cayenne_metastore", Storage, Fixed, Words(&[("sqlite", Metastore::Sqlite)]);

    /// the metastore's page cache
    metastore_cache_mb: Option<u64> = None, "about 2";
    "cayenne_metastore_cache_mb", Storage, Allowed, AtMost(1 << 20, AUTO);

    /// how much of the metastore is memory-mapped
    metastore_mmap_mb: u64 = 0;
    "cayenne_metastore_mmap_mb", Storage, Allowed, AtMost(1 << 20, AUTO);

    /// how long the metastore waits for a lock
    metastore_busy_timeout_ms: u64 = 30000;
    "cayenne_metastore_busy_timeout_ms", Storage, Allowed, AtMost(3_600_000, AUTO);

    /// WAL pages that start a checkpoint; 0 leaves checkpoints to garbage collection
    metastore_checkpoint_pages: u64 = 1000;
    "cayenne_metastore_wal_autocheckpoint_pages", Storage, Allowed, AtMost(1 << 20, AUTO);

    /// garbage collection truncates a longer WAL
    metastore_truncate_mb: u64 = 160, "1/32 of the partition, from 256 KiB to 160";
    "cayenne_metastore_wal_truncate_threshold_mb", Storage, Allowed, AtMost(1 << 20, AUTO);

    /// when the metastore's free pages are given back: never, during garbage collection, or with each commit
    metastore_auto_vacuum: AutoVacuum = AutoVacuum::Incremental, "`incremental`";
    AUTO_VACUUM, Storage, Allowed,
    Words(&[("none", AutoVacuum::None), ("incremental", AutoVacuum::Incremental), ("full", AutoVacuum::Full)]);

    /// pages that one garbage collection gives back; 0 is none
    metastore_vacuum_pages: u64 = 256;
    VACUUM_PAGES, Storage, Allowed, AtMost(1 << 20, AUTO);

    /// old data files move to this [cold tier](cold-tier.md); it can be added to a table later
    cold_location: Option<String> = None, "none";
    COLD_LOCATION, Storage, Fixed, Custom("`s3://bucket/prefix`", cold::parse_location);

    /// the oldest files go cold when the table has this many bytes on an executor; 0 is no limit
    warm_max_bytes: u64 = 0, "16 times the size of cold files, if neither limit is set";
    "cayenne_datalake_warm_max_bytes", Storage, Allowed, AtLeast(0, &[]);

    /// the same for the number of files
    warm_max_files: u64 = 0;
    "cayenne_datalake_warm_max_files", Storage, Allowed, AtLeast(0, &[]);

    /// small files that go cold together are merged up to this size, and much larger ones are split
    cold_file_size_mb: Option<u64> = None, "512";
    "cayenne_datalake_target_file_size_mb", Storage, Allowed, AtLeast(1, AUTO);

    /// how often the two limits are checked
    cold_check_interval_ms: u64 = 60000;
    "cayenne_datalake_tiering_check_interval_ms", Storage, Allowed, AtLeast(1, &[]);

    /// how often unused cold files are looked for; they are deleted when they are found twice in a row
    cold_gc_interval_ms: u64 = 300000;
    "cayenne_datalake_gc_interval_ms", Storage, Allowed, AtLeast(1, &[]);

    /// credentials for the cold tier: those of the environment or the machine, or a key
    cold_by_key: Option<bool> = None, "`key` if one is set, else `iam_role`";
    "cayenne_datalake_s3_auth", Storage, Allowed, BY_KEY;

    /// the access key ID
    cold_key: Option<String> = None, "none";
    "cayenne_datalake_s3_key", Storage, Allowed, KEY_ID;

    /// the secret access key
    cold_secret: Option<String> = None, "none";
    "cayenne_datalake_s3_secret", Storage, Allowed, SECRET;

    /// the token of temporary credentials
    cold_session_token: Option<String> = None, "none";
    "cayenne_datalake_s3_session_token", Storage, Allowed, SECRET;

    /// the region of the bucket
    cold_region: Option<String> = None, "`AWS_REGION`, else `us-east-1`";
    "cayenne_datalake_s3_region", Storage, Allowed, REGION;

    /// the URL of an S3-compatible server
    cold_endpoint: Option<String> = None, "AWS";
    "cayenne_datalake_s3_endpoint", Storage, Allowed, ENDPOINT;

    /// allow plain HTTP; an `http://` endpoint implies it
    cold_allow_http: bool = false, "`false`";
    "cayenne_datalake_s3_allow_http", Storage, Allowed, BOOLEAN;

    /// the time limit of one request
    cold_timeout: Duration = Duration::from_secs(120), "`2m`";
    "cayenne_datalake_s3_client_timeout", Storage, Allowed, TIMEOUT;

    /// leave the body of an upload out of its signature
    cold_unsigned_payload: bool = true, "`true`";
    "cayenne_datalake_s3_unsigned_payload", Storage, Allowed, BOOLEAN;

    /// all data files move to this [S3 Express bucket](cold-tier.md#s3-express-one-zone); it can be added later
    express_path: Option<String> = None, "none";
    EXPRESS_PATH, Storage, Fixed, Custom("`s3://name--zone--x-s3/prefix`", cold::parse_express_path);

    /// credentials for S3 Express: those of the environment or the machine, or a key
    express_by_key: Option<bool> = None, "`key` if one is set, else `iam_role`";
    "cayenne_s3_auth", Storage, Allowed, BY_KEY;

    /// the access key ID
    express_key: Option<String> = None, "none";
    "cayenne_s3_key", Storage, Allowed, KEY_ID;

    /// the secret access key
    express_secret: Option<String> = None, "none";
    "cayenne_s3_secret", Storage, Allowed, SECRET;

    /// the token of temporary credentials
    express_session_token: Option<String> = None, "none";
    "cayenne_s3_session_token", Storage, Allowed, SECRET;

    /// the region of the bucket
    express_region: Option<String> = None, "that of the zone";
    "cayenne_s3_region", Storage, Allowed, REGION;

    /// the URL of an S3-compatible server
    express_endpoint: Option<String> = None, "AWS";
    "cayenne_s3_endpoint", Storage, Allowed, ENDPOINT;

    /// allow plain HTTP; an `http://` endpoint implies it
    express_allow_http: bool = false, "`false`";
    "cayenne_s3_allow_http", Storage, Allowed, BOOLEAN;

    /// the time limit of one request
    express_timeout: Duration = Duration::from_secs(120), "`2m`";
    "cayenne_s3_client_timeout", Storage, Allowed, TIMEOUT;

    /// leave the body of an upload out of its signature
    express_unsigned_payload: bool = true, "`true`";
    "cayenne_s3_unsigned_payload", Storage, Allowed, BOOLEAN;

    /// where snapshots and journals go
    snapshots_location: Option<String> = None, "the cluster's";
    SNAPSHOTS_LOCATION, Snapshots, Allowed, Custom("a [URL](snapshots.md#locations)", parse_string);

    /// [store parameters](configuration.md#object-stores) for `snapshots_location`
    snapshots_params: Option<BTreeMap<String, String>> = None, "none";
    SNAPSHOTS_PARAMS, Snapshots, Allowed, Custom("a JSON object of strings; in a dataset, a map", snapshots::parse_params);

    /// whether snapshots are [created automatically and used for recovery](snapshots.md#automatic-snapshots)
    snapshots: Option<SnapshotMode> = None, "on request only";
    MODE, Snapshots, Allowed,
    Choice(&[
        ("enabled", SnapshotMode::Enabled),
        ("bootstrap_only", SnapshotMode::BootstrapOnly),
        ("create_only", SnapshotMode::CreateOnly),
        ("disabled", SnapshotMode::Disabled),
    ]);

    /// each refresh (datasets only), a period, or a number of commits (for datasets, with `refresh_mode: changes`)
    snapshots_trigger: Option<TriggerKind> = None, "`time_interval`; datasets `refresh_complete`";
    TRIGGER, Snapshots, Allowed,
    Choice(&[
        ("refresh_complete", TriggerKind::RefreshComplete),
        ("time_interval", TriggerKind::TimeInterval),
        ("stream_batches", TriggerKind::StreamBatches),
    ]);

    /// the trigger's threshold
    snapshots_threshold: Option<String> = None, "`10m` for `time_interval`";
    THRESHOLD, Snapshots, Allowed, Custom("a duration of at least `1s`, or a number of commits", parse_string);

    /// `always` also snapshots an unchanged table, after each period or refresh
    snapshots_always: bool = false, "`on_change`";
    CREATION, Snapshots, Allowed, Choice(&[("on_change", false), ("always", true)]);

    /// compact before each snapshot
    snapshots_compaction: bool = false, "`disabled`";
    COMPACTION, Snapshots, Allowed, Choice(&[("enabled", true), ("disabled", false)]);

    /// how long snapshots are kept
    snapshots_retention: Duration = DEFAULT_RETENTION, "`28d`";
    RETENTION, Snapshots, Allowed, Custom("a duration", snapshots::parse_retention);

    /// snapshots that are kept at any age
    snapshots_min_keep: usize = 2;
    MIN_KEEP, Snapshots, Allowed, Custom("at least 1", snapshots::parse_min_keep);

    /// no automatic snapshot or reload if it would have lost more than this share of the rows
    snapshots_max_shrink: Option<u8> = None, "`100%`; datasets `50%`";
    MAX_SHRINK, Snapshots, Allowed, Custom("`0%` to `100%`", snapshots::parse_per_cent);

    /// what [recovery](snapshots.md#losing-an-executor) does if the newest snapshot cannot be loaded
    snapshots_on_failure: OnFailure = OnFailure::Fallback, "`fallback`";
    ON_FAILURE, Snapshots, Allowed,
    Choice(&[("retry", OnFailure::Retry), ("fallback", OnFailure::Fallback), ("warn", OnFailure::Warn)]);
}

impl TableOptions {
    /// Reads stored options. This never fails, so that a table opens whichever release stored it: unknown names are
    /// skipped, and unreadable values are listed in `invalid`. User input goes through [`check_table_option`] first.
    #[must_use]
    pub fn parse(params: &BTreeMap<String, String>) -> Self {
        let mut options = Self::default();
        // In reverse, so that a `cayenne_` alias overrides the short name.
        for (name, value) in params.iter().rev() {
            if let Err(problem) = options.set(name, value) {
                options.invalid.push(InvalidOption { name: name.clone(), value: value.clone(), problem });
            }
        }
        options
    }

    /// Fails if the value stored under this name could not be read.
    pub(crate) fn check_valid(&self, name: &'static str) -> Result<(), (&'static str, String)> {
        match self.invalid.iter().find(|invalid| invalid.name == name) {
            Some(invalid) => Err((name, invalid.problem.clone())),
            None => Ok(()),
        }
    }
}

/// A stored value that could not be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidOption {
    /// The option, as it is spelled in the map.
    pub name: String,
    /// Its value.
    pub value: String,
    /// What is wrong, and what to write.
    pub problem: String,
}

/// The declaration of one option.
pub struct OptionSpec {
    /// Its name, then its alias if it has one.
    pub names: &'static [&'static str],
    /// What it is about.
    pub group: Group,
    /// Whether it may change after the table is created.
    pub alter: Alter,
    values: &'static dyn Values,
    default: &'static str,
    description: &'static str,
}

impl OptionSpec {
    /// Every option, in the order of the reference page.
    #[must_use]
    pub fn all() -> &'static [Self] {
        OPTIONS
    }

    /// The option with this name or alias.
    #[must_use]
    pub fn find(name: &str) -> Option<&'static Self> {
        OPTIONS.iter().find(|option| option.names.contains(&name))
    }
}

/// What an option is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Group {
    /// The table as a whole. A dataset has a key of its own for each.
    General,
    /// Cayenne. A dataset has these in `acceleration.params`.
    Storage,
    /// Snapshots. A dataset has these as keys of `acceleration`.
    Snapshots,
}

/// Whether `ALTER TABLE`, or a changed dataset, may change an option in place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Alter {
    /// At any time.
    Allowed,
    /// It can be turned off, but not on again.
    OnlyOff,
    /// It is decided when the table is created.
    Fixed,
}

/// How data files are encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// Light encodings that can be filtered without decoding.
    Btrblocks,
    /// Smaller files.
    Zstd,
}

/// What happens when a delete meets a running compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionMode {
    /// Chosen by the kind and size of the table.
    Auto,
    /// The delete is carried over by primary key.
    Key,
    /// The compaction restarts.
    Position,
}

/// The database that holds a partition's metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Metastore {
    /// The only one.
    Sqlite,
}

/// When the metastore gives free pages back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AutoVacuum {
    /// Never.
    None,
    /// During garbage collection.
    Incremental,
    /// With each commit.
    Full,
}

/// What becomes of columns whose type cannot be stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnsupportedTypeAction {
    /// The table is refused.
    Error,
    /// Their values are stored as text.
    String,
    /// They are left out, and the log says so.
    Warn,
    /// They are left out.
    Ignore,
}

impl UnsupportedTypeAction {
    /// What the parameters ask for.
    #[must_use]
    pub fn of(params: &BTreeMap<String, String>) -> Self {
        TableOptions::parse(params).unsupported_type_action
    }
}

/// Whether a table option is about snapshots. These may change at any time, and are no concern of the engine.
#[must_use]
pub fn is_of_snapshots(name: &str) -> bool {
    name.starts_with("snapshots")
}

fn parse_column(text: &str) -> Result<String, String> {
    if text.trim().is_empty() { Err("write the name of a column".to_owned()) } else { Ok(text.to_owned()) }
}

/// For values whose format depends on another option.
fn parse_string(text: &str) -> Result<String, String> {
    Ok(text.trim().to_owned())
}
