//! Acknowledged events outlive a leader and an executor.
use std::time::Duration;

use ancho_integration::{cluster::processes::ProcessBuilder, run, turns, wait::wait_until};
use anyhow::Result;
use futures::future::try_join_all;

use super::{COLUMNS, Sender, event, rows, spec};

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
