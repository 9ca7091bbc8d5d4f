//! The rows that topics give: in each format, across changes of the table, and with values that do not fit.
use ancho_integration::{
    Client,
    cluster::in_process::ClusterBuilder,
    kafka::{Kafka, Message},
    run, turns,
    wait::wait_until,
};
use anyhow::{Result, ensure};
use serde_json::{Map, Value, json};

use super::{KEPT, PATIENCE};
use crate::refresh::{
    cdc::{avro, rows},
    http::server::Server,
};

fn message(topic: &str, key: &Value, value: &Value) -> Message {
    let (key, value) = (Some(key.to_string()), (!value.is_null()).then(|| value.to_string()));
    Message { topic: topic.to_owned(), partition: 0, key, value, headers: Map::new() }
}

/// An event of PostgreSQL, whose first column is the key. A column's name chooses its type.
fn event(topic: &str, op: &str, columns: &str, values: Value) -> Message {
    let field = |name: &str| {
        let mut field = match name {
            "id" | "no" | "required" => json!({"type": "int32", "optional": false}),
            "tier" => json!({"type": "int32", "optional": false, "default": 5}),
            "level" => json!({"type": "int32", "optional": true, "default": 5}),
            "at" => json!({"type": "string", "name": "io.debezium.time.ZonedTimestamp", "optional": true}),
            "took" => json!({"type": "int64", "name": "io.debezium.time.MicroDuration", "optional": true}),
            "floats" => json!({"type": "array", "items": {"type": "double"}, "optional": true}),
            "point" => json!({"type": "struct", "name": "io.debezium.data.geometry.Point", "optional": true}),
            _ => json!({"type": "string", "optional": true}),
        };
        field["field"] = name.into();
        field
    };
    let fields: Vec<Value> = columns.split(' ').map(field).collect();
    let row = |count: usize| -> Value {
        columns.split(' ').take(count).zip(0_usize..).map(|(name, at)| (name, values[at].clone())).collect()
    };
    let key = json!({"schema": {"type": "struct", "fields": [fields[0]]}, "payload": row(1)});
    let schema = json!({"type": "struct", "fields": [{"field": "after", "type": "struct", "fields": fields}]});
    let mut payload = json!({"op": op, "source": {"connector": "postgresql"}});
    payload[if op == "d" { "before" } else { "after" }] = row(usize::MAX);
    message(topic, &key, &json!({"schema": schema, "payload": payload}))
}

/// The answer of `apply`. The dataset is named as the first part of the topic.
pub(super) async fn apply(client: &Client, broker: &str, topic: &str, params: &str, more: &str) -> Result<String> {
    let name = topic.split('.').next().unwrap_or(topic);
    let spec = format!(
        "datasets: [{{from: 'debezium:{topic}', name: {name}, acceleration: {{enabled: true}}, \
         params: {{kafka_bootstrap_servers: '{broker}', kafka_security_protocol: PLAINTEXT, {params}}}, {more}}}]"
    );
    Ok(String::from_utf8(client.action("ancho.apply", spec).await?.to_vec())?)
}

pub(super) async fn becomes(client: &Client, sql: &str, wanted: &[&str]) -> Result<()> {
    wait_until(sql, PATIENCE / 3, || async {
        let found = rows(client, sql).await?;
        ensure!(found == wanted, "{found:?} instead of {wanted:?}");
        Ok(Some(()))
    })
    .await
}

pub(super) async fn status_says(client: &Client, words: &str) -> Result<()> {
    wait_until(words, PATIENCE / 3, || async {
        let status = String::from_utf8(client.action("ancho.datasets", "").await?.to_vec())?;
        ensure!(status.contains(words), "{status}");
        Ok(Some(()))
    })
    .await
}

