//! Kafka Connect schemas, and the columns that they describe.
use std::{collections::HashMap, sync::Arc};

use ancho_common::error::{Error, Result};
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Field, TimeUnit};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::{changes::Followed, comparison::Difference, table::UnsupportedColumn};

/// The decimal places of a number without a declared scale, as in the PostgreSQL connector.
const VARIABLE_SCALE: i8 = 24;

/// How the values of a column are written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Encoding {
    Boolean,
    Int8,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Text,
    Bytes,
    Date,
    Time(TimeUnit),
    Timestamp(TimeUnit),
    ZonedTimestamp,
    /// The scale is that of the message, and may be negative. The precision is that of the column.
    Decimal {
        precision: u8,
        scale: i8,
    },
    VariableScaleDecimal,
    Array(Box<Encoding>),
}

impl Encoding {
    pub(super) fn data_type(&self) -> DataType {
        match self {
            Self::Boolean => DataType::Boolean,
            Self::Int8 => DataType::Int8,
            Self::Int16 => DataType::Int16,
            Self::Int32 => DataType::Int32,
            Self::Int64 => DataType::Int64,
            Self::Float32 => DataType::Float32,
            Self::Float64 => DataType::Float64,
            Self::Text => DataType::Utf8,
            Self::Bytes => DataType::Binary,
            Self::Date => DataType::Date32,
            Self::Time(TimeUnit::Nanosecond) => DataType::Time64(TimeUnit::Nanosecond),
            Self::Time(_) => DataType::Time64(TimeUnit::Microsecond),
            Self::Timestamp(unit) => DataType::Timestamp(*unit, None),
            Self::ZonedTimestamp => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
            Self::Decimal { precision, scale } if *precision <= DECIMAL128_MAX_PRECISION => {
                DataType::Decimal128(*precision, (*scale).max(0))
            }
            Self::Decimal { precision, scale } => DataType::Decimal256(*precision, (*scale).max(0)),
            Self::VariableScaleDecimal => DataType::Decimal256(DECIMAL256_MAX_PRECISION, VARIABLE_SCALE),
            Self::Array(item) => DataType::List(Arc::new(Field::new_list_field(item.data_type(), true))),
        }
    }
}

#[derive(Deserialize)]
struct ConnectSchema {
    #[serde(rename = "type")]
    kind: String,
    /// The logical type.
    name: Option<String>,
    /// Its name in the struct around it.
    #[serde(default)]
    field: String,
    #[serde(default)]
    fields: Vec<ConnectSchema>,
    items: Option<Box<ConnectSchema>>,
    #[serde(default)]
    parameters: HashMap<String, String>,
}

impl ConnectSchema {
    fn parse(schema: &RawValue) -> Result<Self> {
        serde_json::from_str(schema.get()).map_err(|e| Error::invalid(format!("expected a Kafka Connect schema: {e}")))
    }

    fn encoding(&self) -> Option<Encoding> {
        let name = self.name.as_deref().unwrap_or_default();
        let prefixes = ["org.apache.kafka.connect.data.", "io.debezium.time.", "io.debezium.data."];
        let name = prefixes.iter().find_map(|prefix| name.strip_prefix(*prefix)).unwrap_or(name);
        Some(match (self.kind.as_str(), name) {
            ("boolean", _) => Encoding::Boolean,
            ("int8", "") => Encoding::Int8,
            ("int16", "") => Encoding::Int16,
            ("int32", "" | "Year") => Encoding::Int32,
            ("int64", "") => Encoding::Int64,
            ("float" | "float32", "") => Encoding::Float32,
            ("double" | "float64", "") => Encoding::Float64,
            ("int32", "Date") => Encoding::Date,
            ("int32", "Time") => Encoding::Time(TimeUnit::Millisecond),
            ("int64", "MicroTime") => Encoding::Time(TimeUnit::Microsecond),
            ("int64", "NanoTime") => Encoding::Time(TimeUnit::Nanosecond),
            ("int64", "Timestamp") => Encoding::Timestamp(TimeUnit::Millisecond),
            ("int64", "MicroTimestamp") => Encoding::Timestamp(TimeUnit::Microsecond),
            ("int64", "NanoTimestamp") => Encoding::Timestamp(TimeUnit::Nanosecond),
            ("string", "ZonedTimestamp") => Encoding::ZonedTimestamp,
            ("string", _) => Encoding::Text,
            ("bytes", "Decimal") => self.decimal()?,
            ("bytes", "" | "Bits") => Encoding::Bytes,
            ("struct", "VariableScaleDecimal") => Encoding::VariableScaleDecimal,
            ("array", _) => Encoding::Array(Box::new(self.items.as_ref().filter(|i| i.kind != "array")?.encoding()?)),
            _ => return None,
        })
    }

