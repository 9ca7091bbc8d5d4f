//! The settings and keys of the cold tier. No client is built here.
use std::{collections::BTreeMap, time::Duration};

use super::*;
use crate::table::table_options::{
    TableOptions, check_param,
    cold::{EXPRESS_PATH, LOCATION},
};

const LAKE: (&str, &str) = (LOCATION, "s3://lake/cold/");
const EXPRESS: (&str, &str) = (EXPRESS_PATH, "s3://hot--usw2-az1--x-s3/data");

fn params(given: &[(&str, &str)]) -> BTreeMap<String, String> {
    given.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn settings(given: &[(&str, &str)]) -> ColdSettings {
    ColdSettings::of(&TableOptions::parse(&params(given))).unwrap().unwrap()
}

#[test]
fn the_defaults_are_those_of_the_spec_format() {
    assert_eq!(ColdSettings::of(&TableOptions::default()), Ok(None));
    let lake = settings(&[LAKE]);
    assert_eq!((lake.local_bytes, lake.local_files, lake.file_bytes), (Some(8 << 30), None, 512 << 20));
    assert_eq!((lake.check_interval, lake.gc_interval), (Duration::from_secs(60), Duration::from_secs(300)));
    assert_eq!(lake.location.s3.client_timeout.as_deref(), Some("120000ms"));
    assert!(lake.location.unsigned_payload && !lake.location.s3.allow_http && !lake.location.uses_sessions);

    assert_eq!(settings(&[LAKE, ("cayenne_datalake_target_file_size_mb", "2")]).local_bytes, Some(32 << 20));
    let counted = settings(&[LAKE, ("cayenne_datalake_warm_max_files", "5")]);
    assert_eq!((counted.local_bytes, counted.local_files), (None, Some(5)));
}

#[test]
fn an_express_bucket_gives_its_region_and_keeps_nothing_on_disk() {
    let express = settings(&[EXPRESS]);
    assert_eq!((express.local_bytes, express.location.s3.region.as_deref()), (Some(0), Some("us-west-2")));
    assert!(express.location.uses_sessions);
    let stated = settings(&[EXPRESS, ("cayenne_s3_region", "eu-north-1"), ("cayenne_s3_client_timeout", "5m")]);
    assert_eq!(stated.location.s3.region.as_deref(), Some("eu-north-1"));
    assert_eq!(stated.location.s3.client_timeout.as_deref(), Some("300000ms"));
    assert!(!settings(&[EXPRESS, ("cayenne_s3_endpoint", "http://127.0.0.1:9")]).location.uses_sessions);
}

#[test]
fn bad_values_are_refused() {
    for (name, value, problem) in [
        (LOCATION, "file:///cold", "s3://bucket/prefix"),
        (LOCATION, "gs://lake/cold", "s3://bucket/prefix"),
        (LOCATION, "s3://", "s3://bucket/prefix"),
        (LOCATION, EXPRESS.1, "general-purpose"),
        (EXPRESS_PATH, "s3://lake/data", "directory bucket"),
        (EXPRESS_PATH, "s3://hot--oregon--x-s3/", "directory bucket"),
        ("cayenne_s3_zone_ids", "usw2-az1,oregon", "`oregon`"),
        ("cayenne_datalake_target_file_size_mb", "0", "at least 1"),
        ("cayenne_datalake_tiering_check_interval_ms", "0", "at least 1"),
        ("cayenne_datalake_gc_interval_ms", "0", "at least 1"),
        ("cayenne_datalake_warm_max_bytes", "-1", "whole number"),
        ("cayenne_datalake_s3_auth", "public", "`iam_role`"),
        ("cayenne_datalake_s3_region", "a/b", "region"),
        ("cayenne_datalake_s3_endpoint", "lake:9000", "URL"),
        ("cayenne_datalake_s3_endpoint", "http://me:secret@lake", "password"),
        ("cayenne_s3_client_timeout", "soon", "duration"),
    ] {
        let found = check_param(name, value).unwrap_err();
        assert!(found.contains(problem), "{name} = {value}: {found}");
    }
}

#[test]
fn options_are_checked_together() {
    let (key, secret) = (("cayenne_datalake_s3_key", "id"), "cayenne_datalake_s3_secret");
    for (given, name, problem) in [
        (vec![LAKE, ("cayenne_datalake_s3_auth", "key"), key], "cayenne_datalake_s3_auth", "needs both"),
        (vec![EXPRESS, ("cayenne_s3_auth", "key")], "cayenne_s3_auth", "`cayenne_s3_secret`"),
        (vec![LAKE, key], secret, "missing"),
        (vec![LAKE, key, (secret, "written out")], secret, "${env:NAME}"),
        (vec![(LOCATION, "s3://lake/a/../b")], LOCATION, "prefix"),
        (vec![(EXPRESS_PATH, "s3://hot--xyz9-az1--x-s3")], "cayenne_s3_region", "`xyz9-az1`"),
        (vec![("cayenne_datalake_warm_max_files", "3")], "cayenne_datalake_warm_max_files", "is not set"),
        (vec![LAKE, EXPRESS], EXPRESS_PATH, "one object store"),
        (vec![LAKE, ("in_memory", "true")], LOCATION, "mode: memory"),
    ] {
        let found = problems(&params(&given));
        assert!(matches!(&found[..], [(at, why)] if *at == name && why.contains(problem)), "{given:?}: {found:?}");
    }
    assert!(problems(&params(&[LAKE, key, (secret, "${secrets:LAKE}")])).is_empty());
    assert!(problems(&params(&[EXPRESS, ("cayenne_datalake_gc_interval_ms", "1000")])).is_empty());
}

#[test]
fn only_keys_of_cold_files_are_recognised() {
    let folder = folder("c/1", TableId(7));
    assert_eq!(folder, "v1/cold/c%2F1/7");
    let stem = format!("{folder}/3/0190a3c1f0de7b2aa3a1c0de5eed0001");
    for extension in ["vortex", "meta"] {
        assert_eq!(parse_key(&folder, &format!("{stem}.{extension}")), Some((PartitionId(3), stem.as_str())));
    }
    for other in [format!("{stem}.txt"), format!("{folder}/3/notes.meta"), stem.replace("/7/", "/70/") + ".meta"] {
        assert_eq!(parse_key(&folder, &other), None, "{other}");
    }
}
