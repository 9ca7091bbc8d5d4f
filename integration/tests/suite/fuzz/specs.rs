//! The cluster spec, table options, values of flags, and partition expressions and keys.
use std::{collections::BTreeMap, sync::Arc};

use ancho_cli::values;
use ancho_core::{
    duration,
    partition::{PartitionSpec, Partitioner, key},
    spec::{ClusterSpec, settings},
    table_options,
};
use arrow::datatypes::{DataType, Field, Schema, TimeUnit};

use super::runner::{fuzz_bytes, fuzz_text, on_large_stack, within_limits};

const SPECS: &[&str] = &[
    include_str!("../../../../deploy/examples/cluster.yaml"),
    "version: v1
kind: Cluster
runtime:
  state:
    location: s3://lake/state
datasets:
  - from: s3://lake/a/*.csv
    name: a
    params: &csv {file_format: csv, csv_delimiter: ';', s3_key: '${env:KEY}', s3_secret: '${secrets:SECRET}'}
    acceleration: &stored
      enabled: true
      primary_key: (k, d)
      partition_by: [\"bucket(4, k)\", CAST(k AS INT), {month: \"date_trunc('month', d)\"}]
      params: {cayenne_target_file_size_mb: 64, sort_columns: 'k, d'}
  - {from: 's3://lake/b/*.csv', name: b, params: *csv, acceleration: *stored}
",
];

fn problem(yaml: &str) -> String {
    within_limits(|| ClusterSpec::parse(yaml)).unwrap_err()[0].to_string()
}

#[test]
fn cluster_specs() {
    fuzz_text("specs", SPECS, |yaml| ClusterSpec::parse(yaml).inspect_err(|found| assert!(!found.is_empty())).is_ok());
}

#[test]
fn aliases_cannot_multiply_a_spec() {
    let long_string = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a,".repeat(20_000));
    let long_list = format!("a: &a [{}]\nb: !tag [{}]", "1,".repeat(5000), "*a,".repeat(5000));
    for yaml in [long_string, long_list] {
        assert!(problem(&yaml).contains("aliases expand"));
    }
}

#[test]
fn deep_brackets_in_a_spec_are_refused_before_they_are_scanned() {
    assert!(problem(&"[".repeat(1_000_000)).contains("nested too deep"));
}

#[test]
fn a_long_chain_in_a_partition_expression_is_refused() {
    let yaml = |terms| SPECS[0].replace("bucket(16, o_orderkey)", &format!("o_orderkey{}", "+1".repeat(terms)));
    assert!(problem(&yaml(200_000)).contains("the limit is 4096"));
    assert!(problem(&yaml(1000)).contains("nested too deep"));
    ClusterSpec::parse(&yaml(100)).unwrap();
}

#[test]
fn a_mistake_deep_in_a_partition_expression_is_refused_at_once() {
    let yaml = SPECS[0].replace("bucket(16, o_orderkey)", &format!("{}k", "CAST(".repeat(40)));
    assert!(problem(&yaml).contains("limit on backtracking"));
}

#[test]
fn table_options() {
    let seeds = [
        "indexes=a, (b, c)\nsort_columns=a, b\ncayenne_target_file_size_mb=128\ncayenne_metastore_cache_mb=auto",
        "snapshots_location=s3://lake/t/\nsnapshots_params={\"s3_region\": \"eu-west-1\"}\nreplicas=2",
        "snapshots=enabled\nsnapshots_location=file:///data/t\nsnapshots_retention=2d",
    ];
    fuzz_text("options", &seeds, |text| {
        let options = text.lines().filter_map(|line| line.split_once('='));
        let options: BTreeMap<_, _> = options.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let refused = options.iter().filter(|(name, value)| table_options::check_table_option(name, value).is_err());
        let snapshots = settings::snapshot_problem(&options, true);
        refused.count() + settings::contradictions(&options).len() + snapshots.iter().count() == 0
    });
}

#[test]
fn durations_and_sizes() {
    fuzz_text("values", &["250ms", "7d", " 90 m", "1.5h", "4GiB", "0.25", "1=http://127.0.0.1:7001"], |text| {
        let flags = [values::duration(text).is_ok(), values::bytes(text).is_ok(), values::fraction(text).is_ok()];
        [duration::parse(text).is_some(), values::peer(text).is_ok()].into_iter().chain(flags).any(|accepted| accepted)
    });
}

#[test]
fn partition_expressions() {
    let columns = [("k", DataType::Int64), ("s", DataType::Utf8), ("d", DataType::Date32)];
    let schema = Arc::new(Schema::new(columns.map(|(name, data_type)| Field::new(name, data_type, true)).to_vec()));
    let seeds = ["bucket(16, k)\nbucket(2, s)", "year(d)\n\"s\"", "date_trunc('month', d)", "k % 10\nlower(s) || 'x'"];
    let accepts = move |text: &str| {
        // DataFusion takes seconds to plan a chain of a hundred operators.
        let spec = PartitionSpec::new(text.lines().take(10).map(|line| line.chars().take(80).collect()).collect());
        Partitioner::try_new(schema.clone(), &spec).map(|partitioner| partitioner.enumerated_keys()).is_ok()
    };
    on_large_stack(move || fuzz_text("partitions", &seeds, accepts));
}

#[test]
fn partition_keys() {
    let keys = [
        ("-7", DataType::Int8),
        ("18446744073709551615", DataType::UInt64),
        ("true", DataType::Boolean),
        ("00ff", DataType::FixedSizeBinary(2)),
        ("12345", DataType::Decimal32(9, 2)),
        ("12345", DataType::Decimal128(38, 10)),
        ("19000", DataType::Date32),
        ("86400000", DataType::Date64),
        ("3600", DataType::Time32(TimeUnit::Second)),
        ("3600", DataType::Time64(TimeUnit::Nanosecond)),
        ("1700000000", DataType::Timestamp(TimeUnit::Second, Some("+01:00".into()))),
        ("north", DataType::Dictionary(Box::new(DataType::Int8), Box::new(DataType::Utf8))),
    ];
    let seeds: Vec<_> = keys.iter().map(|(text, _)| text.as_bytes().to_vec()).collect();
    fuzz_bytes("keys", &seeds, |position, input| {
        let (text, (seed, data_type)) = (String::from_utf8_lossy(input), &keys[position]);
        let reversed = key::compare(seed, &text, data_type).map(std::cmp::Ordering::reverse);
        assert_eq!(key::compare(&text, seed, data_type), reversed);
        std::hint::black_box(key::readable(Some(&text), data_type));
        key::values(&[Some(&text)], data_type).is_ok()
    });
}
