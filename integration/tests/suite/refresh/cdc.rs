//! `cdc:` datasets: change events over HTTP.
pub(super) mod avro;
mod full;

use ancho_integration::{Client, client::sorted_rows, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, Result, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};

use super::http::server::Server;

const KEPT: &str = "__debezium_unavailable_value";
const COLUMNS: &str = "{name: id, type: int64}, {name: v, type: utf8}";

fn spec(columns: &str, acceleration: &str, params: &str) -> String {
    format!(
        "datasets: [{{from: 'cdc:t', name: t, columns: [{columns}], params: {{{params}}}, \
         acceleration: {{enabled: true, primary_key: id, {acceleration}}}}}]"
    )
}

pub(super) async fn rows(client: &Client, sql: &str) -> Result<Vec<String>> {
    Ok(sorted_rows(&client.query(sql).await?)?.iter().map(|row| row.join("|")).collect())
}

fn event(lsn: u64, op: &str, id: i64, v: &str) -> Value {
    let mut event =
        json!({"op": op, "source": {"connector": "postgresql", "schema": "public", "table": "t", "lsn": lsn}});
    event[if op == "d" { "before" } else { "after" }] = json!({"id": id, "v": v});
    event
}

/// Sends to the dataset `t`.
struct Sender(reqwest::Client, String);

impl Sender {
    fn new(address: &str) -> Result<Self> {
        let client = reqwest::Client::builder().no_proxy().tls_built_in_root_certs(false).build()?;
        Ok(Self(client, format!("http://{address}/v1/datasets/t/cdc")))
    }

    /// Checks that the status and the body of the response, with a space between them, have these words.
    async fn expect(&self, headers: &[(&str, &str)], body: impl Into<Vec<u8>>, words: &[&str]) -> Result<()> {
        let request = headers.iter().fold(self.0.post(&self.1), |request, (name, value)| request.header(*name, *value));
        let response = request.body(Into::<Vec<u8>>::into(body)).send().await?;
        let status = response.status().as_u16();
        let text = format!("{status} {}", response.text().await?);
        ensure!(words.iter().all(|word| text.contains(word)), "{text} instead of {words:?}");
        Ok(())
    }

    async fn send(&self, body: &Value) -> Result<()> {
        self.expect(&[], body.to_string(), &["200 {"]).await.with_context(|| body.to_string())
    }
}

#[test]
fn events_are_committed_whole_and_kept() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, sender) = (cluster.client()?, Sender::new(&cluster.http_address().context("HTTP")?)?);
        sender.expect(&[], "[]", &["404 "]).await?;
        client.apply(&spec(COLUMNS, "", "")).await?;
        repeats_do_no_harm(&client, &sender).await?;
        bad_events_apply_nothing(&client, &sender).await?;
        no_apply_discards_rows(&client).await?;
        types_and_avro(&client, &sender).await?;
        cluster.stop().await
    });
}

