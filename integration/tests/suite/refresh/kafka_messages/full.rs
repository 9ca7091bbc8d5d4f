//! Exactly once, with Apache Kafka and real processes.
use std::time::Duration;

use ancho_integration::{
    Client,
    client::single_integer,
    cluster::processes::ProcessBuilder,
    kafka::{Kafka, Listeners},
    run, turns,
    wait::wait_until,
};
use anyhow::{Result, ensure};
use serde_json::json;

use super::{
    apply,
    avro::{record, register},
    becomes,
    follow::follow,
};
use crate::refresh::{cdc::rows, http::server::Server};

const NODES: usize = 3;
const RECOVERY: Duration = Duration::from_secs(180);

/// Waits until both tables have the numbers that are committed by now, and checks that none is there twice.
async fn catches_up(client: &Client, kafka: &mut Kafka) -> Result<()> {
    let numbers = kafka.advance_numbered().await?;
    for table in ["events", "numbers"] {
        let sql = format!("SELECT count(DISTINCT id) FROM {table} WHERE kind = 'final' AND id < {numbers}");
        wait_until(&sql, RECOVERY, || async {
            let found = single_integer(&client.query(&sql).await?)?;
            ensure!(found.unsigned_abs() == numbers, "{found} rows");
            Ok(Some(()))
        })
        .await?;
        let wrong = format!(
            "SELECT id, kind, count(*) FROM {table} GROUP BY id, kind, twice \
             HAVING count(*) > 1 OR kind = 'aborted' OR twice IS DISTINCT FROM 2 * id"
        );
        let wrong = wait_until(&wrong, RECOVERY, || async { Ok(Some(rows(client, &wrong).await?)) }).await?;
        ensure!(wrong.is_empty(), "{table} has {wrong:?}");
    }
    Ok(())
}

#[test]
fn each_message_appears_once_while_the_broker_and_every_node_are_killed() {
    run(async {
        let _turn = turns::shared().await?;
        let (listeners, registry) = (Listeners::new()?, Server::start_registry().await?);
        let first = record("N", &[("id", json!("int")), ("kind", json!("string")), ("twice", json!("int"))]);
        let second =
            record("N", &[("twice", json!(["null", "long"])), ("kind", json!("string")), ("id", json!("long"))]);
        register(&registry, 1, &first);
        register(&registry, 2, &second);
        let mut kafka = Kafka::start_real(&listeners).await?;
        kafka.start_numbered("numbers", 2, &json!({"1": first, "2": second})).await?;
        let mut cluster = ProcessBuilder::default().schedulers(NODES).executors(NODES).start().await?;
        let client = cluster.client(0)?;

        let topic = format!("kafka://{}/numbers --param kafka_schema_registry_url={}", kafka.address(), registry.url);
        follow(&cluster.flight_url(0), &format!("{topic} --name events"), true, "following numbers as events").await?;
        let keyed =
            json!({"params": {"kafka_schema_registry_url": registry.url}, "acceleration": {"primary_key": "id"}});
        let reply = apply(&client, &kafka, "numbers", keyed).await?;
        ensure!(reply.contains("created"), "{reply}");
        catches_up(&client, &mut kafka).await?;

        let leader = cluster.wait_leader(RECOVERY).await?;
        for turn in 0..NODES {
            // In this order, since Kafka discards a partition if it is killed just after adding it.
            kafka.restart().await?;
            kafka.add_partition().await?;
            catches_up(&client, &mut kafka).await?;

            cluster.kill_executor(turn)?;
            kafka.advance_numbered().await?;
            cluster.start_executor(turn)?;
            cluster.wait_ready().await?;
            catches_up(&client, &mut kafka).await?;

            // The others go on without it.
            let scheduler = (leader + turn) % NODES;
            cluster.kill_scheduler(scheduler)?;
            catches_up(&cluster.client((scheduler + 1) % NODES)?, &mut kafka).await?;
            cluster.start_scheduler(scheduler)?;
            cluster.wait_ready().await?;
        }
        catches_up(&client, &mut kafka).await?;

        // Each row has the partition and offset that its producer was told.
        let sent = kafka.finish_numbered().await?;
        let sums = "SELECT count(*), sum(_partition), sum(_offset) FROM";
        becomes(&client, &format!("{sums} events WHERE kind = 'final'"), &[&sent]).await?;
        becomes(&client, &format!("{sums} numbers"), &[&sent]).await?;
        let facts = "SELECT count(DISTINCT _partition), min(id) FILTER (WHERE kind = 'draft') > 0, \
            count(*) = count(DISTINCT _partition * 1000000000000 + _offset) FROM events";
        becomes(&client, facts, &["5|true|true"]).await?;
        cluster.stop().await
    });
}
