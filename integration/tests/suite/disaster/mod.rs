//! Schedulers that are lost or put back from a backup, and `ancho cluster restore`.
mod columns;
mod default_replicas;
mod definitions;
mod drill;
pub(crate) mod lagging;
mod relocation;
mod seeded;
mod with_store;
mod without_store;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use ancho_integration::{
    Client,
    client::first_column,
    cluster::processes::{ProcessBuilder, Processes, binary},
    wait_until,
};
use anyhow::ensure;

/// For whatever is to happen by itself.
const PATIENCE: Duration = Duration::from_secs(90);

fn cluster_of(schedulers: usize, executors: usize) -> ProcessBuilder {
    let builder = ProcessBuilder::default().schedulers(schedulers).executors(executors);
    builder.failover_after(Duration::from_secs(2)).partition_wait(PATIENCE)
}

async fn create(client: &Client, table: &str, options: &str) -> anyhow::Result<()> {
    client.update(&format!("CREATE TABLE {table} (k BIGINT, v BIGINT){options} PARTITION BY (bucket(4, k))")).await?;
    Ok(())
}

/// Adds the keys from `first` to `last`.
async fn insert(client: &Client, table: &str, first: i64, last: i64) -> anyhow::Result<()> {
    client
        .update(&format!("INSERT INTO {table} SELECT value, 2 * value FROM generate_series({first}, {last})"))
        .await?;
    Ok(())
}

/// Checks that a table has the keys from 1 to `last`, each once and with its value.
async fn check_rows(client: &Client, table: &str, last: i64) -> anyhow::Result<()> {
    let rows = first_column(&client.query(&format!("SELECT k + v FROM {table} ORDER BY k")).await?)?;
    let expected: Vec<String> = (1..=last).map(|k| (3 * k).to_string()).collect();
    ensure!(rows == expected, "table {table} has {} rows instead of {last}: {rows:?}", rows.len());
    Ok(())
}

/// Runs `ancho cluster restore`. Returns whether it succeeded, and what it printed.
pub(crate) async fn restore(cluster: &Processes, flags: &str) -> anyhow::Result<(bool, String)> {
    let mut process = Command::new(binary()?);
    process.args(["cluster", "restore", "--url", &cluster.flight_url(0)]).args(flags.split_whitespace());
    let output = tokio::task::spawn_blocking(move || process.output()).await??;
    Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

/// Restores a copy of the store in `fixtures/<name>/`, which must be complete. Returns the copy and the report.
pub(crate) async fn restore_fixture(cluster: &Processes, name: &str) -> anyhow::Result<(tempfile::TempDir, String)> {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name).join("snapshots");
    let store = tempfile::tempdir()?;
    ensure!(Command::new("cp").arg("-R").arg(fixture).arg(store.path()).status()?.success());
    let (complete, report) = restore(cluster, &format!("--from file://{}", store.path().display())).await?;
    ensure!(complete, "{report}");
    Ok((store, report))
}

fn backup_of(cluster: &Processes, scheduler: usize) -> PathBuf {
    cluster.scheduler_dir(scheduler).with_extension("backup")
}

/// Copies the directories of the stopped schedulers, and starts them again.
pub(crate) async fn back_up(cluster: &mut Processes) -> anyhow::Result<()> {
    for scheduler in 0..cluster.scheduler_count() {
        cluster.kill_scheduler(scheduler)?;
    }
    for scheduler in 0..cluster.scheduler_count() {
        let (dir, backup) = (cluster.scheduler_dir(scheduler), backup_of(cluster, scheduler));
        ensure!(Command::new("cp").arg("-R").arg(dir).arg(backup).status()?.success(), "cannot copy {}", dir.display());
        cluster.start_scheduler(scheduler)?;
    }
    cluster.wait_ready().await
}

/// Replaces all schedulers by their backups, or by empty ones, and waits until they have a leader.
pub(crate) async fn lose_schedulers(cluster: &mut Processes, from_backup: bool) -> anyhow::Result<()> {
    for scheduler in 0..cluster.scheduler_count() {
        cluster.kill_scheduler(scheduler)?;
    }
    for scheduler in 0..cluster.scheduler_count() {
        fs::remove_dir_all(cluster.scheduler_dir(scheduler))?;
        if from_backup {
            fs::rename(backup_of(cluster, scheduler), cluster.scheduler_dir(scheduler))?;
        }
        cluster.start_scheduler(scheduler)?;
    }
    let client = cluster.client(0)?;
    wait_until("a leader", PATIENCE, || async {
        client.status().await?;
        let versions: serde_json::Value = serde_json::from_slice(&client.action("ancho.upgrade_status", "").await?)?;
        Ok((versions["cluster_version"].as_u64() >= Some(4)).then_some(()))
    })
    .await
}

/// Waits until the status says that executors wait for a restore.
pub(crate) async fn wait_for_advice(client: &Client) -> anyhow::Result<()> {
    wait_until("the advice to restore", PATIENCE, || async {
        Ok(client.status().await?["unserved"].to_string().contains("ancho cluster restore").then_some(()))
    })
    .await
}

/// The names in a folder, sorted.
fn entries(dir: &Path) -> anyhow::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}
