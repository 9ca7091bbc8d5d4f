//! Every engine setting of the format has its effect or gets a notice, and a bad value is refused with the path of its key.
use super::*;
use crate::table::table_options;

/// Name, a good value and a bad one.
type Case = (&'static str, &'static str, &'static str);

const WITH_EFFECT: &[Case] = &[
    ("cayenne_cluster_by", "k", "k,,v"),
    ("cayenne_compaction_background_interval_ms", "0", "-1"),
    ("cayenne_compaction_max_files_per_pick", "8", "0"),
    ("cayenne_compaction_max_levels", "2", "0"),
    ("cayenne_compaction_trigger_files", "1", "few"),
    ("cayenne_compaction_trigger_protected_snapshots", "1", "0"),
    ("cayenne_compaction_trigger_snapshot_age_ms", "0", "1m"),
    ("cayenne_compression_strategy", "zstd", "gzip"),
    ("cayenne_deletion_mode", "key", "row"),
    ("cayenne_delta_encoding", "7", "11"),
    ("cayenne_metastore", "sqlite", "turso"),
    ("cayenne_pk_conflict_detection", "none", "off"),
    ("cayenne_pk_keyset_cache_mb", "0", "-1"),
    ("cayenne_scan_concurrency", "off", "many"),
    ("cayenne_sort_columns", "k", ","),
    ("cayenne_target_file_size_mb", "auto", "0"),
    ("cayenne_unsupported_type_action", "string", "drop"),
    ("cayenne_write_concurrency", "0", "all"),
];

const OF_METASTORE: &[Case] = &[
    ("cayenne_metastore_auto_vacuum", "full", "always"),
    ("cayenne_metastore_busy_timeout_ms", "100", "1s"),
    ("cayenne_metastore_cache_mb", "256", "-1"),
    ("cayenne_metastore_incremental_vacuum_pages", "0", "all"),
    ("cayenne_metastore_mmap_mb", "1024", "1g"),
    ("cayenne_metastore_wal_autocheckpoint_pages", "0", "off"),
    ("cayenne_metastore_wal_truncate_threshold_mb", "160", "1.5"),
];

const MOOT: &[Case] = &[
    ("cayenne_bake_deletion_index_trigger", "50000", "0"),
    ("cayenne_cdc_durability", "memory", "disk"),
    ("cayenne_cdc_mem_tier_checkpoint_interval_ms", "0", "1s"),
    ("cayenne_cdc_mem_tier_max_age_ms", "10000", "-1"),
    ("cayenne_cdc_mem_tier_max_bytes", "268435456", "256MB"),
    ("cayenne_cdc_mem_tier_min_flush_bytes", "0", "some"),
    ("cayenne_cdc_mem_tier_shards", "4", "0"),
    ("cayenne_compaction_memory_fraction", "0.2", "1.5"),
    ("cayenne_file_path", "/nvme/data", "gs://bucket/data"),
    ("cayenne_filter_propagation", "enabled", "on"),
    ("cayenne_footer_cache_mb", "64", "big"),
    ("cayenne_force_view_types", "On", "maybe"),
    ("cayenne_metadata_dir", "file:///nvme/meta", "s3://bucket/meta"),
    ("cayenne_optimizer_rules", "one_rule, another", "a,,b"),
    ("cayenne_segment_cache_mb", "0", "-1"),
    ("cayenne_shard_key_columns", "k, v", "k,"),
    ("cayenne_sort_merge_memory_pool_fraction", "0.5", "NaN"),
    ("cayenne_sort_merge_min_rows", "1000", "1e3"),
    ("cayenne_upload_concurrency", "auto", "0"),
    ("target_freshness", "5s", "soon"),
    ("target_replication_lag", "1m 30s", "-1s"),
];

fn yaml(runtime: &str, dataset: &str, acceleration: &str) -> String {
    let dataset = format!("{{name: t, from: 'file:///t.csv', acceleration: {{{acceleration}}}, {dataset}}}");
    format!("{{runtime: {{{runtime}}}, datasets: [{dataset}]}}")
}

/// A parameter in each of its scopes: the spec, and the path of the key.
fn in_both_scopes(name: &str, value: &str) -> [(String, String); 2] {
    let params = format!("params: {{{name}: '{value}'}}");
    [
        (yaml("", "", &params), format!("datasets[0].acceleration.params.{name}")),
        (yaml(&params, "", ""), format!("runtime.params.{name}")),
    ]
}

fn read(yaml: &str) -> (DatasetSpec, Vec<String>) {
    let mut spec = ClusterSpec::parse(yaml).unwrap_or_else(|e| panic!("{yaml}: {e:?}"));
    (spec.datasets.remove(0), spec.warnings)
}

fn refused_at(yaml: &str, path: &str) {
    let problems = ClusterSpec::parse(yaml).expect_err(yaml);
    assert!(problems.iter().any(|problem| problem.path == path), "{yaml}: {problems:?}");
}

/// The spec is as without the key, and has one notice: at this path, and starting with these words.
fn check_notice(with_key: &str, path: &str, start: &str) {
    let (spec, warnings) = read(with_key);
    assert_eq!(spec, read(&yaml("", "", "")).0, "{with_key}");
    let reason = warnings.first().and_then(|notice| notice.strip_prefix(&format!("{path}: {start}")));
    assert!(warnings.len() == 1 && reason.is_some_and(|reason| reason.len() > 20), "{with_key}: {warnings:?}");
}

#[test]
fn a_moot_parameter_gets_a_notice_with_its_reason() {
    for (name, good, _) in MOOT {
        for (yaml, path) in in_both_scopes(name, good) {
            check_notice(&yaml, &path, "it has no effect: ");
        }
        assert!(table_options::check_table_option(name, good).unwrap_err().contains("it has no effect: "), "{name}");
    }
}

#[test]
fn a_bad_value_is_refused_with_its_path() {
    for (name, _, bad) in [WITH_EFFECT, OF_METASTORE, MOOT].concat() {
        for (yaml, path) in in_both_scopes(name, bad) {
            refused_at(&yaml, &path);
        }
    }
}

#[test]
fn a_parameter_of_a_dataset_reaches_its_table_only_from_there() {
    for (name, good, _) in WITH_EFFECT {
        let [(own, _), (misplaced, path)] = in_both_scopes(name, good);
        let (spec, warnings) = read(&own);
        assert_eq!((spec.table_params()[*name].as_str(), warnings), (*good, Vec::new()));
        check_notice(&misplaced, &path, "it has no effect here: ");
    }
}

#[test]
fn metastore_parameters_of_the_runtime_are_the_defaults_of_datasets() {
    for (name, good, _) in OF_METASTORE {
        for (yaml, _) in in_both_scopes(name, good) {
            let (spec, warnings) = read(&yaml);
            assert_eq!((spec.table_params()[*name].as_str(), warnings), (*good, Vec::new()));
        }
    }
    let cache = |size: u32| format!("params: {{cayenne_metastore_cache_mb: {size}}}");
    assert_eq!(read(&yaml(&cache(8), "", &cache(4))).0.table_params()["cayenne_metastore_cache_mb"], "4");
}

#[test]
fn settings_of_nodes_get_a_notice() {
    for (path, good, bad) in [
        ("adaptive_tuning", "enabled", "sometimes"),
        ("shutdown_timeout", "30s", "never"),
        ("query.memory_limit", "4GiB", "4 apples"),
        ("query.target_partitions", "8", "0"),
        ("query.temp_directory", "/nvme/tmp", "s3://bucket/tmp"),
        ("cpu.cores", "500m", "-2"),
    ] {
        let with = |value: &str| match path.split_once('.') {
            Some((section, key)) => yaml(&format!("{section}: {{{key}: '{value}'}}"), "", ""),
            None => yaml(&format!("{path}: '{value}'"), "", ""),
        };
        check_notice(&with(good), &format!("runtime.{path}"), "it has no effect: ");
        refused_at(&with(bad), &format!("runtime.{path}"));
    }
    assert!(environment_notices(|_| false).is_empty());
    let notices = environment_notices(|name| name == "SPICE_INSTANCE_ID");
    assert!(notices.len() == 1 && notices[0].contains("SPICE_INSTANCE_ID has no effect: "), "{notices:?}");
}

#[test]
fn the_byte_cap_of_the_memory_tier_bounds_a_dataset_in_memory() {
    let limit = |more: &str| {
        let keys = format!("mode: memory, params: {{cayenne_cdc_mem_tier_max_bytes: 3000000, {more}}}");
        let (spec, warnings) = read(&yaml("", "", &keys));
        (spec.table_params()[table_options::MEMORY_LIMIT].clone(), warnings.len())
    };
    assert_eq!([limit(""), limit("cayenne_memory_limit_mb: 9")], [("3".to_owned(), 0), ("9".to_owned(), 1)]);
}

#[test]
fn the_action_for_unsupported_types_is_also_a_key_of_the_dataset() {
    let with = |action: &str, keys: &str| yaml("", &format!("unsupported_type_action: {action}"), keys);
    assert_eq!(read(&with("warn", "")).0.table_params()["unsupported_type_action"], "warn");
    for yaml in [with("drop", ""), with("warn", "params: {cayenne_unsupported_type_action: string}")] {
        refused_at(&yaml, "datasets[0].unsupported_type_action");
    }
}

#[test]
fn a_dataset_that_appends_often_is_compacted_sooner() {
    let trigger = |keys: &str| {
        let (spec, _) = read(&yaml("", "time_column: at", keys));
        spec.table_params().get("cayenne_compaction_trigger_files").cloned()
    };
    let often = "refresh_mode: append, refresh_check_interval: 5m";
    assert_eq!(trigger(often).as_deref(), Some("4"));
    assert_eq!(trigger(&format!("{often}, params: {{cayenne_compaction_trigger_files: 9}}")).as_deref(), Some("9"));
    for keys in
        ["refresh_mode: append, refresh_check_interval: 6m", "refresh_mode: append", "refresh_check_interval: 1m"]
    {
        assert_eq!(trigger(keys), None, "{keys}");
    }
}

#[test]
fn keys_that_promise_less_than_their_names_say_so() {
    let conflict = ["drop", "upsert", "upsert_dedup", "upsert_dedup_by_row_id"]
        .map(|action| (format!("primary_key: k, on_conflict: {{k: {action}}}"), "the newest by `time_column`"));
    let others =
        [("indexes: {v: unique}", "declare a primary_key"), ("retention_period: 1d", "hidden, but not deleted")];
    for (keys, words) in conflict.into_iter().chain(others.map(|(keys, words)| (keys.to_owned(), words))) {
        let (_, warnings) = read(&yaml("", "time_column: at", &keys));
        assert!(warnings.len() == 1 && warnings[0].contains(words), "{keys}: {warnings:?}");
    }
}

#[test]
fn what_cannot_work_is_refused_at_its_key() {
    let reader = |dataset: &str, keys: &str| {
        let from = "from: 'file:///published/', params: {file_format: snapshot}";
        format!("datasets: [{{name: t, {from}, acceleration: {{{keys}}}, {dataset}}}]")
    };
    let untimed = "primary_key: k, refresh_sql: SELECT k FROM t";
    for (yaml, path) in [
        (yaml("", "time_column: at", untimed), "datasets[0].acceleration.refresh_sql"),
        (yaml("", "", "refresh_mode: append"), "datasets[0].time_column"),
        (yaml("", "", "refresh_mode: hourly"), "datasets[0].acceleration.refresh_mode"),
        (yaml("", "", "snapshots_colour: red"), "datasets[0].acceleration.snapshots_colour"),
        (yaml("", "full_text_search: {enabled: true}", ""), "datasets[0].full_text_search"),
        ("{views: [{name: v}], datasets: []}".to_owned(), "views[0].sql"),
        (reader("", "mode: file_create"), "datasets[0].acceleration.mode"),
        (reader("embeddings: [{column: v}]", ""), "datasets[0].embeddings"),
    ] {
        refused_at(&yaml, path);
    }
    for (key, value) in
        [("refresh_sql", "SELECT * FROM t"), ("retention_period", "1d"), ("on_zero_results", "use_source")]
    {
        let (_, warnings) = read(&reader("", &format!("{key}: {value}")));
        assert!(
            warnings.concat().contains(&format!("{key}: it has no effect with `refresh_mode: snapshot`")),
            "{warnings:?}"
        );
    }
}

#[test]
fn the_options_of_a_cold_tier_need_its_location() {
    const LAKE: &str = "cayenne_datalake_location: 's3://lake/cold'";
    let path = |name: &str| format!("datasets[0].acceleration.params.{name}");
    let spec = |params: &str| yaml("", "", &format!("params: {{{params}}}"));
    for (name, value) in [
        ("cayenne_datalake_warm_max_files", "4"),
        ("cayenne_s3_region", "us-west-2"),
        ("cayenne_s3_zone_ids", "usw2-az1"),
    ] {
        check_notice(&spec(&format!("{name}: {value}")), &path(name), "it has no effect: ");
    }
    let (tiered, warnings) = read(&spec(&format!("{LAKE}, cayenne_datalake_s3_unsigned_payload: false")));
    assert!(warnings.is_empty(), "{warnings:?}");
    assert_eq!(tiered.table_params()["cayenne_datalake_s3_unsigned_payload"], "false");

    refused_at(&spec("cayenne_file_path: 's3://lake/data'"), &path("cayenne_file_path"));
    refused_at(&spec(&format!("{LAKE}, cayenne_datalake_gc_interval_ms: 0")), &path("cayenne_datalake_gc_interval_ms"));
    refused_at(&spec(&format!("{LAKE}, cayenne_datalake_s3_auth: key")), &path("cayenne_datalake_s3_auth"));
}

#[test]
fn what_is_not_built_is_refused_at_its_key_with_an_alternative() {
    let dataset = |from: &str, keys: &str| format!("datasets: [{{name: t, from: '{from}', acceleration: {{{keys}}}}}]");
    let from = "datasets[0].from";
    for (yaml, path, alternative) in [
        (dataset("sink", ""), "datasets[0].columns", "the type of each column"),
        (dataset("sink:t", "mode: memory"), "datasets[0].acceleration.mode", "write `file`"),
        (dataset("sink", "enabled: false"), "datasets[0].acceleration", "enabled: true"),
        (dataset("sink", "params: {pk_conflict_detection: none}"), "datasets[0].acceleration.params", "second row"),
        (dataset("cayenne", ""), from, "CREATE TABLE"),
        ("{catalogs: [{from: cayenne, name: c}], datasets: []}".to_owned(), "catalogs[0].from", "CREATE TABLE"),
    ] {
        let problems = ClusterSpec::parse(&yaml).expect_err(&yaml);
        let is_told = problems.iter().any(|problem| problem.path == path && problem.message.contains(alternative));
        assert!(is_told, "{yaml}: {problems:?}");
    }
}
