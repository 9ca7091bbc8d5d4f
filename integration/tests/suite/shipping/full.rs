//! The hosted workflow and the dependencies pass their tools' checks, and the chart works with a real API server.
mod control_plane;
mod kubelet;
mod scale_in;

use ancho_integration::{conda, run};
use tokio::process::Command;

use super::{output, root};

fn passes(tool: &str, version: &str, arguments: &[&str]) {
    let dir = conda::install(&format!("{tool}={version}")).unwrap();
    let mut command = Command::new(dir.join("bin").join(tool));
    command.current_dir(root()).args(arguments);
    run(async move { output(&mut command).await.map(drop) });
}

#[test]
fn the_hosted_workflow_is_valid() {
    passes("actionlint", "1.7.12", &[".github/workflows/ci.yml"]);
}

/// Without advisories, whose database changes from day to day.
#[test]
fn the_dependencies_meet_the_policy() {
    passes("cargo-deny", "0.19.0", &["--locked", "check", "licenses", "bans", "sources"]);
}
