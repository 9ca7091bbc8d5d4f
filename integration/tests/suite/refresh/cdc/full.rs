//! Acknowledged events outlive a leader, an executor and the whole cluster.
use std::time::Duration;

use ancho_integration::{
    Client,
    cluster::processes::{ProcessBuilder, Processes},
    run, turns,
    wait::wait_until,
};
use anyhow::{Result, ensure};
use futures::future::try_join_all;

use super::{COLUMNS, Sender, event, rows, spec};
use crate::{disaster::restore, refresh::whole_database::ancho};

const PATIENCE: Duration = Duration::from_secs(60);

#[test]
fn every_scheduler_takes_events_and_none_is_lost() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().schedulers(3).executors(2).start().await?;
        let leader = cluster.wait_leader(PATIENCE).await?;
        let other = (leader + 1) % 3;
        let client = cluster.client(other)?;
        client.apply(&spec(COLUMNS, "replicas: 2", "")).await?;
        let sql = "SELECT durability FROM system.tables WHERE table_name = 't'";
        assert_eq!(rows(&client, sql).await?, ["replicated"]);
        let addresses = (0..3).map(|scheduler| cluster.http_address(scheduler));
        let senders =
            addresses.map(|(host, port)| Sender::new(&format!("{host}:{port}"))).collect::<Result<Vec<_>>>()?;
        let events: Vec<_> = (1..=19_u8).map(|id| event(id.into(), "c", id.into(), "a")).collect();
        let mut requests = Vec::new();
        for (event, sender) in events[..18].iter().zip(senders.iter().cycle()) {
            requests.push(sender.send(event));
        }
        try_join_all(requests).await?;

        cluster.kill_scheduler(leader)?;
        cluster.kill_executor(0)?;
        cluster.start_executor(0)?;
        wait_until("a commit", PATIENCE, || async { senders[other].send(&events[18]).await.map(Some) }).await?;
        assert_eq!(rows(&client, "SELECT count(*), sum(id) FROM t").await?, ["19|190"]);
        cluster.start_scheduler(leader)?;
        cluster.wait_ready().await?;
        cluster.stop().await
    });
}

async fn new_cluster() -> Result<(Processes, Client, Sender)> {
    let cluster = ProcessBuilder::default().executors(1).failover_after(Duration::from_secs(2)).start().await?;
    let (host, port) = cluster.http_address(0);
    let (client, sender) = (cluster.client(0)?, Sender::new(&format!("{host}:{port}"))?);
    Ok((cluster, client, sender))
}

#[test]
fn a_new_cluster_goes_on_from_the_store_or_from_a_snapshot() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let root = format!("file://{}", store.path().display());
        let snapshots = format!("snapshots_location: '{root}/published', snapshots: ");
        let (mut cluster, client, sender) = new_cluster().await?;
        let dataset = spec(COLUMNS, &format!("{snapshots} enabled"), "");
        client.apply(&format!("runtime: {{state: {{location: '{root}/state'}}}}\n{dataset}")).await?;
        sender.send(&event(1, "c", 1, "a")).await?;
        sender.send(&event(2, "u", 1, "b")).await?;
        cluster.kill_scheduler(0)?;
        cluster.kill_executor(0)?;

        let (cluster, client, sender) = new_cluster().await?;
        let (succeeded, output) = restore(&cluster, &format!("--from {root}/state")).await?;
        ensure!(succeeded, "{output}");
        wait_until("the restored rows", PATIENCE, || async { rows(&client, "SELECT * FROM t").await.map(Some) })
            .await?;
        // The restored position tells that this is a repeat.
        sender.send(&event(1, "c", 1, "a")).await?;
        sender.send(&event(3, "c", 2, "c")).await?;
        assert_eq!(rows(&client, "SELECT * FROM t").await?, ["1|b", "2|c"]);
        let url = cluster.flight_url(0);
        let (succeeded, output) = ancho(&["snapshot", "create", "t", "--url", url.as_str()]).await?;
        ensure!(succeeded, "{output}");
        cluster.stop().await?;

        let (cluster, client, sender) = new_cluster().await?;
        let columns = format!("{COLUMNS}, {{name: added, type: int64}}");
        client.apply(&spec(&columns, &format!("{snapshots} bootstrap_only"), "")).await?;
        sender.send(&event(4, "d", 2, "")).await?;
        assert_eq!(rows(&client, "SELECT * FROM t").await?, ["1|b|NULL"]);
        cluster.stop().await
    });
}
