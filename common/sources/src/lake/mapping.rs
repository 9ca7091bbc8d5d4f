//! Finds a table's columns in a file that may have been written with an older schema, and converts their values.
use std::sync::Arc;

use ancho_core::{
    convert::convert,
    error::{Error, Result},
};
use arrow::{
    array::{Array, ArrayRef, AsArray, ListArray, StructArray, new_null_array},
    compute::{CastOptions, cast_with_options},
    datatypes::{DataType, Field, Fields},
};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use serde::{Deserialize, Serialize};

use super::{text, value::Value};

/// Where a file has a column or a nested field. The default finds it by its name in the table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Mapping {
    /// Used if the file has field IDs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i64>,
    /// Used otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub names: Option<Vec<String>>,
    /// The value if the file lacks the field; NULL without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub constant: Option<Value>,
    /// The fields of a struct, the element of a list, or the key and the value of a map.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub children: Vec<Mapping>,
    /// Its type is not supported, and is read as text. Statistics say nothing about that text.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub as_text: bool,
}

impl Mapping {
    /// The position among a file's `fields` of what the table calls `name`.
    pub fn find(&self, name: &str, fields: &Fields) -> Result<Option<usize>> {
        let named = |name: &str| {
            let exact = fields.iter().position(|field| field.name() == name);
            exact.or_else(|| fields.iter().position(|field| field.name().eq_ignore_ascii_case(name)))
        };
        match (self.id, &self.names) {
            (Some(id), _) if fields.iter().any(|field| field_id(field).is_some()) => {
                Ok(fields.iter().position(|field| field_id(field) == Some(id)))
            }
            (_, Some(names)) => Ok(fields.iter().position(|field| names.contains(field.name()))),
            (Some(_), None) => Err(Error::invalid("the file has no field IDs, and the table has no name mapping")),
            (None, None) => Ok(named(name)),
        }
    }

    /// The table's values, from the file's field and its values if it has them.
    pub fn values(&self, found: Option<(&Field, &ArrayRef)>, to: &DataType, rows: usize) -> Result<ArrayRef> {
        let Some((from, array)) = found.filter(|(from, _)| !from.data_type().is_null()) else {
            return self.constant.as_ref().map_or_else(|| Ok(new_null_array(to, rows)), |value| value.repeat(to, rows));
        };
        match (array.data_type(), to) {
            _ if self.as_text => text::of(array, to).map_err(|error| Error::invalid(error.to_string())),
            (DataType::Struct(stored), DataType::Struct(fields)) => {
                let array = array.as_struct();
                let mut columns = Vec::with_capacity(fields.len());
                for (index, field) in fields.iter().enumerate() {
                    let at = self.child(index).find(field.name(), stored)?;
                    let found = at.map(|at| (stored[at].as_ref(), array.column(at)));
                    columns.push(self.child(index).values(found, field.data_type(), rows)?);
                }
                Ok(Arc::new(StructArray::try_new(fields.clone(), columns, array.nulls().cloned())?))
            }
            (DataType::List(stored), DataType::List(item)) => {
                let list = array.as_list::<i32>();
                let found = Some((stored.as_ref(), list.values()));
                let values = self.child(0).values(found, item.data_type(), list.values().len())?;
                let (offsets, nulls) = (list.offsets().clone(), list.nulls().cloned());
                Ok(Arc::new(ListArray::try_new(Arc::clone(item), offsets, values, nulls)?))
            }
            (DataType::Map(..), DataType::List(item)) => {
                let (map, DataType::Struct(fields)) = (array.as_map(), item.data_type()) else {
                    return Err(mismatch(from, to));
                };
                let entries = map.entries();
                let mut columns = Vec::with_capacity(fields.len());
                for (index, (stored, field)) in entries.fields().iter().zip(fields.iter()).enumerate() {
                    let found = Some((stored.as_ref(), entries.column(index)));
                    columns.push(self.child(index).values(found, field.data_type(), entries.len())?);
                }
                let values: ArrayRef = Arc::new(StructArray::try_new(fields.clone(), columns, None)?);
                let (offsets, nulls) = (map.offsets().clone(), map.nulls().cloned());
                Ok(Arc::new(ListArray::try_new(Arc::clone(item), offsets, values, nulls)?))
            }
            _ => promote(from, array, to),
        }
    }

    fn child(&self, index: usize) -> &Self {
        static BY_NAME: Mapping =
            Mapping { id: None, names: None, constant: None, children: Vec::new(), as_text: false };
        self.children.get(index).unwrap_or(&BY_NAME)
    }
}

