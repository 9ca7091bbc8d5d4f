//! The table of a topic, as its newest change event describes it.
use std::sync::Arc;

use ancho_common::error::{Error, Result};
use arrow::datatypes::{Field, Schema, SchemaRef};
use async_trait::async_trait;
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use rskafka::record::RecordAndOffset;

use super::{
    kafka::Partition,
    message::{self, Body, Message, Op},
    schema::Columns,
};
use crate::{
    comparison::Difference,
    table::{ScanRequest, SourceTable, UnsupportedColumn},
};

/// A table without rows: they come from the stream.
#[derive(Debug)]
pub(super) struct TopicTable {
    pub(super) columns: Columns,
    key: Vec<String>,
}

#[async_trait]
impl SourceTable for TopicTable {
    fn schema(&self) -> SchemaRef {
        let fields = self.columns.supported.iter().map(|(name, encoding)| Field::new(name, encoding.data_type(), true));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    fn unsupported_columns(&self) -> Vec<UnsupportedColumn> {
        self.columns.unsupported.clone()
    }

    fn differences(&self) -> Vec<(String, Difference)> {
        self.columns.differences.clone()
    }

    fn primary_key(&self) -> Vec<String> {
        self.key.clone()
    }

    fn pushdown(&self, _filter: &Expr) -> TableProviderFilterPushDown {
        TableProviderFilterPushDown::Unsupported
    }

    async fn splits(&self, _request: ScanRequest<'_>) -> Result<Vec<Bytes>> {
        Ok(Vec::new())
    }
}

/// Reads the end of each partition.
pub(super) async fn table(topic: &str, partitions: &[Arc<Partition>]) -> Result<TopicTable> {
    let mut events = Vec::new();
    for partition in partitions {
        if let Some((offset, message)) = last_event(partition).await? {
            events.push((partition, offset, message));
        }
    }
    let newest = events.into_iter().max_by_key(|(_, _, message)| message.rank());
    let Some((partition, offset, Message { body: Body::Change(change), .. })) = newest else {
        return Err(Error::unavailable(format!("topic {topic} has no change event yet, so its columns are not known")));
    };
    let described = Columns::of_envelope(&change.schema).and_then(|columns| {
        let mut key = match &change.key {
            Some(key) => Columns::of_key(&message::key(key)?.0)?.names(),
            None => Vec::new(),
        };
        // Routing several tables to one topic adds a field that is no column, and the others are then not unique.
        let names = columns.names();
        if !key.iter().all(|name| names.contains(name)) {
            key.clear();
        }
        Ok(TopicTable { columns, key })
    });
    described.map_err(|error| partition.at(offset, error))
}

/// The last event with a row, and its offset. It searches backwards in growing steps.
async fn last_event(partition: &Partition) -> Result<Option<(i64, Message)>> {
    let (start, mut end) = (partition.start().await?, partition.end().await?);
    let mut step = 1_i64;
    while end > start {
        let first = start.max(end.saturating_sub(step));
        let (mut from, mut last) = (first, None);
        while from < end {
            let (records, next) = partition.read(from, end).await?;
            last = last_of(partition, records)?.or(last);
            from = next;
        }
        if last.is_some() {
            return Ok(last);
        }
        (end, step) = (first, step.saturating_mul(4));
    }
    Ok(None)
}

fn last_of(partition: &Partition, records: Vec<RecordAndOffset>) -> Result<Option<(i64, Message)>> {
    for RecordAndOffset { record, offset } in records.into_iter().rev() {
        let message = Message::of_table(record).map_err(|error| partition.at(offset, error))?;
        if matches!(&message.body, Body::Change(change) if change.op != Op::Truncate) {
            return Ok(Some((offset, message)));
        }
    }
    Ok(None)
}
