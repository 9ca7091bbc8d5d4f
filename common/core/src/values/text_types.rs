//! The SQL types `JSON` and `UUID`: strings of a checked form. A column's field names its type in its metadata.
use std::{borrow::Cow, fmt, sync::Arc};

use arrow::{
    array::{ArrayRef, AsArray, ListArray, RecordBatch, StringViewArray},
    compute::cast,
    datatypes::{DataType, Field, Schema},
};
use datafusion::logical_expr::sqlparser::ast::DataType as SqlType;
use serde_json::value::RawValue;
use uuid::Uuid;

use crate::{
    runtime::error::{Condition, Error, Result},
    values::convert::quoted,
};

use super::{
    calendar::precision::{Precision, rounded},
    dialect::Declared,
    postgres::{Base, PgType},
};

/// No Arrow extension type, which files and drivers would convert.
const METADATA_KEY: &str = "ancho.type";
/// Holds the ID of a column's enum type.
const ENUM_KEY: &str = "ancho.enum";
/// Stored SQL names an enum type by its ID: as a type in the schema that has this prefix before the ID.
pub const ENUM_SCHEMA: &str = "__ancho_type_";

/// Most arrays and objects inside each other in a JSON value.
pub const MAX_JSON_DEPTH: usize = 1000;

/// A type that is stored as `Utf8View`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextType {
    /// One JSON value, as it was written.
    Json,
    /// 36 characters, in lower case and with hyphens.
    Uuid,
}

impl TextType {
    /// Its name in SQL.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Json => "JSON",
            Self::Uuid => "UUID",
        }
    }

    /// The type that SQL names so.
    #[must_use]
    pub fn from_sql(data_type: &SqlType) -> Option<Self> {
        match data_type {
            SqlType::JSON | SqlType::JSONB => Some(Self::Json),
            SqlType::Uuid => Some(Self::Uuid),
            _ => None,
        }
    }

    /// The type of a column.
    #[must_use]
    pub fn of(field: &Field) -> Option<Self> {
        let name = field.metadata().get(METADATA_KEY).filter(|_| field.data_type().is_string())?;
        [Self::Json, Self::Uuid].into_iter().find(|text_type| text_type.name() == name)
    }

    /// A `Utf8View` column as one of this type.
    #[must_use]
    pub fn mark(self, mut field: Field) -> Field {
        field.metadata_mut().insert(METADATA_KEY.to_owned(), self.name().to_owned());
        field
    }

    /// The stored form of a value.
    ///
    /// # Errors
    /// `Invalid`, quoting the text, if it is no value of this type.
    pub fn parse(self, text: &str) -> Result<Cow<'_, str>> {
        match self {
            Self::Json => check_json(text).map(|()| Cow::Borrowed(text)),
            Self::Uuid if is_normal_uuid(text) => Ok(Cow::Borrowed(text)),
            Self::Uuid => {
                let digits = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);
                let uuid = Uuid::try_parse(&digits.replace('-', "")).map_err(|_| {
                    let message = format!("{} is not a valid UUID: expected 32 hexadecimal digits", quoted(text));
                    Error::invalid(message).with(Condition::BadCast)
                })?;
                Ok(Cow::Owned(uuid.to_string()))
            }
        }
    }
}

fn is_normal_uuid(text: &str) -> bool {
    let fits = |(at, byte): (usize, u8)| match at {
        8 | 13 | 18 | 23 => byte == b'-',
        _ => matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
    };
    text.len() == 36 && text.bytes().enumerate().all(fits)
}

/// The error for a text that is not JSON.
#[must_use]
pub fn invalid_json(text: &str, cause: &serde_json::Error) -> Error {
    Error::invalid(format!("{} is not valid JSON: {cause}", quoted(text))).with(Condition::BadCast)
}

/// The characters of a JSON text, each with whether it is part of a string.
pub fn json_characters(text: &str) -> impl Iterator<Item = (char, bool)> {
    let (mut in_string, mut escaped) = (false, false);
    text.chars().map(move |character| {
        let is_quote = character == '"' && !escaped;
        escaped = in_string && !escaped && character == '\\';
        in_string ^= is_quote;
        (character, in_string || is_quote)
    })
}

