//! The change stream of a database, with each updated document as its transaction left it.
//!
//! The server's `updateLookup` gives the document as it is now, which would show parts of later transactions. Without a
//! post-image, the document is read from the snapshot of the update instead.
use std::time::Duration;

use ancho_core::error::{Error, Result};
use futures::{
    FutureExt, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use mongodb::{
    Database,
    bson::{self, DateTime, Document, RawBsonRef, RawDocument, RawDocumentBuf, Timestamp, doc},
    change_stream::event::ResumeToken,
    options::FullDocumentType,
    raw_batch_cursor::RawBatch,
};
use serde::Deserialize;

use crate::mongo::server::{is_snapshot_gone, of_client, order, timestamp};

/// Only a later event or an empty reply shows that a transaction has ended.
const AWAIT: Duration = Duration::from_millis(100);
const CONCURRENT_LOOKUPS: usize = 8;

pub(super) enum Item {
    Change(Box<Change>),
    /// All changes up to this time have come.
    Reached(u64),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Change {
    pub(super) operation_type: String,
    pub(super) cluster_time: Timestamp,
    pub(super) wall_time: Option<DateTime>,
    #[serde(default)]
    pub(super) ns: Namespace,
    /// Of a rename.
    #[serde(default)]
    pub(super) to: Namespace,
    pub(super) document_key: Option<RawDocumentBuf>,
    /// `None` if the transaction has deleted it.
    pub(super) full_document: Option<RawDocumentBuf>,
    /// When the document was read, if the server no longer had the snapshot of the update.
    #[serde(skip)]
    pub(super) read_at: u64,
}

#[derive(Default, Deserialize)]
pub(super) struct Namespace {
    #[serde(default)]
    pub(super) coll: String,
}

/// Starts at `time` itself: the resume token of an empty first reply has the start, whether or not that was read.
pub(super) async fn open(
    database: Database,
    collections: Vec<String>,
    time: u64,
) -> Result<BoxStream<'static, Result<Item>>> {
    let pipeline = [
        doc! { "$match": { "$or": [{ "ns.coll": { "$in": collections.clone() } }, { "to.coll": { "$in": collections } }] } },
        doc! { "$unset": "updateDescription" },
    ];
    let watch =
        database.watch().pipeline(pipeline).full_document(FullDocumentType::WhenAvailable).max_await_time(AWAIT);
    let changes = watch.start_at_operation_time(timestamp(time)).await.map_err(of_client)?.with_type::<Change>();
    let items = stream::try_unfold(changes, |mut changes| async move {
        let next = changes.next_if_any().await.map_err(of_client)?;
        let item = match next {
            Some(change) => Item::Change(Box::new(change)),
            None if changes.is_alive() => Item::Reached(changes.resume_token().and_then(time_of).unwrap_or(0)),
            None => {
                return Err(Error::unavailable("MongoDB has ended the change stream, as when its database is dropped"));
            }
        };
        Ok(Some((item, changes)))
    });
    Ok(items.map_ok(move |item| with_document(database.clone(), item)).try_buffered(CONCURRENT_LOOKUPS).boxed())
}

/// A resume token starts with the cluster time, so that tokens sort by it.
fn time_of(token: ResumeToken) -> Option<u64> {
    let token = bson::serialize_to_document(&token).ok()?;
    u64::from_str_radix(token.get_str("_data").ok()?.strip_prefix("82")?.get(..16)?, 16).ok()
}

async fn with_document(database: Database, mut item: Item) -> Result<Item> {
    // A key that cannot be read is left to its table, which then fails alone.
    if let Item::Change(change) = &mut item
        && change.operation_type == "update"
        && change.full_document.is_none()
        && let Some(Ok(key)) = change.document_key.as_ref().map(Document::try_from)
    {
        let time = change.cluster_time;
        let mut find = doc! { "find": change.ns.coll.as_str(), "filter": key, "limit": 1, "singleBatch": true };
        find.insert("readConcern", doc! { "level": "snapshot", "atClusterTime": time });
        let mut reply = first_batch(&database, find.clone()).await;
        let is_late = reply.as_ref().is_err_and(is_snapshot_gone);
        if is_late {
            find.insert("readConcern", doc! { "level": "majority", "afterClusterTime": time });
            reply = first_batch(&database, find).await;
        }
        let reply = reply.map_err(of_client)?.ok_or_else(|| Error::unavailable("MongoDB sent no reply to a read"))?;
        if is_late {
            change.read_at = reply.as_raw_document().get_timestamp("operationTime").map_or(0, order);
        }
        let found = reply.doc_slices().map_err(of_client)?.get(0).map_err(malformed)?;
        change.full_document = found.and_then(RawBsonRef::as_document).map(RawDocument::to_owned);
    }
    Ok(item)
}

/// Unlike `run_command`, it does not parse the documents.
async fn first_batch(database: &Database, find: Document) -> mongodb::error::Result<Option<RawBatch>> {
    // The driver's deep future would count towards the recursion limit of every proof of `Send` above it.
    database.run_cursor_command(find).batch().boxed().await?.try_next().await
}

fn malformed(error: bson::error::Error) -> Error {
    Error::invalid(format!("MongoDB sent a reply that cannot be read: {error}"))
}
