//! The types in which the columns of sources are stored.
use std::sync::Arc;

use ancho_types::unstorable;
use arrow::datatypes::{DataType, Field, FieldRef, Fields};

use super::names::match_names;
use crate::values::calendar::instants::tick;

const EXTENSION_PREFIX: &str = "ARROW:extension:";
const EXTENSION_NAME: &str = "ARROW:extension:name";

/// The type in which a source's column is stored: its own if possible. `Null` is left for [`without_null_types`], and
/// a type without a substitute, such as a union, for [`crate::values::storable::check`].
#[must_use]
pub fn storable_type(field: &Field) -> DataType {
    use DataType::*;
    match field.data_type() {
        FixedSizeBinary(16) if is_uuid(field) => Utf8,
        FixedSizeBinary(_) => Binary,
        Duration(_) => Int64,
        Interval(_) => Struct(interval_fields()),
        Timestamp(unit, Some(_)) if unstorable(field).is_some() => Timestamp(*unit, Some("UTC".into())),
        Dictionary(key, values) => dictionary_type(key, storable_type(&retyped(field, values))),
        RunEndEncoded(_, values) => storable_type(&retyped(field, values.data_type())),
        FixedSizeList(item, length) if *length > 0 => FixedSizeList(storable_field(item), *length),
        List(item) | LargeList(item) | ListView(item) | LargeListView(item) | FixedSizeList(item, _) => {
            List(storable_field(item))
        }
        Map(entries, _) => List(storable_field(&entry_field(entries))),
        Struct(fields) => Struct(fields.iter().map(storable_field).collect()),
        other => match decimal_digits(other) {
            Some((whole, scale)) if scale < 0 => decimal_type(whole, 0).unwrap_or_else(|| other.clone()),
            _ => other.clone(),
        },
    }
}

fn storable_field(field: &FieldRef) -> FieldRef {
    let mut stored = retyped(field, &storable_type(field));
    stored.metadata_mut().retain(|key, _| !key.starts_with(EXTENSION_PREFIX));
    Arc::new(stored)
}

fn dictionary_type(key: &DataType, values: DataType) -> DataType {
    use DataType::*;
    let key = if matches!(key, UInt32 | Int64 | UInt64) { key.clone() } else { Int32 };
    let values = match values {
        Utf8View => Utf8,
        BinaryView => Binary,
        other => other,
    };
    if values.is_string() || values.is_binary() || values.is_integer() {
        Dictionary(Box::new(key), Box::new(values))
    } else {
        values
    }
}

/// The type with a string for each `Null` in it, for a new table: a string can hold whatever comes later.
#[must_use]
pub fn without_null_types(data_type: &DataType) -> DataType {
    let inner = |field: &FieldRef| {
        let nullable = field.is_nullable() || field.data_type().is_null();
        Arc::new(retyped(field, &without_null_types(field.data_type())).with_nullable(nullable))
    };
    match data_type {
        DataType::Null => DataType::Utf8View,
        DataType::List(item) => DataType::List(inner(item)),
        DataType::LargeList(item) => DataType::LargeList(inner(item)),
        DataType::FixedSizeList(item, length) => DataType::FixedSizeList(inner(item), *length),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        other => other.clone(),
    }
}

/// The type that holds the values of two storable types, if there is one; `a` itself if that does. A few values may
/// still not fit, such as large integers in a `DOUBLE`: [`convert`](super::convert) reports them.
#[must_use]
pub fn common_type(a: &DataType, b: &DataType) -> Option<DataType> {
    use DataType::*;
    match (a, b) {
        _ if a == b => Some(a.clone()),
        (Null, other) | (other, Null) => Some(other.clone()),
        (Dictionary(_, values), _) => {
            common_type(values, b).map(|common| if common == **values { a.clone() } else { common })
        }
        (_, Dictionary(_, values)) => common_type(a, values),
        _ if b.is_string() && (a.is_string() || a.is_binary()) => Some(a.clone()),
        _ if b.is_binary() && a.is_binary() => Some(a.clone()),
        _ if b.is_binary() && a.is_string() => Some(b.clone()),
        _ if a.is_numeric() && b.is_numeric() => common_number(a, b),
        (Date32 | Date64, Date32 | Date64) => Some(Date64),
        (Timestamp(unit, None), Date32 | Date64) | (Date32 | Date64, Timestamp(unit, None)) => {
            Some(Timestamp(*unit, None))
        }
        (Timestamp(x, zone), Timestamp(y, other)) if zone.is_some() == other.is_some() => {
            Some(Timestamp(if tick(*x) <= tick(*y) { *x } else { *y }, zone.clone()))
        }
        (Time32(x) | Time64(x), Time32(y) | Time64(y)) => Some(if tick(*x) <= tick(*y) { a } else { b }.clone()),
        (FixedSizeList(x, length), FixedSizeList(y, other)) if length == other => {
            Some(FixedSizeList(common_field(x, y)?, *length))
        }
        (List(x) | LargeList(x) | FixedSizeList(x, _), List(y) | LargeList(y) | FixedSizeList(y, _)) => {
            Some(List(common_field(x, y)?))
        }
        (Struct(x), Struct(y)) => common_fields(x, y).map(Struct),
        _ => None,
    }
}

