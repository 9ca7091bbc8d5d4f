//! The keys about refreshes, remote sources and other engines: what is stored, refused or warned of.
use std::time::Duration;

use arrow::datatypes::{DataType, Field, Schema};

use super::*;
use crate::table::source::{Format, SourceSpec, remote::RemoteKind};

const FILE: &str = "file:///d/t.parquet";

fn yaml(from: &str, dataset: &str, acceleration: &str) -> String {
    let broker = if from.starts_with("debezium:") { "params: {kafka_bootstrap_servers: '127.0.0.1:1'}, " } else { "" };
    format!("datasets: [{{name: t, from: '{from}', {broker}acceleration: {{{acceleration}}}, {dataset}}}]")
}

/// The only dataset, and the warnings in one text. Its definition must read back unchanged.
fn read(yaml: &str) -> (DatasetSpec, String) {
    let mut spec = ClusterSpec::parse(yaml).unwrap_or_else(|e| panic!("{yaml}: {e:?}"));
    let dataset = spec.datasets.remove(0);
    assert_eq!(DatasetSpec::from_definition(&dataset.definition()).unwrap().definition(), dataset.definition());
    (dataset, spec.warnings.join("\n"))
}

fn quiet(dataset: &str, acceleration: &str) -> DatasetSpec {
    let (spec, warnings) = read(&yaml(FILE, dataset, acceleration));
    assert_eq!(warnings, "");
    spec
}

