//! A source scan as bytes. Its secrets travel as references.
use std::{fmt::Display, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    schema,
};
use bytes::Bytes;
use prost::Message;

use super::{SourceScan, SourceScanExec, SourceSplits};

#[derive(Clone, PartialEq, Message)]
struct Node {
    /// As JSON.
    #[prost(string, tag = "1")]
    remote: String,
    #[prost(bytes = "vec", tag = "2")]
    schema: Vec<u8>,
    #[prost(string, repeated, tag = "3")]
    filters: Vec<String>,
    #[prost(uint64, optional, tag = "4")]
    limit: Option<u64>,
    #[prost(uint64, optional, tag = "5")]
    estimated_rows: Option<u64>,
    #[prost(message, repeated, tag = "6")]
    streams: Vec<Stream>,
}

#[derive(Clone, PartialEq, Message)]
struct Stream {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    splits: Vec<Bytes>,
}

fn malformed(error: impl Display) -> Error {
    Error::internal(format!("a source scan is malformed: {error}"))
}

impl SourceScanExec {
    pub(in crate::plan) fn encode(&self) -> Result<Vec<u8>> {
        let scan = self.scan();
        let node = Node {
            remote: serde_json::to_string(&scan.remote).map_err(malformed)?,
            schema: schema::to_ipc(&scan.schema),
            filters: scan.filters.clone(),
            limit: scan.limit.map(|limit| limit as u64),
            estimated_rows: scan.estimated_rows,
            streams: self.inner.streams.iter().map(|splits| Stream { splits: splits.clone() }).collect(),
        };
        Ok(node.encode_to_vec())
    }

    pub(in crate::plan) fn decode(bytes: &[u8]) -> Result<Self> {
        let node = Node::decode(bytes).map_err(malformed)?;
        let scan = SourceScan {
            remote: serde_json::from_str(&node.remote).map_err(malformed)?,
            schema: schema::from_ipc(&node.schema)?,
            filters: node.filters,
            limit: node.limit.map(|limit| usize::try_from(limit).unwrap_or(usize::MAX)),
            estimated_rows: node.estimated_rows,
        };
        let streams = node.streams.into_iter().map(|stream| stream.splits).collect();
        Ok(Self::of(Arc::clone(&scan.schema), SourceSplits { scan: Arc::new(scan), streams, local: None }))
    }
}