fn check_json(text: &str) -> Result<()> {
    // This is faster, and accepts all but deep values.
    if ancho_kernels::functions::json::find(text, &[]).is_some() {
        return Ok(());
    }
    serde_json::from_str::<&RawValue>(text).map_err(|cause| invalid_json(text, &cause))?;
    if text.len() <= 2 * MAX_JSON_DEPTH {
        return Ok(());
    }
    let mut depth = 0;
    for character in json_characters(text) {
        match character {
            ('[' | '{', false) if depth == MAX_JSON_DEPTH => {
                let message = format!("JSON may be nested at most {MAX_JSON_DEPTH} levels deep");
                return Err(Error::invalid(message).with(Condition::LimitExceeded));
            }
            ('[' | '{', false) => depth += 1,
            (']' | '}', false) => depth -= 1,
            _ => {}
        }
    }
    Ok(())
}

/// Rows for a table, with the values of its `JSON`, `UUID`, bounded string and rounded time columns in their stored form.
///
/// # Errors
/// `Invalid`, naming the column and the value.
pub fn normalized<'a>(table: &Schema, rows: &'a RecordBatch) -> Result<Cow<'a, RecordBatch>> {
    let checked =
        |field: &Field| MarkedType::of(field).filter(|own| *own != MarkedType::Declared(Declared::VarChar(None)));
    if table.fields().iter().all(|field| checked(field).is_none()) {
        return Ok(Cow::Borrowed(rows));
    }
    let mut columns = rows.columns().to_vec();
    for (field, column) in table.fields().iter().zip(&mut columns) {
        if let Some(own) = checked(field) {
            *column = own.normalized(column).map_err(|error| error.context(&format!("column {}", field.name())))?;
        }
    }
    Ok(Cow::Owned(RecordBatch::try_new(rows.schema(), columns)?))
}

/// The SQL type of a column of strings, lists of them or times, where its Arrow type does not tell it. It displays as SQL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkedType {
    Text(TextType),
    Declared(Declared),
    JsonList,
    JsonbList,
    Rounded(Precision),
    /// The labels of the type with this ID are in the cluster state, and the writer checks them.
    Enum(u32),
    EnumList(u32),
}

impl MarkedType {
    /// The type of a column.
    #[must_use]
    pub fn of(field: &Field) -> Option<Self> {
        if let Some(id) = field.metadata().get(ENUM_KEY).and_then(|id| id.parse().ok()) {
            match field.data_type() {
                DataType::List(item) if item.data_type().is_string() => return Some(Self::EnumList(id)),
                own if own.is_string() => return Some(Self::Enum(id)),
                _ => {}
            }
        }
        if let DataType::List(item) = field.data_type() {
            return match PgType::of(field).base {
                Base::Json if item.data_type().is_string() => Some(Self::JsonList),
                Base::Jsonb if item.data_type().is_string() => Some(Self::JsonbList),
                _ => None,
            };
        }
        match (Declared::of(field), TextType::of(field)) {
            (None, None) => Precision::of(field).map(Self::Rounded),
            (None | Some(Declared::VarChar(None)), Some(text_type)) => Some(Self::Text(text_type)),
            (declared, _) => declared.map(Self::Declared),
        }
    }

    /// The ID of a column's enum type, or of that of its elements.
    #[must_use]
    pub fn enum_of(field: &Field) -> Option<u32> {
        if let Self::Enum(id) | Self::EnumList(id) = Self::of(field)? { Some(id) } else { None }
    }

    /// Removes the mark of an enum type, which a cast to text keeps.
    #[must_use]
    pub fn without_enum(mut field: Field) -> Field {
        field.metadata_mut().remove(ENUM_KEY);
        field
    }

    /// A column as one of this type.
    #[must_use]
    pub fn mark(self, mut field: Field) -> Field {
        match self {
            Self::Enum(id) | Self::EnumList(id) => {
                field.metadata_mut().insert(ENUM_KEY.to_owned(), id.to_string());
                field
            }
            Self::Text(text_type) => text_type.mark(field),
            Self::Declared(declared) => declared.mark(field),
            Self::JsonList => PgType { base: Base::Json, array: true }.mark(field),
            Self::JsonbList => PgType { base: Base::Jsonb, array: true }.mark(field),
            Self::Rounded(precision) => precision.mark(field),
        }
    }

    fn normalized(self, column: &ArrayRef) -> Result<ArrayRef> {
        match self {
            Self::Text(text_type) => normalized_column(column, |text| text_type.parse(text)),
            Self::Declared(declared) => normalized_column(column, |text| declared.parse(text)),
            Self::JsonList => normalized_lists(column, Self::Text(TextType::Json)),
            Self::JsonbList => normalized_lists(column, Self::Declared(Declared::Jsonb)),
            Self::Rounded(precision) => rounded(column, precision.digits),
            Self::Enum(_) | Self::EnumList(_) => Ok(Arc::clone(column)),
        }
    }
}