fn refusal(yaml: &str) -> String {
    ClusterSpec::parse(yaml).expect_err(yaml).iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

fn minutes(count: u64) -> Duration {
    Duration::from_secs(60 * count)
}

#[test]
fn schedules_jitter_and_retries_are_read() {
    let options = |keys| quiet("", keys).refresh();
    let plain = options("");
    assert_eq!((plain.schedule, plain.jitter, plain.max_retries), (None, Duration::ZERO, None));
    assert!(plain.accelerated && plain.dedicated_thread_pool && !plain.always_on_startup);
    let timed = options("refresh_check_interval: 1h 40m, refresh_jitter_enabled: true, refresh_on_startup: always");
    assert_eq!((timed.schedule, timed.jitter), (Some(Schedule::Interval(minutes(100))), minutes(10)));
    assert!(timed.always_on_startup);
    let cron = options("refresh_cron: '30 6 * * MON', refresh_jitter_enabled: true, refresh_jitter_max: 2m");
    assert_eq!((cron.schedule, cron.jitter), (Some(Schedule::Cron("30 6 * * MON".into())), minutes(2)));
    let wide = options("refresh_check_interval: 1m, refresh_jitter_enabled: true, refresh_jitter_max: 1h");
    assert_eq!(wide.jitter, minutes(1));
    assert_eq!(options("refresh_retry_enabled: false").max_retries, Some(0));
    assert_eq!(options("refresh_retry_max_attempts: 4").max_retries, Some(4));
}

#[test]
fn filters_and_time_columns_are_read_and_are_no_table_options() {
    let spec = quiet(
        "time_column: at, time_format: ISO8601, time_partition_column: day, time_partition_format: date, \
         ready_state: on_schema_resolved, on_schema_change: block",
        "refresh_sql: 'SELECT k, at FROM t WHERE k > 3', refresh_data_window: 2h, on_zero_results: use_source",
    );
    let options = spec.refresh();
    assert_eq!(
        options.sql,
        Some(RefreshSql { columns: Some(vec!["k".into(), "at".into()]), filter: Some("k > 3".into()) })
    );
    assert_eq!(
        (options.time_format, options.time_partition_format),
        (Some(TimeFormat::Iso8601), Some(TimeFormat::Date))
    );
    assert_eq!((options.time_partition_column.as_deref(), options.data_window), (Some("day"), Some(minutes(120))));
    assert_eq!((options.ready_state, options.use_source_on_zero_results), (ReadyState::OnSchemaResolved, true));
    assert!(spec.table_params().is_empty());
    assert!(DatasetSpec::from_definition(&spec.definition()).unwrap().keeps_columns);
    assert_eq!(
        quiet("time_column: at, time_format: unix_nanos", "").refresh().time_format,
        Some(TimeFormat::UnixNanos)
    );
    assert!(!quiet("", "on_zero_results: return_empty").refresh().use_source_on_zero_results);
    assert!(quiet("on_schema_change: sync_all_columns", "refresh_check_interval: 1m").refresh().sync_columns);
}

#[test]
fn a_definition_of_the_first_release_is_unchanged() {
    let old = quiet(
        "time_column: at, ready_state: on_load, on_schema_change: block",
        "refresh_mode: append, retention_check_enabled: true, retention_period: 1m, retention_check_interval: 2s",
    );
    assert_eq!(
        old.definition(),
        concat!(
            r#"{"name":"t","source":{"from":{"file":"/d/t.parquet"},"format":"parquet"},"time_column":"at","#,
            r#""acceleration":{"partition_by":[],"primary_key":[],"refresh_mode":"append","retention":"#,
            r#"{"period":{"secs":60,"nanos":0},"check_interval":{"secs":2,"nanos":0}},"params":{}}}"#
        )
    );
}

#[test]
fn sync_all_columns_is_stored() {
    let spec = quiet("on_schema_change: sync_all_columns", "");
    assert!(DatasetSpec::from_definition(&spec.definition()).unwrap().refresh().sync_columns);
}

#[test]
fn a_streamed_dataset_has_a_larger_tail_that_is_not_in_its_definition() {
    const TAIL: &str = "cayenne_tail_max_bytes";
    let spec = |keys: &str| read(&yaml("postgres:orders", "", keys)).0;
    let streamed = spec("refresh_mode: changes");
    assert_eq!(streamed.table_params()[TAIL], "65536");
    assert!(!streamed.definition().contains(TAIL));
    assert_eq!(spec("refresh_mode: changes, params: {cayenne_tail_max_bytes: 1024}").table_params()[TAIL], "1024");
    assert!(!spec("refresh_mode: full").table_params().contains_key(TAIL));
}

#[test]
fn only_keys_that_choose_rows_need_a_new_load() {
    let base = quiet("time_column: at", "");
    let alike = |dataset, keys| base.loads_alike(&quiet(&format!("time_column: at, {dataset}"), keys));
    assert!(alike(
        "description: x, ready_state: on_registration",
        "refresh_cron: '0 * * * *', params: {sort_columns: k}"
    ));
    for keys in ["refresh_data_window: 1d", "refresh_sql: SELECT k FROM t", "primary_key: k", "enabled: false"] {
        assert!(!base.loads_alike(&read(&yaml(FILE, "time_column: at", keys)).0), "{keys}");
    }
}

#[test]
fn refresh_sql_is_replaced_checked_and_removed() {
    let spec = quiet("", "primary_key: k");
    let patched = spec.with_refresh_sql("SELECT * FROM t WHERE k < 9").unwrap();
    assert_eq!(patched.refresh().sql.unwrap().filter.as_deref(), Some("k < 9"));
    assert_eq!(patched.with_refresh_sql(" ").unwrap(), spec);
    assert!(spec.with_refresh_sql("SELECT v FROM t").unwrap_err().message.contains("must select `k`"));
    assert!(quiet("", "enabled: false").with_refresh_sql("SELECT * FROM t").is_err());
}

#[test]
fn an_incomplete_retention_policy_is_reported_and_not_checked() {
    let sql = "retention_sql: DELETE FROM t WHERE gone";
    let complete = quiet("", &format!("{sql}, retention_check_enabled: true, retention_check_interval: 3m")).refresh();
    assert_eq!((complete.retention_filter.as_deref(), complete.retention_interval), (Some("gone"), Some(minutes(3))));
    let hidden = quiet("time_column: at", "retention_period: 5m, retention_check_enabled: false").refresh();
    assert_eq!((hidden.retention_period, hidden.retention_interval), (Some(minutes(5)), None));
    for (keys, missing) in [
        ("retention_check_interval: 1m", "`retention_period` or `retention_sql`"),
        ("retention_check_interval: 1m, retention_period: 1d", "the dataset's `time_column`"),
        (sql, "`retention_check_interval`"),
    ] {
        let (spec, warnings) = read(&yaml(FILE, "", &format!("retention_check_enabled: true, {keys}")));
        assert!(warnings.contains(&format!("[retention] dataset t is not checked without {missing}")), "{warnings}");
        assert_eq!((spec.refresh().retention_interval, spec.acceleration.retention), (None, None));
    }
}

#[test]
fn remote_sources_have_their_modes() {
    for (from, kind, default, refused) in [
        ("postgres:shop.orders", RemoteKind::Postgres, "full", "caching"),
        ("mysql:orders", RemoteKind::Mysql, "full", "caching"),
        ("debezium:orders", RemoteKind::Debezium, "changes", "full"),
        ("delta_lake:file:///lake/orders", RemoteKind::DeltaLake, "full", "changes"),
        ("http://127.0.0.1:1/orders.csv", RemoteKind::Http, "full", "append"),
    ] {
        let (spec, _) = read(&yaml(from, "", ""));
        assert_eq!((spec.source.remote().unwrap().kind, spec.acceleration.refresh_mode.as_str()), (kind, default));
        assert_eq!(spec.source.from.to_string(), from);
        assert_eq!(spec.is_streamed(), default == "changes");
        let problem = refusal(&yaml(from, "", &format!("refresh_mode: {refused}")));
        assert!(problem.contains(&format!("does not support `{refused}`")), "{problem}");
        assert!(
            SourceSpec::of(from, []).is_err() && SnapshotLocation::parse(from, &BTreeMap::new()).is_err(),
            "{from}"
        );
    }
    assert!(read(&yaml("postgres:orders", "", "refresh_mode: changes")).0.is_streamed());
    let (cache, _) = read(&yaml("http://127.0.0.1:1/a.csv", "", "refresh_mode: caching, params: {caching_ttl: 2m}"));
    let caching = Caching { ttl: minutes(2), stale_while_revalidate: Duration::ZERO, stale_if_error: false };
    assert_eq!(cache.refresh().caching, Some(caching));
    let (direct, _) = read("datasets: [{name: t, from: 'postgres:orders'}]");
    assert!(!direct.refresh().accelerated && direct.table_params().is_empty());
}

#[test]
fn a_file_at_a_url_takes_a_list_for_null_but_no_bare_null() {
    let with = |null: &str| yaml("http://127.0.0.1:1/a.csv", &format!("params: {{csv_null: {null}}}"), "");
    let options = read(&with("['-', '..']")).0.source.read_options().unwrap();
    assert_eq!(options.csv.null.as_deref(), Some("-"));
    assert_eq!(options.more_nulls, [".."]);
    let problem = refusal(&with("NULL"));
    assert!(problem.contains("csv_null: a single value is needed"), "{problem}");
}

#[test]
fn wrong_values_and_combinations_name_their_key() {
    for (from, acceleration, cause) in [
        ("snowflake:orders", "", "from: the connector `snowflake` is not supported"),
        ("postgres://me:hunter2@db/orders", "", "from: name the table"),
        ("https://me:hunter2@127.0.0.1/a.csv", "", "from: a password"),
        ("debezium:orders", "enabled: false", "cannot be queried directly"),
        ("debezium:orders", "refresh_sql: SELECT * FROM t WHERE k = 1", "refresh_sql: with `refresh_mode: changes`"),
        ("debezium:orders", "snapshots: enabled, snapshots_trigger: refresh_complete", "snapshots_trigger: "),
        (FILE, "engine: abacus", "engine: `abacus`"),
        (FILE, "refresh_cron: '0 * * * *', refresh_check_interval: 1m", "refresh_cron: it cannot be combined"),
        (FILE, "refresh_cron: noon", "not a cron expression"),
        (FILE, "refresh_check_interval: 0s", "refresh_check_interval: `0s` is not a duration"),
        (FILE, "refresh_retry_max_attempts: -1", "not a number of attempts"),
        (FILE, "refresh_data_window: 1d", "`time_column`"),
        (FILE, "retention_sql: DELETE FROM t WHERE k IN (SELECT 1)", "retention_sql: subqueries"),
        (FILE, "params: {dataset.enabled: false}", "unknown parameter"),
    ] {
        let problem = refusal(&yaml(from, "", acceleration));
        assert!(problem.contains(cause) && !problem.contains("hunter2"), "{acceleration}: {problem}");
    }
}

#[test]
fn keys_without_effect_get_a_warning() {
    for (from, acceleration, key) in [
        (FILE, "engine: sqlite", "engine"),
        (FILE, "engine: sqlite, params: {sqlite_file: t.db}", "params.sqlite_file"),
        (FILE, "primary_key: k, on_conflict: {k: drop}", "on_conflict"),
        (FILE, "enabled: false, primary_key: k", "enabled"),
        (FILE, "refresh_jitter_max: 1s", "refresh_jitter_max"),
        (FILE, "params: {caching_ttl: 1s}", "params.caching_ttl"),
        (FILE, "snapshots_trigger: time_interval", "snapshots_trigger"),
        (FILE, "snapshots_min_keep: 1", "snapshots_min_keep"),
        (FILE, "snapshots_reset_expiry_on_load: enabled", "snapshots_reset_expiry_on_load"),
        (FILE, "primary_key: k, write_mode: acceleration, params: {pk_conflict_detection: none}", "write_mode"),
        ("debezium:orders", "refresh_check_interval: 1m", "refresh_check_interval"),
        ("http://127.0.0.1:1/a.csv", "refresh_mode: caching, on_zero_results: use_source", "on_zero_results"),
        ("http://127.0.0.1:1/a.csv", "refresh_mode: caching, snapshots: enabled", "snapshots"),
        ("http://127.0.0.1:1/a.csv", "refresh_mode: caching, primary_key: k", "primary_key"),
        ("http://127.0.0.1:1/a.csv", "refresh_mode: caching, indexes: {k: enabled}", "indexes"),
    ] {
        let (_, warnings) = read(&yaml(from, "", acceleration));
        assert!(warnings.contains(&format!("datasets[0].acceleration.{key}: ")), "{acceleration}: {warnings}");
    }
    let (_, warnings) = read(&yaml("postgres:orders", "params: {connection_pool_min_idle: 1}", ""));
    assert!(warnings.starts_with("datasets[0].params.connection_pool_min_idle: "), "{warnings}");
    let (other, _) = read(&yaml(FILE, "", "engine: arrow, mode: memory, params: {hash_index: enabled}"));
    assert_eq!(other, quiet("", ""));
}

#[test]
fn the_runtime_section_sets_defaults_and_warns_of_the_rest() {
    let with = |own| {
        let runtime = "{ready_state: on_registration, query: {memory_limit: 4GiB}, params: {dedicated_thread_pool: disabled, colour: red}}";
        read(&format!("version: v2\nruntime: {runtime}\n{}", yaml(FILE, own, "")))
    };
    let (spec, warnings) = with("");
    assert_eq!((spec.refresh().ready_state, spec.refresh().dedicated_thread_pool), (ReadyState::OnRegistration, false));
    assert!(
        warnings.contains("runtime.query.memory_limit: ") && warnings.contains("runtime.params.colour: "),
        "{warnings}"
    );
    assert_eq!(with("ready_state: on_load").0.refresh().ready_state, ReadyState::OnLoad);
    assert!(refusal("runtime: {stat: {}}\ndatasets: []").contains("did you mean `state`?"));
}

#[test]
fn authentication_and_tls_are_refused() {
    let problems = refusal("runtime: {auth: {api_key: {keys: [hunter2]}}, tls: {enabled: true}}\ndatasets: []");
    assert!(problems.starts_with("runtime.auth: a spec cannot turn on authentication"), "{problems}");
    assert!(problems.contains("--admin-password-file") && problems.contains("--tls-dir"), "{problems}");
    assert!(problems.contains("\nruntime.tls: a spec cannot") && !problems.contains("hunter2"), "{problems}");
}

#[test]
fn change_streams_are_snapshotted_by_time_or_by_batches() {
    let trigger = |keys: &str| {
        let (spec, _) = read(&yaml("debezium:orders", "", &format!("snapshots: enabled, {keys}")));
        spec.table_params()["snapshots_trigger"].clone()
    };
    assert_eq!(trigger(""), "time_interval");
    assert_eq!(trigger("snapshots_trigger: stream_batches, snapshots_trigger_threshold: 40"), "stream_batches");
}

#[test]
fn readers_get_the_queue_of_their_location() {
    let queue = "http://127.0.0.1:1/7/events";
    let state = format!("runtime: {{state: {{location: 's3://b/x', params: {{s3_queue_url: '{queue}'}}}}}}\n");
    let reader = "refresh_mode: snapshot, snapshots: enabled";
    let own = format!("{reader}, snapshots_location: 's3://b/y'");
    let direct =
        |from, queue: &str| yaml(from, &format!("params: {{file_format: snapshot, s3_queue_url: '{queue}'}}"), "");
    for yaml in [
        format!("{state}{}", yaml("postgres:t", "", reader)),
        yaml("postgres:t", "", &format!("{own}, snapshots_params: {{s3_queue_url: '{queue}'}}")),
        direct("s3://b/x/", queue),
    ] {
        let (spec, warnings) = read(&yaml);
        assert_eq!((spec.refresh().s3_queue_url.as_deref(), warnings.as_str()), (Some(queue), ""), "{yaml}");
    }
    let (elsewhere, warnings) = read(&format!("{state}{}", yaml("postgres:t", "", &own)));
    assert!(elsewhere.refresh().s3_queue_url.is_none() && warnings.contains("s3_queue_url"), "{warnings}");
    assert!(refusal(&direct("s3://b/x/", "events")).contains("SQS queue"));
    assert!(refusal(&direct("file:///x/", queue)).contains("s3:// locations"));
}

#[test]
fn the_parameters_of_the_older_section_replace_those_of_the_state() {
    let location = |yaml: &str| ClusterSpec::parse(yaml).unwrap().snapshots.unwrap();
    assert_eq!(
        location(
            "runtime: {state: {location: 's3://b/x', params: {s3_region: a}}}\nsnapshots: {params: {s3_region: b}}"
        ),
        location("runtime: {state: {location: 's3://b/x', params: {s3_region: b}}}")
    );
}

#[test]
fn the_time_of_a_file_is_no_table_option() {
    let spec = quiet("time_column: last_modified", "primary_key: k, refresh_mode: append");
    let has_option = |column: &str| {
        spec.table_params_for(&Schema::new(vec![Field::new(column, DataType::Date32, true)]))
            .contains_key("time_column")
    };
    assert!(has_option("last_modified") && !has_option("k"));
}

#[test]
fn a_postgres_key_without_effect_gets_a_warning() {
    let text =
        "datasets: [{name: t, from: 'postgres:t', params: {pg_replication_slot: s}, acceleration: {enabled: true}}]";
    let warnings = ClusterSpec::parse(text).unwrap().warnings;
    assert!(warnings.iter().any(|warning| warning.contains("pg_replication_slot: it has no effect")), "{warnings:?}");
}

#[test]
fn pool_and_consumer_keys_get_a_warning() {
    let broker = "kafka_bootstrap_servers: '127.0.0.1:1', ";
    for (from, required, key) in [
        ("postgres:t", "", "pg_connection_pool_min_idle"),
        ("mysql:t", "", "mysql_pool_min"),
        ("mysql:t", "", "mysql_pool_max"),
        ("debezium:t", broker, "kafka_consumer_group_id"),
        ("debezium:t", broker, "batch_max_size"),
        ("debezium:t", broker, "batch_max_duration"),
    ] {
        let params = format!("params: {{{required}{key}: '1'}}");
        let (_, warnings) = read(&format!("datasets: [{{name: t, from: '{from}', {params}, acceleration: {{}}}}]"));
        assert!(warnings.contains(&format!("params.{key}: it has no effect")), "{warnings}");
    }
}

#[test]
fn an_http_source_is_a_file_or_an_api() {
    let format = |path: &str, params: &str| {
        let yaml = format!("datasets: [{{name: t, from: 'http://127.0.0.1:1{path}', params: {{{params}}}}}]");
        ClusterSpec::parse(&yaml).map(|spec| spec.datasets[0].source.read_options().map(|options| options.format))
    };
    for (path, params, expected) in [
        ("/a.csv.gz?v=1", "csv_delimiter: ';', client_timeout: 5s", Some(Format::Csv)),
        ("/a.json", "file_format: auto", Some(Format::Jsonl)),
        ("/export", "file_format: parquet", Some(Format::Parquet)),
        ("/v1", "file_format: json", None),
        ("/v1", "", None),
        ("/a.json", "request_query_filters: enabled", None),
    ] {
        assert_eq!(format(path, params), Ok(expected), "{path} {params}");
    }
    for params in ["file_format: snapshot", "csv_delimiters: x", "file_format: csv, allowed_request_paths: /a"] {
        assert!(format("/a.csv", params).is_err(), "{params}");
    }
}
