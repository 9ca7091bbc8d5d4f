//! A parsed document with the meaning of PostgreSQL's `jsonb`: keys are unique, and sorted by length and then by bytes.
use std::{borrow::Cow, collections::BTreeMap, fmt};

use ancho_core::{
    error::{Condition, Error},
    text_types::TextType,
};
use datafusion::common::Result;
use serde_json::Value;

use super::path::{elements, members};

/// The functions over a tree recurse.
const MAX_DEPTH: usize = 100;

pub(super) fn check_depth(depth: usize) -> Result<(), Error> {
    if depth > MAX_DEPTH {
        let message = format!("this function takes JSON of at most {MAX_DEPTH} levels");
        return Err(Error::invalid(message).with(Condition::LimitExceeded));
    }
    Ok(())
}

pub(super) type Key<'a> = (usize, Cow<'a, str>);

pub(super) fn key(name: &str) -> Key<'_> {
    (name.len(), Cow::Borrowed(name))
}

pub(super) enum Tree<'a> {
    /// As it was written, so that a number keeps all digits.
    Scalar(&'a str),
    Array(Vec<Tree<'a>>),
    Object(BTreeMap<Key<'a>, Tree<'a>>),
}

impl<'a> Tree<'a> {
    pub(super) fn parse(json: &'a str) -> Result<Self> {
        TextType::Json.parse(json)?;
        let most_nodes = json.bytes().filter(|byte| matches!(byte, b',' | b':' | b'[')).count();
        ancho_core::limits::memory::check("parsing JSON", (most_nodes * size_of::<Self>()) as u64, 1)?;
        Self::nested(json.trim(), 0)
    }

    fn nested(json: &'a str, depth: usize) -> Result<Self> {
        check_depth(depth)?;
        Ok(if json.starts_with('[') {
            let parsed = elements(json)?.into_iter().map(|element| Self::nested(element.get(), depth + 1));
            Self::Array(parsed.collect::<Result<_>>()?)
        } else if json.starts_with('{') {
            let mut object = BTreeMap::new();
            for (name, value) in members(json)? {
                object.insert((name.len(), name), Self::nested(value.get(), depth + 1)?);
            }
            Self::Object(object)
        } else {
            Self::Scalar(json)
        })
    }

    pub(super) fn as_string(&self) -> Option<Cow<'a, str>> {
        match *self {
            Self::Scalar(text) if text.starts_with('"') => super::path::unquoted(text).ok(),
            _ => None,
        }
    }
}

impl fmt::Display for Tree<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |at: usize| if at > 0 { ", " } else { "" };
        match self {
            Self::Scalar(text) => f.write_str(text),
            Self::Array(elements) => {
                f.write_str("[")?;
                elements.iter().enumerate().try_for_each(|(at, element)| write!(f, "{}{element}", comma(at)))?;
                f.write_str("]")
            }
            Self::Object(members) => {
                f.write_str("{")?;
                for (at, ((_, name), value)) in members.iter().enumerate() {
                    write!(f, "{}{}: {value}", comma(at), Value::from(&**name))?;
                }
                f.write_str("}")
            }
        }
    }
}
