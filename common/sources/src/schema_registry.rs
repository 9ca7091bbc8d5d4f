//! Confluent's schema registry and its wire format: a zero byte, the ID of the schema, and the data.
#![cfg_attr(not(feature = "kafka"), allow(dead_code))]
use ancho_core::error::{Error, Result};
use serde::Deserialize;

use crate::http::Api;

/// A schema as the registry returns it.
#[derive(Deserialize)]
pub(crate) struct Registered {
    pub(crate) schema: String,
    #[serde(rename = "schemaType")]
    format: Option<String>,
    /// The schemas that define the types which it names.
    pub(crate) references: Option<Vec<Reference>>,
}

#[derive(Deserialize, Clone, PartialEq, Eq)]
pub(crate) struct Reference {
    pub(crate) subject: String,
    pub(crate) version: i64,
}

impl Registered {
    /// `NotFound` if the registry has nothing at the path.
    pub(crate) async fn fetch(api: &Api, path: String) -> Result<Self> {
        // The usual advice names the parameters of HTTP sources.
        let body = api.get(path, "").await?;
        serde_json::from_slice(&body).map_err(|_| Error::invalid("the response has no schema"))
    }

    /// `AVRO`, `JSON` or `PROTOBUF`.
    pub(crate) fn format(&self) -> &str {
        self.format.as_deref().unwrap_or("AVRO")
    }
}

/// The ID and the data.
pub(crate) fn unframed(framed: &[u8]) -> Option<(u32, &[u8])> {
    match framed.split_first_chunk::<5>()? {
        (&[0, a, b, c, d], data) => Some((u32::from_be_bytes([a, b, c, d]), data)),
        _ => None,
    }
}