impl fmt::Display for MarkedType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text_type) => f.write_str(text_type.name()),
            Self::Declared(declared) => write!(f, "{declared}"),
            Self::JsonList => f.write_str("JSON[]"),
            Self::JsonbList => f.write_str("JSONB[]"),
            Self::Rounded(precision) => write!(f, "{precision}"),
            Self::Enum(id) => write!(f, "{ENUM_SCHEMA}{id}.\"enum\""),
            Self::EnumList(id) => write!(f, "{ENUM_SCHEMA}{id}.\"enum\"[]"),
        }
    }
}

fn normalized_lists(column: &ArrayRef, element: MarkedType) -> Result<ArrayRef> {
    let Some(lists) = column.as_list_opt::<i32>() else {
        return Err(Error::internal(format!("lists arrived as {}", column.data_type())));
    };
    let (item, offsets, values, nulls) = lists.clone().into_parts();
    let texts = element.normalized(&cast(&values, &DataType::Utf8View)?)?;
    Ok(Arc::new(ListArray::try_new(item, offsets, cast(&texts, values.data_type())?, nulls)?))
}

fn normalized_column<'a>(column: &'a ArrayRef, parse: impl Fn(&'a str) -> Result<Cow<'a, str>>) -> Result<ArrayRef> {
    let Some(texts) = column.as_string_view_opt() else {
        return Err(Error::internal(format!("strings arrived as {}", column.data_type())));
    };
    let values = texts.iter().map(|text| text.map(&parse).transpose());
    let values = values.collect::<Result<Vec<_>>>()?;
    let mut pairs = values.iter().flatten().zip(texts.iter().flatten());
    if pairs.all(|(value, text)| matches!(value, Cow::Borrowed(kept) if kept.len() == text.len())) {
        return Ok(Arc::clone(column));
    }
    Ok(Arc::new(values.into_iter().collect::<StringViewArray>()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marked_column_has_its_type() {
        let texts = DataType::new_list(DataType::Utf8View, true);
        for (own, data_type, sql) in [
            (MarkedType::Text(TextType::Uuid), &DataType::Utf8View, "UUID"),
            (MarkedType::Declared(Declared::Char(Some(3))), &DataType::Utf8View, "CHAR(3)"),
            (MarkedType::JsonList, &texts, "JSON[]"),
            (MarkedType::JsonbList, &texts, "JSONB[]"),
        ] {
            let field = Field::new("c", data_type.clone(), true);
            assert_eq!(MarkedType::of(&field), None);
            assert_eq!(MarkedType::of(&own.mark(field)), Some(own));
            assert_eq!(own.to_string(), sql);
        }
    }

    #[test]
    fn the_elements_of_a_jsonb_array_are_checked_and_normalized() {
        let field = Field::new("j", DataType::new_list(DataType::Utf8View, true), true);
        let table = Arc::new(Schema::new(vec![PgType { base: Base::Jsonb, array: true }.mark(field)]));
        let rows = |element: &str| {
            let mut lists = arrow::array::ListBuilder::new(arrow::array::StringViewBuilder::new());
            lists.append_value([Some(element), None]);
            RecordBatch::try_new(Arc::clone(&table), vec![Arc::new(lists.finish())]).unwrap()
        };
        assert_eq!(*normalized(&table, &rows("[1,2]")).unwrap(), rows("[1, 2]"));
        assert!(normalized(&table, &rows("[1,")).unwrap_err().message.contains("not valid JSON"));
    }

    #[test]
    fn every_spelling_of_a_uuid_has_one_stored_form() {
        let normal = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
        for text in [normal, "{A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11}", "a0ee-bc999c0b4ef8bb6d6bb9bd380a11"] {
            assert_eq!(TextType::Uuid.parse(text).unwrap(), normal);
        }
        for text in ["", "a0eebc99", "g0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "é0eebc99-9c0b-4ef8-bb6d-6bb9bd380a1"] {
            assert_eq!(TextType::Uuid.parse(text).unwrap_err().sqlstate(), "22P02", "{text}");
        }
    }

    #[test]
    fn json_is_one_value_of_limited_depth() {
        let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        for text in [" 1e999 ".to_owned(), nested(MAX_JSON_DEPTH), format!("\"\\\"{}\"", "[".repeat(3000))] {
            assert_eq!(TextType::Json.parse(&text).unwrap(), text);
        }
        for text in ["", "{a: 1}", "1 2", "[1,]", "NaN"] {
            assert_eq!(TextType::Json.parse(text).unwrap_err().sqlstate(), "22P02", "{text}");
        }
        assert_eq!(TextType::Json.parse(&nested(MAX_JSON_DEPTH + 1)).unwrap_err().sqlstate(), "54000");
    }
}
