//! Reads the pages of `Scan` and `Query` requests.
use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, mapping::sets_null},
};
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    client::Client,
    item::{Item, document},
};
use crate::{
    Batches,
    documents::{Document, Rows},
};

/// A page has at most 1 MB, so never more items.
const MAX_PAGE_ITEMS: usize = 1 << 20;

#[derive(Serialize, Deserialize)]
pub(super) struct Split {
    /// For each request, its segment or its key condition.
    pub requests: Vec<Value>,
    pub limit: Option<usize>,
    /// All of the table.
    pub columns: Vec<String>,
    pub key: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    items: Vec<Item>,
    last_evaluated_key: Option<serde_json::Map<String, Value>>,
}

pub(crate) async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    let Split { requests, limit, columns, key } =
        serde_json::from_slice(&split).map_err(|error| Error::internal(format!("decode a split: {error}")))?;
    let (client, mut rows) =
        (Client::new(remote)?, Rows::new(schema, &columns).misfits_as_null(sets_null(remote), key));
    let pages = stream::iter(requests).flat_map(move |request| pages(client.clone(), request, limit));
    let batches = pages.map_ok(move |documents| {
        stream::iter(documents.chunks(batch_rows.max(1)).map(|chunk| rows.batch(chunk)).collect::<Vec<_>>())
    });
    Ok(batches.try_flatten().boxed())
}

/// The items of a request. They include every write that was acknowledged before it.
pub(super) fn pages(
    client: Client,
    mut request: Value,
    limit: Option<usize>,
) -> BoxStream<'static, Result<Vec<Document>>> {
    request["TableName"] = client.options.table.clone().into();
    request["ConsistentRead"] = true.into();
    stream::try_unfold(Cursor { client, request, left: limit }, Cursor::advance).boxed()
}

struct Cursor {
    client: Client,
    request: Value,
    left: Option<usize>,
}

impl Cursor {
    async fn advance(mut self) -> Result<Option<(Vec<Document>, Self)>> {
        match self.left {
            Some(0) => return Ok(None),
            Some(left) => self.request["Limit"] = left.min(MAX_PAGE_ITEMS).into(),
            None => {}
        }
        let action = if self.request.get("KeyConditionExpression").is_some() { "Query" } else { "Scan" };
        let Page { items, last_evaluated_key } = self.client.table(action, &self.request).await?;
        self.left = self.left.map(|left| left.saturating_sub(items.len()));
        match last_evaluated_key.filter(|key| !key.is_empty()) {
            Some(key) => self.request["ExclusiveStartKey"] = key.into(),
            None => self.left = Some(0),
        }
        let depth = self.client.options.unnest_depth;
        Ok(Some((items.into_iter().map(|item| document(item, depth)).collect::<Result<_>>()?, self)))
    }
}
