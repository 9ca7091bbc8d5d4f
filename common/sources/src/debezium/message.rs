//! The messages of Debezium's topics: change events, tombstones and transaction metadata.
use std::collections::HashMap;

use ancho_common::error::{Error, Result};
use rskafka::record::Record;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, value::RawValue};

/// Values by column. They stay text until their type is known, so that no digit is lost.
pub(super) type Row = HashMap<String, Box<RawValue>>;

/// Orders the changes of one millisecond: the place in the database's log.
pub(super) type LogPosition = (u64, u64);

#[derive(Debug)]
pub(super) struct Message {
    /// When the connector sent it.
    pub(super) time_ms: i64,
    pub(super) body: Body,
}

#[derive(Debug)]
pub(super) enum Body {
    Change(Box<Change>),
    /// A key without a value. It follows a delete, and outlives it in a compacted topic.
    Tombstone(Vec<u8>),
    /// The end of a source transaction.
    End(End),
    /// Nothing that matters here.
    Other,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub(super) enum Op {
    #[serde(rename = "c", alias = "r")]
    Create,
    #[serde(rename = "u")]
    Update,
    #[serde(rename = "d")]
    Delete,
    #[serde(rename = "t")]
    Truncate,
}

/// A change event.
#[derive(Debug)]
pub(super) struct Change {
    /// The Connect schema of the envelope.
    pub(super) schema: Box<RawValue>,
    pub(super) key: Option<Vec<u8>>,
    pub(super) op: Op,
    pub(super) before: Option<Row>,
    pub(super) after: Option<Row>,
    /// It is the delete or the create that an update of the key was turned into.
    pub(super) changes_key: bool,
    pub(super) log_position: LogPosition,
    pub(super) source_time_ms: Option<i64>,
    /// The table, as transaction metadata names it.
    pub(super) collection: String,
    pub(super) transaction: Option<String>,
    /// Its number among the table's changes in the transaction, if the connector provides transaction metadata.
    pub(super) ordinal: Option<u64>,
}

/// A message of the transaction metadata topic.
#[derive(Debug, Deserialize)]
pub(super) struct End {
    status: String,
    pub(super) id: String,
    pub(super) data_collections: Option<Vec<Collection>>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Collection {
    pub(super) data_collection: String,
    pub(super) event_count: u64,
}

/// What Kafka Connect's JSON converter writes.
#[derive(Deserialize)]
struct Wrapped<T> {
    schema: Option<Box<RawValue>>,
    payload: Option<T>,
}

#[derive(Deserialize)]
struct Envelope {
    op: Op,
    before: Option<Row>,
    after: Option<Row>,
    #[serde(default)]
    source: Value,
    transaction: Option<Transaction>,
}

#[derive(Deserialize)]
struct Transaction {
    id: String,
    data_collection_order: Option<u64>,
}

impl Message {
    /// Reads a message of a table's topic.
    pub(super) fn of_table(record: Record) -> Result<Self> {
        let time_ms = record.timestamp.timestamp_millis();
        let Some(value) = record.value else {
            return Ok(Self { time_ms, body: record.key.map_or(Body::Other, Body::Tombstone) });
        };
        let (schema, envelope) = with_schema::<Envelope>(&value, "a Debezium change event")?;
        let (source, transaction) = (&envelope.source, envelope.transaction.as_ref());
        let namespace = source["schema"].as_str().or(source["db"].as_str()).unwrap_or_default();
        let change = Change {
            schema,
            key: record.key,
            op: envelope.op,
            changes_key: ["__debezium.newkey", "__debezium.oldkey"].iter().any(|h| record.headers.contains_key(*h)),
            log_position: log_position(source),
            source_time_ms: source["ts_ms"].as_i64().filter(|ms| *ms > 0),
            collection: format!("{namespace}.{}", source["table"].as_str().unwrap_or_default()),
            transaction: transaction.map(|t| transaction_id(&t.id).to_owned()).or_else(|| source_transaction(source)),
            ordinal: transaction.and_then(|transaction| transaction.data_collection_order),
            before: envelope.before,
            after: envelope.after,
        };
        Ok(Self { time_ms, body: Body::Change(Box::new(change)) })
    }

    /// Reads a message of the transaction metadata topic.
    pub(super) fn of_transactions(record: Record) -> Result<Self> {
        let time_ms = record.timestamp.timestamp_millis();
        let Some(value) = record.value else { return Ok(Self { time_ms, body: Body::Other }) };
        let (_, mut end) = with_schema::<End>(&value, "Debezium's transaction metadata")?;
        end.id = transaction_id(&end.id).to_owned();
        Ok(Self { time_ms, body: if end.status == "END" { Body::End(end) } else { Body::Other } })
    }

    /// Its place among the messages of other partitions. The connector sends them in the source's order.
    pub(super) fn rank(&self) -> (i64, LogPosition, bool) {
        match &self.body {
            Body::Change(change) => (self.time_ms, change.log_position, change.op != Op::Delete),
            Body::End(_) => (self.time_ms, (u64::MAX, u64::MAX), true),
            Body::Tombstone(_) | Body::Other => (self.time_ms, (0, 0), false),
        }
    }
}

/// The schema and the values of a message's key.
pub(super) fn key(bytes: &[u8]) -> Result<(Box<RawValue>, Row)> {
    with_schema(bytes, "the key of a Debezium change event")
}

fn with_schema<T: DeserializeOwned>(bytes: &[u8], what: &str) -> Result<(Box<RawValue>, T)> {
    // The first byte of a schema registry's wire format.
    if bytes.first() == Some(&0) {
        return Err(Error::unsupported(
            "Avro and other formats of a schema registry are not supported; use Kafka Connect's JsonConverter",
        ));
    }
    match serde_json::from_slice::<Wrapped<T>>(bytes) {
        Ok(Wrapped { schema: Some(schema), payload: Some(payload) }) => Ok((schema, payload)),
        Ok(_) => Err(Error::unsupported(format!(
            "expected {what} with its schema; set `schemas.enable=true` for the connector's converters"
        ))),
        Err(error) => Err(Error::invalid(format!("expected {what}: {error}"))),
    }
}

/// PostgreSQL's IDs are `xid:lsn`, with another LSN in each message.
fn transaction_id(id: &str) -> &str {
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    id.split_once(':').filter(|(xid, lsn)| is_number(xid) && is_number(lsn)).map_or(id, |(xid, _)| xid)
}

/// The fields are those of PostgreSQL and Oracle, of MySQL, and of SQL Server.
fn source_transaction(source: &Value) -> Option<String> {
    ["txId", "gtid", "commit_lsn"].iter().map(|field| &source[*field]).find(|id| !id.is_null()).map(Value::to_string)
}

fn log_position(source: &Value) -> LogPosition {
    // PostgreSQL's LSNs are in commit order only together with that of the commit before.
    let sequence = source["sequence"].as_str().and_then(|text| serde_json::from_str::<[Option<&str>; 2]>(text).ok());
    if let Some(sequence) = sequence {
        let [commit, change] = sequence.map(|lsn| lsn.and_then(|lsn| lsn.parse::<u64>().ok()).unwrap_or(0));
        return (commit, change);
    }
    (source["lsn"].as_u64().or(source["pos"].as_u64()).unwrap_or(0), source["row"].as_u64().unwrap_or(0))
}
