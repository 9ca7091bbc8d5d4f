//! The values of documents, and their exact conversions.
use std::borrow::Cow;

use base64::{Engine, prelude::BASE64_STANDARD};
use chrono::{DateTime, SecondsFormat};

/// The column with a JSON object of the fields that have no column of their own.
pub(crate) const EXTRA: &str = "_extra";

pub(crate) type Document = Vec<(String, Value)>;

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    /// An exact number, perhaps with an exponent.
    Decimal(String),
    Text(String),
    Binary(Vec<u8>),
    /// Microseconds since the epoch.
    #[cfg_attr(not(any(feature = "mongodb", feature = "cdc")), allow(dead_code))]
    Timestamp(i64),
    Array(Vec<Value>),
    Object(Document),
}

impl Value {
    pub(crate) fn number(text: &str) -> Self {
        text.parse().map_or_else(|_| Self::Decimal(text.to_owned()), Self::Int)
    }

    /// As a string column has it: JSON, but without quotes around the whole.
    pub(crate) fn text(&self) -> Cow<'_, str> {
        Cow::Owned(match self {
            Self::Text(text) | Self::Decimal(text) => return Cow::Borrowed(text),
            Self::Null => "null".to_owned(),
            Self::Bool(value) => value.to_string(),
            Self::Int(value) => value.to_string(),
            Self::Float(value) => format!("{value:?}"),
            Self::Binary(bytes) => BASE64_STANDARD.encode(bytes),
            Self::Timestamp(micros) => DateTime::from_timestamp_micros(*micros)
                .map_or_else(|| micros.to_string(), |time| time.to_rfc3339_opts(SecondsFormat::AutoSi, true)),
            Self::Array(items) => format!("[{}]", items.iter().map(Self::json).collect::<Vec<_>>().join(",")),
            Self::Object(fields) => object(fields.iter()),
        })
    }

    fn json(&self) -> String {
        let is_bare = match self {
            Self::Text(_) | Self::Binary(_) | Self::Timestamp(_) => false,
            Self::Float(value) => value.is_finite(),
            Self::Decimal(text) => text.parse::<serde_json::Number>().is_ok(),
            _ => true,
        };
        if is_bare { self.text().into_owned() } else { quoted(&self.text()) }
    }

    /// A number as units and their scale, with no zeros at the end of the fraction. A float counts as it prints.
    pub(super) fn decimal(&self) -> Option<(i128, u32)> {
        let text = match self {
            Self::Int(value) => return Some((i128::from(*value), 0)),
            Self::Float(value) if value.fract() == 0.0 => Cow::Owned(format!("{value:.0}")),
            Self::Float(_) | Self::Decimal(_) => self.text(),
            _ => return None,
        };
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((&text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let mut units: i128 = format!("{whole}{fraction}").parse().ok()?;
        let mut scale = i32::try_from(fraction.len()).ok()? - i32::from(exponent.parse::<i16>().ok()?);
        while scale > 0 && units % 10 == 0 {
            (units, scale) = (units / 10, scale - 1);
        }
        Some((units.checked_mul(10_i128.checked_pow(scale.min(0).unsigned_abs())?)?, scale.max(0).unsigned_abs()))
    }

    pub(super) fn float(&self) -> Option<f64> {
        let float = match self {
            Self::Float(value) => return Some(*value),
            Self::Int(value) => return Some(*value as f64).filter(|float| *float as i128 == i128::from(*value)),
            Self::Decimal(text) => text.parse().ok()?,
            _ => return None,
        };
        (Self::Float(float).decimal()? == self.decimal()?).then_some(float)
    }
}

impl From<serde_json::Value> for Value {
    fn from(value: serde_json::Value) -> Self {
        use serde_json::Value as Json;
        match value {
            Json::Null => Self::Null,
            Json::Bool(value) => Self::Bool(value),
            Json::Number(number) => match number.as_f64().filter(|_| number.is_f64()) {
                Some(float) => Self::Float(float),
                None => Self::number(&number.to_string()),
            },
            Json::String(text) => Self::Text(text),
            Json::Array(items) => Self::Array(items.into_iter().map(Self::from).collect()),
            Json::Object(fields) => {
                Self::Object(fields.into_iter().map(|(name, value)| (name, value.into())).collect())
            }
        }
    }
}

pub(super) fn object<'a>(fields: impl Iterator<Item = &'a (String, Value)>) -> String {
    let members: Vec<String> = fields.map(|(name, value)| format!("{}:{}", quoted(name), value.json())).collect();
    format!("{{{}}}", members.join(","))
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
