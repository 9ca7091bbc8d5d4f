//! Avro messages, as fastavro writes them.
use ancho_integration::{
    Client,
    cluster::in_process::ClusterBuilder,
    kafka::{Kafka, Message},
    run, turns,
};
use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{apply, becomes, send, status_says};
use crate::refresh::{
    cdc::rows,
    http::server::{Server, plain},
};

pub(super) fn record(name: &str, fields: &[(&str, Value)]) -> Value {
    let fields: Vec<Value> = fields.iter().map(|(name, own)| json!({"name": name, "type": own})).collect();
    json!({"type": "record", "name": name, "fields": fields})
}

pub(super) fn register(registry: &Server, id: u32, schema: &Value) {
    registry.set(&format!("/schemas/ids/{id}"), &[plain(json!({"schema": schema.to_string()}).to_string())]);
}

fn logical(own: &str, name: &str) -> Value {
    json!({"type": own, "logicalType": name, "precision": 20, "scale": 2})
}

#[test]
fn avro_keeps_its_types_while_its_schema_evolves() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, mut kafka) =
            tokio::try_join!(ClusterBuilder::default().executors(1).start(), Kafka::start(None))?;
        let client = cluster.client()?;
        each_type_has_its_column(&client, &mut kafka).await?;
        schemas_evolve(&client, &mut kafka).await?;
        older_messages_get_defaults(&client, &mut kafka).await?;
        headers_name_schemas(&client, &mut kafka).await?;
        only_a_declared_float_rounds(&client, &mut kafka).await?;
        bad_data_is_kept(&client, &mut kafka).await?;
        cluster.stop().await
    });
}

