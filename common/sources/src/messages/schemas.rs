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
    error::{ErrorKind, Result},
    source::remote::{Remote, schema_registry},
};
use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;

use super::avro::Schema;
use crate::{
    http::Api,
    schema_registry::{Part, Reference, Registered, SchemaId},
};

const CACHED_SCHEMAS: usize = 1024;
/// An ID keeps its schema, but another registry may take over the URL.
const CACHE_TIME: Duration = Duration::from_secs(60);
const MAX_REFERENCES: usize = 100;

/// The registry's URL, a subject, and the ID that messages name.
type Key = (String, String, SchemaId, Role);

/// Each entry has the time until which it is used without asking.
static CACHE: LazyLock<Mutex<HashMap<Key, (Instant, Known)>>> = LazyLock::new(Mutex::default);

/// The schema that messages were written with, or the one that gives them defaults.
#[derive(PartialEq, Eq, Hash)]
enum Role {
    Writer,
    Reader,
}

/// How the data of a message is written.
#[derive(Clone)]
pub(super) enum Encoding {
    Json,
    Avro(Arc<Schema>),
}

/// A schema's encoding, or why its messages are bad.
pub(super) type Found<T = Encoding> = Result<T, String>;

/// A schema of the registry.
#[derive(Clone)]
pub(super) struct Known {
    pub(super) encoding: Encoding,
    /// See [`Registered::context`].
    pub(super) context: String,
}

/// The schemas for the keys or the values of one topic.
pub(super) struct Registry {
    api: Api,
    url: String,
    subject: String,
}

impl Registry {
    pub(super) fn of(remote: &Remote, part: Part) -> Result<Option<Self>> {
        let Some(api) = schema_registry::api(remote)? else { return Ok(None) };
        Ok(Some(Self { api: Api::of(&api)?, url: api.from, subject: part.subject(remote.target()) }))
    }

    pub(super) async fn by_id(&self, id: SchemaId) -> Result<Found<Known>> {
        let found = self.cached(id, Role::Writer, self.fetch(id).boxed()).await;
        found.map_err(|error| error.context(&format!("schema {id} of the registry")))
    }

    /// As [`latest`](Self::latest), but cached. Each `writer` has its own entry, which thus is never older than it.
    pub(super) async fn reader(&self, writer: SchemaId, context: &str) -> Result<Option<Arc<Schema>>> {
        let latest = self.latest(context).map(|found| -> Result<Found<Known>> {
            Ok(Ok(Known { encoding: found?.map_or(Encoding::Json, Encoding::Avro), context: context.to_owned() }))
        });
        Ok(match self.cached(writer, Role::Reader, latest.boxed()).await? {
            Ok(Known { encoding: Encoding::Avro(schema), .. }) => Some(schema),
            _ => None,
        })
    }

    async fn cached(
        &self,
        id: SchemaId,
        role: Role,
        fetch: BoxFuture<'_, Result<Found<Known>>>,
    ) -> Result<Found<Known>> {
        let key = (self.url.clone(), self.subject.clone(), id, role);
        let cached = CACHE.lock().get(&key).cloned();
        if let Some((_, known)) = cached.as_ref().filter(|(until, _)| Instant::now() < *until) {
            return Ok(Ok(known.clone()));
        }
        let known = match (fetch.await, cached) {
            (Ok(Ok(known)), _) => known,
            // An outage of the registry holds up only messages with new schemas.
            (Err(error), Some((_, known))) if error.kind == ErrorKind::Unavailable => known,
            (failure, _) => return failure,
        };
        let mut cache = CACHE.lock();
        if cache.len() >= CACHED_SCHEMAS {
            cache.clear();
        }
        cache.insert(key, (Instant::now() + CACHE_TIME, known.clone()));
        Ok(Ok(known))
    }

    /// The subject's newest schema, if it is Avro. Without a context, the registry searches them all.
    pub(super) async fn latest(&self, context: &str) -> Result<Option<Arc<Schema>>> {
        let subject = format!("{context}{}", self.subject);
        let found = async {
            match Registered::latest(&self.api, &subject).await? {
                Some(own) => self.encoding(own).await.map(Result::ok),
                None => Ok(None),
            }
        };
        Ok(match found.boxed().await.map_err(|error| error.context("the schema registry"))? {
            Some(Encoding::Avro(schema)) => Some(schema),
            _ => None,
        })
    }

    async fn fetch(&self, id: SchemaId) -> Result<Found<Known>> {
        let found = match id {
            SchemaId::Number(number) => Registered::by_id(&self.api, number, Some(self.subject.as_str())).await?,
            SchemaId::Guid(guid) => Registered::by_guid(&self.api, guid).await?,
        };
        let Some(mut own) = found else {
            return Ok(Err(format!("the registry has no schema {id}")));
        };
        // The references need a context, and that of the topic stands in for one that the answer lacks.
        if own.subject.is_none() && own.has_references() {
            own.subject = Registered::latest(&self.api, &self.subject).await?.and_then(|latest| latest.subject);
        }
        let context = own.context().to_owned();
        Ok(match self.encoding(own).await? {
            Ok(encoding) => Ok(Known { encoding, context }),
            Err(cause) => Err(format!("schema {id} of the registry: {cause}")),
        })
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
            match last.pop_reference() {
                None => texts.extend(open.pop().map(|done| done.schema)),
                Some(reference) if seen.contains(&reference) => {}
                Some(_) if seen.len() == MAX_REFERENCES => {
                    return Ok(Err(format!("it refers to more than {MAX_REFERENCES} other schemas")));
                }
                Some(reference) => {
                    open.push(Registered::referenced(&self.api, &reference).await?);
                    seen.push(reference);
                }
            }
        }
        Ok(Schema::parse(&texts).map(|schema| Encoding::Avro(Arc::new(schema))))
    }
}
