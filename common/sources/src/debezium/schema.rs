//! Kafka Connect schemas, and the columns that they describe.
use std::{collections::HashMap, sync::Arc};

use ancho_core::error::{Error, Result};
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Field, TimeUnit};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::message::{Change, Database};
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
    /// An interval in microseconds, with months of average length.
    Duration,
    /// The scale is that of the message, and may be negative. The precision is that of the column.
    Decimal {
        precision: u8,
        scale: i8,
    },
    VariableScaleDecimal,
    Array(Box<Encoding>),
    /// A value of an unsupported type, which is kept as JSON.
    Json,
    /// JSON without a schema, and MongoDB's extended JSON. Only the column tells their types.
    Schemaless,
    Extended,
}

impl Encoding {
    pub(super) fn data_type(&self) -> DataType {
        match self {
            Self::Boolean => DataType::Boolean,
            Self::Int8 => DataType::Int8,
            Self::Int16 => DataType::Int16,
            Self::Int32 => DataType::Int32,
            Self::Int64 | Self::Duration => DataType::Int64,
            Self::Float32 => DataType::Float32,
            Self::Float64 => DataType::Float64,
            Self::Text | Self::Json | Self::Schemaless | Self::Extended => DataType::Utf8,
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

    /// That of an array's items, or else itself.
    pub(super) fn scalar(&self) -> &Self {
        if let Self::Array(item) = self { item } else { self }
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
    optional: Option<bool>,
    default: Option<Box<RawValue>>,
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
            ("int64", "MicroDuration") => Encoding::Duration,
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

    /// See [`Columns::initial_values`].
    fn initial_value(&self) -> Option<String> {
        let Some(default) = self.default.as_deref().map(RawValue::get) else {
            return (self.optional != Some(false)).then(|| "null".to_owned());
        };
        // Debezium reports these for defaults that are functions, such as now() and gen_random_uuid().
        let is_stand_in = match self.encoding() {
            Some(Encoding::Date | Encoding::Time(_) | Encoding::Timestamp(_)) => default == "0",
            _ => ["\"1970-01-01T00:00:00", "\"00000000-0000-0000-0000-000000000000"]
                .iter()
                .any(|zero| default.starts_with(zero)),
        };
        (!is_stand_in).then(|| default.to_owned())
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
    /// Of all columns; with a schema, in the table's order.
    pub(super) names: Vec<String>,
    /// What older rows got when a column was added, as JSON, where that is known.
    pub(super) initial_values: HashMap<String, String>,
    pub(super) optional_with_default: Vec<String>,
    /// The encoding of all values, if no schema describes them.
    pub(super) untyped: Option<Encoding>,
    pub(super) database: Database,
    /// The schema of the event that they are from.
    schema: String,
}

impl Columns {
    /// With `as_text`, columns of unsupported types are read as JSON.
    pub(super) fn of_change(change: &Change, as_text: bool) -> Result<Self> {
        let mut columns = match (change.database, change.schema.get()) {
            (Database::MongoDb, _) => Self::without_schema(Encoding::Extended),
            (_, "null") => {
                let mut names: Vec<String> = change.after.iter().flat_map(|row| row.keys().cloned()).collect();
                names.sort_unstable();
                let initial_values = names.iter().map(|name| (name.clone(), "null".to_owned())).collect();
                Self { names, initial_values, ..Self::without_schema(Encoding::Schemaless) }
            }
            _ => Self::of_envelope(&change.schema)?,
        };
        if as_text {
            columns.supported.extend(columns.unsupported.drain(..).map(|column| (column.name, Encoding::Json)));
            columns.supported.sort_by_cached_key(|(name, _)| columns.names.iter().position(|other| other == name));
        }
        Ok(Self { database: change.database, schema: change.schema.get().to_owned(), ..columns })
    }

    pub(super) fn without_schema(encoding: Encoding) -> Self {
        Self { untyped: Some(encoding), ..Self::default() }
    }

    /// Whether they are those of this event too.
    pub(super) fn describe(&self, change: &Change) -> bool {
        let row = change.after.as_ref().filter(|_| self.untyped == Some(Encoding::Schemaless));
        self.schema == change.schema.get()
            && self.database == change.database
            && row
                .is_none_or(|row| row.len() == self.names.len() && self.names.iter().all(|name| row.contains_key(name)))
    }

    fn of_envelope(schema: &RawValue) -> Result<Self> {
        let row = ConnectSchema::parse(schema)?.fields.into_iter().find(|f| f.field == "after" && f.kind == "struct");
        row.map(Self::of).ok_or_else(|| Error::unsupported("the event's schema has no struct `after` with the columns"))
    }

    pub(super) fn of_key(schema: &RawValue) -> Result<Self> {
        if schema.get() == "null" {
            return Ok(Self::without_schema(Encoding::Schemaless));
        }
        ConnectSchema::parse(schema).map(Self::of)
    }

    fn of(row: ConnectSchema) -> Self {
        let mut columns = Self::default();
        for column in row.fields {
            columns.names.push(column.field.clone());
            columns.initial_values.extend(column.initial_value().map(|value| (column.field.clone(), value)));
            if column.optional == Some(true) && column.default.is_some() {
                columns.optional_with_default.push(column.field.clone());
            }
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
        self.supported.iter().find(|(column, _)| column == name).map(|(_, encoding)| encoding).or(self.untyped.as_ref())
    }

    /// A document can have any field.
    pub(super) fn has(&self, name: &str) -> bool {
        self.database == Database::MongoDb || self.names.iter().any(|own| own == name)
    }

    /// How they differ from the followed ones, if they do. `previous` are those of the event before, or none.
    pub(super) fn difference(&self, followed: &Followed, previous: &Self) -> Option<String> {
        for field in followed.schema.fields() {
            let has_type = || self.encoding(field.name()).is_some_and(|own| own.data_type() == *field.data_type());
            if !(self.has(field.name()) && (self.untyped.is_some() || has_type())) {
                return Some(format!("column {} was dropped or has another type", field.name()));
            }
        }
        let is_added = |name: &&String| match self.encoding(name).map(Encoding::scalar) {
            None => false,
            // Earlier releases left intervals out of the table.
            Some(Encoding::Duration) if previous.names.is_empty() || previous.has(name) => false,
            Some(_) => followed.all_columns && followed.schema.column_with_name(name).is_none(),
        };
        self.names.iter().find(is_added).map(|name| format!("column {name} was added"))
    }

    /// What their events do not tell exactly.
    pub(super) fn warnings(&self) -> Vec<String> {
        let warning = |(name, encoding): &(String, Encoding)| match (encoding, encoding.scalar()) {
            (Encoding::Array(_), Encoding::Text | Encoding::Bytes | Encoding::Int32 | Encoding::Int64) => None,
            (Encoding::Array(_), _) if self.database == Database::Postgres => Some(format!(
                "Debezium can send NULL for a large value of `{name}` when an update leaves it unchanged; make sure that \
                 the table has REPLICA IDENTITY FULL"
            )),
            (_, Encoding::Duration) => Some(format!(
                "`{name}` is a number of microseconds, in which a month has 30.4375 days; the connector's \
                 `interval.handling.mode=string` sends exact intervals"
            )),
            _ => None,
        };
        self.supported.iter().filter_map(warning).collect()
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
