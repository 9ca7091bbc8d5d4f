//! Reads arrays: takes them apart, and puts their decoded elements together as lists.
use std::{borrow::Cow, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, ListArray},
    buffer::{NullBuffer, OffsetBuffer},
    datatypes::Field,
};

use super::{
    Base, Decoder, Format, PgType, Value,
    binary::{BadValue, Decoded, take, take_value},
    decode::utf8,
};
use crate::{
    runtime::error::{Condition, Error, Result},
    values::{
        literals::{Element, elements},
        schema::item_of,
    },
};

const MAX_DIMENSIONS: u32 = 6;

enum Node<'a> {
    Leaf(Value<'a>),
    Array(Vec<Node<'a>>),
}

impl Node<'_> {
    fn of(element: Element) -> Self {
        match element {
            Element::Null => Self::Leaf(None),
            Element::Text(text) => Self::Leaf(Some(Cow::Owned(text.into_bytes()))),
            Element::Array(items) => Self::Array(items.into_iter().map(Self::of).collect()),
        }
    }
}

pub(super) fn decode(decoder: Decoder<'_>, element: PgType, values: &[Value<'_>]) -> Result<ArrayRef> {
    let mut nodes = Vec::with_capacity(values.len());
    for value in values {
        nodes.push(match (value.as_deref(), decoder.format) {
            (None, _) => Node::Leaf(None),
            (Some(text), Format::Text) => Node::of(Element::Array(elements(utf8(text)?)?)),
            (Some(bytes), Format::Binary) => binary(bytes, element).map_err(|cause| decoder.refused(cause))?,
        });
    }
    lists(Decoder { pg_type: element, ..decoder }, nodes)
}

fn lists(decoder: Decoder<'_>, nodes: Vec<Node<'_>>) -> Result<ArrayRef> {
    let mismatch = || Error::invalid("the array has the wrong number of dimensions").with(Condition::BadCast);
    let valid: NullBuffer = nodes.iter().map(|node| matches!(node, Node::Array(_))).collect();
    let (mut lengths, mut items) = (Vec::new(), Vec::new());
    for node in nodes {
        let inner = match node {
            Node::Array(inner) => inner,
            Node::Leaf(None) => Vec::new(),
            Node::Leaf(Some(_)) => return Err(mismatch()),
        };
        lengths.push(inner.len());
        items.extend(inner);
    }
    let decoder = Decoder { to: decoder.to.and_then(item_of).map(|item| item.data_type()), ..decoder };
    let is_nested = match decoder.to {
        Some(to) => item_of(to).is_some(),
        None => items.iter().any(|item| matches!(item, Node::Array(_))),
    };
    let items = if is_nested {
        lists(decoder, items)?
    } else {
        let leaves =
            items.into_iter().map(|item| if let Node::Leaf(value) = item { Ok(value) } else { Err(mismatch()) });
        decoder.decode(&leaves.collect::<Result<Vec<_>>>()?)?
    };
    let field = Arc::new(Field::new_list_field(items.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), items, Some(valid))?))
}

fn binary(mut bytes: &[u8], element: PgType) -> Decoded<Node<'_>> {
    let mut word = || take(&mut bytes).map(u32::from_be_bytes);
    let (dimensions, _has_nulls, oid) = (word()?, word()?, word()?);
    // A `VARCHAR[]` column is announced as `text[]`.
    let is_string = element.base == Base::Text && PgType::from_oid(oid).is_some_and(|sent| sent.category() == 'S');
    if dimensions > MAX_DIMENSIONS || (oid != element.oid() && !is_string) {
        return Err(BadValue::Malformed);
    }
    let mut lengths = Vec::new();
    for _ in 0..dimensions {
        lengths.push(word()?);
        if word()? != 1 {
            return Err(BadValue::Unrepresentable("an array whose first index is not 1"));
        }
    }
    let array = if lengths.is_empty() || lengths.contains(&0) {
        Node::Array(Vec::new())
    } else {
        nested(&mut bytes, &lengths)?
    };
    if bytes.is_empty() { Ok(array) } else { Err(BadValue::Malformed) }
}

/// No length is 0, so each node consumes input.
fn nested<'a>(bytes: &mut &'a [u8], lengths: &[u32]) -> Decoded<Node<'a>> {
    let Some((length, inner)) = lengths.split_first() else {
        return Ok(Node::Leaf(take_value(bytes)?.map(Cow::Borrowed)));
    };
    (0..*length).map(|_| nested(bytes, inner)).collect::<Decoded<Vec<_>>>().map(Node::Array)
}