fn common_field(a: &Field, b: &Field) -> Option<FieldRef> {
    let common = retyped(a, &common_type(a.data_type(), b.data_type())?);
    Some(Arc::new(common.with_nullable(a.is_nullable() || b.is_nullable())))
}

/// The fields of `a`, then those that only `b` has.
fn common_fields(a: &Fields, b: &Fields) -> Option<Fields> {
    let optional = |field: &FieldRef| Arc::new(field.as_ref().clone().with_nullable(true));
    let mut rest: Vec<Option<&FieldRef>> = b.iter().map(Some).collect();
    let mut fields = Vec::new();
    for (field, index) in a.iter().zip(match_names(&names_of(b), &names_of(a))) {
        fields.push(match index.and_then(|index| rest[index].take()) {
            Some(other) => common_field(field, other)?,
            None => optional(field),
        });
    }
    fields.extend(rest.into_iter().flatten().map(optional));
    Some(fields.into())
}

fn common_number(a: &DataType, b: &DataType) -> Option<DataType> {
    use DataType::*;
    if a.is_floating() && b.is_floating() {
        return Some(if a.primitive_width() >= b.primitive_width() { a } else { b }.clone());
    }
    if a.is_floating() || b.is_floating() {
        return Some(Float64);
    }
    if let (Some(x), Some(y)) = (integer_range(a), integer_range(b)) {
        let holds = |(min, max): (i128, i128)| min <= x.0.min(y.0) && max >= x.1.max(y.1);
        let candidates = [a.clone(), b.clone(), Int16, Int32, Int64];
        let integer = candidates.into_iter().find(|candidate| integer_range(candidate).is_some_and(holds));
        return integer.or_else(|| decimal_type(20, 0));
    }
    let digits = |data_type: &DataType| match integer_range(data_type) {
        Some((_, max)) => Some((i64::from(max.ilog10()) + 1, 0)),
        None => decimal_digits(data_type),
    };
    let (x, y) = (digits(a)?, digits(b)?);
    let (whole, scale) = (x.0.max(y.0), x.1.max(y.1));
    let wider = [a, b].into_iter().find(|candidate| decimal_digits(candidate) == Some((whole, scale)));
    wider.cloned().or_else(|| decimal_type(whole, scale))
}

fn decimal_type(whole: i64, scale: i64) -> Option<DataType> {
    match whole + scale {
        precision @ 1..=38 => Some(DataType::Decimal128(precision as u8, scale as i8)),
        precision @ 39..=76 => Some(DataType::Decimal256(precision as u8, scale as i8)),
        _ => None,
    }
}

/// The digits of a decimal type before and after the point.
pub(super) fn decimal_digits(data_type: &DataType) -> Option<(i64, i64)> {
    use DataType::*;
    match data_type {
        Decimal32(p, s) | Decimal64(p, s) | Decimal128(p, s) | Decimal256(p, s) => {
            Some((i64::from(*p) - i64::from(*s), i64::from(*s)))
        }
        _ => None,
    }
}

/// The least and the greatest value of an integer type.
pub(super) fn integer_range(data_type: &DataType) -> Option<(i128, i128)> {
    let bits = data_type.primitive_width().filter(|_| data_type.is_integer())? * 8;
    let count = 1_i128 << bits;
    Some(if data_type.is_signed_integer() { (-count / 2, count / 2 - 1) } else { (0, count - 1) })
}

pub(super) fn is_uuid(field: &Field) -> bool {
    field.metadata().get(EXTENSION_NAME).is_some_and(|name| name == "arrow.uuid")
}

pub(super) fn retyped(field: &Field, data_type: &DataType) -> Field {
    field.clone().with_data_type(data_type.clone())
}

pub(super) fn names_of(fields: &Fields) -> Vec<&str> {
    fields.iter().map(|field| field.name().as_str()).collect()
}

/// The entries of a map as items of a list. Writers name the parts of an entry in different ways.
pub(super) fn entry_field(entries: &Field) -> FieldRef {
    let data_type = match entries.data_type() {
        DataType::Struct(parts) => {
            let named = parts.iter().zip(["key", "value"]);
            DataType::Struct(
                named.map(|(part, name)| part.as_ref().clone().with_name(name).with_nullable(true)).collect(),
            )
        }
        other => other.clone(),
    };
    Arc::new(Field::new_list_field(data_type, true))
}

pub(super) fn interval_fields() -> Fields {
    let parts = [("months", DataType::Int32), ("days", DataType::Int32), ("nanoseconds", DataType::Int64)];
    parts.into_iter().map(|(name, data_type)| Field::new(name, data_type, true)).collect()
}
