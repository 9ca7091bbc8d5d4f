//! The column types that only PostgreSQL's dialect declares.
use std::{borrow::Cow, fmt};

use arrow::datatypes::{DataType, Field};
use datafusion::logical_expr::sqlparser::ast::{CharacterLength, DataType as SqlType};

use super::jsonb::jsonb;
use crate::{
    runtime::error::{Condition, Error, Result},
    values::postgres::{Base, PgType},
};

/// The scale of [`NUMERIC`].
pub const NUMERIC_SCALE: i8 = 24;
/// `NUMERIC` without a precision. Its text has no trailing zeros.
pub const NUMERIC: DataType = DataType::Decimal256(76, NUMERIC_SCALE);
/// A [`NUMERIC`] that comes from a division. Its text has the places of [`quotient_scale`].
pub const QUOTIENT: DataType = DataType::Decimal256(75, NUMERIC_SCALE);

/// The places that PostgreSQL gives a quotient, as far as the stored digits of a [`QUOTIENT`] tell: groups of four, for
/// at least 16 significant digits.
#[must_use]
pub fn quotient_scale(unscaled: &str) -> i8 {
    let (digits, most) = (unscaled.trim_start_matches('-'), i32::from(NUMERIC_SCALE));
    let significant = digits.trim_end_matches('0');
    if significant.is_empty() {
        return 20;
    }
    let exponent = digits.len() as i32 - 1 - most - i32::from(significant == "1");
    let needed = most - (digits.len() - significant.len()) as i32 / 4 * 4;
    (16 - 4 * exponent.div_euclid(4)).max(needed).clamp(0, most) as i8
}

const LENGTH_KEY: &str = "ancho.max_length";

/// A type that is stored as `Utf8View`, and named in the field's metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Declared {
    /// With the most characters that a value may have.
    VarChar(Option<u32>),
    /// Stored without its padding, which comparisons and functions ignore anyway. `None` is any length.
    Char(Option<u32>),
    /// Stored in the form of [`jsonb`].
    Jsonb,
}

impl Declared {
    /// The greatest length of a type.
    pub const MAX_LENGTH: u32 = 10 << 20;

    /// The type that SQL names so. Fails for a length that is out of range.
    pub fn from_sql(data_type: &SqlType) -> Result<Option<Self>> {
        let checked = |length: &Option<CharacterLength>| match length {
            Some(CharacterLength::IntegerLength { length, .. }) => match u32::try_from(*length) {
                Ok(length @ 1..=Self::MAX_LENGTH) => Ok(Some(length)),
                _ => Err(Error::invalid(format!("the length of {data_type} must be from 1 to {}", Self::MAX_LENGTH))
                    .with(Condition::BadArgument)),
            },
            _ => Ok(None),
        };
        Ok(match data_type {
            SqlType::Varchar(length) | SqlType::CharacterVarying(length) | SqlType::CharVarying(length) => {
                Some(Self::VarChar(checked(length)?))
            }
            SqlType::Char(length) | SqlType::Character(length) => Some(Self::Char(checked(length)?.or(Some(1)))),
            SqlType::JSONB => Some(Self::Jsonb),
            _ => None,
        })
    }

    /// The type of a column.
    #[must_use]
    pub fn of(field: &Field) -> Option<Self> {
        if field.metadata().is_empty() || !field.data_type().is_string() {
            return None;
        }
        let length = field.metadata().get(LENGTH_KEY).and_then(|length| length.parse().ok());
        match PgType::of(field).base {
            Base::VarChar => Some(Self::VarChar(length)),
            Base::BpChar if length.is_some() => Some(Self::Char(length)),
            Base::Jsonb => Some(Self::Jsonb),
            _ => None,
        }
    }

    /// The most characters of a value.
    #[must_use]
    pub fn length(self) -> Option<u32> {
        match self {
            Self::VarChar(length) | Self::Char(length) => length,
            Self::Jsonb => None,
        }
    }

    /// A column of strings as one of this type.
    #[must_use]
    pub fn mark(self, mut field: Field) -> Field {
        field.metadata_mut().extend(self.length().map(|length| (LENGTH_KEY.to_owned(), length.to_string())));
        let base = match self {
            Self::VarChar(_) => Base::VarChar,
            Self::Char(_) => Base::BpChar,
            Self::Jsonb => Base::Jsonb,
        };
        PgType::from(base).mark(field)
    }

    /// The stored form of a value. Only spaces are cut off to make it fit.
    pub fn parse(self, text: &str) -> Result<Cow<'_, str>> {
        let text = match self {
            Self::Jsonb => return jsonb(text).map(Cow::Owned),
            Self::Char(_) => text.trim_end_matches(' '),
            Self::VarChar(_) => text,
        };
        let length = self.length().map(|length| length as usize).filter(|length| text.len() > *length);
        let Some((end, _)) = length.and_then(|length| text.char_indices().nth(length)) else { return Ok(text.into()) };
        match text[end..].bytes().all(|byte| byte == b' ') {
            true => Ok(Cow::Borrowed(&text[..end])),
            false => Err(Error::invalid(format!("a value is too long for type {self}")).with(Condition::StringTooLong)),
        }
    }
}

impl fmt::Display for Declared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::VarChar(None) => f.write_str("VARCHAR"),
            Self::VarChar(Some(length)) => write!(f, "VARCHAR({length})"),
            Self::Char(None) => f.write_str("BPCHAR"),
            Self::Char(Some(length)) => write!(f, "CHAR({length})"),
            Self::Jsonb => f.write_str("JSONB"),
        }
    }
}
