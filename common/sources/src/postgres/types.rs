//! The PostgreSQL types that can be read, and their Arrow types.
use std::sync::Arc;

use ancho_core::storable::INTERVAL;
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Field, TimeUnit};
use serde::{Deserialize, Serialize};

/// A `numeric` without a declared precision. It holds the server's usual quotients, and every client can import it.
pub(super) const UNCONSTRAINED: PgType = PgType::Rounded { precision: DECIMAL128_MAX_PRECISION, scale: 20 };
/// The same once it has had a larger number.
pub(super) const WIDE: PgType = PgType::Rounded { precision: DECIMAL256_MAX_PRECISION, scale: UNCONSTRAINED_SCALE };
/// Its decimal places with `pg_types: legacy`. A value with more is refused.
const UNCONSTRAINED_SCALE: i8 = 24;

/// The settings that text forms depend on. A copy and its stream must agree on them.
pub(super) const OUTPUT_SETTINGS: [(&str, &str); 5] = [
    ("DateStyle", "ISO"),
    ("IntervalStyle", "iso_8601"),
    ("TimeZone", "UTC"),
    ("extra_float_digits", "3"),
    ("bytea_output", "hex"),
];

/// A binary format of values. A domain has that of its base type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PgType {
    Bool,
    Int2,
    Int4,
    Int8,
    Oid,
    Float4,
    Float8,
    Numeric {
        precision: u8,
        scale: i8,
    },
    /// A `numeric` that may have more decimal places than its column.
    Rounded {
        precision: u8,
        scale: i8,
    },
    Money {
        scale: i8,
    },
    /// `text` and `varchar`.
    Text,
    /// `char(n)`, with its padding.
    Char,
    /// `char(n)`, without it.
    TrimmedChar,
    /// Enums, `name` and `citext`: sent as text, but with comparisons of their own.
    Label,
    /// `json` and `xml`: sent as text.
    Document,
    Jsonb,
    Bytea,
    Date,
    Time,
    TimeTz,
    Timestamp,
    TimestampTz,
    /// As text.
    Interval,
    NativeInterval,
    Uuid,
    /// `inet` and `cidr`.
    Inet,
    MacAddress,
    Bits,
    Array(Box<PgType>),
    /// pgvector's `vector`.
    Vector,
    /// Any type, as the text that the server prints.
    Printed,
}

impl PgType {
    /// A scalar type of `pg_catalog`, by its name and modifier.
    pub(super) fn built_in(name: &str, modifier: i32, money_scale: i8) -> Option<Self> {
        Some(match name {
            "bool" => Self::Bool,
            "int2" => Self::Int2,
            "int4" => Self::Int4,
            "int8" => Self::Int8,
            "oid" => Self::Oid,
            "float4" => Self::Float4,
            "float8" => Self::Float8,
            "numeric" => Self::numeric(modifier)?,
            "money" => Self::Money { scale: money_scale },
            "text" | "varchar" => Self::Text,
            "bpchar" => Self::Char,
            "name" => Self::Label,
            "json" | "xml" => Self::Document,
            "jsonb" => Self::Jsonb,
            "bytea" => Self::Bytea,
            "date" => Self::Date,
            "time" => Self::Time,
            "timetz" => Self::TimeTz,
            "timestamp" => Self::Timestamp,
            "timestamptz" => Self::TimestampTz,
            "interval" => Self::Interval,
            "uuid" => Self::Uuid,
            "inet" | "cidr" => Self::Inet,
            "macaddr" | "macaddr8" => Self::MacAddress,
            "bit" | "varbit" => Self::Bits,
            _ => return None,
        })
    }

    fn numeric(modifier: i32) -> Option<Self> {
        if modifier < 4 {
            return Some(Self::Numeric { precision: DECIMAL256_MAX_PRECISION, scale: UNCONSTRAINED_SCALE });
        }
        // The scale has 11 bits with a sign, and may exceed the precision.
        let packed = modifier - 4;
        let (precision, scale) = (packed >> 16, ((packed & 0x7ff) ^ 0x400) - 0x400);
        let precision = u8::try_from((precision - scale.min(0)).max(scale)).ok()?;
        let scale = i8::try_from(scale.max(0)).ok()?;
        (precision <= DECIMAL256_MAX_PRECISION).then_some(Self::Numeric { precision, scale })
    }

