//! What `deploy/` ships works: the archive, the installed files, the Compose file, the Helm chart, the units, the alerts.
mod containers;
mod full;
mod kubernetes;
mod loopback;
mod monitoring;
mod packages;
mod prometheus;
mod units;

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use tokio::process::Command;

/// The root of the checkout.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The standard output of a command that must succeed.
async fn output(command: &mut Command) -> anyhow::Result<String> {
    let shown = format!("{:?}", command.as_std());
    let ended = command.kill_on_drop(true).output().await.with_context(|| format!("run {shown}"))?;
    let text = String::from_utf8(ended.stdout)?;
    ensure!(ended.status.success(), "{shown}: {}\n{text}{}", ended.status, String::from_utf8_lossy(&ended.stderr));
    Ok(text)
}

/// Whether an executor's JSON log says that it has this much memory.
fn logs_memory(log: &str, bytes: u64) -> bool {
    log.contains(&format!("\"memory_mib\":{},", bytes >> 20))
}