#[test]
fn older_events_get_the_values_that_their_rows_have() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, mut kafka) = (ClusterBuilder::default().executors(1).start().await?, Kafka::start(None).await?);
        let (client, broker) = (cluster.client()?, kafka.address().to_owned());
        for topic in ["altered", "unsure"] {
            kafka.create(topic, 1).await?;
        }
        let hstore = json!({KEPT: KEPT}).to_string();
        kafka
            .produce(&[
                event("altered", "c", "no a h", json!([1, "x", "{}"])),
                event("altered", "u", "no a h", json!([1, "one", hstore])),
                event("altered", "c", "id b h tier", json!([2, "two", "{}", 6])),
                event("unsure", "c", "id a", json!([1, "one"])),
                event("unsure", "c", "id b required", json!([2, "two", 7])),
            ])
            .await?;
        let applied = apply(&client, &broker, "altered", "", "").await?;
        ensure!(applied.contains("created"), "{applied}");
        becomes(&client, "SELECT * FROM altered", &["1|one|{}|5", "2|two|{}|6"]).await?;

        for (params, words) in [
            ("", "`a=b`"),
            ("debezium_renamed_columns: a=b", "older than column required"),
            ("debezium_renamed_columns: a=b, unsupported_value_action: set_null", "created"),
        ] {
            let applied = apply(&client, &broker, "unsure", params, "").await?;
            ensure!(applied.contains(words), "{applied}");
        }
        becomes(&client, "SELECT id, b, required IS NULL FROM unsure", &["1|one|true", "2|two|false"]).await?;

        // A column that is added again does not get its old values back.
        kafka.create("again", 1).await?;
        let versions = [("id tier", json!([1, 1])), ("id", json!([2])), ("id tier", json!([3, 3]))];
        kafka.produce(&versions.map(|(columns, values)| event("again", "c", columns, values))).await?;
        apply(&client, &broker, "again", "", "").await?;
        becomes(&client, "SELECT * FROM again", &["1|5", "2|5", "3|3"]).await?;
        cluster.stop().await
    });
}

