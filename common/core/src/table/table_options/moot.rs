//! Parameters of the spec format that have nothing to control in Ancho. A spec may have them, so that it loads unchanged:
//! the value is checked, `ancho apply` says why it has no effect, and it is not stored. SQL refuses them with that reason.
use super::{
    AUTO, cold,
    values::{
        Columns, Custom,
        Number::{AtLeast, AtMost},
        Values, Words,
    },
};

/// A name, its values, and why it has no effect.
type Moot = (&'static str, &'static dyn Values, &'static str);

const NO_MEMORY_TIER: &str = "changes are committed in batches together with their source position, so there is no \
    in-memory tier to checkpoint";
const NO_OPTIMIZER_SWITCHES: &str = "join filters and all optimizer rules are always on, and chosen by cost";
const NO_SORT_MERGE: &str = "anti joins are hash joins that spill to disk when memory is short";
const NO_LAG_TARGETS: &str = "each commit of a change stream takes all changes that have arrived, so lag is already \
    as low as the cluster can keep it";

const FRACTION: Custom<()> = Custom("above 0, up to 1", check_fraction);
const DURATION: Custom<()> = Custom("a duration", check_duration);
const LOCAL_PATH: Custom<()> = Custom("a local path", check_local_path);

/// Of `acceleration.params`.
const OF_DATASET: &[Moot] = &[
    (
        "cayenne_bake_deletion_index_trigger",
        &AtLeast(1, &[]),
        "deletes are stored as row positions, so there is no index of deleted keys to consolidate",
    ),
    ("cayenne_cdc_durability", &Words(&[("memory", ()), ("file", ())]), NO_MEMORY_TIER),
    ("cayenne_cdc_mem_tier_checkpoint_interval_ms", &AtLeast(0, &[]), NO_MEMORY_TIER),
    ("cayenne_cdc_mem_tier_max_age_ms", &AtLeast(0, &[]), NO_MEMORY_TIER),
    (MEMORY_TIER_BYTES, &AtLeast(0, AUTO), NO_MEMORY_TIER),
    ("cayenne_cdc_mem_tier_min_flush_bytes", &AtLeast(0, AUTO), NO_MEMORY_TIER),
    (
        "cayenne_cdc_mem_tier_shards",
        &AtLeast(1, &[]),
        "there is no in-memory tier; changes are applied to the partitions of `partition_by` in parallel",
    ),
    ("cayenne_file_path", &LOCAL_PATH, "each executor keeps its partitions in its own data directory (--data-dir)"),
    (
        "cayenne_force_view_types",
        &Custom("`true`, `false`", check_boolean),
        "each column is decoded directly into its type in the table, which `arrow_typeof` shows",
    ),
    ("cayenne_metadata_dir", &LOCAL_PATH, "each partition has its own metastore, next to its data files"),
    (
        "cayenne_s3_zone_ids",
        &Custom("zone IDs", cold::check_zones),
        "buckets are not created automatically; create a directory bucket and name it in `cayenne_file_path`",
    ),
    (
        "cayenne_shard_key_columns",
        &Columns,
        "`partition_by` decides where a row is stored, and `sort_columns` gives files disjoint ranges",
    ),
    ("cayenne_upload_concurrency", &AtLeast(1, AUTO), "files are written to local disk, and uploaded one at a time"),
];

/// Of `runtime.params`.
const OF_RUNTIME: &[Moot] = &[
    (
        "cayenne_compaction_memory_fraction",
        &FRACTION,
        "memory is set per executor; start executors with --compaction-memory-fraction",
    ),
    ("cayenne_filter_propagation", &Words(&[("enabled", ()), ("disabled", ())]), NO_OPTIMIZER_SWITCHES),
    (
        "cayenne_footer_cache_mb",
        &AtMost(1 << 30, AUTO),
        "memory is set per executor; start executors with --footer-cache",
    ),
    ("cayenne_optimizer_rules", &Custom("rule names", check_rules), NO_OPTIMIZER_SWITCHES),
    (
        "cayenne_segment_cache_mb",
        &AtMost(1 << 30, AUTO),
        "memory is set per executor; start executors with --segment-cache",
    ),
    ("cayenne_sort_merge_memory_pool_fraction", &FRACTION, NO_SORT_MERGE),
    ("cayenne_sort_merge_min_rows", &AtLeast(0, &[]), NO_SORT_MERGE),
    ("target_freshness", &DURATION, NO_LAG_TARGETS),
    ("target_replication_lag", &DURATION, NO_LAG_TARGETS),
];

/// With `mode: memory` it does have an effect: it is the size limit of the table.
pub(crate) const MEMORY_TIER_BYTES: &str = "cayenne_cdc_mem_tier_max_bytes";

/// The notice for a moot parameter of either scope, or what is wrong with its value. `None` for any other name.
pub(crate) fn notice(name: &str, value: &str) -> Option<Result<String, String>> {
    if name == cold::EXPRESS_PATH && value.trim().starts_with("s3://") {
        return None;
    }
    let (_, values, reason) = OF_DATASET.iter().chain(OF_RUNTIME).find(|(known, ..)| *known == name)?;
    Some(values.check(value.trim()).map(|()| format!("it has no effect: {reason}")))
}

/// Those of both scopes.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    OF_DATASET.iter().chain(OF_RUNTIME).map(|(name, ..)| *name)
}

fn check_boolean(text: &str) -> Result<(), String> {
    // The format takes any other word than `false` for true.
    let words = ["true", "false", "1", "0", "yes", "no", "on", "off", "enabled", "disabled"];
    let valid = words.iter().any(|word| word.eq_ignore_ascii_case(text));
    if valid { Ok(()) } else { Err(format!("`{text}` is not possible here: write `true` or `false`")) }
}

fn check_fraction(text: &str) -> Result<(), String> {
    let valid = text.parse::<f64>().is_ok_and(|share| share > 0.0 && share <= 1.0);
    if valid { Ok(()) } else { Err(format!("`{text}` is not possible here: write a number above 0 and up to 1")) }
}

pub(crate) fn check_duration(text: &str) -> Result<(), String> {
    crate::runtime::duration::parse_long(text)
        .map(drop)
        .ok_or_else(|| format!("`{text}` is not a duration: write for example 5s"))
}

pub(crate) fn check_local_path(text: &str) -> Result<(), String> {
    let is_remote = text.split_once("://").is_some_and(|(scheme, _)| scheme != "file");
    if text.is_empty() || is_remote { Err("write a local path, or remove it".to_owned()) } else { Ok(()) }
}

fn check_rules(text: &str) -> Result<(), String> {
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
    if text.split(',').map(str::trim).all(is_name) {
        return Ok(());
    }
    Err("write `auto`, `all`, `none`, `disabled`, or rule names separated by commas".to_owned())
}
