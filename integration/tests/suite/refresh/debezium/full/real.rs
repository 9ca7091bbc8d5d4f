//! Apache Kafka, and Debezium in Kafka Connect, which follows a PostgreSQL. One test has them, as they take long to start.
use std::time::{Duration, Instant};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    cluster::in_process::ClusterBuilder,
    kafka::{Kafka, Listeners},
    postgres::Postgres,
    run, turns,
    wait::wait_until,
};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    Connector, PATIENCE, Subscription, check, remote,
    tables::{apply, becomes, status_says},
};

const START_TIMEOUT: Duration = Duration::from_secs(300);
const WARNING: &str = "replace.null.with.default";
/// In bytes a second. The broker averages over 11 s, and these rows take 1.5 MB.
const QUOTA: u64 = 100_000;
const WIDE_ROWS: u64 = 120;

/// A connector for all tables, whose topics begin with its name.
fn connector(postgres: &Postgres, name: &str) -> Value {
    json!({
        "name": name,
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1",
        "database.port": postgres.port().to_string(),
        "database.user": "postgres",
        "database.dbname": "postgres",
        "plugin.name": "pgoutput",
        "slot.name": name,
        "publication.name": name,
        "topic.prefix": name,
    })
}

async fn wait_for_messages(kafka: &Kafka, topic: &str, count: u64) -> Result<()> {
    let source = ancho_sources::changes(&remote(kafka, topic, &[]))?;
    wait_until(topic, START_TIMEOUT, || async {
        // Each probe is a new connection, which takes time from the starting connectors.
        sleep(Duration::from_millis(250)).await;
        let end = source.end_order().await?;
        Ok((end >= Some(count)).then_some(()))
    })
    .await
}

#[test]
fn kafka_and_debezium_are_followed() {
    run(async {
        let _turn = turns::shared().await?;
        let postgres = Postgres::start().await?;
        let tables = format!(
            "CREATE TABLE t (id int PRIMARY KEY, n int DEFAULT 5, v text);
             INSERT INTO t VALUES (1, NULL, 'a'), (2, 7, 'b');
             CREATE TABLE wide (id int PRIMARY KEY, v text);
             INSERT INTO wide SELECT i, repeat('x', 10000) FROM generate_series(1, {WIDE_ROWS}) i"
        );
        postgres.execute(&tables).await?;
        let listeners = Listeners::new()?;
        let mut kafka = Kafka::start_real(&listeners).await?;
        kafka.limit_fetches(QUOTA).await?;
        let (mut shipped, mut advised) = (connector(&postgres, "shipped"), connector(&postgres, "advised"));
        shipped["table.include.list"] = json!("public.t");
        advised["skipped.operations"] = json!("none");
        advised["value.converter"] = json!("org.apache.kafka.connect.json.JsonConverter");
        advised["value.converter.replace.null.with.default"] = json!("false");
        kafka.start_connect(&[shipped, advised]).await?;
        let mut t = Connector::new(&mut kafka, "t", 1).await?;
        kafka.produce(&[t.event("c", 1, "a")]).await?;
        for (topic, count) in [("shipped.public.t", 2), ("advised.public.t", 2), ("advised.public.wide", WIDE_ROWS)] {
            wait_for_messages(&kafka, topic, count).await?;
        }

        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        rows_are_equal_or_a_warning_says_why(&client, &kafka, &postgres).await?;
        cluster.stop().await?;
        a_wrong_protocol_is_named(&kafka, &listeners).await?;
        a_spent_quota_only_delays_the_load(&kafka).await
    });
}

async fn rows_are_equal_or_a_warning_says_why(client: &Client, kafka: &Kafka, postgres: &Postgres) -> Result<()> {
    const ROWS: &str = "SELECT id, coalesce(n, -1), v FROM advised";
    let applied = apply(client, kafka.address(), "advised.public.t", "", "").await?;
    ensure!(applied.contains("created") && !applied.contains(WARNING), "{applied}");
    becomes(client, ROWS, &["1|-1|a", "2|7|b"]).await?;
    let applied = apply(client, kafka.address(), "shipped.public.t", "", "").await?;
    ensure!(applied.contains(WARNING) && applied.contains("`n`"), "{applied}");
    status_says(client, WARNING).await?;
    becomes(client, "SELECT n FROM shipped WHERE id = 1", &["5"]).await?;

    let changes =
        "UPDATE t SET v = 'c' WHERE id = 1; DELETE FROM t WHERE id = 2; INSERT INTO t (id, v) VALUES (3, 'd')";
    postgres.execute(changes).await?;
    // A delete is followed by a tombstone.
    wait_for_messages(kafka, "advised.public.t", 6).await?;
    becomes(client, ROWS, &["1|-1|c", "3|5|d"]).await?;
    postgres.execute("TRUNCATE t; INSERT INTO t VALUES (4, 8, 'e')").await?;
    wait_for_messages(kafka, "advised.public.t", 8).await?;
    becomes(client, ROWS, &["4|8|e"]).await
}

async fn a_wrong_protocol_is_named(kafka: &Kafka, listeners: &Listeners) -> Result<()> {
    let certificate = listeners.certificate();
    for setting in Listeners::PROTOCOLS {
        for protocol in Listeners::PROTOCOLS {
            let address = listeners.address(protocol).context("there is no such listener")?;
            let params = [
                ("kafka_bootstrap_servers", address.as_str()),
                ("kafka_security_protocol", setting),
                ("kafka_sasl_username", Kafka::USER),
                ("kafka_sasl_password", Kafka::PASSWORD),
                ("kafka_ssl_ca_location", certificate.as_str()),
            ];
            let source = remote(kafka, "t", &params);
            let cause = format!("`kafka_security_protocol` is {setting}, but {address} listens with {protocol};");
            // A broker on a busy machine may answer too late.
            wait_until(&format!("{setting} at {protocol}"), PATIENCE, || async {
                let opened = ancho_sources::open(&source).await;
                if setting == protocol {
                    ensure!(opened?.primary_key() == ["id"]);
                } else {
                    check(opened, ErrorKind::Invalid, &cause)?;
                }
                Ok(Some(()))
            })
            .await?;
        }
    }
    Ok(())
}

async fn a_spent_quota_only_delays_the_load(kafka: &Kafka) -> Result<()> {
    let started = Instant::now();
    let mut subscription = Subscription::new(remote(kafka, "advised.public.wide", &[])).await?;
    let mut stream = subscription.follow().await?;
    assert_eq!(subscription.read(&mut stream).await?.len() as u64, WIDE_ROWS);
    ensure!(started.elapsed() > Duration::from_secs(3), "the broker did not throttle");
    Ok(())
}
