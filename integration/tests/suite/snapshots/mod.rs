//! Snapshots of tables in folders and on S3: what is published, and what comes back.
mod automatic;
mod bootstrap;
mod checkpoints;
mod compute_groups;
mod damaged;
mod datasets;
mod dialects;
mod differences;
pub(crate) mod disk_cache;
mod faults;
mod full;
mod intervals;
mod mirroring;
mod packs;
mod pinning;
mod publishing;
mod requests;
mod restoring;
mod successor;
mod taken_over;
mod undo;

use std::{collections::BTreeMap, fmt::Debug, fs, path::Path, process::Command, time::Duration};

use ancho_integration::{
    Client,
    client::{first_column, single_integer},
    cluster::processes::{Processes, binary},
    wait_until,
};
use anyhow::Context;

/// For whatever is to happen by itself.
const PATIENCE: Duration = Duration::from_secs(90);

/// Kills an executor, takes its partitions away, and starts it again.
async fn wipe(cluster: &mut Processes, executor: usize) -> anyhow::Result<()> {
    cluster.kill_executor(executor)?;
    fs::remove_dir_all(cluster.executor_dir(executor).join("partitions"))?;
    cluster.start_executor(executor)?;
    wait_until("the executor listens", PATIENCE, || async { cluster.executor_is_ready(executor).await.map(Some) })
        .await
        .map(drop)
}

/// Runs a command of `ancho` against a cluster. Answers what it printed, or fails with that.
async fn ancho(cluster: &Processes, command: &str) -> anyhow::Result<String> {
    let mut process = Command::new(binary()?);
    process.args(command.split(' ')).args(["--url", &cluster.flight_url(0)]);
    let output = tokio::task::spawn_blocking(move || process.output()).await??;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    anyhow::ensure!(output.status.success(), "{text}");
    Ok(text)
}

/// Whether something has failed with these words.
fn fails<T: Debug, E: Debug>(outcome: Result<T, E>, words: &str) -> anyhow::Result<()> {
    anyhow::ensure!(
        outcome.as_ref().is_err_and(|error| format!("{error:?}").contains(words)),
        "{outcome:?} instead of {words:?}"
    );
    Ok(())
}

async fn number(client: &Client, sql: &str) -> anyhow::Result<i64> {
    single_integer(&client.query(sql).await?)
}

/// Waits until so many rows are `FROM` there.
async fn wait_for_rows(client: &Client, count: i64, from: &str) -> anyhow::Result<()> {
    wait_until(from, PATIENCE, || async {
        let found = number(client, &format!("SELECT count(*) FROM {from}")).await?;
        anyhow::ensure!(found == count, "{found} rows instead of {count}");
        Ok(Some(()))
    })
    .await
}

/// What happens to objects.
#[derive(Debug, Clone, Copy)]
enum Damage {
    Flipped,
    /// Flipped, and its time is as before.
    Rotten,
    Cut,
    Removed,
}

/// Damages the files below a folder whose names end so.
fn damage(dir: &Path, ending: &str, how: Damage) -> anyhow::Result<()> {
    let paths: Vec<_> =
        files(dir)?.into_keys().filter(|name| name.ends_with(ending)).map(|name| dir.join(name)).collect();
    anyhow::ensure!(!paths.is_empty(), "no {ending} below {}", dir.display());
    for path in paths {
        let mut bytes = fs::read(&path)?;
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        match how {
            Damage::Flipped => fs::write(path, bytes),
            Damage::Rotten => {
                let time = fs::metadata(&path)?.modified()?;
                fs::write(&path, bytes).and_then(|()| fs::File::open(path)?.set_modified(time))
            }
            Damage::Cut => fs::write(path, &bytes[..middle]),
            Damage::Removed => fs::remove_file(path),
        }?;
    }
    Ok(())
}

/// Fills a table of four buckets with rows that hardly compress; their number and the sum of their keys are known.
async fn fill(client: &Client, table: &str, rows: i64, options: &str) -> anyhow::Result<()> {
    client.update(&format!("CREATE TABLE {table} (k BIGINT, s VARCHAR){options} PARTITION BY (bucket(4, k))")).await?;
    let rows = format!("SELECT value, md5(CAST(value AS VARCHAR)) FROM generate_series(1, {rows}) AS g(value)");
    client.update(&format!("INSERT INTO {table} {rows}")).await.context("add rows")?;
    Ok(())
}

/// What a table holds, as one text.
async fn contents(client: &Client, table: &str) -> anyhow::Result<String> {
    let sql = format!(
        "SELECT CAST(count(*) AS VARCHAR) || ' ' || CAST(sum(k) AS VARCHAR) || ' ' || min(s) || ' ' || max(s) FROM {table}"
    );
    let answer = client.query(&sql).await?;
    first_column(&answer)?.pop().context("a row")
}

/// Every file below a folder with its length.
pub(crate) fn files(dir: &Path) -> anyhow::Result<BTreeMap<String, u64>> {
    let mut found = BTreeMap::new();
    let mut open = vec![dir.to_owned()];
    while let Some(folder) = open.pop() {
        for entry in fs::read_dir(&folder).with_context(|| format!("read {}", folder.display()))? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                open.push(entry.path());
            } else {
                let name = entry.path().strip_prefix(dir)?.display().to_string();
                match entry.metadata() {
                    // A running node has renamed or removed it since the listing.
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                    metadata => found.extend([(name, metadata?.len())]),
                }
            }
        }
    }
    Ok(found)
}