fn field_id(field: &Field) -> Option<i64> {
    field.metadata().get(PARQUET_FIELD_ID_META_KEY)?.parse().ok()
}

/// Converts to a type that keeps every value, or fails.
fn promote(from: &Field, array: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    use DataType::*;
    let cast = |array: &ArrayRef, to: &DataType| {
        cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() }).map_err(Error::from)
    };
    let is_bytes = |data_type: &DataType| matches!(data_type, Utf8 | Utf8View | Binary | BinaryView);
    match (array.data_type(), to) {
        (stored, _) if stored == to => Ok(Arc::clone(array)),
        // Not every writer annotates a UUID.
        (FixedSizeBinary(16), Utf8 | Utf8View) => {
            let uuid = from.clone().with_metadata([("ARROW:extension:name".into(), "arrow.uuid".into())].into());
            convert(array, &uuid, to).map_err(|bad| Error::invalid(bad.message))
        }
        (FixedSizeBinary(_), Binary | BinaryView) => cast(&cast(array, &Binary)?, to),
        (Timestamp(stored, _), Timestamp(unit, _)) if stored > unit => finer(array, cast(array, to)?),
        (Time64(stored), Time64(unit)) if stored > unit => finer(array, cast(array, to)?),
        (Decimal128(_, stored), Decimal128(_, scale)) if stored <= scale => cast(array, to),
        (Timestamp(..) | Date32, Timestamp(..)) | (Time32(_), Time64(_)) => cast(array, to),
        (Int8 | Int16 | Int32 | Float32, Float64) => cast(array, to),
        (stored, _) if stored.is_integer() && (to.is_integer() || matches!(to, Decimal128(..))) => cast(array, to),
        (stored, _) if is_bytes(stored) && is_bytes(to) => cast(array, to),
        _ => Err(mismatch(from, to)),
    }
}

/// `converted`, unless it has lost nanoseconds.
fn finer(stored: &ArrayRef, converted: ArrayRef) -> Result<ArrayRef> {
    if arrow::compute::cast(&converted, stored.data_type())?.to_data() == stored.to_data() {
        return Ok(converted);
    }
    Err(Error::invalid("the file has nanoseconds, but the table's type has microseconds"))
}

fn mismatch(from: &Field, to: &DataType) -> Error {
    Error::invalid(format!("the file has the type {}, but the table has {to}", from.data_type()))
}

#[cfg(test)]
mod tests {
    use arrow::array::{Int32Array, Int64Array, TimestampMicrosecondArray, TimestampNanosecondArray};

    use super::*;

    #[test]
    fn field_ids_win_over_names() {
        let plain = |name: &str| Field::new(name, DataType::Int32, true);
        let with_id =
            |name: &str, id: &str| plain(name).with_metadata([(PARQUET_FIELD_ID_META_KEY.into(), id.into())].into());
        let numbered = Fields::from(vec![with_id("a", "1"), with_id("b", "2")]);
        let unnumbered = Fields::from(vec![plain("a"), plain("b")]);
        let by_id = |id: i64| Mapping { id: Some(id), ..Mapping::default() };
        let mapped = Mapping { names: Some(vec!["a".to_owned()]), ..by_id(2) };
        assert_eq!(mapped.find("a", &numbered).unwrap(), Some(1));
        assert_eq!(mapped.find("b", &unnumbered).unwrap(), Some(0));
        assert_eq!(by_id(3).find("a", &numbered).unwrap(), None);
        assert!(by_id(1).find("a", &unnumbered).is_err());
        assert_eq!(Mapping::default().find("B", &unnumbered).unwrap(), Some(1));
    }

    #[test]
    fn no_value_is_changed() {
        let to =
            |array: ArrayRef, to: &DataType| promote(&Field::new("c", array.data_type().clone(), true), &array, to);
        let widened = to(Arc::new(Int32Array::from(vec![-7])), &DataType::Int64).unwrap();
        assert_eq!(widened.to_data(), Int64Array::from(vec![-7]).to_data());
        assert!(to(Arc::new(Int64Array::from(vec![i64::MAX])), &DataType::Int32).is_err());
        assert!(to(Arc::new(Int64Array::from(vec![1])), &DataType::Utf8).is_err());
        let expected = TimestampMicrosecondArray::from(vec![2]);
        let coarser = |count: i64| to(Arc::new(TimestampNanosecondArray::from(vec![count])), expected.data_type());
        assert_eq!(coarser(2_000).unwrap().to_data(), expected.to_data());
        assert!(coarser(2_001).is_err());
    }
}
