//! The messages of Debezium's topics: change events, tombstones and transaction metadata.
use std::collections::HashMap;

use ancho_core::error::{Error, Result};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, value::RawValue};

/// Values by column. They stay text until their type is known, so that no digit is lost.
pub(super) type Row = HashMap<String, Box<RawValue>>;

/// Orders the changes of one millisecond: the place in the database's log.
pub(super) type LogPosition = (u64, u64);

/// A message's place among those of other partitions.
pub(super) type Rank = (i64, LogPosition, bool);

/// The key of MongoDB's documents.
pub(super) const DOCUMENT_ID: &str = "_id";

/// A message as it arrives, in JSON.
#[derive(Default)]
pub(super) struct Record {
    pub(super) time_ms: i64,
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
    /// See [`Change::changes_key`].
    pub(super) changes_key: bool,
}

/// The kind of database, as far as events differ by it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Database {
    Postgres,
    /// The values of rows are extended JSON.
    MongoDb,
    #[default]
    Other,
}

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
    /// The Connect schema of the envelope, or `null`.
    pub(super) schema: Box<RawValue>,
    pub(super) database: Database,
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

impl Change {
    pub(super) fn tells_columns(&self) -> bool {
        self.op != Op::Truncate && (self.after.is_some() || self.schema.get() != "null")
    }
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
struct Wrapped<'a> {
    #[serde(borrow)]
    schema: Option<&'a RawValue>,
    #[serde(borrow)]
    payload: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct Envelope<'a> {
    op: Op,
    #[serde(borrow)]
    before: Option<&'a RawValue>,
    #[serde(borrow)]
    after: Option<&'a RawValue>,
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
        let (time_ms, mut key) = (record.time_ms, record.key.map(Vec::from));
        let Some(value) = record.value else {
            return Ok(Self { time_ms, body: key.map_or(Body::Other, Body::Tombstone) });
        };
        let (schema, envelope) = with_schema::<Envelope<'_>>(&value, "a Debezium change event")?;
        let (source, transaction) = (&envelope.source, envelope.transaction.as_ref());
        let namespace = source["schema"].as_str().or(source["db"].as_str()).unwrap_or_default();
        let table = source["table"].as_str().or(source["collection"].as_str()).unwrap_or_default();
        let database = match source["connector"].as_str() {
            Some("postgresql") => Database::Postgres,
            Some("mongodb") => Database::MongoDb,
            _ => Database::Other,
        };
        let row = |json: Option<&RawValue>| json.map(|json| row_of(json, database)).transpose();
        let (mut before, after) = (row(envelope.before)?, row(envelope.after)?);
        if let Some(key) = key.take_if(|_| database == Database::MongoDb) {
            before = before.or(document_key(&self::key(&key)?.1));
        }
        let change = Change {
            schema,
            database,
            key,
            op: envelope.op,
            changes_key: record.changes_key,
            log_position: log_position(source),
            source_time_ms: source["ts_ms"].as_i64().filter(|ms| *ms > 0),
            collection: format!("{namespace}.{table}"),
            transaction: transaction.map(|t| transaction_id(&t.id).to_owned()).or_else(|| source_transaction(source)),
            ordinal: transaction.and_then(|transaction| transaction.data_collection_order),
            before,
            after,
        };
        Ok(Self { time_ms, body: Body::Change(Box::new(change)) })
    }

    /// Reads a message of the transaction metadata topic.
    pub(super) fn of_transactions(record: Record) -> Result<Self> {
        let time_ms = record.time_ms;
        let Some(value) = record.value else { return Ok(Self { time_ms, body: Body::Other }) };
        let (_, mut end) = with_schema::<End>(&value, "Debezium's transaction metadata")?;
        end.id = transaction_id(&end.id).to_owned();
        Ok(Self { time_ms, body: if end.status == "END" { Body::End(end) } else { Body::Other } })
    }

    /// The connector sends messages in the source's order.
    pub(super) fn rank(&self) -> Rank {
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

/// The key of a MongoDB event has the document's ID as JSON in a string.
pub(super) fn document_key(key: &Row) -> Option<Row> {
    let id = RawValue::from_string(serde_json::from_str(key.get("id")?.get()).ok()?).ok()?;
    Some(Row::from([(DOCUMENT_ID.to_owned(), id)]))
}

fn row_of(json: &RawValue, database: Database) -> Result<Row> {
    let row = match database {
        Database::MongoDb => serde_json::from_str::<String>(json.get()).and_then(|text| serde_json::from_str(&text)),
        _ => serde_json::from_str(json.get()),
    };
    row.map_err(|_| Error::invalid("expected an object in `before` and `after`; from MongoDB, one within a string"))
}

/// The schema, which is `null` if the converter writes none, and the payload.
pub(super) fn with_schema<'a, T: Deserialize<'a>>(bytes: &'a [u8], what: &str) -> Result<(Box<RawValue>, T)> {
    let invalid = |error: serde_json::Error| Error::invalid(format!("expected {what}: {error}"));
    let Wrapped { schema, payload } = serde_json::from_slice(bytes).map_err(invalid)?;
    let (schema, payload) = match payload.filter(|payload| payload.get().starts_with('{')) {
        Some(payload) => (schema, payload.get().as_bytes()),
        None => (None, bytes),
    };
    Ok((schema.map(RawValue::to_owned).unwrap_or_default(), serde_json::from_slice(payload).map_err(invalid)?))
}

/// PostgreSQL's IDs are `xid:lsn`, with another LSN in each message.
fn transaction_id(id: &str) -> &str {
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    id.split_once(':').filter(|(xid, lsn)| is_number(xid) && is_number(lsn)).map_or(id, |(xid, _)| xid)
}

/// The fields are those of PostgreSQL and Oracle, of MySQL, of SQL Server, and of MongoDB.
fn source_transaction(source: &Value) -> Option<String> {
    ["txId", "gtid", "commit_lsn", "txnNumber"]
        .iter()
        .map(|field| &source[*field])
        .find(|id| !id.is_null())
        .map(Value::to_string)
}

fn log_position(source: &Value) -> LogPosition {
    // PostgreSQL's LSNs are in commit order only together with that of the commit before.
    let sequence = source["sequence"].as_str().and_then(|text| serde_json::from_str::<[Option<&str>; 2]>(text).ok());
    if let Some(sequence) = sequence {
        let [commit, change] = sequence.map(|lsn| lsn.and_then(|lsn| lsn.parse::<u64>().ok()).unwrap_or(0));
        return (commit, change);
    }
    if let Some(ordinal) = source["ord"].as_u64() {
        return (source["ts_ms"].as_u64().unwrap_or(0), ordinal);
    }
    (source["lsn"].as_u64().or(source["pos"].as_u64()).unwrap_or(0), source["row"].as_u64().unwrap_or(0))
}
