//! `kafka:` datasets on a mock broker: offsets, keys, lost messages and recovery.
use std::time::Duration;

use ancho_integration::{
    Client,
    cluster::in_process::ClusterBuilder,
    kafka::{Kafka, Message},
    run, turns,
    wait::wait_until,
};
use anyhow::{Context, Result, ensure};
use serde_json::{Map, json};

use super::cdc::rows;
use crate::loading::integer;

const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) fn spec(kafka: &Kafka, topic: &str, params: &str, rest: &str) -> String {
    let broker = format!("kafka_bootstrap_servers: '{}', kafka_security_protocol: PLAINTEXT", kafka.address());
    format!("datasets: [{{from: 'kafka:{topic}', name: {topic}, params: {{{broker}, {params}}}, {rest}}}]")
}

fn message(topic: &str, partition: i32, key: i32, value: Option<&str>) -> Message {
    let (key, value) = (Some(key.to_string()), value.map(str::to_owned));
    Message { topic: topic.to_owned(), partition, key, value, headers: Map::new() }
}

/// Messages with these numbers, spread over two partitions.
pub(crate) fn numbered(topic: &str, numbers: std::ops::Range<i32>) -> Vec<Message> {
    numbers.map(|n| message(topic, n % 2, n, Some(&json!({"n": n}).to_string()))).collect()
}

/// Waits until a query has these rows, with spaces between them.
async fn becomes(client: &Client, sql: &str, wanted: &str) -> Result<()> {
    wait_until(sql, PATIENCE, || async {
        let found = rows(client, sql).await?.join(" ");
        ensure!(found == wanted, "it is {found}, not {wanted}");
        Ok(Some(()))
    })
    .await
}

async fn stops(client: &Client, topic: &str, cause: &str) -> Result<()> {
    let sql = format!("SELECT DISTINCT error_message LIKE '%{cause}%' FROM system.topics WHERE topic = '{topic}'");
    becomes(client, &sql, "true").await
}

async fn refused(client: &Client, spec: &str, cause: &str) -> Result<()> {
    let error = client.apply(spec).await.err().with_context(|| format!("no error with {cause:?}"))?;
    ensure!(error.to_string().contains(cause), "{error} instead of {cause:?}");
    Ok(())
}

