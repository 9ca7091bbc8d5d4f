//! Who may use the machine under plain `cargo test`: tests that measure time or kill processes run alone, the others side by side.
//!
//! Under nextest no lock is taken: it schedules the tests as `.config/nextest.toml` says.
use std::{env, fs::File, path::PathBuf};

use anyhow::Context;

/// Held for as long as a test runs.
#[derive(Debug)]
pub struct Turn {
    _file: Option<File>,
}

/// Waits for a turn together with other shared ones.
///
/// # Errors
/// The lock file cannot be opened or locked.
pub async fn shared() -> anyhow::Result<Turn> {
    take(false).await
}

/// Waits for a turn without company.
///
/// # Errors
/// As [`shared`].
pub async fn alone() -> anyhow::Result<Turn> {
    take(true).await
}

async fn take(alone: bool) -> anyhow::Result<Turn> {
    if env::var_os("NEXTEST").is_some() {
        return Ok(Turn { _file: None });
    }
    tokio::task::spawn_blocking(move || {
        let path = scratch_dir()?.join("turns.lock");
        let file = File::create(&path).with_context(|| format!("create {}", path.display()))?;
        let locked = if alone { file.lock() } else { file.lock_shared() };
        locked.with_context(|| format!("lock {}", path.display()))?;
        Ok(Turn { _file: Some(file) })
    })
    .await
    .context("wait for a turn")?
}

/// A folder that all test processes of this user share.
///
/// # Errors
/// It cannot be created.
pub fn scratch_dir() -> anyhow::Result<PathBuf> {
    let user = env::var("USER").unwrap_or_else(|_| "user".to_owned());
    let dir = env::temp_dir().join(format!("ancho-tests-{user}"));
    std::fs::create_dir_all(&dir).with_context(|| format!("create {}", dir.display()))?;
    Ok(dir)
}
