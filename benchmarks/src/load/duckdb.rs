//! One load in DuckDB, in a process of its own.

use super::checksum::{self, Checksum};
use super::input::Input;
use crate::python::PythonEnv;
use anyhow::{Context, ensure};
use serde::Deserialize;
use std::path::Path;
use tokio::process::Command;

const SCRIPT: &str = include_str!("../../python/load_peer.py");

#[derive(Deserialize)]
struct Answer {
    seconds: f64,
    checksum: Checksum,
}

/// Loads the input into a database file in the empty directory `dir`. Returns the seconds until it was checkpointed, and
/// what it holds.
///
/// # Errors
/// What DuckDB reports.
pub async fn load_in_duckdb(
    python: &PythonEnv,
    input: &Input,
    dir: &Path,
    threads: usize,
) -> anyhow::Result<(f64, Checksum)> {
    let output = Command::new(&python.python)
        .args(["-c", SCRIPT])
        .arg(dir.join("load.duckdb"))
        .arg(input.format.name())
        .arg(&input.files)
        .args([threads.to_string(), checksum::query()])
        .kill_on_drop(true)
        .output()
        .await
        .with_context(|| format!("start {}", python.python.display()))?;
    ensure!(output.status.success(), "DuckDB failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    let answer: Answer = serde_json::from_slice(&output.stdout).context("read DuckDB's answer")?;
    Ok((answer.seconds, answer.checksum))
}
