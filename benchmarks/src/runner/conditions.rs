//! What happens to all engines between the runs of a suite: restarts, writes, eviction from the page cache.

use super::engine::SqlEngine;
use crate::dataset::Dataset;
use anyhow::{Context, ensure};
use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The tables that take writes, each with an integer key and the column that changes.
const FACTS: [(&str, &str, &str); 7] = [
    ("lineitem", "l_orderkey", "l_quantity"),
    ("orders", "o_orderkey", "o_totalprice"),
    ("store_sales", "ss_ticket_number", "ss_quantity"),
    ("catalog_sales", "cs_order_number", "cs_quantity"),
    ("events", "event_id", "quantity"),
    ("pageviews", "view_id", "load_ms"),
    ("requests", "request_id", "latency_ms"),
];

/// By default the same texts run again and again on warm engines.
#[derive(Debug, Default)]
pub struct Conditions {
    pub restart: Option<Restart>,
    /// Drop an engine's files from the page cache before each of its runs.
    pub cold: bool,
    /// Give each run a text that no engine has seen.
    pub new_texts: bool,
    pub writes: Option<Writes>,
    /// A directory for each query's `EXPLAIN ANALYZE`.
    pub plans: Option<PathBuf>,
}

/// When all engines restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restart {
    /// Before each pass, which runs every query once.
    Pass,
    /// Before each run of a query.
    Query,
}

/// Small updates of the fact tables.
#[derive(Debug)]
pub struct Writes {
    /// For each table, the statement up to its key's value, and keys that exist.
    tables: Vec<(String, Vec<i64>)>,
}

impl Writes {
    /// Updates 1 % of each fact table on all engines.
    ///
    /// # Errors
    /// When `data` has no such table, an update fails, or the engines' row counts differ.
    pub async fn begin(data: &Dataset, engines: &mut [Box<dyn SqlEngine>]) -> anyhow::Result<Self> {
        let mut tables = Vec::new();
        for (table, key, column) in FACTS {
            if data.tables.iter().all(|loaded| loaded.name != table) {
                continue;
            }
            let update = format!("UPDATE {table} SET {column} = {column} + 1 WHERE {key}");
            update_all(engines, &format!("{update} % 100 = 7")).await?;
            let sample = format!("SELECT DISTINCT CAST({key} AS BIGINT) FROM {table} WHERE {key} % 997 = 1 ORDER BY 1");
            let mut keys: Vec<i64> = Vec::new();
            for batch in engines.last_mut().context("there is no engine")?.run(&sample).await? {
                let column = batch.column(0).as_primitive_opt::<Int64Type>().context("a key is not a BIGINT")?;
                keys.extend(column.iter().flatten());
            }
            ensure!(!keys.is_empty(), "table {table} has no rows to update");
            tables.push((update, keys));
        }
        ensure!(!tables.is_empty(), "the queries read no table that the benchmark updates");
        Ok(Self { tables })
    }

    /// Updates the rows of one key in each table. The keys of consecutive steps are far apart.
    pub(super) async fn apply(&self, step: usize, engines: &mut [Box<dyn SqlEngine>]) -> anyhow::Result<()> {
        for (update, keys) in &self.tables {
            update_all(engines, &format!("{update} = {}", keys[step * 7919 % keys.len()])).await?;
        }
        Ok(())
    }
}

async fn update_all(engines: &mut [Box<dyn SqlEngine>], sql: &str) -> anyhow::Result<()> {
    let mut first = None;
    for engine in engines {
        let rows = engine.run_update(sql).await.with_context(|| sql.to_owned())?;
        let expected = *first.get_or_insert(rows);
        ensure!(rows == expected, "`{sql}` changed {expected} rows, but {rows} on {}", engine.name());
    }
    Ok(())
}

/// Drops the engine's own files from the page cache.
pub(super) fn evict(engine: &dyn SqlEngine) -> anyhow::Result<()> {
    for path in engine.stored_paths() {
        each_file(&path, &mut |_, file| evict_file(file))
            .with_context(|| format!("drop {} from the page cache", path.display()))?;
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn evict_file(file: &File) -> io::Result<()> {
    use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
    // Dirty pages would stay.
    file.sync_data()?;
    Ok(posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?)
}

#[cfg(not(target_os = "linux"))]
fn evict_file(_: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Visits the regular files at or below `path`. A running engine may delete some meanwhile.
pub(super) fn each_file(path: &Path, visit: &mut dyn FnMut(&Path, &File) -> io::Result<()>) -> io::Result<()> {
    let visited = fs::symlink_metadata(path).and_then(|found| {
        if found.is_dir() {
            fs::read_dir(path)?.try_for_each(|entry| each_file(&entry?.path(), visit))
        } else if found.is_file() {
            visit(path, &File::open(path)?)
        } else {
            Ok(())
        }
    });
    match visited {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
