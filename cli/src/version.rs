//! What `ancho version` prints, and how to ask another binary for it.
use std::{path::Path, process::Stdio, time::Duration};

use ancho_core::release::{Release, VersionRange};
use ancho_exec::plan::session::plan_key;
use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use tokio::{process::Command, time::timeout};

/// How long a binary may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// What a binary works with. Other releases read it, so fields may only be added.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BinaryVersion {
    release: String,
    plan_key: String,
    pub(crate) cluster_versions: VersionRange,
}

impl BinaryVersion {
    pub(crate) fn current() -> Self {
        Self {
            release: env!("CARGO_PKG_VERSION").to_owned(),
            plan_key: plan_key(),
            cluster_versions: Release::current().cluster_versions,
        }
    }

    /// Runs `binary version`.
    pub(crate) async fn of(binary: &Path) -> anyhow::Result<Self> {
        let asked = format!("`{} version`", binary.display());
        let output = Command::new(binary).arg("version").stdin(Stdio::null()).kill_on_drop(true).output();
        let output = timeout(ANSWER_TIMEOUT, output)
            .await
            .with_context(|| format!("{asked} gave no answer within {ANSWER_TIMEOUT:?}"))?
            .with_context(|| format!("run {asked}"))?;
        let remedy = "--binary must be a release of Ancho that supports rolling upgrades";
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "{asked} failed ({}: {}); {remedy}",
            output.status,
            said.lines().next().unwrap_or("no message")
        );
        serde_json::from_slice(&output.stdout).with_context(|| format!("{asked} printed no version; {remedy}"))
    }
}
