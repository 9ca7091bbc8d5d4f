//! A table's key and stream as DynamoDB describes them, and its columns as a sample shows them.
use std::{collections::HashSet, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, dynamodb::MAX_SEGMENTS, mapping::declared_types},
};
use ancho_macros::async_trait;
use arrow::datatypes::{Field, Schema, SchemaRef};
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::{Value as Json, json};

use super::{
    client::Client,
    keys::{self, Key},
    scan::{Split, pages},
};
use crate::{
    declared,
    documents::{Inference, Value},
    table::{ScanRequest, SourceTable},
};

/// Smaller segments would only add requests.
const SEGMENT_BYTES: u64 = 4 << 20;
/// The segments that are read at once to infer types.
const INFERRED_AT_ONCE: usize = 8;

#[derive(Debug)]
pub(super) struct Description {
    key: Vec<Key>,
    /// Of a stream that has the new items.
    stream_arn: Option<String>,
    /// DynamoDB updates both every few hours, so 0 counts as unknown.
    items: Option<u64>,
    bytes: Option<u64>,
}

impl Description {
    pub(super) async fn fetch(client: &Client) -> Result<Self> {
        let request = json!({ "TableName": client.options.table });
        let response: Json = client.table("DescribeTable", &request).await?;
        let table = &response["Table"];
        let find = |list: &str, by: &str, value: &str, wanted: &str| {
            table[list].as_array()?.iter().find(|entry| entry[by] == value)?[wanted].as_str().map(str::to_owned)
        };
        let key = |role: &str| {
            let name = find("KeySchema", "KeyType", role, "AttributeName")?;
            Some(Key { tag: find("AttributeDefinitions", "AttributeName", &name, "AttributeType")?, name })
        };
        let partition = key("HASH").ok_or_else(|| Error::invalid("the response does not describe a DynamoDB table"))?;
        let stream = &table["StreamSpecification"];
        let has_items = stream["StreamEnabled"].as_bool() == Some(true)
            && matches!(stream["StreamViewType"].as_str(), Some("NEW_IMAGE" | "NEW_AND_OLD_IMAGES"));
        Ok(Self {
            key: [partition].into_iter().chain(key("RANGE")).collect(),
            stream_arn: table["LatestStreamArn"].as_str().filter(|_| has_items).map(str::to_owned),
            items: table["ItemCount"].as_u64().filter(|count| *count > 0),
            bytes: table["TableSizeBytes"].as_u64().filter(|count| *count > 0),
        })
    }

    pub(super) fn key_names(&self) -> Vec<String> {
        self.key.iter().map(|key| key.name.clone()).collect()
    }

    pub(super) fn stream_arn(&self) -> Result<&str> {
        self.stream_arn.as_deref().ok_or_else(|| {
            Error::invalid(
                "`refresh_mode: changes` needs the table's stream: run `aws dynamodb update-table` with \
                 `--stream-specification StreamEnabled=true,StreamViewType=NEW_IMAGE`",
            )
        })
    }
}

#[derive(Debug)]
pub(super) struct DynamoTable {
    pub description: Description,
    schema: SchemaRef,
    segments: Option<usize>,
}

impl DynamoTable {
    /// Takes a sample unless the columns are `known`.
    pub(super) async fn open(remote: &Remote, client: &Client, known: Option<SchemaRef>) -> Result<Self> {
        let description = Description::fetch(client).await?;
        if let Some(schema) = known {
            return Ok(Self { description, schema, segments: client.options.segments });
        }
        let mut inference = Inference::default();
        // The key and the declared attributes are columns even if the sample lacks them.
        for Key { name, tag } in &description.key {
            let example = match tag.as_str() {
                "N" => Value::Int(0),
                "B" => Value::Binary(Vec::new()),
                _ => Value::Text(String::new()),
            };
            inference.add(&[(name.clone(), example)]);
        }
        for (name, _) in declared_types(remote) {
            inference.add(&[(name, Value::Null)]);
        }
        let mut sample = pages(client.clone(), json!({}), Some(client.options.sample));
        while let Some(documents) = sample.try_next().await? {
            for document in &documents {
                inference.add(document);
            }
        }
        let key: Vec<&str> = description.key.iter().map(|key| key.name.as_str()).collect();
        let schema = declared::schema(remote, &inference.schema(&key));
        Ok(Self { description, schema, segments: client.options.segments })
    }

    /// Gives the columns types that hold the values of all items. Strings hold any.
    pub(super) async fn widen(&mut self, remote: &Remote, client: &Client) -> Result<()> {
        let mut fields: Vec<Field> = self.schema.fields().iter().map(|field| field.as_ref().clone()).collect();
        let narrow: HashSet<String> =
            fields.iter().filter(|field| !field.data_type().is_string()).map(|field| field.name().clone()).collect();
        let all = ScanRequest { projection: &[], filters: &[], limit: None, parallelism: INFERRED_AT_ONCE };
        let scans: Vec<_> =
            self.segments(&all).into_iter().map(|segment| pages(client.clone(), segment, None)).collect();
        let mut items = stream::iter(scans).flatten_unordered(INFERRED_AT_ONCE).boxed();
        let mut inference = Inference::default();
        while let Some(documents) = items.try_next().await? {
            for mut document in documents {
                document.retain(|(name, value)| *value != Value::Null && narrow.contains(name));
                inference.add(&document);
            }
        }
        let found = inference.schema(&[]);
        for field in &mut fields {
            if let Ok(wide) = found.field_with_name(field.name()) {
                field.set_data_type(wide.data_type().clone());
            }
        }
        self.schema = declared::schema(remote, &Schema::new(fields));
        Ok(())
    }

    pub(super) fn column_names(&self) -> Vec<String> {
        self.schema.fields().iter().map(|field| field.name().clone()).collect()
    }

    fn segments(&self, request: &ScanRequest<'_>) -> Vec<Json> {
        let by_size = self.description.bytes.map_or(usize::MAX, |bytes| bytes.div_ceil(SEGMENT_BYTES) as usize);
        let total = self.segments.unwrap_or(request.parallelism.min(by_size).min(MAX_SEGMENTS));
        if total <= 1 || request.limit.is_some() {
            return vec![json!({})];
        }
        (0..total).map(|segment| json!({ "Segment": segment, "TotalSegments": total })).collect()
    }
}

#[async_trait]
impl SourceTable for DynamoTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn primary_key(&self) -> Vec<String> {
        self.description.key_names()
    }

    fn estimated_rows(&self) -> Option<u64> {
        self.description.items
    }

    fn pushdown(&self, filter: &Expr) -> TableProviderFilterPushDown {
        if keys::is_usable(&self.description.key, filter) {
            TableProviderFilterPushDown::Inexact
        } else {
            TableProviderFilterPushDown::Unsupported
        }
    }

    async fn splits(&self, request: ScanRequest<'_>) -> Result<Vec<Bytes>> {
        let requests = keys::queries(&self.description.key, request.filters).unwrap_or_else(|| self.segments(&request));
        let split = |requests: &[Json]| {
            let columns = self.column_names();
            let split = Split { requests: requests.to_vec(), limit: request.limit, columns, key: self.primary_key() };
            serde_json::to_vec(&split)
                .map(Bytes::from)
                .map_err(|error| Error::internal(format!("encode a split: {error}")))
        };
        requests.chunks(requests.len().div_ceil(request.parallelism.max(1)).max(1)).map(split).collect()
    }
}