async fn each_type_has_its_column(client: &Client, kafka: &mut Kafka) -> Result<()> {
    const UUID: &str = "123e4567-e89b-12d3-a456-426614174000";
    let wide = json!({"type": "fixed", "name": "W", "size": 20, "logicalType": "decimal", "precision": 45, "scale": 1});
    let point =
        record("Point", &[("x", json!("int")), ("tags", json!({"type": "array", "items": ["null", "string"]}))]);
    let chain = record("Chain", &[("next", json!(["null", "Chain"]))]);
    // The type, a value, that value in its column, and in JSON.
    let cases = [
        (json!("boolean"), json!(true), "true", "true"),
        (json!("long"), json!(i64::MIN), "-9223372036854775808", "-9223372036854775808"),
        (json!("float"), json!(0.1), "0.1", "0.1"),
        (json!(["double", "null"]), json!(-2.5), "-2.5", "-2.5"),
        (json!(["null", "string"]), json!(null), "NULL", "null"),
        (json!("string"), json!("é\"\n"), "é\"\n", r#""é\"\n""#),
        (json!("bytes"), json!({"$hex": "00ff"}), "00ff", r#""\\x00ff""#),
        (json!({"type": "enum", "name": "E", "symbols": ["A", "B"]}), json!("B"), "B", r#""B""#),
        (logical("bytes", "decimal"), json!({"$decimal": "-123.45"}), "-123.45", "-123.45"),
        (wide, json!({"$decimal": "-0.5"}), "-0.5", "-0.5"),
        (logical("string", "uuid"), json!(UUID), UUID, r#""123e4567-e89b-12d3-a456-426614174000""#),
        (logical("int", "date"), json!(-1), "1969-12-31", r#""1969-12-31""#),
        (logical("int", "time-millis"), json!(1500), "00:00:01.500", r#""00:00:01.500""#),
        (logical("long", "timestamp-millis"), json!(1), "1970-01-01T00:00:00.001Z", r#""1970-01-01T00:00:00.001Z""#),
        (logical("long", "local-timestamp-micros"), json!(0), "1970-01-01T00:00:00", r#""1970-01-01T00:00:00""#),
        (point, json!({"x": 1, "tags": ["a", null]}), "{x: 1, tags: [a, NULL]}", r#"{"x":1,"tags":["a",null]}"#),
        (json!(["null", "Point"]), json!(null), "NULL", "null"),
        (json!({"type": "map", "values": "long"}), json!({"k": 1}), r#"{"k":1}"#, r#"{"k":1}"#),
        (json!(["null", "long", "string"]), json!("7"), r#""7""#, r#""7""#),
        (chain, json!({"next": {"next": null}}), r#"{"next":{"next":null}}"#, r#"{"next":{"next":null}}"#),
    ];
    let names: Vec<String> = (0..cases.len()).map(|index| format!("c{index}")).collect();
    let fields: Vec<_> = names.iter().zip(&cases).map(|(name, case)| (name.as_str(), case.0.clone())).collect();
    let schema = record("All", &fields);
    let value: Value = names.iter().zip(&cases).map(|(name, case)| (name.clone(), case.1.clone())).collect();
    let datum = kafka.avro(&schema, None, value).await?;
    let params = json!({"kafka_avro_schema": schema.to_string()});
    for topic in ["typed", "as_json"] {
        kafka.create(topic, 1).await?;
    }
    // The schema gives an empty topic its columns.
    apply(client, kafka, "typed", json!({"params": params})).await?;
    ensure!(rows(client, "SELECT c0 FROM typed").await?.is_empty());
    apply(client, kafka, "as_json", json!({"params": params, "columns": [{"name": "_message", "type": "JSON"}]}))
        .await?;
    for topic in ["typed", "as_json"] {
        send(kafka, topic, &[&datum]).await?;
    }
    let row = cases.iter().map(|case| case.2).collect::<Vec<_>>().join("|");
    becomes(client, &format!("SELECT {} FROM typed WHERE _extra IS NULL", names.join(", ")), &[&row]).await?;
    let members: Vec<String> = names.iter().zip(&cases).map(|(name, case)| format!(r#""{name}":{}"#, case.3)).collect();
    becomes(client, "SELECT _message FROM as_json", &[&format!("{{{}}}", members.join(","))]).await
}

async fn schemas_evolve(client: &Client, kafka: &mut Kafka) -> Result<()> {
    let registry = Server::start_registry().await?;
    let place = record("Place", &[("city", json!("string"))]);
    let first =
        record("E", &[("id", json!("int")), ("old", json!("string")), ("gone", json!("int")), ("place", place)]);
    let place = record("Place", &[("zip", json!("int")), ("city", json!("string"))]);
    let mut second = record(
        "E",
        &[("renamed", json!("string")), ("id", json!("long")), ("place", place.clone()), ("added", json!("int"))],
    );
    second["fields"][0]["aliases"] = json!(["old"]);
    register(&registry, 1, &first);
    // The registry has the second one in two parts.
    let mut referring = second.clone();
    referring["fields"][2]["type"] = json!("Place");
    let references = json!([{"name": "Place", "subject": "place", "version": 3}]);
    for (path, reply) in [
        ("/subjects/evolving-value/versions/latest", json!({"schema": first.to_string()})),
        ("/schemas/ids/2", json!({"schema": referring.to_string(), "references": references})),
        ("/subjects/place/versions/3", json!({"schema": place.to_string()})),
        ("/schemas/ids/3", json!({"schema": "{}", "schemaType": "JSON"})),
    ] {
        registry.set(path, &[plain(reply.to_string())]);
    }
    kafka.create("evolving", 1).await?;
    apply(client, kafka, "evolving", json!({"params": {"kafka_schema_registry_url": registry.url}})).await?;
    let newer = json!({"renamed": "b", "id": 1_i64 << 40, "place": {"zip": 9, "city": "y"}, "added": 5});
    let older = kafka.avro(&first, Some(1), json!({"id": 1, "old": "a", "gone": 2, "place": {"city": "x"}})).await?;
    let newer = kafka.avro(&second, Some(2), newer).await?;
    let values =
        [older.as_str(), newer.as_str(), r#"{"id": 3}"#, "\0\0\0\0\u{3}{\"id\": 4}", older.as_str(), "\0\0\0\0\u{9}"];
    send(kafka, "evolving", &values).await?;
    let wanted = [
        "0|1|a|2|x|NULL",
        r#"1|1099511627776|b|NULL|y|{"added":5,"place":{"zip":9}}"#,
        "2|3|NULL|NULL|NULL|NULL",
        "3|4|NULL|NULL|NULL|NULL",
        "4|1|a|2|x|NULL",
    ];
    becomes(client, r#"SELECT _offset, id, "old", gone, place['city'], _extra FROM evolving"#, &wanted).await?;
    status_says(client, &["partition 0, offset 5", "the registry has no schema 9"]).await?;
    client.update("DROP TABLE evolving").await?;
    Ok(())
}

async fn older_messages_get_defaults(client: &Client, kafka: &mut Kafka) -> Result<()> {
    let registry = Server::start_registry().await?;
    let item = |fields: &[(&str, Value)]| json!({"type": "array", "items": record("Item", fields)});
    let first = record("E", &[("sent", json!("long")), ("items", item(&[("n", json!("int"))]))]);
    let mut second = record(
        "E",
        &[
            ("sent", json!("long")),
            ("items", item(&[("n", json!("int")), ("unit", json!("string"))])),
            ("since", logical("int", "date")),
            ("price", json!([logical("bytes", "decimal"), "null"])),
            ("note", json!(["null", "string"])),
            ("unread", json!("int")),
        ],
    );
    second["fields"][1]["type"]["items"]["fields"][1]["default"] = json!("kg");
    for (index, default) in (2_usize..).zip([json!(-100), json!("\u{ff}"), json!(null), json!(1)]) {
        second["fields"][index]["default"] = default;
    }
    register(&registry, 1, &first);
    register(&registry, 2, &second);
    let latest = plain(json!({"schema": second.to_string()}).to_string());
    registry.set("/subjects/defaults-value/versions/latest", &[latest]);
    let older = kafka.avro(&first, Some(1), json!({"sent": 1_700_000_000_000_i64, "items": [{"n": 1}]})).await?;
    let items = json!([{"n": 2, "unit": "g"}]);
    let newer = json!({"sent": 0, "items": items, "since": 0, "price": null, "note": "a", "unread": 2});
    let newer = kafka.avro(&second, Some(2), newer).await?;
    kafka.create("defaults", 1).await?;
    send(kafka, "defaults", &[older, newer]).await?;
    let columns = [
        ("sent", "TIMESTAMP"),
        ("items", "STRUCT<n INT, unit TEXT>[]"),
        ("since", "DATE"),
        ("price", "DECIMAL(20,2)"),
        ("note", "TEXT"),
    ];
    let columns = columns.map(|(name, own)| json!({"name": name, "type": own}));
    let params = json!({"kafka_schema_registry_url": registry.url});
    apply(client, kafka, "defaults", json!({"params": params, "columns": columns})).await?;
    let wanted = [
        "0|2023-11-14T22:13:20|kg|1969-09-23|-0.01|NULL|NULL",
        r#"1|1970-01-01T00:00:00|g|1970-01-01|NULL|a|{"unread":2}"#,
    ];
    becomes(client, "SELECT _offset, sent, items[1]['unit'], since, price, note, _extra FROM defaults", &wanted).await
}

async fn headers_name_schemas(client: &Client, kafka: &mut Kafka) -> Result<()> {
    let registry = Server::start_registry().await?;
    let key = record("K", &[("id", json!("int"))]);
    let value = record("V", &[("note", json!(["null", "string"])), ("id", json!("int"))]);
    // The bytes of the GUIDs are all `k`, and all `v`.
    for (guid, schema) in
        [("6b6b6b6b-6b6b-6b6b-6b6b-6b6b6b6b6b6b", key), ("76767676-7676-7676-7676-767676767676", value)]
    {
        registry.set(&format!("/schemas/guids/{guid}"), &[plain(json!({"schema": schema.to_string()}).to_string())]);
    }
    let header = |name: &str, byte: &str| (name.to_owned(), Value::from(format!("\u{1}{}", byte.repeat(16))));
    let message = |key: &str, value: Option<&str>| Message {
        topic: "headed".to_owned(),
        partition: 0,
        key: Some(key.to_owned()),
        value: value.map(str::to_owned),
        headers: [header("__key_schema_id", "k"), header("__value_schema_id", "v")].into_iter().collect(),
    };
    kafka.create("headed", 1).await?;
    let messages = [message("\u{2}", Some("\0\u{2}")), message("\u{4}", Some("\0\u{4}")), message("\u{2}", None)];
    kafka.produce(&messages).await?;
    let spec = json!({"params": {"kafka_schema_registry_url": registry.url}, "acceleration": {"primary_key": "id"}});
    apply(client, kafka, "headed", spec).await?;
    becomes(client, "SELECT id, note FROM headed", &["2|NULL"]).await?;
    client.update("DROP TABLE headed").await?;
    Ok(())
}

async fn only_a_declared_float_rounds(client: &Client, kafka: &mut Kafka) -> Result<()> {
    let registry = Server::start_registry().await?;
    let (first, second) = (record("E", &[("x", json!("float"))]), record("E", &[("x", json!("double"))]));
    register(&registry, 1, &first);
    register(&registry, 2, &second);
    let older = kafka.avro(&first, Some(1), json!({"x": 0.5})).await?;
    let newer = kafka.avro(&second, Some(2), json!({"x": 16_777_217.0})).await?;
    let params = json!({"kafka_schema_registry_url": registry.url, "kafka_on_bad_message": "keep"});
    let declared = json!({"params": params, "columns": [{"name": "x", "type": "FLOAT"}]});
    for (topic, spec, wanted) in
        [("promoted", json!({"params": params}), "1|NULL|true"), ("rounded", declared, "1|16777216.0|NULL")]
    {
        kafka.create(topic, 1).await?;
        send(kafka, topic, &[&older]).await?;
        apply(client, kafka, topic, spec).await?;
        let sql = format!("SELECT _offset, x, _error LIKE '%does not keep%' FROM {topic}");
        becomes(client, &sql, &["0|0.5|NULL"]).await?;
        send(kafka, topic, &[&newer]).await?;
        becomes(client, &sql, &["0|0.5|NULL", wanted]).await?;
    }
    Ok(())
}

async fn bad_data_is_kept(client: &Client, kafka: &mut Kafka) -> Result<()> {
    let nulls = json!({"type": "array", "items": "null"});
    let schema = record("R", &[("text", json!("string")), ("nulls", nulls), ("next", json!(["null", "R"]))]);
    let deep = format!("{}\0\0\0", "\0\0\u{2}".repeat(150));
    let cases = [
        ("\u{2}a\u{4}\0\0", "a"),
        ("\u{8}a", "ends too early"),
        ("\u{1}", "negative"),
        ("\u{2}\u{ff}\0\0", "not UTF-8"),
        ("\0\0\u{4}", "no such index"),
        ("\0\0\0\0", "bytes follow"),
        ("\0\u{fe}\u{ff}\u{ff}\u{ff}\u{7f}\0\0", "more items"),
        (deep.as_str(), "200 levels"),
    ];
    kafka.create("broken", 1).await?;
    send(kafka, "broken", &cases.map(|case| case.0)).await?;
    let params = json!({"kafka_avro_schema": schema.to_string(), "kafka_on_bad_message": "keep"});
    apply(client, kafka, "broken", json!({"params": params})).await?;
    let found = rows(client, "SELECT _offset, coalesce(_error, \"text\") FROM broken").await?;
    let is_expected = found.len() == cases.len() && found.iter().zip(cases).all(|(row, case)| row.contains(case.1));
    ensure!(is_expected && found[0] == "0|a", "{found:?}");
    Ok(())
}
