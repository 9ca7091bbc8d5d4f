//! The events of a request to a `cdc:` dataset.
//!
//! No event is skipped for its place in the source's log, since a late one would look like a repeated one. Only a
//! request that equals a recent one is. A sender that goes back further applies its events again, to the same end.
use ancho_core::{
    error::{Error, Result},
    source::{
        Secret,
        remote::{
            Remote,
            cdc::{AVRO_SCHEMA, Push, TABLES},
        },
    },
};
use ancho_macros::async_trait;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};

use super::{
    avro::AvroSchema,
    message::{self, Body, Change, LogPosition, Message, Op, Record, Row},
    registry::Registry,
    rows::Rows,
    schema::Columns,
};
use crate::{
    changes::{Followed, Position},
    push::{Decoder, Pushed, Sent},
    unsupported::UnsupportedValues,
};

const REMEMBERED_REQUESTS: usize = 16;
const MAX_DECODED_BYTES: usize = 128 << 20;

/// What the position holds.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Received {
    /// The source table of the first event that named one.
    table: Option<String>,
    /// The time and the log position of the newest event.
    newest: Option<(i64, LogPosition)>,
    /// Digests of the last requests, back to the last one that was not newer than all before it.
    requests: Vec<String>,
}

struct Events {
    followed: Followed,
    unsupported: UnsupportedValues,
    registry: Registry,
    avro: Option<AvroSchema>,
    tables: Option<String>,
}

pub(crate) fn decoder(remote: &Remote, followed: Followed) -> Result<Box<dyn Decoder>> {
    let param = |key: &str| remote.params.get(key).map(Secret::resolve).transpose();
    Ok(Box::new(Events {
        followed,
        unsupported: UnsupportedValues::of(remote),
        registry: Registry::of(remote)?,
        avro: param(AVRO_SCHEMA)?.as_deref().map(AvroSchema::parse).transpose()?,
        tables: param(TABLES)?,
    }))
}

#[async_trait]
impl Decoder for Events {
    async fn decode(&self, push: &Push, position: Option<&Position>) -> Result<Pushed> {
        let json = match (&push.avro_schema, &self.avro) {
            _ if !push.is_avro => push.body.clone(),
            (Some(schema), _) => AvroSchema::parse(schema)?.to_json(&push.body)?,
            (None, Some(schema)) => schema.to_json(&push.body)?,
            (None, None) => self.registry.decode(&push.body, None).await?,
        };
        let stored = position.and_then(|position| serde_json::from_str(&position.token).ok());
        self.decode_json(push, &json, stored.unwrap_or_default())
    }
}

impl Events {
    fn decode_json(&self, push: &Push, json: &Bytes, received: Received) -> Result<Pushed> {
        let digest = hex::encode(&Sha256::digest(&push.body)[..10]);
        let is_repeat = received.newest.is_some() && received.requests.contains(&digest);
        let events = split(json)?;
        let other_key = push.other_key.as_deref().filter(|_| events.len() == 1).and_then(|key| message::key(key).ok());
        let has_key = |row: &Row| self.followed.primary_key.iter().all(|name| row.contains_key(name));
        let mut request = Request {
            rows: Rows::new(&self.followed, true)?,
            columns: Columns::default(),
            other_key: other_key.map(|(_, row)| row).filter(has_key),
            pushed: Pushed::default(),
            received,
        };
        request.rows.cells.unsupported = self.unsupported.clone();
        for (number, event) in (1..).zip(events) {
            let added = change_of(json.slice_ref(event.get().as_bytes())).and_then(|change| match change {
                Some(change) if self.takes(&change, &mut request.received)? => {
                    request.add(number, change, &self.followed)
                }
                _ => Ok(()),
            });
            added.map_err(|error| Error::invalid(format!("event {number}: {}", error.message)))?;
        }
        let Request { mut rows, mut pushed, mut received, .. } = request;
        pushed.changes = rows.take()?;
        if !is_repeat && (pushed.truncates || pushed.changes.is_some()) {
            received.requests.insert(0, digest);
            received.requests.truncate(REMEMBERED_REQUESTS);
            let token = serde_json::to_string(&received).map_err(|error| Error::internal(error.to_string()))?;
            pushed.position = Some(Position { token, order: None });
        }
        Ok(pushed)
    }

    /// Debezium Server sends the events of all its tables to one URL.
    fn takes(&self, change: &Change, received: &mut Received) -> Result<bool> {
        let table = &change.collection;
        if table.ends_with('.') {
            return Ok(true);
        }
        if let Some(tables) = &self.tables {
            return Ok(tables.split(',').any(|listed| listed.trim().eq_ignore_ascii_case(table)));
        }
        match received.table.get_or_insert_with(|| table.clone()) {
            first if *first == *table => Ok(true),
            first => Err(Error::invalid(format!(
                "it is from table {table}, and earlier events are from {first}; list the tables to apply in `{TABLES}`"
            ))),
        }
    }
}

