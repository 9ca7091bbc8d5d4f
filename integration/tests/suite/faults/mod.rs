//! Real processes, disks, links and an object store that fail while a load with known answers runs: what was acknowledged is
//! there exactly once, no read is wrong or short, and every statement ends.
mod journals;
pub(crate) mod ledger;
mod replicas;
mod series;

use std::{fs, path::Path, time::Duration};

use ancho_integration::{
    Client,
    client::single_integer,
    cluster::processes::{ProcessBuilder, Processes},
    wait_until,
};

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

/// Deletes a directory in which a process may still make files.
fn delete(dir: &Path) -> anyhow::Result<()> {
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
