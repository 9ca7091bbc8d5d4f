//! The files that are loaded.

use crate::tpch::{GeneratedData, Table};
use anyhow::Context;
use serde::Serialize;
use serde_json::json;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use tpchgen::csv::LineItemCsv;
use tpchgen::generators::LineItemGenerator;

/// The form of the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FileFormat {
    /// The generated Parquet files.
    Parquet,
    /// One uncompressed CSV file with a header.
    Csv,
}

impl FileFormat {
    /// Its name as a `file_format`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Parquet => "parquet",
            Self::Csv => "csv",
        }
    }
}

/// `lineitem` in one format.
#[derive(Debug, Clone)]
pub struct Input {
    /// Its format.
    pub format: FileFormat,
    /// An absolute path or pattern.
    pub files: PathBuf,
}

impl Input {
    /// The rows of `data` in this format. The CSV file is written beside the Parquet files, once.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn prepare(data: &GeneratedData, format: FileFormat) -> anyhow::Result<Self> {
        let files = match format {
            FileFormat::Parquet => data.table_dir(Table::Lineitem).join("*.parquet"),
            FileFormat::Csv => data.dir.join("lineitem.csv"),
        };
        if format == FileFormat::Csv && !files.exists() {
            write_csv(&files, data.scale).with_context(|| format!("write {}", files.display()))?;
        }
        Ok(Self { format, files })
    }

    /// A cluster spec with the dataset `lineitem`, whose column types are inferred.
    pub fn spec(&self, buckets: u32) -> String {
        let dataset = json!({
            "name": "lineitem",
            "from": format!("file://{}", self.files.display()),
            "params": { "file_format": self.format.name() },
            "acceleration": {
                "engine": "cayenne",
                "mode": "file",
                "refresh_mode": "full",
                "partition_by": [format!("bucket({buckets}, l_orderkey)")],
            },
        });
        // JSON is YAML, and quotes any path.
        json!({ "datasets": [dataset] }).to_string()
    }
}

/// The file gets its name when it is complete.
fn write_csv(path: &Path, scale: f64) -> io::Result<()> {
    let partial = path.with_extension(format!("{}.partial", std::process::id()));
    let mut out = BufWriter::with_capacity(1 << 20, File::create(&partial)?);
    writeln!(out, "{}", LineItemCsv::header())?;
    for row in LineItemGenerator::new(scale, 1, 1).iter() {
        writeln!(out, "{}", LineItemCsv::new(row))?;
    }
    // Otherwise the first timed load would share the disk with the write-back.
    out.into_inner()?.sync_all()?;
    fs::rename(&partial, path)
}
