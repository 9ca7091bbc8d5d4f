//! HTTP(S) sources. A [`file`](mod@file) is inspected and decoded as other files are; an [`Api`] has a row for each
//! element of a response.
mod api;
mod body;
mod client;
pub(crate) mod connections;
pub mod file;
mod filters;
mod links;
pub(crate) mod retry;
mod rows;
mod store;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, http::Request},
};
use arrow::datatypes::SchemaRef;
use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};

pub use self::api::Api;
use crate::{Batches, table::SourceTableRef};

/// What one stream reads.
#[derive(Serialize, Deserialize)]
enum Split {
    /// With how many of them may run at once.
    Requests(Vec<Request>, usize),
    File(Box<file::Part>),
}

impl Split {
    /// The length of its JSON, the JSON, and `content`.
    fn encode(&self, content: &[u8]) -> Result<Bytes> {
        let json =
            serde_json::to_vec(self).map_err(|error| Error::internal(format!("encode an HTTP split: {error}")))?;
        let mut bytes = Vec::with_capacity(8 + json.len() + content.len());
        bytes.put_u64(json.len() as u64);
        bytes.extend_from_slice(&json);
        bytes.extend_from_slice(content);
        Ok(bytes.into())
    }

    fn decode(mut bytes: Bytes) -> Result<(Self, Bytes)> {
        let malformed = || Error::internal("an HTTP split is malformed");
        let length = bytes.try_get_u64().ok().and_then(|length| usize::try_from(length).ok());
        let length = length.filter(|length| *length <= bytes.len()).ok_or_else(malformed)?;
        let json = bytes.split_to(length);
        Ok((serde_json::from_slice(&json).map_err(|_| malformed())?, bytes))
    }
}

/// An API that has passed its health probe, if it has one.
pub(crate) async fn open(remote: &Remote) -> Result<SourceTableRef> {
    let api = Api::of(remote)?;
    api.probe().await?;
    Ok(Arc::new(api))
}

pub(crate) async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    match Split::decode(split)? {
        (Split::Requests(requests, at_once), _) => Ok(Api::of(remote)?.read(requests, at_once, schema, batch_rows)),
        (Split::File(part), content) => file::read(remote, *part, content, schema, batch_rows).await,
    }
}
