//! The tables as Parquet files and the query texts, generated once per folder and scale.

use super::query::{QUERY_COUNT, Query};
use crate::dataset::{Benchmark, Dataset, DatasetTable};
use crate::generator::Generator;
use crate::python::{PythonEnv, pins};
use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Buckets of a fact table by default.
pub const DEFAULT_BUCKETS: u32 = 4;

const GENERATOR: Generator =
    Generator { title: "TPC-DS", manifest: MANIFEST, script: include_str!("../../python/tpcds_generator.py") };

const REQUIREMENTS: &str = include_str!("../../python/tpcds-requirements.txt");

/// The file that describes a generated folder.
const MANIFEST: &str = "tpcds.json";

/// Raised when the script's output changes, so that older folders are generated again.
const LAYOUT: u32 = 1;

/// The fact tables with their item keys. A sale and its return land in buckets of the same number.
const FACTS: [(&str, &str); 7] = [
    ("catalog_returns", "cr_item_sk"),
    ("catalog_sales", "cs_item_sk"),
    ("inventory", "inv_item_sk"),
    ("store_returns", "sr_item_sk"),
    ("store_sales", "ss_item_sk"),
    ("web_returns", "wr_item_sk"),
    ("web_sales", "ws_item_sk"),
];

/// What [`generate`] left in its folder.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct GeneratedData {
    #[serde(skip)]
    dir: PathBuf,
    /// The layout, scale and packages that the files were generated with.
    #[serde(default)]
    version: String,
    rows: BTreeMap<String, u64>,
    /// All queries in the order of their numbers.
    pub queries: Vec<Query>,
}

impl GeneratedData {
    /// The tables to load: facts are bucketed by item key, dimensions are not partitioned.
    pub fn dataset(&self) -> Dataset {
        let tables = self.rows.iter().map(|(name, rows)| DatasetTable {
            name: name.clone(),
            rows: *rows,
            bucket_column: FACTS.iter().find(|(fact, _)| *fact == name.as_str()).map(|(_, column)| *column),
        });
        Dataset {
            benchmark: Benchmark::Tpcds,
            dir: self.dir.clone(),
            version: self.version.clone(),
            tables: tables.collect(),
        }
    }

    /// As [`GeneratedData::dataset`], without the tables that none of the queries with these numbers reads.
    pub fn dataset_for(&self, numbers: &[usize]) -> Dataset {
        let queries: Vec<&Query> = self.queries.iter().filter(|query| numbers.contains(&query.number)).collect();
        let mut dataset = self.dataset();
        dataset.tables.retain(|table| queries.iter().any(|query| query.mentions(&table.name)));
        dataset
    }
}

/// Writes `dir/<table>/part-0.parquet` and `dir/queries/q<number>.sql`, unless an earlier call has. Blocks.
///
/// The folder appears complete or not at all. The generator's virtual environment is made on first use.
///
/// # Errors
/// When the generator cannot be installed or fails, or `dir` holds files that it did not write.
pub fn generate(dir: &Path, scale: f64) -> anyhow::Result<GeneratedData> {
    let dir = std::path::absolute(dir).with_context(|| format!("find the absolute path of {}", dir.display()))?;
    let version = format!("layout {LAYOUT}, scale {scale}, {}", pins(REQUIREMENTS).collect::<Vec<_>>().join(", "));
    let write = |staged: &Path| -> anyhow::Result<GeneratedData> {
        Ok(GeneratedData { dir: dir.clone(), version: version.clone(), ..run_generator(staged, scale)? })
    };
    GENERATOR.once(&dir, || read_complete(&dir, &version), write)
}

/// `None` when the folder is missing, incomplete or of another version.
fn read_complete(dir: &Path, version: &str) -> Option<GeneratedData> {
    let data: GeneratedData = serde_json::from_slice(&fs::read(dir.join(MANIFEST)).ok()?).ok()?;
    let complete = data.rows.keys().all(|table| dir.join(table).join("part-0.parquet").is_file());
    (complete && data.version == version).then(|| GeneratedData { dir: dir.to_owned(), ..data })
}

fn run_generator(dir: &Path, scale: f64) -> anyhow::Result<GeneratedData> {
    let python = PythonEnv::ensure_cached("python-tpcds", REQUIREMENTS)?;
    let data: GeneratedData = GENERATOR.run(&python, dir, scale, &[])?;
    ensure!(data.queries.len() == QUERY_COUNT, "the generator gave {} of {QUERY_COUNT} queries", data.queries.len());
    Ok(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_folder_of_the_same_version_is_reused() {
        let dir = tempfile::tempdir().expect("a folder");
        let manifest = r#"{"version": "v", "rows": {"item": 2, "web_sales": 3}, "queries": []}"#;
        fs::write(dir.path().join(MANIFEST), manifest).expect("written");
        for table in ["item", "web_sales"] {
            assert!(read_complete(dir.path(), "v").is_none());
            fs::create_dir(dir.path().join(table)).expect("created");
            fs::write(dir.path().join(table).join("part-0.parquet"), "").expect("written");
        }
        assert!(read_complete(dir.path(), "w").is_none());
        let dataset = read_complete(dir.path(), "v").expect("complete").dataset();
        assert_eq!(dataset.total_rows(), 5);
        let yaml = dataset.yaml(4);
        assert_eq!(yaml.matches("partition_by").count(), 1, "{yaml}");
        assert!(yaml.ends_with("- bucket(4, ws_item_sk)\n"), "{yaml}");
    }

    #[test]
    fn a_folder_with_other_files_is_left_alone() {
        let parent = tempfile::tempdir().expect("a folder");
        let dir = parent.path().join("tpcds-1");
        fs::create_dir(&dir).expect("created");
        fs::write(dir.join("notes.txt"), "mine").expect("written");
        let error = generate(&dir, 1.0).expect_err("not empty");
        assert!(error.to_string().contains("is not empty"), "{error}");
        assert!(dir.join("notes.txt").is_file());
    }
}
