//! The table of a topic, as its newest change event describes it. Types without a schema are inferred.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, mapping},
};
use ancho_macros::async_trait;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};

use super::{
    extended_json,
    kafka::{Content, Partition},
    message::{self, Body, Change, DOCUMENT_ID, Database, Message},
    schema::{Columns, Encoding},
    value,
};
use crate::{
    comparison::Difference,
    documents::Inference,
    table::{ScanRequest, SourceTable, UnsupportedColumn},
};

/// The messages from which types are inferred, at each end of the topic.
const SAMPLE: usize = 1000;

/// A table without rows: they come from the stream.
#[derive(Debug)]
pub(super) struct TopicTable {
    columns: Columns,
    schema: SchemaRef,
    key: Vec<String>,
}

#[async_trait]
impl SourceTable for TopicTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn warnings(&self) -> Vec<String> {
        self.columns.warnings()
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

/// Inferred types stay as they are `stored`, since the sample changes with the topic.
pub(super) async fn table(
    remote: &Remote,
    partitions: &[Arc<Partition>],
    stored: Option<&Schema>,
) -> Result<TopicTable> {
    let (columns, key) = columns_and_key(remote, partitions).await?;
    let typed = |(name, encoding): &(String, Encoding)| Field::new(name, encoding.data_type(), true);
    let fields = match (&columns.untyped, stored) {
        (None, _) => columns.supported.iter().map(typed).collect(),
        (_, Some(stored)) => untyped_fields(remote, &columns, &key, stored),
        (_, None) => untyped_fields(remote, &columns, &key, &Box::pin(sample(partitions)).await?.schema(&[])),
    };
    Ok(TopicTable { columns, schema: Arc::new(Schema::new(fields)), key })
}

/// Reads the end of each partition.
pub(super) async fn columns_and_key(remote: &Remote, partitions: &[Arc<Partition>]) -> Result<(Columns, Vec<String>)> {
    let topic = remote.target();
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
    let columns = Columns::of_change(&change, mapping::reads_unsupported_as_text(remote));
    let described = columns.and_then(|columns| key_of(&change, &columns).map(|key| (columns, key)));
    described.map_err(|error| partition.at(offset, error))
}

fn key_of(change: &Change, columns: &Columns) -> Result<Vec<String>> {
    if change.database == Database::MongoDb {
        return Ok(vec![DOCUMENT_ID.to_owned()]);
    }
    let Some((schema, row)) = change.key.as_deref().map(message::key).transpose()? else { return Ok(Vec::new()) };
    let mut key = Columns::of_key(&schema)?.names;
    if key.is_empty() {
        key.extend(row.into_keys());
        key.sort_unstable();
    }
    // Routing several tables to one topic adds a field that is no column, and the others are then not unique.
    Ok(if key.iter().all(|name| columns.has(name)) { key } else { Vec::new() })
}

/// The key, the declared columns, and the others by name.
fn untyped_fields(remote: &Remote, columns: &Columns, key: &[String], inferred: &Schema) -> Vec<Field> {
    let declared = mapping::declared_types(remote);
    let sampled = inferred.fields().iter().map(|field| field.name());
    let mut fields: Vec<Field> = Vec::new();
    for name in key.iter().chain(declared.iter().map(|(name, _)| name)).chain(&columns.names).chain(sampled) {
        if columns.has(name) && fields.iter().all(|field| field.name() != name) {
            let own = declared.iter().find(|(column, _)| column == name).map(|(_, data_type)| data_type);
            let found = own.or_else(|| inferred.field_with_name(name).ok().map(Field::data_type));
            fields.push(Field::new(name, found.cloned().unwrap_or(DataType::Utf8), true));
        }
    }
    fields
}

async fn sample(partitions: &[Arc<Partition>]) -> Result<Inference> {
    let (mut inference, each) = (Inference::default(), SAMPLE.div_ceil(partitions.len().max(1)));
    for partition in partitions {
        let (mut from, end, mut read) = (partition.start().await?, partition.end().await?, 0);
        while from < end {
            let (records, next) = partition.read(from).await?;
            read += records.len();
            for record in records {
                if let Body::Change(change) = partition.message(record, Content::Changes).await?.body
                    && let Some(row) = &change.after
                {
                    let is_real = |_: &str, json: &str| !value::is_placeholder(&Encoding::Schemaless, json);
                    inference.add(&extended_json::document(row, change.database == Database::MongoDb, is_real));
                }
            }
            from = if read < each { next } else { next.max(end - each as i64) };
        }
    }
    Ok(inference)
}

/// The last event with a row, and its offset. It searches backwards in growing steps.
async fn last_event(partition: &Partition) -> Result<Option<(i64, Message)>> {
    let (start, mut end) = (partition.start().await?, partition.end().await?);
    let mut step = 1_i64;
    while end > start {
        let first = start.max(end.saturating_sub(step));
        let (mut from, mut last) = (first, None);
        while from < end {
            let (mut records, next) = partition.read(from).await?;
            records.retain(|record| record.offset < end);
            while let Some(record) = records.pop() {
                let (offset, message) = (record.offset, partition.message(record, Content::Changes).await?);
                if matches!(&message.body, Body::Change(change) if change.tells_columns()) {
                    last = Some((offset, message));
                    break;
                }
            }
            from = next;
        }
        if last.is_some() {
            return Ok(last);
        }
        (end, step) = (first, step.saturating_mul(4));
    }
    Ok(None)
}
