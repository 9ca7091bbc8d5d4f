//! Generated Parquet files as tables to load, whichever benchmark they belong to.

use std::path::{Path, PathBuf};

/// A benchmark whose queries the suite runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Benchmark {
    Tpch,
    Tpcds,
    Events,
}

impl Benchmark {
    /// The name in commands and file names.
    pub const fn name(self) -> &'static str {
        match self {
            Benchmark::Tpch => "tpch",
            Benchmark::Tpcds => "tpcds",
            Benchmark::Events => "events",
        }
    }

    /// The name in messages.
    pub const fn title(self) -> &'static str {
        match self {
            Benchmark::Tpch => "TPC-H",
            Benchmark::Tpcds => "TPC-DS",
            Benchmark::Events => "event analytics",
        }
    }
}

/// The tables of one benchmark at one scale.
#[derive(Debug, Clone)]
pub struct Dataset {
    pub benchmark: Benchmark,
    /// Holds one folder of Parquet files per table; an absolute path.
    pub dir: PathBuf,
    /// Differs whenever the generated rows may differ.
    pub version: String,
    pub tables: Vec<DatasetTable>,
}

/// One table of a [`Dataset`].
#[derive(Debug, Clone)]
pub struct DatasetTable {
    /// The name in SQL and of the table's folder.
    pub name: String,
    pub rows: u64,
    /// The column whose hash picks a row's partition; `None` for a table that is not partitioned.
    pub bucket_column: Option<&'static str>,
}

impl Dataset {
    /// Rows of all tables.
    pub fn total_rows(&self) -> u64 {
        self.tables.iter().map(|table| table.rows).sum()
    }

    /// The tables as datasets for `ancho apply`.
    pub fn yaml(&self, buckets: u32) -> String {
        let tables = self.tables.iter().map(|table| (table.name.as_str(), table.bucket_column));
        datasets_yaml(&self.dir, tables, buckets)
    }
}

/// A cluster spec for the folders below `dir`, from each table's name and bucket column.
pub(crate) fn datasets_yaml<'a>(
    dir: &Path,
    tables: impl IntoIterator<Item = (&'a str, Option<&'static str>)>,
    buckets: u32,
) -> String {
    let mut yaml = String::from("datasets:\n");
    for (table, bucket_column) in tables {
        yaml += &format!(
            "  - from: file://{}/{table}/\n    name: {table}\n    params:\n      file_format: parquet\n    \
             acceleration:\n      enabled: true\n      engine: cayenne\n      mode: file\n      \
             refresh_mode: full\n",
            dir.display()
        );
        if let Some(column) = bucket_column {
            yaml += &format!("      partition_by:\n        - bucket({buckets}, {column})\n");
        }
    }
    yaml
}
