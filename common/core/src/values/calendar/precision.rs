//! `TIME(p)` and `TIMESTAMP(p)` where no unit of Arrow's has that many digits. Their values are rounded in a finer unit,
//! and a column's field has the digits in its metadata.
use std::fmt;

use arrow::{
    array::{ArrayRef, AsArray},
    compute::cast,
    datatypes::{DataType, Field, Int64Type, TimeUnit},
};
use datafusion::logical_expr::sqlparser::ast::{DataType as SqlType, TimezoneInfo};

use super::{
    infinity::is_infinite,
    instants::{DAY, SECOND, nanoseconds, nearest_steps, tick},
};
use crate::runtime::error::{Condition, Error, Result};

const METADATA_KEY: &str = "ancho.precision";

/// Such a type. It displays as SQL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Precision {
    /// Of the fraction of a second, at most 6.
    pub digits: u8,
    has_date: bool,
    has_zone: bool,
}

impl Precision {
    /// The type that SQL names so.
    #[must_use]
    pub fn from_sql(written: &SqlType) -> Option<Self> {
        let (digits, has_date, zone) = match *written {
            SqlType::Timestamp(Some(digits @ (1 | 2 | 4 | 5)), zone) => (digits, true, zone),
            SqlType::Time(Some(digits @ 0..=6), zone) => (digits, false, zone),
            _ => return None,
        };
        let has_zone = matches!(zone, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone);
        (has_date || !has_zone).then_some(Self { digits: digits as u8, has_date, has_zone })
    }

    /// The type of a column.
    #[must_use]
    pub fn of(field: &Field) -> Option<Self> {
        Self::new(field.metadata().get(METADATA_KEY)?.parse().ok()?, field.data_type())
    }

    /// That of values of an [`unrounded`](Self::unrounded) type that are rounded to so many digits.
    #[must_use]
    pub fn new(digits: u8, values: &DataType) -> Option<Self> {
        let (has_date, has_zone) = match values {
            DataType::Timestamp(TimeUnit::Microsecond, zone) => (true, zone.is_some()),
            DataType::Time64(TimeUnit::Nanosecond) => (false, false),
            _ => return None,
        };
        Some(Self { digits, has_date, has_zone })
    }

    /// The type that holds its values.
    #[must_use]
    pub fn unrounded(self) -> SqlType {
        let zone = if self.has_zone { TimezoneInfo::WithTimeZone } else { TimezoneInfo::None };
        if self.has_date { SqlType::Timestamp(Some(6), zone) } else { SqlType::Time(None, zone) }
    }

    /// A column of the [`unrounded`](Self::unrounded) type as one of this type.
    #[must_use]
    pub fn mark(self, mut field: Field) -> Field {
        field.metadata_mut().insert(METADATA_KEY.to_owned(), self.digits.to_string());
        field
    }
}

impl fmt::Display for Precision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = if self.has_date { "TIMESTAMP" } else { "TIME" };
        write!(f, "{name}({}){}", self.digits, if self.has_zone { " WITH TIME ZONE" } else { "" })
    }
}

/// Times of day or timestamps, rounded to so many digits as in PostgreSQL. Fails where a time would become 24:00.
pub fn rounded(values: &ArrayRef, digits: u8) -> Result<ArrayRef> {
    let (own, step) = (values.data_type(), SECOND / 10_i64.pow(digits.min(6).into()));
    let (DataType::Timestamp(unit, _) | DataType::Time64(unit)) = own else {
        return Err(Error::invalid(format!("{own} has no fraction of a second to round")));
    };
    let (unit, is_time) = (tick(*unit), matches!(own, DataType::Time64(_)));
    let nearest = |ticks: i64| {
        let (nanos, length) = (nanoseconds(ticks, unit), i128::from(step));
        let steps = if is_time { (nanos + length / 2) / length } else { nearest_steps(nanos, step) };
        match i64::try_from(steps * length / i128::from(unit)) {
            _ if is_infinite(ticks, own) => Ok(ticks),
            Ok(ticks) if !is_time || ticks < DAY / unit => Ok(ticks),
            _ => Err(Error::out_of_range(format!("a time is out of range once it is rounded to {digits} digits"))
                .with(Condition::DateTimeOverflow)),
        }
    };
    let ticks = cast(values, &DataType::Int64)?;
    Ok(cast(&ticks.as_primitive::<Int64Type>().try_unary::<_, Int64Type, Error>(nearest)?, own)?)
}
