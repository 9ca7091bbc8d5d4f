//! Polls a table's stream in rounds. A round reads each open shard to its end, and is one commit.
//!
//! The order of a position is the time, in milliseconds, before which the last complete round has seen all changes.
use std::{collections::HashMap, time::Duration};

use ancho_core::{
    clock::now_ms,
    error::{Error, ErrorKind, Result},
    source::remote::Remote,
};
use ancho_macros::async_trait;
use futures::{
    StreamExt,
    future::try_join_all,
    stream::{self, BoxStream},
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    client::Client,
    item::{Item, document},
    shards::{Listed, ShardProgress, Shards},
};
use crate::{
    changes::{ChangeStream, Changes, Event, Operation, Position},
    documents::{Document, Rows, misfits_declared_type},
};

/// Each is in every position. DynamoDB lists about seven for each partition.
const MAX_SHARDS: usize = 2000;
const SHARDS_AT_ONCE: usize = 8;
/// DynamoDB drops records after 24 hours, and does not tell a reader that starts at a shard's beginning.
const RETENTION_MS: u64 = 23 * 3_600_000;
/// Between a write and its record.
const DELIVERY_MS: u64 = 500;
/// A reader that is behind commits this often.
const ROUND_MS: u64 = 10_000;
const LISTING_MS: u64 = 10_000;
/// An open shard has no mark at its end, and a new iterator can return empty pages before its first record.
const EMPTY_PAGES: u32 = 8;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    #[serde(default)]
    records: Vec<Record>,
    next_shard_iterator: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    event_name: String,
    dynamodb: Change,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Change {
    sequence_number: String,
    /// In seconds.
    approximate_creation_date_time: Option<f64>,
    keys: Item,
    new_image: Option<Item>,
}

pub(super) struct Reader {
    client: Client,
    shards: Shards,
    order: u64,
    /// By shard, the next iterator and how many empty pages it may still return before the end.
    iterators: HashMap<String, (String, u32)>,
    listing_due_ms: u64,
    round: Option<Round>,
}

struct Round {
    started_ms: u64,
    /// The shards that may have more records.
    pending: Vec<String>,
    /// No shard is missing from it.
    is_whole: bool,
}

impl Reader {
    pub(super) fn new(client: Client, shards: Shards, order: u64) -> Self {
        Self { client, shards, order, iterators: HashMap::new(), listing_due_ms: 0, round: None }
    }

    /// A position before which a later scan has all changes. DynamoDB tells sequence numbers only with records.
    pub(super) async fn end(client: Client, stream_arn: &str, columns: Vec<String>) -> Result<Position> {
        let shards = Shards::new(stream_arn, columns, &list(&client, stream_arn).await?);
        let mut reader = Self::new(client, shards, now_ms() - DELIVERY_MS);
        while reader.read().await?.is_some() {}
        reader.position()
    }

    /// `widens` is the source, if a new copy may give its columns wider types.
    pub(super) fn follow(self, rows: Rows, widens: Option<Remote>) -> Box<dyn ChangeStream> {
        let events = stream::try_unfold(
            (self, rows, widens, Duration::ZERO),
            |(mut reader, mut rows, widens, pause)| async move {
                tokio::time::sleep(pause).await;
                let event = reader.event(&mut rows, widens.as_ref()).await?;
                let pause = if reader.round.is_none() { reader.client.options.poll_interval } else { Duration::ZERO };
                Ok::<_, Error>(Some((event, (reader, rows, widens, pause))))
            },
        );
        Box::new(Events(events.boxed()))
    }

    fn position(&self) -> Result<Position> {
        Ok(Position { token: self.shards.token()?, order: Some(self.order) })
    }

    async fn event(&mut self, rows: &mut Rows, widens: Option<&Remote>) -> Result<Event> {
        while let Some(records) = self.read().await? {
            let (mut documents, mut operations) = (Vec::<Document>::new(), Vec::new());
            for Record { event_name, dynamodb } in records {
                let (operation, item) = match dynamodb.new_image {
                    _ if event_name == "REMOVE" => (Operation::Delete, dynamodb.keys),
                    Some(item) => (Operation::Upsert, item),
                    None => return Err(Error::invalid("a record of the stream lacks the new item")),
                };
                documents.push(document(item, self.client.options.unnest_depth)?);
                operations.push(operation);
            }
            if !documents.is_empty() {
                let can_widen = |remote: &Remote| !documents.iter().any(|item| misfits_declared_type(remote, item));
                return match rows.batch(&documents) {
                    Ok(rows) => Ok(Event::Changes(Changes::new(rows, operations))),
                    Err(error) if error.kind == ErrorKind::OutOfRange && widens.is_some_and(can_widen) => {
                        Ok(Event::SchemaChanged { detail: error.message })
                    }
                    Err(error) => Err(error),
                };
            }
        }
        Ok(Event::Commit { position: self.position()?, source_time_ms: i64::try_from(self.order).ok() })
    }

