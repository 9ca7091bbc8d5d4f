//! The rows of a topic's messages: the decoded values beside the columns that come from Kafka's record.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::remote::{
        Remote,
        kafka::{HEADERS, KEY, OFFSET, PARTITION, TIMESTAMP},
        messages::OnBad,
    },
};
use arrow::{
    array::{
        ArrayRef, BinaryArray, BooleanArray, Int32Array, Int64Array, RecordBatch, RecordBatchOptions, StringViewArray,
        new_null_array,
    },
    compute::cast,
    datatypes::{Field, FieldRef, Fields, SchemaRef},
};
use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use krafka::ConsumerRecord;
use serde_json::{Map, Value};

use super::{
    Scan,
    columns::{DELETED, RESERVED, SENT},
    pool::Reader,
};
use crate::{
    Batches,
    messages::{BadMessage, Decoder, Encoded},
    schema_registry::Part,
};

/// The most messages that are decoded at once.
pub(super) const BATCH_ROWS: usize = 8192;

/// The offset of a message that cannot be stored, and its error.
type Bad = (i64, Error);

/// Reads a split.
pub(crate) async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    let scan = Scan::of_split(&split)?;
    let Some(&range) = scan.ranges.first() else { return Ok(stream::empty().boxed()) };
    let projection = schema.fields().iter().map(|field| scan.schema.index_of(field.name()));
    let split = Split {
        projection: projection.collect::<Result<_, _>>()?,
        schema,
        batch_rows: batch_rows.clamp(1, BATCH_ROWS),
        rows: Rows::new(remote, &scan)?,
        reader: Reader::open(remote, scan.topic_id.as_deref(), range).boxed().await?,
    };
    let fetches = stream::try_unfold(split, |split| split.next().boxed());
    Ok(fetches.map_ok(|batches| stream::iter(batches.into_iter().map(Ok::<_, Error>))).try_flatten().boxed())
}

struct Split {
    projection: Vec<usize>,
    schema: SchemaRef,
    batch_rows: usize,
    rows: Rows,
    reader: Reader,
}

impl Split {
    /// The rows of the next fetch.
    async fn next(mut self) -> Result<Option<(Vec<RecordBatch>, Self)>> {
        let fetched = self.reader.next().await.map_err(|error| match error.kind {
            // The next try plans on the topic's new offsets, and says what was lost.
            ErrorKind::Corrupt => Error::unavailable(error.message),
            _ => error,
        });
        let Some(records) = fetched? else { return Ok(None) };
        let mut batches = Vec::new();
        for records in records.chunks(self.batch_rows) {
            for batch in self.rows.decode(records).await?.map_err(|(_, error)| error)? {
                let columns = self.projection.iter().map(|index| Arc::clone(batch.column(*index))).collect();
                let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
                batches.push(RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?);
            }
        }
        Ok(Some((batches, self)))
    }
}

/// A decoder, and the names of the columns that it returns.
struct Decoded {
    decoder: Decoder,
    columns: Fields,
}

/// Turns messages into the rows of a scan.
pub(super) struct Rows {
    topic: String,
    schema: SchemaRef,
    values: Decoded,
    /// The columns of the primary key that a tombstone has in its key, if any.
    keys: Option<Decoded>,
    keeps_tombstones: bool,
    needs_key: bool,
    has_text_key: bool,
    skips_bad: bool,
}

impl Rows {
    pub(super) fn new(remote: &Remote, scan: &Scan) -> Result<Self> {
        let own = scan.schema.fields().iter().filter(|field| !RESERVED.contains(&field.name().as_str()));
        let required =
            |field: &FieldRef| field.as_ref().clone().with_nullable(!scan.primary_key.contains(field.name()));
        let columns: Fields = own.map(required).collect();
        let key: Fields = columns.iter().filter(|field| !field.is_nullable()).cloned().collect();
        let keys = match key.is_empty() {
            true => None,
            false => Some(Decoded { decoder: Decoder::of_keys(remote, key.clone())?, columns: key }),
        };
        Ok(Self {
            topic: remote.target().to_owned(),
            schema: Arc::clone(&scan.schema),
            values: Decoded { decoder: Decoder::new(remote, columns.clone())?, columns },
            keys,
            skips_bad: OnBad::of(remote) == OnBad::Skip,
            keeps_tombstones: !scan.primary_key.is_empty(),
            needs_key: scan.primary_key.iter().any(|name| name == KEY),
            has_text_key: scan.schema.field_with_name(KEY).is_ok_and(|field| field.data_type().is_string()),
        })
    }

