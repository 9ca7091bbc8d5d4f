//! The files of an append dataset, which can be made unreadable without a change to their listing.

use std::{
    fs::File,
    io::Write,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::ensure;
use arrow::array::{ArrayRef, Int64Array, RecordBatch, TimestampMicrosecondArray};
use parquet::arrow::ArrowWriter;
use serde_json::json;
use tempfile::TempDir;

use super::orders::integers;
use crate::{load::FileFormat, runner::SqlEngine};

const FILES: i64 = 4;
const ROWS_PER_FILE: i64 = 10_000;
/// The time of the first row, in seconds since 1970.
const START: i64 = 1_700_000_000;

/// Files in a temporary folder.
#[derive(Debug)]
pub struct AppendFiles {
    format: FileFormat,
    paths: Vec<PathBuf>,
    dir: TempDir,
}

impl AppendFiles {
    /// Writes them into a new folder in `parent`.
    ///
    /// # Errors
    /// They cannot be written.
    pub fn write(parent: &Path, format: FileFormat) -> anyhow::Result<Self> {
        let dir = tempfile::Builder::new().prefix("append-").tempdir_in(parent)?;
        let mut paths = Vec::new();
        for index in 0..FILES {
            let rows = index * ROWS_PER_FILE..(index + 1) * ROWS_PER_FILE;
            let ids: ArrayRef = Arc::new(Int64Array::from_iter_values(rows.clone()));
            let times: ArrayRef =
                Arc::new(TimestampMicrosecondArray::from_iter_values(rows.map(|row| (START + row) * 1_000_000)));
            let batch = RecordBatch::try_from_iter([("id", ids), ("logged_at", times)])?;
            let path = dir.path().join(format!("part-{index}.{}", format.name()));
            let file = File::create(&path)?;
            match format {
                FileFormat::Csv => arrow::csv::Writer::new(file).write(&batch)?,
                FileFormat::Parquet => {
                    let mut writer = ArrowWriter::try_new(file, batch.schema(), None)?;
                    writer.write(&batch)?;
                    writer.close()?;
                }
            }
            paths.push(path);
        }
        Ok(Self { format, paths, dir })
    }

    /// The name of their dataset.
    pub fn dataset(&self) -> String {
        format!("log_{}", self.format.name())
    }

    /// A cluster spec with that dataset.
    pub fn spec(&self) -> String {
        let dataset = json!({
            "name": self.dataset(),
            "from": format!("file://{}/", self.dir.path().display()),
            "params": { "file_format": self.format.name() },
            "time_column": "logged_at",
            "acceleration": { "refresh_mode": "append" },
        });
        json!({ "datasets": [dataset] }).to_string()
    }

    /// Overwrites each file in place with bytes that no reader accepts, and keeps its size and time.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn garble(&self) -> anyhow::Result<()> {
        for path in &self.paths {
            let mut file = File::options().write(true).open(path)?;
            let before = file.metadata()?;
            file.write_all(&vec![0xff; usize::try_from(before.len())?])?;
            file.set_modified(before.modified()?)?;
        }
        Ok(())
    }

    /// Changes the time of each file.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn touch(&self) -> anyhow::Result<()> {
        for path in &self.paths {
            let file = File::options().write(true).open(path)?;
            file.set_modified(file.metadata()?.modified()? + Duration::from_secs(2))?;
        }
        Ok(())
    }

    /// Checks that the dataset has each of their rows once.
    ///
    /// # Errors
    /// It has others.
    pub async fn verify(&self, engine: &mut dyn SqlEngine) -> anyhow::Result<()> {
        let (name, rows) = (self.dataset(), FILES * ROWS_PER_FILE);
        let found = integers(engine, &format!("SELECT count(*), count(DISTINCT id) FROM {name}")).await?;
        ensure!(found == [rows, rows], "{name} has {found:?} rows and keys, and its files have {rows}");
        Ok(())
    }
}
