//! Real processes, disks, links and an object store that fail while a load with known answers runs: what was acknowledged is
//! there exactly once, no read is wrong or short, and every statement ends.
mod aggregates;
mod catch_up;
mod cold;
pub(crate) mod evicted;
mod histories;
mod index_joins;
mod journals;
pub(crate) mod ledger;
mod migrations;
mod model;
mod orphans;
mod replicas;
pub(crate) mod row_order;
mod scrub;
mod serializable;
mod series;
mod shared_bases;
mod source_writes;
mod updates;
pub(crate) mod wide;

use std::{fs, path::Path, time::Duration};

use ancho_integration::{
    Client,
    client::{first_column, single_integer},
    cluster::processes::{ProcessBuilder, Processes},
    wait_until,
};
use anyhow::Context;

use self::ledger::Ledger;

/// Notices a death soon, and lets statements wait for what follows.
fn cluster_of(executors: usize) -> ProcessBuilder {
    let builder = ProcessBuilder::default().executors(executors).session_ttl(Duration::from_secs(4));
    builder.failover_after(Duration::from_secs(2)).partition_wait(Duration::from_secs(60))
}

/// Waits until every partition is served by as many executors as its table asks for.
pub(crate) async fn wait_whole(client: &Client) -> anyhow::Result<()> {
    let lacking = "SELECT count(*) FROM system.partitions p JOIN system.tables t ON p.table_name = t.table_name \
                   WHERE p.replicas <> t.replicas";
    wait_until("all replicas are there", Duration::from_secs(90), || async {
        Ok((single_integer(&client.query(lacking).await?)? == 0).then_some(()))
    })
    .await
}

/// The ID of the executor that is the primary of the first partition.
async fn primary(client: &Client) -> anyhow::Result<String> {
    let owners = first_column(&client.query("SELECT owners FROM system.partitions ORDER BY partition_id").await?)?;
    Ok(owners.first().and_then(|owners| owners.split(',').next()).context("no partition")?.to_owned())
}

/// The number of that executor, among so many.
async fn primary_number(cluster: &Processes, client: &Client, executors: usize) -> anyhow::Result<usize> {
    let id = primary(client).await?;
    let has_id = |executor: &usize| {
        fs::read_to_string(cluster.executor_dir(*executor).join("executor.json")).is_ok_and(|text| text.contains(&id))
    };
    (0..executors).find(has_id).with_context(|| format!("no executor is {id}"))
}

/// Begins to drain that executor, and returns its ID.
async fn drain_primary(client: &Client) -> anyhow::Result<String> {
    let id = primary(client).await?;
    client.action("ancho.drain", format!(r#"{{"executor":"{id}"}}"#)).await?;
    Ok(id)
}

async fn wait_drained(client: &Client, id: &str) -> anyhow::Result<()> {
    let owned = format!("SELECT partitions FROM system.executors WHERE executor_id = '{id}'");
    wait_until("the executor is empty", Duration::from_secs(120), || async {
        Ok((single_integer(&client.query(&owned).await?)? == 0).then_some(()))
    })
    .await
}

/// The look-ups and the inserts that have taken a short path on the running schedulers.
pub(crate) async fn short_statements(cluster: &Processes) -> anyhow::Result<(f64, f64)> {
    let lookups = cluster.metric(r#"ancho_short_path_statements_total{kind="lookup"}"#).await?;
    Ok((lookups, cluster.metric(r#"ancho_short_path_statements_total{kind="insert"}"#).await?))
}

/// Ends a load after a few more steps, in which its look-ups and inserts must take the short paths.
pub(crate) async fn check_on_short_paths(cluster: &Processes, ledger: &mut Ledger) -> anyhow::Result<()> {
    let before = short_statements(cluster).await?;
    ledger.advance(4).await?;
    ledger.check().await?;
    let after = short_statements(cluster).await?;
    anyhow::ensure!(after.0 > before.0 && after.1 > before.1, "short look-ups and inserts: {before:?}, then {after:?}");
    Ok(())
}

/// Deletes a directory in which a process may still make files.
pub(crate) fn delete(dir: &Path) -> anyhow::Result<()> {
    anyhow::ensure!((0..100).any(|_| fs::remove_dir_all(dir).is_ok()), "{} cannot be deleted", dir.display());
    Ok(())
}

/// An executor's machine is gone, and its disk with it.
fn lose(cluster: &mut Processes, executor: usize) -> anyhow::Result<()> {
    cluster.kill_executor(executor)?;
    delete(cluster.executor_dir(executor))
}

/// Cuts every data file of an executor short.
fn spoil_files(cluster: &Processes, executor: usize) -> anyhow::Result<()> {
    let mut spoilt = 0;
    for partition in fs::read_dir(cluster.executor_dir(executor).join("partitions"))? {
        for file in fs::read_dir(partition?.path().join("files"))? {
            fs::write(file?.path(), b"no rows")?;
            spoilt += 1;
        }
    }
    anyhow::ensure!(spoilt > 0, "the executor has no file");
    Ok(())
}