#[test]
fn each_committed_message_is_stored_once() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, mut kafka) = (ClusterBuilder::default().executors(2).start().await?, Kafka::start(None).await?);
        let client = &cluster.client()?;
        let totals = "SELECT count(*), count(DISTINCT n), max(n) FROM t";

        // The table waits for a message to take its columns from.
        kafka.create("t", 2).await?;
        ensure!(client.apply(&spec(&kafka, "t", "kafka_start: latest", "")).await?[0].action == "waiting");
        kafka.produce(&numbered("t", 0..10)).await?;
        becomes(client, totals, "10|10|9").await?;
        let version =
            integer(client, "SELECT CAST(version AS BIGINT) FROM system.tables WHERE table_name = 't'").await?;

        // An open transaction holds back what comes after it, and an aborted one only moves the position.
        kafka.begin(&numbered("t", 10..14)).await?;
        kafka.produce(&numbered("t", 14..16)).await?;
        ensure!(client.apply(&spec(&kafka, "t", "", "")).await?[0].rows == Some(0));
        kafka.end(true).await?;
        kafka.produce_aborted(&numbered("t", 100..104)).await?;
        becomes(client, totals, "16|16|15").await?;
        let offsets = "SELECT min(next_offset) >= 10, CAST(sum(lag_messages) AS BIGINT) FROM system.topics";
        becomes(client, offsets, "true|0").await?;

        // Rows and position differ after these.
        let overwrite = |table: &str| format!("INSERT OVERWRITE {table} SELECT * FROM {table} WHERE _offset < 0");
        for statement in [overwrite("t"), format!("RESTORE TABLE t TO VERSION {version}")] {
            client.update(&statement).await?;
            becomes(client, totals, "16|16|15").await?;
            becomes(client, offsets, "true|0").await?;
        }

        // The dataset stops at a bad message, and new columns need no reload.
        let mut marked = message("t", 0, 17, Some(r#"{"n": 17}"#));
        marked.headers.insert("origin".to_owned(), json!("web"));
        kafka.produce(&[message("t", 0, 16, Some(r#"{"n": 16}"#)), message("t", 0, 0, Some("{")), marked]).await?;
        stops(client, "t", "offset").await?;
        ensure!(rows(client, totals).await? == ["17|17|16"]);
        let params = "kafka_on_bad_message: keep, kafka_metadata_columns: 'timestamp, headers'";
        client.apply(&spec(&kafka, "t", params, "")).await?;
        let added = "SELECT count(*), count(_error), count(_timestamp), max(_headers->>'origin') FROM t";
        ensure!(rows(client, added).await? == ["19|1|2|web"]);
        refused(client, &spec(&kafka, "t", "", "acceleration: {primary_key: n}"), "file_create").await?;

        // A table that loses its position keeps its start, also in a partition without rows and after other applies.
        kafka.create("late", 2).await?;
        kafka.produce(&numbered("late", 0..6)).await?;
        client.apply(&spec(&kafka, "late", "kafka_start: latest", "")).await?;
        kafka.produce(&numbered("late", 6..7)).await?;
        becomes(client, "SELECT n FROM late", "6").await?;
        client.apply(&spec(&kafka, "late", "", "columns: [{name: n, type: TEXT}]")).await?;
        let version =
            integer(client, "SELECT CAST(version AS BIGINT) FROM system.tables WHERE table_name = 'late'").await?;
        for statement in [overwrite("late"), format!("RESTORE TABLE late TO VERSION {version}")] {
            client.update(&statement).await?;
            let lag = "SELECT CAST(sum(lag_messages) AS BIGINT) FROM system.topics WHERE topic = 'late'";
            becomes(client, lag, "0").await?;
            becomes(client, "SELECT n FROM late", "6").await?;
        }
        // Removing all rows keeps the position.
        for (statement, next) in [("TRUNCATE late", 7), ("DELETE FROM late", 8)] {
            ensure!(client.update(statement).await? == 1);
            kafka.produce(&numbered("late", next..next + 1)).await?;
            becomes(client, "SELECT n FROM late", &next.to_string()).await?;
        }

        // An idle topic adds nothing to the log, although it is polled.
        wait_until("the log rests", PATIENCE, || async {
            let before = client.status().await?["revision"].clone();
            tokio::time::sleep(Duration::from_millis(1500)).await;
            Ok((client.status().await?["revision"] == before).then_some(()))
        })
        .await
    });
}

#[test]
fn keys_filters_and_lost_messages() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, mut kafka) = (ClusterBuilder::default().executors(1).start().await?, Kafka::start(None).await?);
        let client = &cluster.client()?;

        // The last message of a key counts, in the first load and afterwards.
        let set = |id: i32, v: i32| message("k", id % 2, id, Some(&json!({"id": id, "v": v}).to_string()));
        let delete = |id: i32| message("k", id % 2, id, None);
        kafka.create("k", 2).await?;
        kafka.produce(&[set(1, 9), set(1, 1), set(2, 2), delete(2), set(3, 3), set(4, 4), set(5, 5)]).await?;
        let keyed = "acceleration: {primary_key: id, refresh_sql: 'SELECT * FROM k WHERE v > 0'}";
        ensure!(client.apply(&spec(&kafka, "k", "", keyed)).await?[0].rows == Some(4));
        kafka.produce(&[delete(1), set(1, 7), set(3, 8), delete(3), set(4, 0), delete(6), set(2, 6)]).await?;
        becomes(client, "SELECT id, v FROM k", "1|7 2|6 5|5").await?;

        // Keys and values in the envelopes of Kafka Connect. A key is a struct or the plain value.
        let wrap = |own: &str, payload: &str| format!(r#"{{"schema":{{"type":"{own}"}},"payload":{payload}}}"#);
        let wrapped = |key: String, value: Option<&str>| Message {
            key: Some(key),
            value: value.map(|value| wrap("struct", value)),
            ..message("c", 0, 0, None)
        };
        let key = |id: i32| wrap("struct", &json!({"id": id}).to_string());
        let row = |id: i32| wrapped(key(id), Some(&json!({"id": id, "payload": "p"}).to_string()));
        kafka.create("c", 1).await?;
        kafka.produce(&[row(1), row(2), row(3), row(4), wrapped(key(1), None)]).await?;
        ensure!(client.apply(&spec(&kafka, "c", "", "acceleration: {primary_key: id}")).await?[0].rows == Some(3));
        kafka.produce(&[wrapped(wrap("int32", "2"), None), wrapped(key(3), Some("null"))]).await?;
        becomes(client, "SELECT id, payload, _extra FROM c", "4|p|NULL").await?;
        client.update("DROP TABLE c").await?;

        // A drop can be undone, since the topic may have lost the rows. Reading goes on only under the same name.
        client.update("ALTER SYSTEM SET undo_retention = '1h'").await?;
        client.update("DROP TABLE k").await?;
        kafka.trim("k", 1, 2).await?;
        kafka.produce(&[set(7, 7)]).await?;
        client.update("UNDROP TABLE k").await?;
        becomes(client, "SELECT id, v FROM k", "1|7 2|6 5|5 7|7").await?;
        for statement in ["DROP TABLE k", "UNDROP TABLE k AS plain", "ALTER TABLE plain DROP COLUMN v"] {
            client.update(statement).await?;
        }
        becomes(client, "SELECT count(*), (SELECT count(*) FROM system.topics) FROM plain", "4|0").await?;

        // With a schedule, nothing is read in between, so retention can overtake it.
        kafka.create("t", 2).await?;
        kafka.produce(&numbered("t", 0..4)).await?;
        let rest = "columns: [{name: n, type: INT}], acceleration: {refresh_check_interval: 1h}";
        ensure!(client.apply(&spec(&kafka, "t", "kafka_start: latest", rest)).await?[0].rows == Some(0));
        kafka.produce(&numbered("t", 4..10)).await?;
        kafka.trim("t", 0, 4).await?;
        refused(client, &spec(&kafka, "t", "", rest), "retention removed offsets 2 to 3 of partition 0").await?;
        client.apply(&spec(&kafka, "t", "kafka_on_lost_messages: skip", rest)).await?;
        ensure!(rows(client, "SELECT n FROM t").await? == ["5", "7", "8", "9"]);

        // The new topic is longer than the old one.
        kafka.delete("t").await?;
        kafka.create("t", 2).await?;
        kafka.produce(&numbered("t", 10..30)).await?;
        refused(client, &spec(&kafka, "t", "", rest), "created again").await?;
        client.apply(&spec(&kafka, "t", "kafka_on_lost_messages: skip", rest)).await?;
        ensure!(integer(client, "SELECT count(DISTINCT n) FROM t").await? == 24);
        Ok(())
    });
}
