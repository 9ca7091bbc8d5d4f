//! The stored cluster opens at version 1, refuses what e145004 could not read, and is finalized.
use ancho_core::release::Release;
use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::{fixture::Fixture, with_fixture};

const NEWEST: u32 = Release::BUILT.cluster_versions.max.0;
const FINALIZE: [&str; 3] = ["cluster", "upgrade", "finalize"];
const LATE: &str = "INSERT INTO late VALUES ('9999-12-31 23:59:59')";

/// The cluster version, and the one that it can be raised to.
fn versions(fixture: &Fixture) -> anyhow::Result<Value> {
    let status: Value = serde_json::from_str(&fixture.ancho(&["cluster", "upgrade", "status", "--json"])?)?;
    Ok(json!([status["cluster_version"], status["can_finalize_to"]]))
}

/// Applies a dataset of one file in the cluster's directory.
fn load(fixture: &Fixture, name: &str, file: &str, params: &str) -> anyhow::Result<String> {
    let from = format!("file:///proc/self/cwd/{file}");
    let spec =
        format!("datasets:\n  - {{name: {name}, from: '{from}', params: {params}, acceleration: {{enabled: true}}}}\n");
    let path = tempfile::NamedTempFile::new()?;
    std::fs::write(&path, spec)?;
    fixture.ancho(&["apply", "-f", path.path().to_str().context("the path of the spec")?])
}

fn needs_version_2(outcome: anyhow::Result<String>) -> anyhow::Result<()> {
    let error = outcome.err().context("version 1 accepted it")?.to_string();
    ensure!(error.contains("needs cluster version 2") && error.contains("ancho cluster upgrade finalize"), "{error}");
    Ok(())
}

#[test]
fn it_opens_at_version_1_and_keeps_every_row_when_finalized() {
    with_fixture(|fixture| {
        fixture.up()?;
        ensure!(versions(fixture)? == json!([1, NEWEST]), "{}", versions(fixture)?);
        fixture.write("more/a.jsonl", "{\"k\": 1}\n{\"k\": 2}\n")?;
        fixture.write("more/a.csv", "k,v\n1,2\n")?;
        needs_version_2(load(fixture, "events", "more/a.jsonl", "{file_format: jsonl}"))?;
        load(fixture, "commas", "more/a.csv", "{csv_delimiter: ','}")?;
        fixture.sql("CREATE TABLE late (t TIMESTAMP(6))")?;
        needs_version_2(fixture.sql(LATE))?;

        ensure!(fixture.ancho(&FINALIZE)?.trim() == format!("raised the cluster version from 1 to {NEWEST}"));
        ensure!(fixture.ancho(&FINALIZE)?.trim() == format!("the cluster is already at version {NEWEST}"));
        // The executors learn the version without a restart.
        load(fixture, "events", "more/a.jsonl", "{file_format: jsonl}")?;
        fixture.sql(LATE)?;
        let sums = "SELECT (SELECT sum(k) FROM events) a, (SELECT sum(v) FROM commas) b, (SELECT count(*) FROM late) c";
        ensure!(fixture.sql(sums)?.lines().eq(["a,b,c", "3,2,1"]), "{}", fixture.sql(sums)?);
        fixture.sql("DROP TABLE events; DROP TABLE commas; DROP TABLE late")?;

        fixture.down()?;
        fixture.up()?;
        ensure!(versions(fixture)? == json!([NEWEST, null]), "{}", versions(fixture)?);
        fixture.replay("rows.txt")
    });
}