    /// The source's type is known only with `column.propagate.source.type`, and its collation never.
    fn difference(&self) -> Option<Difference> {
        let logical = self.name.as_deref().and_then(|name| name.rsplit('.').next());
        match (logical, self.parameters.get("__debezium.source.column.type").map(String::as_str)) {
            (Some("Enum" | "EnumSet"), _) => Some(Difference::Enum),
            (Some("Interval" | "ZonedTime" | "Json"), _) | (_, Some("INET" | "CIDR")) => Some(Difference::Value),
            (Some("Uuid"), _) => Some(Difference::Spelling),
            (_, Some("BPCHAR")) => Some(Difference::Padding),
            (_, Some("CITEXT")) => Some(Difference::Insensitive),
            _ => self.items.as_ref()?.difference(),
        }
    }

    fn decimal(&self) -> Option<Encoding> {
        let scale: i8 = self.parameters.get("scale")?.parse().ok()?;
        let digits: u8 = match self.parameters.get("connect.decimal.precision") {
            Some(digits) => digits.parse().ok()?,
            None => DECIMAL128_MAX_PRECISION,
        };
        let precision = u8::try_from((i16::from(digits) - i16::from(scale.min(0))).max(i16::from(scale))).ok()?;
        (1..=DECIMAL256_MAX_PRECISION).contains(&precision).then_some(Encoding::Decimal { precision, scale })
    }
}

/// The columns of a row or of a key.
#[derive(Debug, Default)]
pub(super) struct Columns {
    pub(super) supported: Vec<(String, Encoding)>,
    pub(super) unsupported: Vec<UnsupportedColumn>,
    pub(super) differences: Vec<(String, Difference)>,
}

impl Columns {
    pub(super) fn of_envelope(schema: &RawValue) -> Result<Self> {
        let row = ConnectSchema::parse(schema)?.fields.into_iter().find(|f| f.field == "after" && f.kind == "struct");
        row.map(Self::of).ok_or_else(|| Error::unsupported("the event's schema has no struct `after` with the columns"))
    }

    pub(super) fn of_key(schema: &RawValue) -> Result<Self> {
        ConnectSchema::parse(schema).map(Self::of)
    }

    fn of(row: ConnectSchema) -> Self {
        let mut columns = Self::default();
        for column in row.fields {
            columns.differences.extend(column.difference().map(|difference| (column.field.clone(), difference)));
            match column.encoding() {
                Some(encoding) => columns.supported.push((column.field, encoding)),
                None => {
                    let source_type = column.name.unwrap_or(column.kind);
                    columns.unsupported.push(UnsupportedColumn { name: column.field, source_type });
                }
            }
        }
        columns
    }

    pub(super) fn encoding(&self, name: &str) -> Option<&Encoding> {
        self.supported.iter().find(|(column, _)| column == name).map(|(_, encoding)| encoding)
    }

    pub(super) fn names(&self) -> Vec<String> {
        let supported = self.supported.iter().map(|(name, _)| name.clone());
        supported.chain(self.unsupported.iter().map(|column| column.name.clone())).collect()
    }

    /// How they differ from the followed ones, if they do.
    pub(super) fn difference(&self, followed: &Followed) -> Option<String> {
        for field in followed.schema.fields() {
            if self.encoding(field.name()).is_none_or(|encoding| encoding.data_type() != *field.data_type()) {
                return Some(format!("column {} was dropped or has another type", field.name()));
            }
        }
        let added = self.supported.iter().find(|(name, _)| followed.schema.column_with_name(name).is_none());
        added.filter(|_| followed.all_columns).map(|(name, _)| format!("column {name} was added"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_with_comparisons_of_their_own_are_found() {
        let row = r#"{"type": "struct", "fields": [
            {"field": "plain", "type": "string"},
            {"field": "moods", "type": "array", "items": {"type": "string", "name": "io.debezium.data.Enum"}},
            {"field": "code", "type": "string", "parameters": {"__debezium.source.column.type": "BPCHAR"}}]}"#;
        let found = Columns::of(serde_json::from_str(row).unwrap()).differences;
        assert_eq!(found, [("moods".to_owned(), Difference::Enum), ("code".to_owned(), Difference::Padding)]);
    }
}
