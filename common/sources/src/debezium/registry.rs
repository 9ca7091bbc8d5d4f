//! Events in the schema registry's wire format, rewritten as JSON.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, schema_registry},
};
use bytes::Bytes;
use parking_lot::Mutex;

use super::avro::AvroSchema;
use crate::{
    http::Api,
    schema_registry::{Part, Registered, unframed},
};

const CACHED_SCHEMAS: usize = 256;

/// See the module.
pub(super) struct Registry {
    api: Option<Api>,
    url_key: String,
    /// By subject and ID.
    schemas: Mutex<HashMap<(Option<String>, u32), Arc<AvroSchema>>>,
}

impl Registry {
    pub(super) fn of(remote: &Remote) -> Result<Self> {
        let api = schema_registry::api(remote)?.as_ref().map(Api::of).transpose()?;
        Ok(Self { api, url_key: schema_registry::key(remote.kind, "url"), schemas: Mutex::default() })
    }

    /// Rewrites a framed key or value as JSON with a Connect schema. JSON stays as it is.
    pub(super) async fn as_json(&self, bytes: Option<Bytes>, topic: &str, part: Part) -> Result<Option<Bytes>> {
        match bytes {
            Some(bytes) if bytes.first() == Some(&0) => self.decode(&bytes, Some(part.subject(topic))).await.map(Some),
            other => Ok(other),
        }
    }

    pub(super) async fn decode(&self, framed: &[u8], subject: Option<String>) -> Result<Bytes> {
        let api = self.api.as_ref().ok_or_else(|| Error::invalid(format!("Avro needs `{}`", self.url_key)))?;
        let Some((id, datum)) = unframed(framed) else {
            return Err(Error::invalid("expected a zero byte and the ID of a schema before the Avro data"));
        };
        let key = (subject, id);
        let known = self.schemas.lock().get(&key).cloned();
        if let Some(schema) = known {
            return schema.to_json(datum);
        }
        let fetched = Box::pin(fetch(api, id, key.0.as_deref())).await;
        let schema = Arc::new(fetched.map_err(|error| error.context(&format!("schema {id} of the registry")))?);
        let json = schema.to_json(datum);
        let mut schemas = self.schemas.lock();
        if schemas.len() >= CACHED_SCHEMAS {
            schemas.clear();
        }
        schemas.insert(key, schema);
        json
    }
}

async fn fetch(api: &Api, id: u32, subject: Option<&str>) -> Result<AvroSchema> {
    let found = Registered::by_id(api, id, subject).await?;
    let found = found.ok_or_else(|| Error::invalid("there is no such schema"))?;
    if found.format() != "AVRO" || found.has_references() {
        return Err(Error::invalid("only Avro schemas without references to others are supported"));
    }
    AvroSchema::parse(&found.schema)
}