    /// The expression that reads a column of this type.
    pub(super) fn select(&self, quoted: &str) -> String {
        match self {
            // A cast to text may differ from what the stream sends, and `IS NULL` holds for a row of NULLs.
            Self::Printed => format!("CASE pg_catalog.num_nulls({quoted}) WHEN 0 THEN pg_catalog.concat({quoted}) END"),
            _ => quoted.to_owned(),
        }
    }

    /// The scalar type of an array, or the type itself.
    pub(super) fn element(&self) -> &Self {
        if let Self::Array(item) = self { item.element() } else { self }
    }

    /// Whether the Arrow type lacks some of its values.
    pub(super) fn has_unsupported_values(&self) -> bool {
        matches!(self, Self::Numeric { .. } | Self::Rounded { .. } | Self::Array(_)) || self.data_type().is_temporal()
    }

    /// How to read it for a column of a declared type. What is left to do is an ordinary conversion.
    pub(super) fn declared_as(self, to: &DataType) -> Self {
        match (self, to) {
            (own, _) if own.data_type() == *to => own,
            (
                Self::Numeric { .. } | Self::Rounded { .. },
                DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale),
            ) => Self::Rounded { precision: *precision, scale: *scale },
            (Self::Numeric { .. } | Self::Rounded { .. }, _) | (_, DataType::Utf8) => Self::Printed,
            (Self::Array(item), DataType::List(to)) if item.data_type().is_decimal() && to.data_type().is_decimal() => {
                Self::Array(Box::new(item.declared_as(to.data_type())))
            }
            (own, _) => own,
        }
    }

    pub(super) fn widened(self) -> Self {
        match self {
            Self::Array(item) => Self::Array(Box::new(item.widened())),
            Self::Rounded { .. } => WIDE,
            other => other,
        }
    }

    /// The same in a primary key, which is neither rounded nor an `INTERVAL`.
    pub(super) fn in_key(self) -> Self {
        match self {
            Self::Rounded { precision, scale } => Self::Numeric { precision, scale },
            Self::NativeInterval => Self::Interval,
            other => other,
        }
    }

    pub(super) fn data_type(&self) -> DataType {
        match self {
            Self::Bool => DataType::Boolean,
            Self::Int2 => DataType::Int16,
            Self::Int4 => DataType::Int32,
            Self::Int8 => DataType::Int64,
            Self::Oid => DataType::UInt32,
            Self::Float4 => DataType::Float32,
            Self::Float8 => DataType::Float64,
            Self::Numeric { precision, scale } if *precision <= DECIMAL128_MAX_PRECISION => {
                DataType::Decimal128(*precision, *scale)
            }
            Self::Numeric { precision, scale } => DataType::Decimal256(*precision, *scale),
            Self::Rounded { precision, scale } => Self::Numeric { precision: *precision, scale: *scale }.data_type(),
            Self::NativeInterval => INTERVAL,
            Self::Vector => DataType::new_list(DataType::Float32, true),
            Self::Money { scale } => DataType::Decimal128(19, *scale),
            Self::Bytea => DataType::Binary,
            Self::Date => DataType::Date32,
            Self::Time => DataType::Time64(TimeUnit::Microsecond),
            Self::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            Self::TimestampTz => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
            Self::Array(item) => DataType::List(Arc::new(Field::new_list_field(item.data_type(), true))),
            Self::Text
            | Self::Char
            | Self::TrimmedChar
            | Self::Label
            | Self::Document
            | Self::Jsonb
            | Self::TimeTz
            | Self::Interval
            | Self::Uuid
            | Self::Inet
            | Self::MacAddress
            | Self::Printed
            | Self::Bits => DataType::Utf8,
        }
    }
}
