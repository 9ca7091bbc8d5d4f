//! A column that holds times in some format, and bounds on it.
use std::time::Duration;

use ancho_core::{
    convert::type_name,
    error::{Error, Result},
    spec::TimeFormat,
    storable::is_text,
};
use ancho_semantics::functions::parse_time;
use arrow::datatypes::{DataType, Schema, TimeUnit};
use chrono::{DateTime, Datelike, NaiveDate, NaiveTime, Utc};
use datafusion::{
    common::ScalarValue,
    logical_expr::{Expr, ident, lit},
};

const MICROSECOND: i128 = 1_000;
const MILLISECOND: i128 = 1_000_000;
const SECOND: i128 = 1_000_000_000;
const DAY: i128 = 86_400 * SECOND;
const ONE_DAY: Duration = Duration::from_secs(86_400);

/// Nanoseconds since 1970; for an integer column without a format, its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(i128);

const BEFORE_YEAR_0: Position = Position(-2_000 * 365 * DAY);

impl From<DateTime<Utc>> for Position {
    fn from(instant: DateTime<Utc>) -> Self {
        Self(i128::from(instant.timestamp()) * SECOND + i128::from(instant.timestamp_subsec_nanos()))
    }
}

impl Position {
    /// So much earlier.
    #[must_use]
    pub fn minus(self, time: Duration) -> Self {
        Self(self.0.saturating_sub_unsigned(time.as_nanos()))
    }

    /// Its day in UTC, in the years that ISO 8601 writes with four digits.
    fn day(self) -> Option<NaiveDate> {
        let instant = DateTime::from_timestamp(i64::try_from(self.0.div_euclid(SECOND)).ok()?, 0)?;
        Some(instant.date_naive()).filter(|day| (1..=9999).contains(&day.year()))
    }

    fn start_of(day: NaiveDate) -> Self {
        Self::from(day.and_time(NaiveTime::MIN).and_utc())
    }
}

/// A column whose type fits its format.
#[derive(Debug, Clone)]
pub struct TimeColumn {
    /// The key of the spec that names it.
    key: &'static str,
    name: String,
    data_type: DataType,
    /// Nanoseconds for each step of its values; `None` for integers that only order the rows.
    tick: Option<i128>,
    /// A value stands for its whole day.
    by_day: bool,
}

impl TimeColumn {
    /// The column that `key`, which is `time_column` or `time_partition_column`, names.
    ///
    /// # Errors
    /// `Invalid`, naming the column, if it is missing or its type does not fit the format.
    pub fn of(schema: &Schema, key: &'static str, name: &str, format: Option<TimeFormat>) -> Result<Self> {
        use TimeFormat::{Date, Iso8601, Timestamp, Timestamptz, UnixMillis, UnixNanos, UnixSeconds};
        let Ok(field) = schema.field_with_name(name) else {
            return Err(Error::invalid(format!("{key} {name:?} is no column of the source, or is not selected")));
        };
        let data_type = field.data_type().clone();
        let tick = match (&data_type, format) {
            // Inference gives ISO 8601 text in files one of these types.
            (DataType::Timestamp(unit, _), None | Some(Timestamp | Timestamptz | Iso8601 | Date)) => Some(match unit {
                TimeUnit::Second => SECOND,
                TimeUnit::Millisecond => MILLISECOND,
                TimeUnit::Microsecond => MICROSECOND,
                TimeUnit::Nanosecond => 1,
            }),
            (DataType::Date32, None | Some(Timestamp | Timestamptz | Iso8601 | Date)) => Some(DAY),
            (DataType::Date64, None | Some(Timestamp | Timestamptz | Iso8601 | Date)) => Some(MILLISECOND),
            (integer, None) if integer.is_integer() => None,
            (integer, Some(UnixSeconds)) if integer.is_integer() => Some(SECOND),
            (integer, Some(UnixMillis)) if integer.is_integer() => Some(MILLISECOND),
            (integer, Some(UnixNanos)) if integer.is_integer() => Some(1),
            (text, Some(Iso8601 | Date)) if is_text(text) => Some(MICROSECOND),
            (other, _) => {
                let needed = match format {
                    Some(UnixSeconds | UnixMillis | UnixNanos) => "an integer",
                    Some(Iso8601 | Date) => "a string, a timestamp or a date",
                    Some(Timestamp | Timestamptz) | None => "a timestamp or a date",
                };
                let (found, format_key) = (type_name(other), key.replace("column", "format"));
                return Err(Error::invalid(format!(
                    "{key} {name:?} is {found}, and must be {needed}; set the {format_key} that its values have"
                )));
            }
        };
        let by_day = format == Some(Date) || matches!(data_type, DataType::Date32 | DataType::Date64);
        Ok(Self { key, name: name.to_owned(), data_type, tick, by_day })
    }

    /// The column, if its values are points in time.
    ///
    /// # Errors
    /// `Invalid` for integers without a format.
    pub fn with_instants(self) -> Result<Self> {
        if self.tick.is_some() {
            return Ok(self);
        }
        Err(Error::invalid(format!(
            "{} {:?} is a number, and must be a timestamp or a date; set {} to unix_seconds, unix_millis or unix_nanos",
            self.key,
            self.name,
            self.key.replace("column", "format")
        )))
    }

    /// Whether its values are strings.
    #[must_use]
    pub fn is_text(&self) -> bool {
        is_text(&self.data_type)
    }

