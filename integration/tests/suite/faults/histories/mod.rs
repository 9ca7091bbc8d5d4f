//! Recorded histories of list appends are serializable under faults, and are rejected at snapshot isolation.
mod checker;
mod full;
mod nemesis;
mod table;
mod workload;

use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, ensure};

use self::workload::{Statement, Workers, Workload, commit};

/// The anomaly of two open transactions that each read the list that the other appends to.
async fn write_skew(client: &Client, table: &'static str) -> anyhow::Result<Option<String>> {
    let workload = Workload::create(client, table).await?;
    let mut pending = Vec::new();
    for key in [0, 1] {
        let (mut transaction, open) = (workload.transaction(), client.begin().await?);
        workload.execute(&open, &[Statement::Read(1 - key), Statement::Append(key)], &mut transaction).await?;
        pending.push((transaction, open));
    }
    for (mut transaction, open) in pending {
        let result = commit(&open, &mut transaction).await;
        workload.record(transaction, result)?;
    }
    workload.finish(client, Workers::new()).await
}

#[test]
fn write_skew_at_snapshot_isolation_is_rejected() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(3).start().await?;
        let client = cluster.client()?;
        let anomaly = write_skew(&client, "no_skew").await?;
        ensure!(anomaly.is_none(), "{anomaly:?}");
        client.update("SET default_transaction_isolation = 'snapshot'").await?;
        let anomaly = write_skew(&client, "skew").await?.context("no anomaly")?;
        ensure!(anomaly == "dependency cycle: 0 -rw-> 2 -rw-> 0", "{anomaly}");
        cluster.stop().await
    });
}
