//! The schemas that messages name by their ID: fetched from the registry, and cached for the process.
#[cfg(test)]
mod mock;
#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::remote::{Remote, schema_registry},
};
use futures::{FutureExt, TryFutureExt, future::BoxFuture};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::avro::Schema;
use crate::{
    http::Api,
    schema_registry::{Reference, Registered},
};

const CACHED_SCHEMAS: usize = 1024;
/// An ID keeps its schema, but another registry may take over the URL.
const CACHE_TIME: Duration = Duration::from_secs(60);
const MAX_REFERENCES: usize = 100;
const UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// The registry's URL and an ID. With a topic, it stands for the schema that messages with that ID are read with.
type Key = (String, u32, Option<String>);

/// Each entry has the time until which it is used without asking.
static CACHE: LazyLock<Mutex<HashMap<Key, (Instant, Encoding)>>> = LazyLock::new(Mutex::default);

/// How the data of a message is written.
#[derive(Clone)]
pub(super) enum Encoding {
    Json,
    Avro(Arc<Schema>),
}

/// The encoding of a schema's messages, or why they are bad.
pub(super) type Found = Result<Encoding, String>;

pub(super) struct Registry {
    api: Api,
    url: String,
}

impl Registry {
    pub(super) fn of(remote: &Remote) -> Result<Option<Self>> {
        let Some(api) = schema_registry::api(remote)? else { return Ok(None) };
        Ok(Some(Self { api: Api::of(&api)?, url: api.from }))
    }

    pub(super) async fn by_id(&self, id: u32) -> Result<Found> {
        let found = self.cached(id, None, self.fetch(id).boxed()).await;
        found.map_err(|error| error.context(&format!("schema {id} of the registry")))
    }

    /// As [`latest`](Self::latest), but cached. Each `writer` has its own entry, which thus is never older than it.
    pub(super) async fn reader(&self, topic: &str, writer: u32) -> Result<Option<Arc<Schema>>> {
        let latest = self.latest(topic).map_ok(|found| Ok(found.map_or(Encoding::Json, Encoding::Avro)));
        Ok(match self.cached(writer, Some(topic), latest.boxed()).await? {
            Ok(Encoding::Avro(schema)) => Some(schema),
            _ => None,
        })
    }

    async fn cached(&self, id: u32, topic: Option<&str>, fetch: BoxFuture<'_, Result<Found>>) -> Result<Found> {
        let key = (self.url.clone(), id, topic.map(str::to_owned));
        let cached = CACHE.lock().get(&key).cloned();
        if let Some((_, encoding)) = cached.as_ref().filter(|(until, _)| Instant::now() < *until) {
            return Ok(Ok(encoding.clone()));
        }
        let encoding = match (fetch.await, cached) {
            (Ok(Ok(encoding)), _) => encoding,
            // An outage of the registry holds up only messages with new schemas.
            (Err(error), Some((_, encoding))) if error.kind == ErrorKind::Unavailable => encoding,
            (failure, _) => return failure,
        };
        let mut cache = CACHE.lock();
        if cache.len() >= CACHED_SCHEMAS {
            cache.clear();
        }
        cache.insert(key, (Instant::now() + CACHE_TIME, encoding.clone()));
        Ok(Ok(encoding))
    }

    /// The newest Avro schema for the values of a topic.
    pub(super) async fn latest(&self, topic: &str) -> Result<Option<Arc<Schema>>> {
        let found = async {
            match Registered::fetch(&self.api, format!("/subjects/{topic}-value/versions/latest")).await? {
                Some(own) => self.encoding(own).await.map(Result::ok),
                None => Ok(None),
            }
        };
        Ok(match found.boxed().await.map_err(|error| error.context("the schema registry"))? {
            Some(Encoding::Avro(schema)) => Some(schema),
            _ => None,
        })
    }

    async fn fetch(&self, id: u32) -> Result<Found> {
        let Some(own) = Registered::fetch(&self.api, format!("/schemas/ids/{id}")).await? else {
            return Ok(Err(format!("the registry has no schema {id}")));
        };
        Ok(self.encoding(own).await?.map_err(|cause| format!("schema {id} of the registry: {cause}")))
    }

    async fn encoding(&self, own: Registered) -> Result<Found> {
        match own.format() {
            "AVRO" => {}
            "JSON" => return Ok(Ok(Encoding::Json)),
            other => return Ok(Err(format!("the format {other} is not supported"))),
        }
        // Depth first, so that each type is defined before it is used.
        let (mut open, mut texts, mut seen) = (vec![own], Vec::new(), Vec::<Reference>::new());
        while let Some(last) = open.last_mut() {
            match last.references.as_mut().and_then(Vec::pop) {
                None => texts.extend(open.pop().map(|done| done.schema)),
                Some(reference) if seen.contains(&reference) => {}
                Some(_) if seen.len() == MAX_REFERENCES => {
                    return Ok(Err(format!("it refers to more than {MAX_REFERENCES} other schemas")));
                }
                Some(reference) => {
                    open.push(self.referenced(&reference).await?);
                    seen.push(reference);
                }
            }
        }
        Ok(Schema::parse(&texts).map(|schema| Encoding::Avro(Arc::new(schema))))
    }

    async fn referenced(&self, Reference { subject, version }: &Reference) -> Result<Registered> {
        let path = format!("/subjects/{}/versions/{version}", utf8_percent_encode(subject, UNRESERVED));
        let found = Registered::fetch(&self.api, path).await?;
        found.ok_or_else(|| Error::invalid(format!("it refers to version {version} of {subject}, which is missing")))
    }
}
