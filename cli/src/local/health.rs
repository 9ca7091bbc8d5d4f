//! Whether a local cluster can spare a node: stricter than being ready.
use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::time::{Instant, sleep};

use super::{
    StartFailure,
    file::ClusterFile,
    ready::{Missing, readiness},
    start::Spawned,
};
use crate::{connection::Connection, output::counted};

const PAUSE: Duration = Duration::from_millis(100);

/// A partition with fewer serving replicas than its table asks for and the executors can hold.
const LACKS_A_REPLICA: &str = "\
    SELECT 1 FROM system.partitions p JOIN system.tables t \
      ON p.table_name = CASE t.table_schema WHEN 'public' THEN t.table_name \
                        ELSE concat(t.table_schema, '.', t.table_name) END \
    WHERE p.replicas < t.replicas AND p.replicas < {executors} LIMIT 1";

/// A connection to the first scheduler that answers.
pub(super) async fn connect(cluster: &ClusterFile) -> anyhow::Result<Connection> {
    let mut last = None;
    for url in &cluster.flight_urls {
        match cluster.connect(url).await {
            Ok(connection) => return Ok(connection),
            Err(error) => last = Some(error),
        }
    }
    Err(last.context("cluster.json lists no scheduler")?)
}

/// Waits until every node runs and answers, and every partition has all its replicas.
pub(super) async fn wait_healthy(cluster: &ClusterFile, spawned: &[Spawned], timeout: Duration) -> anyhow::Result<()> {
    let end = Instant::now() + timeout;
    loop {
        if let Some(dead) = spawned.iter().find(|s| !s.process.is_alive()) {
            return Err(dead.failure(format!("{} ended before it was ready", dead.name)).into());
        }
        let Err(problem) = check(cluster, spawned).await else { return Ok(()) };
        if Instant::now() >= end {
            let summary = format!("the cluster is not healthy after {} s: {problem:#}", timeout.as_secs());
            return Err(match spawned.first() {
                Some(node) => node.failure(summary).into(),
                None => StartFailure { summary, log: None }.into(),
            });
        }
        sleep(PAUSE).await;
    }
}

async fn check(cluster: &ClusterFile, spawned: &[Spawned]) -> anyhow::Result<()> {
    for node in spawned {
        ensure!(node.ready_file.exists(), "{} is starting", node.name);
    }
    // A dead executor counts as up until its lease expires.
    let running = cluster.running();
    for executor in &cluster.executors {
        ensure!(running.contains(&executor.name.as_str()), "{} does not run", executor.name);
    }
    match readiness(cluster).await.missing {
        Some(Missing::Part(part)) => anyhow::bail!(part),
        Some(Missing::Owners(partitions)) => anyhow::bail!("{} without an owner", counted(partitions, "partition")),
        None => {}
    }
    let mut connection = connect(cluster).await?;
    let executors = connection.cluster_status().await?.up_executors().filter(|e| !e.draining).count();
    let lacking = connection.query_all(&LACKS_A_REPLICA.replace("{executors}", &executors.to_string())).await?;
    ensure!(lacking.iter().all(|batch| batch.num_rows() == 0), "partitions lack replicas; see system.partitions");
    Ok(())
}

/// Waits until the schedulers know that a node has stopped, if it is an executor. Until then its successor would look
/// healthy before it has registered.
pub(super) async fn wait_known_down(cluster: &ClusterFile, name: &str, timeout: Duration) -> anyhow::Result<()> {
    let Some(executor) = cluster.executors.iter().find(|e| e.name == name) else { return Ok(()) };
    let (url, end) = (format!("http://{}", executor.address), Instant::now() + timeout);
    let mut connection = connect(cluster).await?;
    loop {
        let status = connection.cluster_status().await;
        if status.is_ok_and(|status| status.up_executors().all(|up| up.url != url)) {
            return Ok(());
        }
        ensure!(Instant::now() < end, "the schedulers did not notice that {name} stopped");
        sleep(PAUSE).await;
    }
}
