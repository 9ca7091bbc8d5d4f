//! Confluent's schema registry and its wire format: a zero byte, the ID of the schema, and the data.
#![cfg_attr(not(feature = "kafka"), allow(dead_code))]
use ancho_core::{
    error::{Error, Result},
    source::remote::http::Request,
};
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

/// The body of the registry's own errors.
#[derive(Deserialize)]
struct Refusal {
    error_code: u32,
}

impl Registered {
    /// `None` only if the registry itself says that it has nothing at the path. A proxy answers 404 during an outage.
    pub(crate) async fn fetch(api: &Api, path: String) -> Result<Option<Self>> {
        let request = Request { path, ..Request::default() };
        // The usual advice names the parameters of HTTP sources.
        let (status, body) = api.get(&request, "", &[404, 410]).await?;
        if status.is_success()
            && let Ok(found) = serde_json::from_slice(&body)
        {
            return Ok(Some(found));
        }
        let code = serde_json::from_slice::<Refusal>(&body).ok().map(|refusal| refusal.error_code);
        match (status.as_u16(), code) {
            // No such subject, version or schema, or not in that subject.
            (404, Some(40401..=40403 | 40411)) => Ok(None),
            _ => {
                let message = format!("the server answers {status} without a schema; check the registry and its URL");
                Err(api.failed(&request, Error::unavailable(message)))
            }
        }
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