    /// One page of each of a few shards; `None` at the end of a round.
    async fn read(&mut self) -> Result<Option<Vec<Record>>> {
        if now_ms().saturating_sub(self.order) > RETENTION_MS {
            return Err(Error::corrupt("the stream was not read to its end for 23 hours, so it may have lost changes"));
        }
        let mut round = match self.round.take() {
            None => self.begin().await?,
            Some(round) if !round.pending.is_empty() && now_ms() < round.started_ms + ROUND_MS => round,
            Some(round) => {
                let is_complete = round.is_whole && round.pending.is_empty();
                self.order = (self.order + 1).max(if is_complete { round.started_ms - DELIVERY_MS } else { 0 });
                return Ok(None);
            }
        };
        let ids: Vec<String> = round.pending.drain(..round.pending.len().min(SHARDS_AT_ONCE)).collect();
        let requests: Vec<_> = ids.iter().map(|id| self.page(id)).collect();
        let pages = try_join_all(requests).await?;
        let mut records = Vec::new();
        for (id, page) in ids.into_iter().zip(pages) {
            self.advance(id, &page, &mut round);
            records.extend(page.records);
        }
        self.round = Some(round);
        Ok(Some(records))
    }

    async fn begin(&mut self) -> Result<Round> {
        let (started_ms, mut is_whole) = (now_ms(), true);
        if started_ms >= self.listing_due_ms {
            let listed = list(&self.client, &self.shards.stream_arn).await?;
            is_whole = self.shards.update(&listed);
            self.listing_due_ms = if is_whole { started_ms + LISTING_MS } else { 0 };
        }
        Ok(Round { started_ms, pending: self.shards.open(), is_whole })
    }

    fn advance(&mut self, id: String, page: &Page, round: &mut Round) {
        let empty_pages = self.iterators.remove(&id).map_or(EMPTY_PAGES, |(_, left)| left);
        let Some(iterator) = page.next_shard_iterator.clone() else {
            self.shards.progress.insert(id, ShardProgress::Done);
            (self.listing_due_ms, round.is_whole) = (0, false);
            return;
        };
        let mut has_more = empty_pages > 0;
        if let Some(Record { dynamodb: last, .. }) = page.records.last() {
            self.shards.progress.insert(id.clone(), ShardProgress::After(last.sequence_number.clone()));
            has_more = last.approximate_creation_date_time.is_none_or(|time| time * 1000.0 < round.started_ms as f64);
        }
        self.iterators.insert(id.clone(), (iterator, empty_pages.saturating_sub(page.records.is_empty().into())));
        if has_more {
            round.pending.push(id);
        }
    }

    async fn page(&self, id: &str) -> Result<Page> {
        let request = match self.iterators.get(id) {
            Some((iterator, _)) => json!({ "ShardIterator": iterator }),
            None => {
                let mut request =
                    json!({ "StreamArn": self.shards.stream_arn, "ShardId": id, "ShardIteratorType": "TRIM_HORIZON" });
                if let Some(ShardProgress::After(sequence)) = self.shards.progress.get(id) {
                    request["ShardIteratorType"] = "AFTER_SEQUENCE_NUMBER".into();
                    request["SequenceNumber"] = sequence.clone().into();
                }
                let response: Value = self.client.stream("GetShardIterator", &request).await?;
                json!({ "ShardIterator": response["ShardIterator"] })
            }
        };
        self.client.stream("GetRecords", &request).await
    }
}

async fn list(client: &Client, stream_arn: &str) -> Result<Vec<Listed>> {
    let (mut request, mut shards) = (json!({ "StreamArn": stream_arn }), Vec::new());
    loop {
        let response: Value = client.stream("DescribeStream", &request).await?;
        let stream = &response["StreamDescription"];
        match stream["StreamStatus"].as_str() {
            Some("ENABLED") => {}
            Some("ENABLING") => return Err(Error::unavailable("the table's stream is not enabled yet")),
            _ => return Err(Error::corrupt("the table's stream was disabled")),
        }
        let page = Vec::<Listed>::deserialize(&stream["Shards"]);
        shards.extend(page.map_err(|error| Error::invalid(format!("the list of shards is invalid: {error}")))?);
        if shards.len() > MAX_SHARDS {
            return Err(Error::unsupported(format!("the table's stream has more than {MAX_SHARDS} shards")));
        }
        let Some(last) = stream["LastEvaluatedShardId"].as_str() else { return Ok(shards) };
        request["ExclusiveStartShardId"] = last.into();
    }
}

/// The stream keeps a pending request, so dropping `next` loses nothing.
struct Events(BoxStream<'static, Result<Event>>);

#[async_trait]
impl ChangeStream for Events {
    async fn next(&mut self) -> Result<Event> {
        let event = self.0.next().await.unwrap_or_else(|| Err(Error::unavailable("the change stream has ended")))?;
        // The reader is past records that it did not deliver.
        if matches!(event, Event::SchemaChanged { .. }) {
            self.0 = stream::empty().boxed();
        }
        Ok(event)
    }

    /// DynamoDB keeps records for a fixed time.
    fn confirm(&mut self, _position: &Position) {}
}