    /// A batch of the messages with a value and one of the tombstones, or the first bad message.
    pub(super) async fn decode(&self, records: &[ConsumerRecord]) -> Result<Result<Vec<RecordBatch>, Bad>> {
        let (live, mut tombstones): (Vec<&ConsumerRecord>, Vec<&ConsumerRecord>) =
            records.iter().partition(|record| !self.values.decoder.is_tombstone(record.value.as_deref()));
        tombstones.retain(|_| self.keeps_tombstones);
        let (mut batches, mut bad) = (Vec::new(), Vec::new());
        let kinds = [(live, Some(&self.values), false), (tombstones, self.keys.as_ref(), true)];
        for (mut records, decoded, are_deleted) in kinds {
            while !records.is_empty() {
                let mut faults = self.bad_keys(&records, are_deleted);
                let mut columns = Vec::new();
                if let Some(Decoded { decoder, columns: fields }) = decoded {
                    let part = if are_deleted { Part::Key } else { Part::Value };
                    let bytes: Vec<Option<Encoded<'_>>> = records.iter().map(|record| encoded(record, part)).collect();
                    match decoder.decode(&bytes).boxed().await? {
                        Ok(arrays) => columns.extend(fields.iter().map(|field| field.name().as_str()).zip(arrays)),
                        Err(found) => faults.extend(found),
                    }
                }
                let Some(first) = faults.iter().min_by_key(|fault| fault.index) else {
                    batches.push(self.batch(&records, &columns, are_deleted)?);
                    break;
                };
                let (partition, offset) = (records[first.index].partition, records[first.index].offset);
                if !self.skips_bad {
                    bad.push((offset, first.at(&self.topic, partition, offset)));
                    break;
                }
                let skipped: BTreeSet<i64> = faults.iter().map(|fault| records[fault.index].offset).collect();
                tracing::warn!(
                    topic = self.topic,
                    partition,
                    offsets = ?skipped,
                    first_cause = first.cause,
                    "bad messages are skipped"
                );
                records.retain(|record| !skipped.contains(&record.offset));
            }
        }
        Ok(bad.into_iter().min_by_key(|(offset, _)| *offset).map_or(Ok(batches), Err))
    }

    fn bad_keys(&self, records: &[&ConsumerRecord], are_deleted: bool) -> Vec<BadMessage> {
        if !self.keeps_tombstones && !self.has_text_key {
            return Vec::new();
        }
        let bad = records.iter().enumerate().filter_map(|(index, record)| {
            let cause = match &record.key {
                None if self.needs_key || (are_deleted && self.keys.is_some()) => {
                    "it has no key, which the primary key needs"
                }
                Some(key) if self.has_text_key && str::from_utf8(key).is_err() => "its key is not UTF-8 text",
                _ => return None,
            };
            Some(BadMessage { index, cause: cause.to_owned(), can_be_kept: false })
        });
        bad.collect()
    }

    fn batch(
        &self,
        records: &[&ConsumerRecord],
        decoded: &[(&str, ArrayRef)],
        are_deleted: bool,
    ) -> Result<RecordBatch> {
        let column = |field: &FieldRef| match decoded.iter().find(|(name, _)| *name == field.name().as_str()) {
            Some((_, values)) => Ok(Arc::clone(values)),
            None => metadata(field, records, are_deleted),
        };
        let columns = self.schema.fields().iter().map(column).collect::<Result<Vec<ArrayRef>>>()?;
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}

/// `None` if the record lacks that part.
pub(super) fn encoded(record: &ConsumerRecord, part: Part) -> Option<Encoded<'_>> {
    let data = match part {
        Part::Key => record.key.as_deref()?,
        Part::Value => record.value.as_deref()?,
    };
    Some(Encoded { data, header: part.header(&record.headers) })
}

/// A column from the records. Any other is NULL, as in a tombstone.
fn metadata(field: &Field, records: &[&ConsumerRecord], are_deleted: bool) -> Result<ArrayRef> {
    let all = records.iter();
    let values: ArrayRef = match field.name().as_str() {
        PARTITION => Arc::new(Int32Array::from_iter_values(all.map(|record| record.partition))),
        OFFSET => Arc::new(Int64Array::from_iter_values(all.map(|record| record.offset))),
        KEY => Arc::new(all.map(|record| record.key.as_deref()).collect::<BinaryArray>()),
        TIMESTAMP => Arc::new(all.map(|record| microseconds(record.timestamp)).collect::<Int64Array>()),
        HEADERS => Arc::new(all.map(|record| Some(headers(record))).collect::<StringViewArray>()),
        DELETED => Arc::new(BooleanArray::from(vec![are_deleted; records.len()])),
        SENT => Arc::new(Int64Array::from_iter_values(all.map(|record| record.timestamp))),
        _ => new_null_array(field.data_type(), records.len()),
    };
    Ok(cast(&values, field.data_type())?)
}

/// `None` for -1, which stands for no time, and beyond the year 9999, as when a producer sends another unit.
fn microseconds(time_ms: i64) -> Option<i64> {
    (0..253_402_300_800_000).contains(&time_ms).then(|| time_ms * 1000)
}

/// An object of strings, with the last value of a repeated name. Bytes that are not UTF-8 are written as `\x` and hex.
fn headers(record: &ConsumerRecord) -> String {
    let text =
        |bytes: &Bytes| str::from_utf8(bytes).map_or_else(|_| format!("\\x{}", hex::encode(bytes)), str::to_owned);
    let members = record.headers.iter().map(|(name, value)| (name.clone(), Value::from(value.as_ref().map(text))));
    Value::Object(members.collect::<Map<String, Value>>()).to_string()
}
