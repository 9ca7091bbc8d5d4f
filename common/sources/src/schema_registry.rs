//! Confluent's schema registry and its wire format: a zero byte, the ID of the schema, and the data. A header of the
//! message can name the schema instead.
#![cfg_attr(not(feature = "kafka"), allow(dead_code))]
use std::fmt;

use ancho_core::{
    error::{Error, Result},
    source::remote::http::Request,
};
use apache_avro::Uuid;
use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use crate::http::Api;

/// The colons of a context stay, since the registry looks for them.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b':');

/// The key or the value of a message.
#[derive(Clone, Copy)]
pub(crate) enum Part {
    Key,
    Value,
}

impl Part {
    /// By Confluent's default naming strategy.
    pub(crate) fn subject(self, topic: &str) -> String {
        match self {
            Self::Key => format!("{topic}-key"),
            Self::Value => format!("{topic}-value"),
        }
    }

    /// The value of the header that names its schema. Of several, the last counts.
    pub(crate) fn header(self, headers: &[(String, Option<Bytes>)]) -> Option<&[u8]> {
        let wanted = match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        };
        headers.iter().rfind(|(name, _)| name == wanted)?.1.as_deref()
    }
}

/// How a message names its schema.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum SchemaId {
    Number(u32),
    Guid(Uuid),
}

impl SchemaId {
    /// From the value of a [header](Part::header).
    pub(crate) fn of_header(header: &[u8]) -> Option<Self> {
        match header {
            [1, rest @ ..] => rest.first_chunk::<16>().map(|guid| Self::Guid(Uuid::from_bytes(*guid))),
            _ => unframed(header).map(|(id, _)| Self::Number(id)),
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => write!(f, "{id}"),
            Self::Guid(guid) => write!(f, "{guid}"),
        }
    }
}

/// A schema as the registry returns it.
#[derive(Deserialize)]
pub(crate) struct Registered {
    pub(crate) schema: String,
    /// With its context. Not every answer has it.
    pub(crate) subject: Option<String>,
    #[serde(rename = "schemaType")]
    format: Option<String>,
    /// The schemas that define the types which it names.
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize, Clone, PartialEq, Eq)]
pub(crate) struct Reference {
    subject: String,
    version: i64,
}

/// The body of the registry's own errors.
#[derive(Deserialize)]
struct Refusal {
    error_code: u32,
}

/// What the registry itself says. A proxy in front of it has the same statuses, such as 404 during an outage.
enum Answer {
    Found(Registered),
    Missing,
    Denied(Error),
}

impl Answer {
    async fn fetch(api: &Api, path: String, query: String) -> Result<Self> {
        let request = Request { path, query, ..Request::default() };
        // The usual advice names the parameters of HTTP sources.
        let (status, body) = api.get(&request, "", &[403, 404, 410]).await?;
        if status.is_success()
            && let Ok(found) = serde_json::from_slice(&body)
        {
            return Ok(Self::Found(found));
        }
        let code = serde_json::from_slice::<Refusal>(&body).ok().map(|refusal| refusal.error_code);
        match (status.as_u16(), code) {
            // No such subject, version or schema, or not in that subject.
            (404, Some(40401..=40403 | 40411)) => Ok(Self::Missing),
            (403, _) => {
                let message = format!("the server answers {status}; let this user read the topic's subjects");
                let error = api.failed(&request, Error::invalid(message));
                if code.is_some() { Ok(Self::Denied(error)) } else { Err(error) }
            }
            _ => {
                let message = format!("the server answers {status} without a schema; check the registry and its URL");
                Err(api.failed(&request, Error::unavailable(message)))
            }
        }
    }

    fn permitted(self) -> Result<Option<Registered>> {
        match self {
            Self::Found(found) => Ok(Some(found)),
            Self::Missing => Ok(None),
            Self::Denied(error) => Err(error),
        }
    }
}

impl Registered {
    /// An ID is unique only within a context, which the registry finds by the subject.
    pub(crate) async fn by_id(api: &Api, id: u32, subject: Option<&str>) -> Result<Option<Self>> {
        let path = format!("/schemas/ids/{id}");
        if let Some(subject) = subject {
            let query = format!("subject={}", utf8_percent_encode(subject, ESCAPED));
            if let Some(found) = Answer::fetch(api, path.clone(), query).await?.permitted()? {
                return Ok(Some(found));
            }
        }
        // Subjects may be named by record, and not every registry then goes on to the default context by itself.
        Answer::fetch(api, path, String::new()).await?.permitted()
    }

    pub(crate) async fn by_guid(api: &Api, guid: Uuid) -> Result<Option<Self>> {
        Answer::fetch(api, format!("/schemas/guids/{guid}"), String::new()).await?.permitted()
    }

    /// `None` also if the user may not read the subject, as when the topic's subjects are named by record.
    pub(crate) async fn latest(api: &Api, subject: &str) -> Result<Option<Self>> {
        Ok(match Answer::fetch(api, version_path(subject, "latest"), String::new()).await? {
            Answer::Found(found) => Some(found),
            Answer::Missing | Answer::Denied(_) => None,
        })
    }

    /// Also one that is soft-deleted, since old messages still need it.
    pub(crate) async fn referenced(api: &Api, Reference { subject, version }: &Reference) -> Result<Self> {
        let path = version_path(subject, &version.to_string());
        let found = Answer::fetch(api, path, "deleted=true".to_owned()).await?.permitted()?;
        found.ok_or_else(|| Error::invalid(format!("it refers to version {version} of {subject}, which is missing")))
    }

    /// `AVRO`, `JSON` or `PROTOBUF`.
    pub(crate) fn format(&self) -> &str {
        self.format.as_deref().unwrap_or("AVRO")
    }

    /// What its subject begins with: `:.NAME:`, or nothing for the default context.
    pub(crate) fn context(&self) -> &str {
        let subject = self.subject.as_deref().unwrap_or_default();
        subject.strip_prefix(":.").and_then(|rest| rest.find(':')).map_or("", |end| &subject[..end + 3])
    }

    /// Takes one of its references. One that names no context is in that of this schema.
    pub(crate) fn pop_reference(&mut self) -> Option<Reference> {
        let mut reference = self.references.as_mut()?.pop()?;
        if !reference.subject.starts_with(":.") {
            reference.subject.insert_str(0, self.context());
        }
        Some(reference)
    }

    pub(crate) fn has_references(&self) -> bool {
        self.references.as_ref().is_some_and(|all| !all.is_empty())
    }
}

fn version_path(subject: &str, version: &str) -> String {
    format!("/subjects/{}/versions/{version}", utf8_percent_encode(subject, ESCAPED))
}

/// The ID and the data.
pub(crate) fn unframed(framed: &[u8]) -> Option<(u32, &[u8])> {
    match framed.split_first_chunk::<5>()? {
        (&[0, a, b, c, d], data) => Some((u32::from_be_bytes([a, b, c, d]), data)),
        _ => None,
    }
}