async fn repeats_do_no_harm(client: &Client, sender: &Sender) -> Result<()> {
    let first = json!([event(1, "r", 1, "a"), event(1, "r", 2, "b"), {"ts_ms": 1}, null, {"op": "m"}]).to_string();
    sender.expect(&[], first.clone(), &["200 ", r#""applied":2"#, r#""dataset":"t""#]).await?;
    sender.expect(&[], format!("{}\n{}\n", event(2, "u", 2, KEPT), event(3, "d", 2, "")), &[r#""applied":2"#]).await?;
    sender.expect(&[], first, &["200 "]).await?;
    assert_eq!(rows(client, "SELECT * FROM t").await?, ["1|a"]);
    // The second time as Debezium Server after a restart.
    for _ in 0..2 {
        sender.send(&event(2, "u", 2, KEPT)).await?;
        for (name, other, half) in [("NEWKEY", 3, event(4, "d", 1, "")), ("OLDKEY", 1, event(4, "c", 3, KEPT))] {
            let (name, key) =
                (format!("X-DEBEZIUM-__DEBEZIUM.{name}"), BASE64_STANDARD.encode(json!({"id": other}).to_string()));
            sender.expect(&[(name.as_str(), key.as_str())], half.to_string(), &["200 "]).await?;
        }
        assert_eq!(rows(client, "SELECT * FROM t").await?, ["3|a"]);
        sender.send(&event(3, "d", 2, "")).await?;
    }
    sender.send(&json!([event(5, "d", 3, ""), event(5, "c", 4, KEPT)])).await
}

async fn bad_events_apply_nothing(client: &Client, sender: &Sender) -> Result<()> {
    for (bad, cause) in [
        (json!({"op": "c", "after": {"id": "x"}}), "column `id`"),
        (json!({"op": "d", "before": {"id": 1.5}}), "column `id`"),
        (json!({"op": "c", "after": {"v": "x"}}), "primary key"),
        (json!({"id": 1}), "`op`"),
        (event(8, "u", 9, KEPT), "not stored"),
        (json!({"op": "t", "source": {"schema": "public", "table": "other"}}), "cdc_tables"),
    ] {
        sender.expect(&[], json!([event(7, "c", 7, "x"), bad]).to_string(), &["400 ", "event 2", cause]).await?;
    }
    sender.expect(&[], "{", &["400 ", "not JSON"]).await?;
    let status = "SELECT table_name, lag_ms, error_message LIKE '%not JSON%' FROM system.change_streams";
    sender.send(&json!({"ts_ms": 1})).await?;
    assert_eq!(rows(client, status).await?, ["t|NULL|true"]);
    sender.send(&event(6, "u", 4, "a")).await?;
    assert_eq!(rows(client, status).await?, ["t|NULL|NULL"]);
    assert_eq!(rows(client, "SELECT * FROM t").await?, ["4|a"]);
    Ok(())
}

async fn no_apply_discards_rows(client: &Client) -> Result<()> {
    client.action("ancho.refresh", r#"{"table": "t"}"#).await?;
    for (spec, cause) in [
        (spec(COLUMNS, "mode: file_create", ""), "cannot be loaded again"),
        (spec("{name: id, type: int64}", "", ""), "column v"),
        (spec(COLUMNS, "", "").replace("key: id", "key: v"), "DROP TABLE"),
        ("datasets: [{name: t, from: 'localpod:other'}]".to_owned(), "DROP TABLE"),
        ("views: [{name: t, sql: SELECT 1 AS id, acceleration: {enabled: true}}]".to_owned(), ""),
    ] {
        let failure = client.apply(&spec).await.err().with_context(|| spec.clone())?;
        ensure!(failure.error.message.contains(cause), "{failure:?}");
    }
    assert_eq!(rows(client, "SELECT * FROM t").await?, ["4|a"]);
    Ok(())
}

async fn types_and_avro(client: &Client, sender: &Sender) -> Result<()> {
    let registry = Server::start_registry().await?;
    avro::register(&registry);
    let more = "{name: amount, type: 'DECIMAL(20, 2)'}, {name: day, type: DATE}, {name: seen, type: 'TIMESTAMP(3)'}, \
                {name: micros, type: 'TIMESTAMP(6)'}, {name: nanos, type: TIMESTAMP}, {name: ok, type: BOOLEAN}";
    let params = format!("cdc_schema_registry_url: '{}', cdc_tables: public.t", registry.url);
    client.apply(&spec(&format!("{COLUMNS}, {more}"), "", &params)).await?;
    sender.send(&json!({"op": "t", "source": {"schema": "public", "table": "other"}})).await?;
    assert_eq!(rows(client, "SELECT id, v FROM t").await?, ["4|a"]);

    let typed = r#"{"op": "t"} {"op": "c", "after": {"id": 1, "amount": 12345678901234567.89, "seen": 86400000}}"#;
    sender.expect(&[], typed, &["200 "]).await?;
    assert_eq!(rows(client, "SELECT amount, seen::DATE FROM t").await?, ["12345678901234567.89|1970-01-02"]);
    sender
        .expect(&[], r#"{"op": "c", "after": {"id": 1, "amount": "MDk="}}"#, &["400 ", "decimal.handling.mode"])
        .await?;
    numbers_have_the_unit_of_their_column(client, sender).await?;

    let (media_type, schema) = (("content-type", "application/avro"), avro::schema().to_string());
    for id in [1, 2] {
        sender.expect(&[media_type], avro::event(id), &["200 "]).await?;
    }
    sender.expect(&[media_type, ("x-avro-schema", schema.as_str())], &avro::event(3)[5..], &["200 "]).await?;
    assert_eq!(rows(client, "SELECT count(*), amount, day FROM t GROUP BY 2, 3").await?, ["3|123.45|1970-01-02"]);
    assert_eq!(registry.total(), 1);
    let endless = r#"{"type": "record", "name": "N", "fields": [{"name": "n", "type": "N"}]}"#;
    sender.expect(&[media_type, ("x-avro-schema", endless)], "x", &["400 ", "contains itself"]).await?;
    sender.expect(&[media_type], &avro::event(3)[..9], &["400 ", "does not match"]).await?;
    sender.expect(&[media_type], [0_u8, 0, 0, 0, 9], &["400 ", "schema 9"]).await
}

async fn numbers_have_the_unit_of_their_column(client: &Client, sender: &Sender) -> Result<()> {
    const MILLIS: i64 = 1_700_000_000_000;
    for (column, number, expected) in [
        ("seen", MILLIS * 1000, None),
        ("micros", MILLIS, None),
        ("nanos", -MILLIS, None),
        ("nanos", MILLIS * 1000, None),
        ("nanos", MILLIS * 1_000_000, Some("2023-11-14T22:13:20")),
        ("micros", 1_000_000, Some("1970-01-01T00:00:01")),
        ("micros", 20 * 86_400_000_000, Some("1970-01-21T00:00:00")),
        ("ok", 1, Some("true")),
    ] {
        let mut event = json!({"op": "c", "after": {"id": 1}});
        event["after"][column] = number.into();
        if let Some(expected) = expected {
            sender.send(&event).await?;
            assert_eq!(rows(client, &format!("SELECT {column} FROM t")).await?, [expected]);
        } else {
            sender.expect(&[], event.to_string(), &["400 ", "another unit"]).await?;
        }
    }
    Ok(())
}
