//! Generated statements, checked against DuckDB and against Ancho itself (`python/generator`).
use std::path::Path;

use ancho_benchmarks::python::PythonEnv;
use ancho_integration::{cluster::in_process::ClusterBuilder, gate, run, turns};
use anyhow::ensure;
use tokio::process::Command;

/// Runs a module of `python/`. Its output goes straight to the test's, so that a run that hangs shows its findings.
async fn python(arguments: &[&str]) -> anyhow::Result<()> {
    let python = tokio::task::spawn_blocking(|| PythonEnv::ensure(None)).await??.python;
    let status = Command::new(python)
        .args(["-B", "-m"])
        .args(arguments)
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("python"))
        .kill_on_drop(true)
        .status()
        .await?;
    ensure!(status.success(), "python -m {}: {status}", arguments.join(" "));
    Ok(())
}

fn generate(cluster: ClusterBuilder, first_seed: &'static str) {
    run(async move {
        let _turn = turns::shared().await?;
        let cluster = cluster.start().await?;
        let (url, statements) = (cluster.flight_url(), gate::pick("100", "1000"));
        python(&["generator", "--url", url.as_str(), "--seed", first_seed, "--statements", statements]).await?;
        cluster.stop().await
    });
}

#[test]
fn no_difference_on_two_executors_with_two_streams() {
    generate(ClusterBuilder::default().executors(2).streams(2), "1");
}

#[test]
fn no_difference_on_three_executors_with_one_stream() {
    generate(ClusterBuilder::default().executors(3).streams(1), gate::pick("3", "21"));
}

#[test]
fn the_generator_finds_and_shrinks_planted_faults() {
    run(python(&["unittest", "generator.test_generator"]));
}