/// A request while it is decoded.
struct Request {
    rows: Rows,
    columns: Columns,
    other_key: Option<Row>,
    pushed: Pushed,
    received: Received,
}

impl Request {
    fn add(&mut self, number: usize, mut change: Change, followed: &Followed) -> Result<()> {
        self.pushed.events += 1;
        let has_log_position = change.log_position != (0, 0);
        let place = change.source_time_ms.or(has_log_position.then_some(0)).map(|ms| (ms, change.log_position));
        let is_old = place <= self.received.newest;
        self.received.newest = self.received.newest.max(place);
        if is_old && (self.pushed.events == 1 || place < self.received.newest) {
            self.received.requests.clear();
        }
        match (change.op, self.other_key.take()) {
            (Op::Truncate, _) => {
                (self.pushed.truncates, self.pushed.sent) = (true, Vec::new());
                return self.rows.take().map(drop);
            }
            // The row stays until the second half of its key change, which may need its values.
            (Op::Delete, Some(_)) => return Ok(()),
            (Op::Create, Some(old)) => (change.op, change.before) = (Op::Update, Some(old)),
            // A batch has no headers, but both halves have the same log position.
            (op, _) => change.changes_key = op == Op::Create || has_log_position,
        }
        if !self.columns.describe(&change) {
            self.columns = Columns::of_change(&change, true)?;
        }
        // A topic ignores a delete by a key that cannot be stored, since it may correct an earlier event.
        if let Some(before) = &change.before {
            for field in followed.schema.fields().iter().filter(|field| followed.primary_key.contains(field.name())) {
                self.rows.cells.read(field, before, &self.columns, true)?;
            }
        }
        self.rows.change(&change, &self.columns)?;
        let (count, bytes) = self.rows.size();
        if bytes > MAX_DECODED_BYTES {
            return Err(Error::invalid(format!("the rows take more than {} MiB; send fewer", MAX_DECODED_BYTES >> 20)));
        }
        self.pushed.sent.resize(count, Sent { number, may_be_repeat: is_old && place.is_some() });
        self.rows.poisoned.first().map_or(Ok(()), |(_, error)| Err(error))
    }
}

/// The events of a body: one, an array of them, or one after the other.
fn split(json: &[u8]) -> Result<Vec<&RawValue>> {
    let mut events = Vec::new();
    for value in serde_json::Deserializer::from_slice(json).into_iter::<&RawValue>() {
        let found = value.and_then(|value| match value.get().starts_with('[') {
            true => serde_json::from_str(value.get()),
            false => Ok(vec![value]),
        });
        events.extend(found.map_err(|error| Error::invalid(format!("the body is not JSON: {error}")))?);
    }
    if json.trim_ascii().is_empty() { Err(Error::invalid("the body is empty")) } else { Ok(events) }
}

/// `None` for the other messages that a connector sends.
fn change_of(json: Bytes) -> Result<Option<Change>> {
    match Message::of_table(Record { value: Some(json.clone()), ..Record::default() }) {
        Ok(Message { body: Body::Change(change), .. }) => Ok(Some(*change)),
        Err(error) if !is_other_message(&json) => Err(error),
        _ => Ok(None),
    }
}

/// A tombstone, a logical message, a heartbeat, a change of the schema, or transaction metadata.
fn is_other_message(json: &[u8]) -> bool {
    let Ok((_, fields)) = message::with_schema::<Row>(json, "an object") else { return json == b"null" };
    let has = |names: &[&str]| names.iter().all(|name| fields.contains_key(*name));
    let is = |name: &str, value: &str| fields.get(name).is_some_and(|json| json.get() == value);
    if has(&["op"]) {
        return is("op", "\"m\"");
    }
    (has(&["schema"]) && is("payload", "null"))
        || (has(&["ts_ms"]) && fields.len() == 1)
        || has(&["source", "ddl"])
        || has(&["source", "tableChanges"])
        || has(&["status", "id", "event_count"])
}

#[cfg(test)]
mod tests {
    use super::Received;

    #[test]
    fn stored_positions_are_read() {
        for token in include_str!("../../../../integration/golden/v3/positions/cdc.jsonl").lines() {
            assert_eq!(serde_json::to_string(&serde_json::from_str::<Received>(token).unwrap()).unwrap(), token);
        }
    }
}
