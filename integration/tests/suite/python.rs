//! Runs the Python programs of `python/`.
use std::path::Path;

use ancho_benchmarks::python::PythonEnv;
use anyhow::ensure;
use tokio::process::Command;

/// The project's Python, for programs that need no package. With pyenv, they must run inside the checkout.
pub(crate) fn interpreter() -> String {
    format!("python{}", include_str!("../../../.python-version").trim())
}

/// Runs a module of `python/`. Its output goes straight to the test's, so that a run that hangs shows its findings.
pub(crate) async fn python(arguments: &[&str]) -> anyhow::Result<()> {
    let python = tokio::task::spawn_blocking(|| PythonEnv::ensure(None)).await??;
    python_in(&python, arguments).await
}

/// The same in another environment.
pub(crate) async fn python_in(environment: &PythonEnv, arguments: &[&str]) -> anyhow::Result<()> {
    let status = Command::new(&environment.python)
        .args(["-B", "-m"])
        .args(arguments)
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("python"))
        .kill_on_drop(true)
        .status()
        .await?;
    ensure!(status.success(), "python -m {}: {status}", arguments.join(" "));
    Ok(())
}
