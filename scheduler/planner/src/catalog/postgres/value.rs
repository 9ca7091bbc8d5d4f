//! The values of the catalog's rows and functions, and their conversion to and from Arrow.
use std::sync::Arc;

use ancho_core::error::Result;
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, ListArray, StringArray},
    buffer::{NullBuffer, OffsetBuffer},
    compute::cast,
    datatypes::{DataType, Int64Type},
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Value {
    Null,
    Bool(bool),
    Int(i64),
    Text(String),
    List(Vec<Value>),
}

macro_rules! conversions {
    ($($variant:ident: $from:ty),*) => {$(
        impl From<$from> for Value {
            #[allow(clippy::useless_conversion)]
            fn from(value: $from) -> Self {
                Self::$variant(value.into())
            }
        }
    )*};
}

conversions!(Bool: bool, Int: i16, Int: i32, Int: u32, Int: i64, Text: char, Text: &str, Text: &String, Text: String);

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        Self::Int(i64::try_from(value).unwrap_or(i64::MAX))
    }
}

impl From<usize> for Value {
    fn from(value: usize) -> Self {
        Self::from(value as u64)
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl<T: Into<Value>> From<Vec<T>> for Value {
    fn from(values: Vec<T>) -> Self {
        Self::List(values.into_iter().map(Into::into).collect())
    }
}

impl Value {
    pub fn zero(data_type: &DataType) -> Self {
        match data_type {
            DataType::Boolean => Self::Bool(false),
            DataType::List(_) => Self::List(Vec::new()),
            DataType::Utf8 => Self::Text(String::new()),
            _ => Self::Int(0),
        }
    }

    /// Clients often quote numbers.
    pub fn int(&self) -> Option<i64> {
        match self {
            Self::Int(number) => Some(*number),
            Self::Text(text) => text.parse().ok(),
            _ => None,
        }
    }

    pub fn oid(&self) -> Option<u32> {
        u32::try_from(self.int()?).ok()
    }

    pub fn text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    pub fn is_true(&self) -> bool {
        *self == Self::Bool(true) || matches!(self.text(), Some("t" | "true"))
    }

    /// The list of what becomes of each item that is not NULL.
    pub fn map_items(&self, change: impl Fn(&Self) -> Result<Self>) -> Result<Self> {
        let changed = self.items().iter().map(|item| if *item == Self::Null { Ok(Self::Null) } else { change(item) });
        changed.collect::<Result<Vec<_>>>().map(Self::List)
    }

    pub fn items(&self) -> &[Self] {
        if let Self::List(items) = self { items } else { &[] }
    }
}

pub(super) fn to_array(values: &[Value], data_type: &DataType) -> Result<ArrayRef> {
    let array: ArrayRef = match data_type {
        DataType::Boolean => {
            Arc::new(values.iter().map(|v| (*v != Value::Null).then(|| v.is_true())).collect::<BooleanArray>())
        }
        DataType::List(item) => {
            let items: Vec<Value> = values.iter().flat_map(Value::items).cloned().collect();
            let offsets = OffsetBuffer::from_lengths(values.iter().map(|value| value.items().len()));
            let nulls: NullBuffer = values.iter().map(|value| *value != Value::Null).collect();
            Arc::new(ListArray::try_new(Arc::clone(item), offsets, to_array(&items, item.data_type())?, Some(nulls))?)
        }
        number if number.is_numeric() => Arc::new(values.iter().map(Value::int).collect::<Int64Array>()),
        _ => Arc::new(values.iter().map(Value::text).collect::<StringArray>()),
    };
    Ok(cast(&array, data_type)?)
}

pub(super) fn from_array(array: &dyn Array) -> Result<Vec<Value>> {
    if let Some(lists) = array.as_list_opt::<i32>() {
        let list = |items: ArrayRef| from_array(items.as_ref()).map(Value::List);
        return lists.iter().map(|items| items.map_or(Ok(Value::Null), list)).collect();
    }
    let is_number = array.data_type().is_numeric();
    let array = cast(array, if is_number { &DataType::Int64 } else { &DataType::Utf8 })?;
    Ok(match is_number {
        true => array.as_primitive::<Int64Type>().iter().map(Value::from).collect(),
        false => array.as_string::<i32>().iter().map(Value::from).collect(),
    })
}
