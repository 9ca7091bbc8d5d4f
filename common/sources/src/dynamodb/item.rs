//! Items in DynamoDB's JSON, which tags each value with its type and writes numbers as strings.
use std::collections::BTreeMap;

use ancho_core::error::{Error, Result};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde::{Deserialize, de::IgnoredAny};

use crate::documents::{Document, Value, flatten};

pub(super) type Item = BTreeMap<String, Attribute>;

#[derive(Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Attribute {
    S(String),
    N(String),
    B(String),
    Bool(bool),
    Null(IgnoredAny),
    L(Vec<Attribute>),
    M(Item),
    Ss(Vec<String>),
    Ns(Vec<String>),
    Bs(Vec<String>),
}

pub(super) fn document(item: Item, unnest_depth: usize) -> Result<Document> {
    let fields = item.into_iter().map(|(name, attribute)| value(attribute).map(|value| (name, value)));
    Ok(flatten(fields.collect::<Result<_>>()?, unnest_depth))
}

fn value(attribute: Attribute) -> Result<Value> {
    Ok(match attribute {
        Attribute::S(text) => Value::Text(text),
        Attribute::N(text) => Value::number(&text),
        Attribute::B(text) => {
            Value::Binary(BASE64_STANDARD.decode(text).map_err(|_| Error::invalid("a binary attribute is not Base64"))?)
        }
        Attribute::Bool(value) => Value::Bool(value),
        Attribute::Null(_) => Value::Null,
        Attribute::L(items) => Value::Array(items.into_iter().map(value).collect::<Result<_>>()?),
        Attribute::M(item) => Value::Object(document(item, 0)?),
        Attribute::Ss(members) => set(members, Attribute::S)?,
        Attribute::Ns(members) => set(members, Attribute::N)?,
        Attribute::Bs(members) => set(members, Attribute::B)?,
    })
}

/// Sorted, because the order in which a set arrives can change.
fn set(mut members: Vec<String>, tag: fn(String) -> Attribute) -> Result<Value> {
    members.sort_unstable();
    value(Attribute::L(members.into_iter().map(tag).collect()))
}
