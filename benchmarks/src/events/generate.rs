//! The tables as Parquet files, generated once per folder and scale.

use super::Suite;
use crate::dataset::{Benchmark, Dataset, DatasetTable};
use crate::generator::Generator;
use crate::python::{PythonEnv, REQUIREMENTS, pins};
use anyhow::Context;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// Buckets of the fact table by default.
pub const DEFAULT_BUCKETS: u32 = 16;

const GENERATOR: Generator =
    Generator { title: "events", manifest: "events.json", script: include_str!("../../python/events_generator.py") };

/// Raised when the script's output changes, so that older folders are generated again.
const LAYOUT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Manifest {
    #[serde(default)]
    version: String,
    rows: BTreeMap<String, u64>,
}

/// Writes `dir/<table>/part-<i>.parquet`, unless an earlier call has. Each suite needs its own directory. Blocks.
///
/// # Errors
/// When DuckDB cannot be installed or fails, or `dir` holds files that it did not write.
pub fn generate(suite: Suite, dir: &Path, scale: f64) -> anyhow::Result<Dataset> {
    generate_tables(suite.name(), &[suite.fact()], dir, scale)
}

/// The tables that the script has under the name `suite`. `facts` names the fact tables, each with its key.
pub(crate) fn generate_tables(
    suite: &str,
    facts: &[(&str, &'static str)],
    dir: &Path,
    scale: f64,
) -> anyhow::Result<Dataset> {
    let dir = std::path::absolute(dir).with_context(|| format!("find the absolute path of {}", dir.display()))?;
    // The values come from DuckDB's hash function, which may change with its version.
    let duckdb = pins(REQUIREMENTS).find(|pin| pin.starts_with("duckdb==")).context("DuckDB is not pinned")?;
    let version = format!("layout {LAYOUT}, scale {scale}, {duckdb}");
    let write = |staged: &Path| -> anyhow::Result<Manifest> {
        let printed: Manifest = GENERATOR.run(&PythonEnv::ensure(None)?, staged, scale, &[suite])?;
        Ok(Manifest { version: version.clone(), rows: printed.rows })
    };
    let manifest = GENERATOR.once(&dir, || read_complete(&dir, &version), write)?;
    let tables = manifest.rows.into_iter().map(|(name, rows)| {
        let bucket_column = facts.iter().find(|(fact, _)| name == *fact).map(|(_, key)| *key);
        DatasetTable { name, rows, bucket_column }
    });
    Ok(Dataset { benchmark: Benchmark::Events, dir, version, tables: tables.collect() })
}

/// `None` when the folder is missing, incomplete or of another version.
fn read_complete(dir: &Path, version: &str) -> Option<Manifest> {
    let manifest: Manifest = serde_json::from_slice(&fs::read(dir.join(GENERATOR.manifest)).ok()?).ok()?;
    let complete = manifest.rows.keys().all(|table| dir.join(table).join("part-0.parquet").is_file());
    (complete && manifest.version == version).then_some(manifest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::AsArray;
    use arrow::datatypes::TimestampMicrosecondType;
    use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

    #[test]
    fn events_are_in_time_order_and_the_same_every_time() {
        let parent = tempfile::tempdir().expect("a folder");
        let [first, second] =
            ["a", "b"].map(|name| generate(Suite::Shop, &parent.path().join(name), 0.001).expect("generated"));
        let rows: Vec<(&str, u64)> = first.tables.iter().map(|table| (table.name.as_str(), table.rows)).collect();
        assert_eq!(rows, [("campaigns", 200), ("events", 10_000), ("products", 1000), ("users", 500)]);
        assert_eq!(first.yaml(4).matches("partition_by").count(), 1);

        let mut times: Vec<i64> = Vec::new();
        for part in 0..4 {
            let [one, other] = [&first, &second].map(|data| data.dir.join(format!("events/part-{part}.parquet")));
            assert!(fs::read(&one).expect("read") == fs::read(other).expect("read"), "part {part} differs");
            let reader = ParquetRecordBatchReaderBuilder::try_new(fs::File::open(one).expect("opened"));
            for batch in reader.expect("Parquet").build().expect("a reader") {
                let batch = batch.expect("a batch");
                times.extend(batch.column(1).as_primitive::<TimestampMicrosecondType>().iter().flatten());
            }
        }
        assert_eq!(times.len(), 10_000);
        assert!(times.is_sorted());
    }
}
