//! The narrowest type that keeps the dates and timestamps of a column.
use arrow::datatypes::{DataType, TimeUnit};

use crate::values::{
    calendar::instants::tick,
    convert::{TextRules, number::Number, time::Written},
};

/// What the dates and timestamps of a column need.
#[derive(Debug, Clone, Default)]
pub(super) struct Instants {
    has_time: bool,
    after_midnight: bool,
    zoned: bool,
    unzoned: bool,
    /// One has an offset other than zero.
    shifted: bool,
    beyond_nanoseconds: bool,
    /// Most digits of a fraction, with trailing zeros and in the steps of the units without.
    written_digits: usize,
    digits: usize,
    /// Bounds that include 0.
    pub(super) first_day: i32,
    pub(super) last_day: i32,
}

impl Instants {
    /// False if the text is neither a date nor a timestamp.
    #[inline]
    pub(super) fn observe(&mut self, text: &str, rules: &TextRules) -> bool {
        let Some(value) = Written::read(text, rules) else {
            return false;
        };
        (self.first_day, self.last_day) = (self.first_day.min(value.day()), self.last_day.max(value.day()));
        self.has_time |= value.has_time;
        self.zoned |= value.offset.is_some();
        self.unzoned |= value.offset.is_none();
        self.shifted |= value.offset.is_some_and(|offset| offset != 0);
        self.after_midnight = self.after_midnight || value.days().is_err();
        self.written_digits = self.written_digits.max(value.digits);
        self.digits = self.digits.max(match value.nanoseconds {
            0 => 0,
            fraction if fraction.is_multiple_of(1_000_000) => 3,
            fraction if fraction.is_multiple_of(1_000) => 6,
            _ => 9,
        });
        let is_distant = value.ticks(TimeUnit::Nanosecond, None).is_err();
        self.beyond_nanoseconds |= is_distant;
        // `%s` reads any integer, so it applies only to columns that are declared as timestamps.
        let is_epoch = rules.timestamp_format.as_deref() == Some("%s") && Number::scan(text).is_some();
        !value.irregular && !is_epoch && (!is_distant || value.ticks(TimeUnit::Second, None).is_ok())
    }

    pub(super) fn merge(&mut self, other: &Self) {
        (self.first_day, self.last_day) = (self.first_day.min(other.first_day), self.last_day.max(other.last_day));
        self.has_time |= other.has_time;
        self.after_midnight |= other.after_midnight;
        self.zoned |= other.zoned;
        self.unzoned |= other.unzoned;
        self.shifted |= other.shifted;
        self.beyond_nanoseconds |= other.beyond_nanoseconds;
        self.written_digits = self.written_digits.max(other.written_digits);
        self.digits = self.digits.max(other.digits);
    }

    pub(super) fn data_type(&self) -> Option<DataType> {
        let unit = match self.written_digits.min(6).max(self.digits) {
            0 => TimeUnit::Second,
            1..=3 => TimeUnit::Millisecond,
            4..=6 => TimeUnit::Microsecond,
            _ => TimeUnit::Nanosecond,
        };
        let timestamp = DataType::Timestamp(unit, self.zoned.then(|| "UTC".into()));
        Some(if self.has_time { timestamp } else { DataType::Date32 }).filter(|data_type| self.fits(data_type))
    }

    pub(super) fn fits(&self, data_type: &DataType) -> bool {
        let DataType::Timestamp(unit, zone) = data_type else {
            return !self.after_midnight && !self.shifted;
        };
        // A timestamp without a zone is read as UTC, so it keeps times that are written in UTC.
        let keeps_zones = if zone.is_some() { !self.unzoned } else { !self.shifted };
        let in_range = *unit != TimeUnit::Nanosecond || !self.beyond_nanoseconds;
        keeps_zones && in_range && self.digits + tick(*unit).ilog10() as usize <= 9
    }
}