    /// Its values as they are.
    #[must_use]
    pub fn column(&self) -> Expr {
        ident(&self.name)
    }

    /// Its values in a type that is ordered by time. A string that is no time is an error that names the column.
    #[must_use]
    pub fn value(&self) -> Expr {
        if self.is_text() { parse_time::call(&self.name) } else { self.column() }
    }

    /// For strings, a filter that keeps every row, and fails on a value that is no time.
    #[must_use]
    pub fn check(&self) -> Option<Expr> {
        // `IS NULL OR IS NOT NULL` could be simplified away.
        self.is_text().then(|| self.value().lt(self.literal(BEFORE_YEAR_0)).is_not_true())
    }

    /// The position of a result of [`Self::value`]; `None` for NULL.
    #[must_use]
    pub fn position(&self, value: &ScalarValue) -> Option<Position> {
        let ticks = match value {
            ScalarValue::Date32(days) => i128::from((*days)?),
            ScalarValue::Date64(ticks)
            | ScalarValue::TimestampSecond(ticks, _)
            | ScalarValue::TimestampMillisecond(ticks, _)
            | ScalarValue::TimestampMicrosecond(ticks, _)
            | ScalarValue::TimestampNanosecond(ticks, _) => i128::from((*ticks)?),
            ScalarValue::UInt64(ticks) => i128::from((*ticks)?),
            other => i128::from(i64::try_from(other.cast_to(&DataType::Int64).ok()?).ok()?),
        };
        Some(Position(ticks * self.tick.unwrap_or(1)))
    }

    /// The rows from `from` on.
    #[must_use]
    pub fn at_or_after(&self, from: Position) -> Expr {
        self.value().gt_eq(self.literal(from))
    }

    /// For strings, a comparison with a literal that all rows from `from` on pass, whatever their offsets are.
    #[must_use]
    pub fn text_bound(&self, from: Position) -> Option<Expr> {
        let day = from.minus(ONE_DAY).day().filter(|_| self.is_text())?;
        Some(self.column().gt_eq(lit(day.to_string())))
    }

    /// The partitions that may have rows from `from` on. Their length is not declared: the value may be the start of an
    /// hour, day, week, month, quarter or year, in any time zone.
    #[must_use]
    pub fn partitions_from(&self, from: Position) -> Option<Expr> {
        let day = from.minus(ONE_DAY).day()?;
        let quarter = day.month0() / 3 * 3 + 1;
        let back = |days: u32| day.checked_sub_days(chrono::Days::new(days.into()));
        let starts = [
            NaiveDate::from_ymd_opt(day.year(), 1, 1),
            NaiveDate::from_ymd_opt(day.year(), quarter, 1),
            day.with_day(1),
            back(day.weekday().num_days_from_monday()),
            back(day.weekday().num_days_from_sunday()),
        ];
        let mut starts: Vec<NaiveDate> = starts.into_iter().flatten().filter(|start| *start < day).collect();
        starts.sort_unstable();
        starts.dedup();
        let midnight = |day: NaiveDate| match self.is_text() {
            true => lit(day.to_string()),
            false => self.literal(Position::start_of(day)),
        };
        // East of Greenwich a day starts before it does in UTC.
        let is_date = matches!(self.data_type, DataType::Date32 | DataType::Date64);
        let since = |day: NaiveDate| Some(self.column().gt_eq(midnight(if is_date { day } else { day.pred_opt()? })));
        let mut kept = since(day)?;
        for start in starts {
            kept = kept.or(since(start)?.and(self.column().lt(midnight(start.succ_opt()?))));
        }
        Some(kept.or(self.column().is_null()))
    }

    /// The first value that is not before `at`, in the type of [`Self::value`].
    fn literal(&self, at: Position) -> Expr {
        let nanos = if self.by_day { at.0.div_euclid(DAY).saturating_mul(DAY) } else { at.0 };
        let tick = self.tick.unwrap_or(1);
        let ticks = nanos.div_euclid(tick) + i128::from(nanos.rem_euclid(tick) > 0);
        let clamped = i64::try_from(ticks).unwrap_or(if ticks < 0 { i64::MIN } else { i64::MAX });
        let zone = match &self.data_type {
            DataType::Timestamp(_, zone) => zone.clone(),
            _ => None,
        };
        lit(match &self.data_type {
            DataType::Timestamp(TimeUnit::Second, _) => ScalarValue::TimestampSecond(Some(clamped), zone),
            DataType::Timestamp(TimeUnit::Millisecond, _) => ScalarValue::TimestampMillisecond(Some(clamped), zone),
            DataType::Timestamp(TimeUnit::Microsecond, _) => ScalarValue::TimestampMicrosecond(Some(clamped), zone),
            DataType::Timestamp(TimeUnit::Nanosecond, _) => ScalarValue::TimestampNanosecond(Some(clamped), zone),
            DataType::Date32 => ScalarValue::Date32(Some(i32::try_from(clamped).unwrap_or(i32::MIN))),
            DataType::Date64 => ScalarValue::Date64(Some(clamped)),
            DataType::UInt64 => ScalarValue::UInt64(Some(u64::try_from(ticks).unwrap_or(0))),
            text if is_text(text) => ScalarValue::TimestampMicrosecond(Some(clamped), Some(parse_time::ZONE.into())),
            integer => {
                let wide = ScalarValue::Int64(Some(clamped));
                wide.cast_to(integer).ok().filter(|narrow| !narrow.is_null()).unwrap_or(wide)
            }
        })
    }
}
