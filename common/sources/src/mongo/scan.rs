//! Reads documents: from one snapshot for as long as the server keeps that, and then as they are.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, mapping::sets_null},
};
use arrow::datatypes::{Field, Schema, SchemaRef};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use mongodb::{
    Cursor,
    bson::{self, Bson, Document, RawDocumentBuf, Timestamp, doc},
};
use serde::{Deserialize, Serialize};

use super::{
    decoding::Decoder,
    server::{Source, is_snapshot_gone, of_client},
    values::{self, ID, Ids},
};
use crate::{Batches, documents::Rows};

const BATCH_BYTES: usize = 8 << 20;

/// It is sent as BSON.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Split {
    pub(super) filters: Vec<Document>,
    pub(super) projection: Document,
    /// 0 for none.
    pub(super) limit: i64,
    /// In the order of `_id`, which views and time series have no index for.
    pub(super) is_sorted: bool,
    pub(super) at: Option<Timestamp>,
    /// The fields that have columns, whether or not they are read.
    pub(super) columns: Vec<String>,
    /// Their types, if `_extra` is read and gets the values that do not fit.
    pub(super) types: Vec<String>,
    /// Known for the copy of a change stream.
    pub(super) ids: Option<Ids>,
}

pub(super) struct Documents {
    source: Source,
    split: Split,
    cursor: Option<Cursor<RawDocumentBuf>>,
    decoder: Decoder,
    last: Option<Bson>,
    has_lost_snapshot: bool,
}

impl Documents {
    pub(super) fn new(source: Source, split: Split) -> Self {
        let decoder = Decoder::new(&source.collection);
        Self { source, split, cursor: None, decoder, last: None, has_lost_snapshot: false }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Document>> {
        let mut next = self.fetch().await;
        if self.split.at.is_some() && next.as_ref().is_err_and(is_snapshot_gone) {
            tracing::warn!(
                collection = self.source.collection,
                "a scan has outlasted its snapshot, and reads on without one"
            );
            (self.cursor, self.has_lost_snapshot) = (None, true);
            next = self.fetch().await;
        }
        let next = next.map_err(of_client)?.map(|raw| self.decoder.decode(&raw)).transpose()?;
        self.last = next.as_ref().and_then(|document| document.get(ID).cloned());
        Ok(next)
    }

    async fn fetch(&mut self) -> mongodb::error::Result<Option<RawDocumentBuf>> {
        if let Some(cursor) = &mut self.cursor {
            return cursor.try_next().await;
        }
        let mut filters = self.split.filters.clone();
        // Unlike a plain `$gt`, this compares across types.
        filters.push(
            self.last
                .clone()
                .map_or_else(Document::new, |last| doc! { "$expr": { "$gt": ["$_id", { "$literal": last }] } }),
        );
        let mut find = doc! {
            "find": self.source.collection.as_str(),
            "filter": { "$and": filters },
            "projection": self.split.projection.clone(),
            "limit": self.split.limit,
        };
        if self.split.is_sorted {
            find.extend(doc! { "sort": { "_id": 1 }, "allowDiskUse": true });
        }
        if let Some(at) = self.split.at {
            let concern = if self.has_lost_snapshot {
                doc! { "level": "majority", "afterClusterTime": at }
            } else {
                doc! { "level": "snapshot", "atClusterTime": at }
            };
            find.insert("readConcern", concern);
        }
        let cursor = self.source.database.run_cursor_command(find).await?.with_type::<RawDocumentBuf>();
        self.cursor.insert(cursor).try_next().await
    }
}

pub(crate) async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    let split: Split = bson::deserialize_from_slice(&split).map_err(|error| Error::internal(error.to_string()))?;
    let (mut fields, read) = (schema.fields().to_vec(), Vec::from_iter(0..schema.fields().len()));
    for (name, data_type) in split.columns.iter().zip(&split.types).filter(|(name, _)| schema.index_of(name).is_err()) {
        fields.push(Arc::new(Field::new(name, data_type.parse()?, true)));
    }
    let rows = Rows::new(Arc::new(Schema::new(fields)), &split.columns)
        .misfits_as_null(sets_null(remote), vec![ID.to_owned()]);
    let source = Source::open(remote).await?;
    let (ids, depth) = (split.ids, source.options.unnest_depth);
    let batches =
        stream::try_unfold((Documents::new(source, split), rows), move |(mut documents, mut rows)| async move {
            while rows.len() < batch_rows.max(1) && rows.bytes() < BATCH_BYTES {
                let Some(document) = documents.next().await? else { break };
                rows.append(&values::document(document, ids, depth))?;
            }
            Ok::<_, Error>(if rows.is_empty() { None } else { Some((rows.finish()?, (documents, rows))) })
        });
    Ok(batches.map(move |rows| Ok::<_, Error>(rows?.project(&read)?)).boxed())
}
