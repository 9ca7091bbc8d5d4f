//! The PostgreSQL types that can be read, and their Arrow types.
use std::sync::Arc;

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Field, TimeUnit};
use serde::{Deserialize, Serialize};

/// The decimal places of a `numeric` without a declared scale. They hold the server's usual quotients, and leave room
/// for products. A value with more is refused.
const UNCONSTRAINED_SCALE: i8 = 24;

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
    Interval,
    Uuid,
    /// `inet` and `cidr`.
    Inet,
    MacAddress,
    Bits,
    Array(Box<PgType>),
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
            | Self::Bits => DataType::Utf8,
        }
    }
}