#[test]
fn a_corrected_value_heals_and_what_may_be_missing_is_said() {
    run(async {
        const TIME: &str = "2024-01-01T00:00:00Z";
        let _turn = turns::shared().await?;
        let (cluster, mut kafka) = (ClusterBuilder::default().executors(1).start().await?, Kafka::start(None).await?);
        let (client, broker) = (cluster.client()?, kafka.address().to_owned());
        kafka.create("t", 1).await?;
        let row = |op: &str, id: i32, at: &str| {
            event("t", op, "id at took floats point", json!([id, at, 90, [1.5], {"x": 1}]))
        };
        kafka.produce(&[row("r", 0, TIME)]).await?;
        kafka.produce(&[row("r", 1, "infinity"), row("u", 1, TIME)]).await?;
        kafka.trim("t", 0, 1).await?;
        let applied = apply(&client, &broker, "t", "", "unsupported_type_action: string").await?;
        for words in ["created", "lost its first messages", "`floats`", "`took`"] {
            ensure!(applied.contains(words), "{words}: {applied}");
        }
        status_says(&client, "lost its first messages").await?;
        becomes(&client, "SELECT id, took, point FROM t", &[r#"1|90|{"x":1}"#]).await?;

        kafka.produce(&[row("c", 2, "infinity"), row("c", 3, "infinity"), row("c", 4, TIME)]).await?;
        status_says(&client, "offset 3: column `at`").await?;
        assert_eq!(rows(&client, "SELECT id FROM t").await?, ["1"]);
        kafka.produce(&[row("u", 2, TIME), row("d", 3, "infinity")]).await?;
        becomes(&client, "SELECT id FROM t WHERE t.at IS NOT NULL", &["1", "2", "4"]).await?;

        // The option needs no new copy, which would have only the last row.
        kafka.produce(&[row("c", 5, "infinity")]).await?;
        kafka.trim("t", 0, 8).await?;
        apply(&client, &broker, "t", "unsupported_value_action: set_null", "unsupported_type_action: string").await?;
        becomes(&client, "SELECT count(*), count(t.at) FROM t", &["4|3"]).await?;
        cluster.stop().await
    });
}

#[test]
fn a_default_that_may_stand_for_null_is_named_until_a_null_arrives() {
    run(async {
        const WARNING: &str = "no NULL has arrived in `level`, where";
        let _turn = turns::shared().await?;
        let (cluster, mut kafka) = (ClusterBuilder::default().executors(1).start().await?, Kafka::start(None).await?);
        let (client, broker) = (cluster.client()?, kafka.address().to_owned());
        kafka.create("t", 1).await?;
        let row = |id: i32, level: Option<i32>| event("t", "c", "id tier level", json!([id, 5, level]));
        kafka.produce(&[row(1, Some(5))]).await?;
        let applied = apply(&client, &broker, "t", "", "").await?;
        ensure!(applied.contains(WARNING) && applied.contains("replace.null.with.default"), "{applied}");
        status_says(&client, WARNING).await?;

        kafka.produce(&[row(2, None), row(3, Some(5))]).await?;
        becomes(&client, "SELECT count(*), count(t.level) FROM t", &["3|2"]).await?;
        let status = String::from_utf8(client.action("ancho.datasets", "").await?.to_vec())?;
        ensure!(!status.contains(WARNING), "{status}");
        cluster.stop().await
    });
}

#[test]
fn avro_schemaless_json_and_documents_are_followed() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, mut kafka) = (ClusterBuilder::default().executors(1).start().await?, Kafka::start(None).await?);
        let (client, broker, registry) =
            (cluster.client()?, kafka.address().to_owned(), Server::start_registry().await?);
        avro::register(&registry);
        for topic in ["framed", "plain", "documents"] {
            kafka.create(topic, 1).await?;
        }
        let text = |bytes: Vec<u8>| Some(bytes.into_iter().map(char::from).collect::<String>());
        let framed = |id: u8| Message {
            key: text(avro::key(id)),
            value: text(avro::event(id)),
            ..message("framed", &json!(0), &json!(0))
        };
        let plain = |id: i32, note: Value| {
            let after = json!({"id": id, "day": 1, "note": note, "share": 0.5});
            message("plain", &json!({"id": id}), &json!({"op": "c", "after": after}))
        };
        let document = |op: &str, id: &str, fields: Option<&str>| {
            let id = format!(r#"{{"$oid": "{id}"}}"#);
            let after = fields.map(|fields| format!(r#"{{"_id": {id}, {fields}}}"#));
            message(
                "documents",
                &json!({"id": id}),
                &json!({"op": op, "after": after, "source": {"connector": "mongodb"}}),
            )
        };
        let fields =
            r#""n": {"$numberLong": "9007199254740993"}, "seen": {"$date": 86400000}, "o": {"z": 1, "a": [2]}"#;
        let first =
            [framed(1), plain(1, Value::Null), document("r", "0a", Some(fields)), document("r", "0b", Some(fields))];
        kafka.produce(&first).await?;
        let applied = apply(&client, &broker, "framed", "", "").await?;
        ensure!(applied.contains("Avro needs `debezium_schema_registry_url`"), "{applied}");
        let url = format!("debezium_schema_registry_url: '{}'", registry.url);
        for (topic, params, more) in
            [("framed", url.as_str(), ""), ("plain", "", "columns: [{name: day, type: DATE}]"), ("documents", "", "")]
        {
            let applied = apply(&client, &broker, topic, params, more).await?;
            ensure!(applied.contains("created"), "{applied}");
        }
        kafka
            .produce(&[
                framed(2),
                Message { value: None, ..framed(1) },
                plain(2, json!(7)),
                // The document was deleted before the connector could look it up.
                document("u", "0b", None),
                document("d", "0b", None),
                document("u", "0a", Some(&format!(r#"{fields}, "new": true"#))),
            ])
            .await?;
        becomes(&client, "SELECT * FROM framed", &["2|123.45|1970-01-02"]).await?;
        let sql = "SELECT id, day, coalesce(note, '-'), share FROM plain";
        becomes(&client, sql, &["1|1970-01-02|-|0.5", "2|1970-01-02|7|0.5"]).await?;
        let sql = "SELECT _id, n, seen::DATE, o, _extra FROM documents";
        becomes(&client, sql, &[r#"0a|9007199254740993|1970-01-02|{"z":1,"a":[2]}|{"new":true}"#]).await?;
        cluster.stop().await
    });
}
