//! Reads dates, times and timestamps. Each policy takes the ISO forms first, and differs in what else it accepts:
//!
//! * files: `Written::read` and `read_leniently`, stated formats and dates that can be read in only one way;
//! * the wire: [`wire_timestamp`] and [`wire_time`], also eras and what a cast reads;
//! * casts: they are Arrow's, so `written_dates` respells their strings. `plain_iso` predicts their values.
use arrow::{
    array::timezone::Tz,
    compute::kernels::cast_utils::{Parser, string_to_time_nanoseconds},
    datatypes::{Date32Type, TimeUnit},
};
use chrono::{
    NaiveDate, NaiveDateTime, NaiveTime, Timelike,
    format::{self, Item, Numeric, Parsed, StrftimeItems},
};

use super::{TextRules, message::Problem, number::split_digits, range::SECONDS};
use crate::values::calendar::{
    instants::{CYCLE_DAYS, DAY, SECOND, datetime, is_utc, nanoseconds, tick},
    offsets::offset_at_local,
    written_dates,
};

const SECONDS_PER_DAY: i64 = 86_400;

/// A date or timestamp as it is written.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Written {
    /// Local time since 1970.
    seconds: i64,
    pub(super) nanoseconds: u32,
    /// Digits of the fraction, trailing zeros included.
    pub(super) digits: usize,
    pub(super) has_time: bool,
    /// Seconds ahead of UTC.
    pub(super) offset: Option<i32>,
    /// Read on request, but not a reason to infer a type: a compact time, or digits beyond nanoseconds.
    pub(super) irregular: bool,
}

impl Written {
    /// Reads the stated formats, then ISO 8601, then other dates that can be read in only one way. A time may follow
    /// any date.
    #[inline]
    pub(super) fn read(text: &str, rules: &TextRules) -> Option<Self> {
        let stated = rules.timestamp_format.as_deref().and_then(|format| Self::formatted(text, format));
        stated.or_else(|| match &rules.date_format {
            Some(format) => Self::stated_date(text, format).or_else(|| Self::iso(text)),
            None => Self::iso(text).or_else(|| Self::unambiguous(text)).or_else(|| Self::date_and_time(text)),
        })
    }

    /// A date in the stated format, which a time may follow.
    pub(super) fn stated_date(text: &str, pattern: &str) -> Option<Self> {
        let (date, rest) = Self::leading(text, pattern)?;
        let time = match rest.as_bytes() {
            [] => return Some(date),
            _ if date.has_time => return None,
            [b'T' | b't', ..] => &rest[1..],
            [b' ' | b',', ..] => rest.trim_start_matches([',', ' ']),
            _ => return None,
        };
        date.with_clock(time)
    }

    /// An unambiguous date that is not ISO 8601, followed by a time.
    fn date_and_time(text: &str) -> Option<Self> {
        let (date, time) = split_time(text)?;
        Self::unambiguous(date)?.with_clock(time)
    }

    /// Adds a time in ISO 8601 or as spreadsheets write it: `9:05`, `1:05:30 PM`.
    fn with_clock(self, time: &str) -> Option<Self> {
        self.with_time(time.as_bytes()).or_else(|| {
            let patterns = ["%H:%M", "%H:%M:%S", "%I:%M %p", "%I:%M:%S %p"];
            let time = patterns.into_iter().find_map(|pattern| NaiveTime::parse_from_str(time, pattern).ok())?;
            // A leap second is in the nanoseconds.
            let seconds = i64::from(time.num_seconds_from_midnight()) + i64::from(time.nanosecond()) / SECOND;
            Some(Self { seconds: self.seconds + seconds, has_time: true, ..self })
        })
    }

    /// `2024/01/02`, `2 Jan 2024` or `02-Jan-2024`.
    fn unambiguous(text: &str) -> Option<Self> {
        let pattern = match text.as_bytes() {
            [b'1'..=b'9', _, _, _, b'/', _, _, b'/', _, _] => "%Y/%m/%d",
            [b'0'..=b'9', .., b' ', b'1'..=b'9', _, _, _] if text.len() <= 11 => "%d %b %Y",
            [b'0'..=b'9', .., b'-', b'1'..=b'9', _, _, _] if text.len() <= 11 => "%d-%b-%Y",
            _ => return None,
        };
        Self::formatted(text, pattern)
    }

    /// Also reads the other dates that a cast takes, such as `2024-1-5`, `20240105` and `+10000-01-01`.
    #[inline]
    pub(super) fn read_leniently(text: &str, rules: &TextRules) -> Result<Self, Problem> {
        let other = || {
            let is_date = text.len() <= 10 || text.starts_with(['+', '-']);
            is_date.then_some(text).and_then(Date32Type::parse).map(Self::midnight)
        };
        Self::read(text, rules).or_else(other).ok_or(Problem::Invalid)
    }

    fn midnight(days: i32) -> Self {
        Self { seconds: i64::from(days) * SECONDS_PER_DAY, ..Self::default() }
    }

    #[inline]
    fn iso(text: &str) -> Option<Self> {
        let &[y1, y2, y3, y4, b'-', m1, m2, b'-', d1, d2, ref rest @ ..] = text.as_bytes() else {
            return None;
        };
        let year = pair(y1, y2)? * 100 + pair(y3, y4)?;
        let date = Self::midnight(NaiveDate::from_ymd_opt(year as i32, pair(m1, m2)?, pair(d1, d2)?)?.to_epoch_days());
        match rest {
            [] => Some(date),
            [b'T' | b't' | b' ', time @ ..] => date.with_time(time),
            _ => None,
        }
    }

    fn with_time(mut self, time: &[u8]) -> Option<Self> {
        let (hour, minute, second, mut rest) = match *time {
            [h1, h2, b':', m1, m2, b':', s1, s2, ref rest @ ..] => (pair(h1, h2)?, pair(m1, m2)?, pair(s1, s2)?, rest),
            [_, _, b':', _, _, b'.', ..] => return None,
            [h1, h2, b':', m1, m2, ref rest @ ..] => (pair(h1, h2)?, pair(m1, m2)?, 0, rest),
            [h1, h2, m1, m2, s1, s2, ref rest @ ..] => {
                self.irregular = true;
                (pair(h1, h2)?, pair(m1, m2)?, pair(s1, s2)?, rest)
            }
            _ => return None,
        };
        // A leap second is the next second, as in a cast.
        if hour > 23 || minute > 59 || second > 60 {
            return None;
        }
        self.has_time = true;
        self.seconds += i64::from(hour * 3600 + minute * 60 + second);
        if let [b'.', after @ ..] = rest {
            let (fraction, zone) = split_digits(after);
            if fraction.is_empty() {
                return None;
            }
            let (kept, dropped) = fraction.split_at(fraction.len().min(9));
            self.nanoseconds = fraction_of(kept);
            self.digits = kept.len();
            self.irregular |= dropped.iter().any(|digit| *digit != b'0');
            rest = zone;
        }
        self.offset = match rest.trim_ascii_start() {
            _ if rest.is_empty() => None,
            b"Z" | b"z" | b"UTC" | b"+00:00" | b"+00" => Some(0),
            // The zone database has regions of these names, with summer time.
            b"WET" => Some(0),
            b"CET" | b"MET" | b"WEST" => Some(3600),
            b"EET" | b"CEST" | b"MEST" => Some(2 * 3600),
            b"EEST" => Some(3 * 3600),
            b"EST" => Some(-5 * 3600),
            b"MST" => Some(-7 * 3600),
            b"HST" => Some(-10 * 3600),
            zone => Some(offset_at_local(&str::from_utf8(zone).ok()?.parse::<Tz>().ok()?, self.local().ok()?)),
        };
        Some(self)
    }

    fn formatted(text: &str, pattern: &str) -> Option<Self> {
        Self::leading(text, pattern).and_then(|(value, rest)| rest.is_empty().then_some(value))
    }

    /// What the pattern reads at the start of the text, and the rest of the text.
    fn leading<'t>(text: &'t str, pattern: &str) -> Option<(Self, &'t str)> {
        let (mut parsed, mut rest, mut digits) = (Parsed::new(), text, 0);
        for item in StrftimeItems::new(pattern) {
            if matches!(item, Item::Numeric(Numeric::Nanosecond, _)) {
                // `%f` is a fraction, as in Python and DuckDB. To chrono it is a number of nanoseconds.
                let fraction = split_digits(rest.as_bytes()).0;
                digits = fraction.len();
                if !(1..=9).contains(&digits) {
                    return None;
                }
                parsed.set_nanosecond(i64::from(fraction_of(fraction))).ok()?;
                rest = &rest[digits..];
            } else {
                let is_year = matches!(item, Item::Numeric(Numeric::Year, _));
                let after = format::parse_and_remainder(&mut parsed, rest, std::iter::once(item)).ok()?;
                // `%Y` would take the 24 of `03/04/24` for the year 24, and so would `%B %d %Y` that of `Jan 2024`.
                if is_year && rest[..rest.len() - after.len()].bytes().filter(u8::is_ascii_digit).count() < 4 {
                    return None;
                }
                rest = after;
            }
        }
        let has_time = parsed.hour_mod_12().is_some() || parsed.timestamp().is_some();
        let local = if has_time {
            parsed.to_naive_datetime_with_offset(parsed.offset().unwrap_or(0)).ok()?
        } else {
            parsed.to_naive_date().ok()?.and_time(NaiveTime::MIN)
        };
        let (seconds, fraction) = (local.and_utc().timestamp(), local.and_utc().timestamp_subsec_nanos());
        let value = Self {
            seconds: seconds + i64::from(fraction) / SECOND,
            nanoseconds: fraction % SECOND as u32,
            digits,
            has_time,
            offset: parsed.offset(),
            ..Self::default()
        };
        Some((value, rest))
    }

    fn local(&self) -> Result<NaiveDateTime, Problem> {
        datetime(nanoseconds(self.seconds, SECOND)).map_err(|_| Problem::OutOfRange)
    }

    fn local_nanoseconds(&self) -> i128 {
        nanoseconds(self.seconds, SECOND) + i128::from(self.nanoseconds)
    }

    /// The local date, in days since 1970.
    #[inline]
    pub(super) fn day(&self) -> i32 {
        self.seconds.div_euclid(SECONDS_PER_DAY) as i32
    }

    /// The date as written, whatever the offset.
    #[inline]
    pub(super) fn days(&self) -> Result<i32, Problem> {
        if self.seconds % SECONDS_PER_DAY != 0 || self.nanoseconds != 0 {
            return Err(Problem::TimeOfDay);
        }
        i32::try_from(self.seconds / SECONDS_PER_DAY).map_err(|_| Problem::OutOfRange)
    }

    /// The stored integer of a timestamp; finer digits are dropped. A time without an offset is one in `zone`.
    #[inline]
    pub(super) fn ticks(&self, unit: TimeUnit, zone: Option<&Tz>) -> Result<i64, Problem> {
        let offset = match (self.offset, zone) {
            (Some(offset), _) => offset,
            (None, Some(zone)) => offset_at_local(zone, self.local()?),
            (None, None) => 0,
        };
        let seconds = self.seconds - i64::from(offset);
        let ticks = nanoseconds(seconds, SECOND / tick(unit)) + i128::from(i64::from(self.nanoseconds) / tick(unit));
        i64::try_from(ticks).ok().filter(|_| SECONDS.contains(&seconds)).ok_or(Problem::OutOfRange)
    }
}

/// Nanoseconds since 1970 of `2024-01-31`, or of `2024-01-31 09:00:00.123456` if `has_time`: the forms whose value no
/// dialect or setting changes.
pub(crate) fn plain_iso(text: &str, has_time: bool) -> Option<i128> {
    let has_seconds = matches!(text.as_bytes().get(16..18), Some([b':', b'0'..=b'5']));
    let written = Written::iso(text).filter(|written| written.offset.is_none() && written.digits <= 6)?;
    let is_plain = if has_time { has_seconds && !written.irregular } else { !written.has_time };
    (is_plain && !text.starts_with("0000")).then(|| written.local_nanoseconds())
}

/// The local time in nanoseconds since 1970, and the seconds that it says it is ahead of UTC.
pub fn wire_timestamp(text: &str, keeps_zone: bool) -> Option<(i128, Option<i32>)> {
    let respelled = || written_dates::respell(text, keeps_zone).or_else(|| written_dates::padded(text));
    local_time(text).or_else(|| unusual_timestamp(text)).or_else(|| local_time(&respelled()?))
}

/// Nanoseconds since midnight. An offset is ignored.
pub fn wire_time(text: &str) -> Option<i64> {
    string_to_time_nanoseconds(split_offset(text)?.0).ok()
}

fn local_time(text: &str) -> Option<(i128, Option<i32>)> {
    let written = Written::read_leniently(text, &TextRules::default()).ok()?;
    Some((written.local_nanoseconds(), written.offset))
}

/// With an era, a year after 9999, an offset with seconds, or an offset after a date.
fn unusual_timestamp(text: &str) -> Option<(i128, Option<i32>)> {
    let without_era = text.replacen(" BC", "", 1);
    let (year, rest) = without_era.split_once('-').filter(|(year, _)| (4..=7).contains(&year.len()))?;
    let year = year.parse::<i64>().ok().filter(|year| *year > 0)?;
    let year = if without_era.len() < text.len() { 1 - year } else { year };
    let (day, time) = rest.split_at_checked(5)?;
    let (time, offset) = split_offset(time)?;
    let (local, named) = local_time(&format!("{}-{day}{time}", 2000 + year.rem_euclid(400)))?;
    Some((local + nanoseconds((year.div_euclid(400) - 5) * CYCLE_DAYS, DAY), offset.or(named)))
}

fn split_offset(text: &str) -> Option<(&str, Option<i32>)> {
    let Some(at) = text.find(['+', '-']) else { return Some((text, None)) };
    let mut seconds = 0;
    for (part, (unit, limit)) in text[at + 1..].splitn(3, ':').zip([(3600, 16), (60, 60), (1, 60)]) {
        seconds += unit * i32::from(part.parse::<u8>().ok().filter(|count| *count < limit)?);
    }
    Some((text[..at].trim_ascii_end(), Some(if text[at..].starts_with('-') { -seconds } else { seconds })))
}

/// The zone of a timestamp type, unless its local time is UTC.
pub(super) fn local_zone(name: Option<&str>) -> Result<Option<Tz>, String> {
    let name = name.filter(|name| !is_utc(Some(*name)));
    name.map(|name| name.parse::<Tz>().map_err(|_| format!("time zone '{name}' is not known"))).transpose()
}

/// The date and the time of a text such as `2 Jan 2024 13:00` or `1/2/2024, 1:00 PM`.
fn split_time(text: &str) -> Option<(&str, &str)> {
    let (date, time) = text.split_at(text[..text.find(':')?].rfind(' ')?);
    Some((date.trim_end_matches([',', ' ']), time.trim_start()))
}

/// Whether a text such as `03/04/2024` or `1.12.2024 13:00` is a date both with the day first and with the month first.
pub(super) fn is_date_in_either_order(text: &str) -> bool {
    let (text, time) = split_time(text).map_or((text, None), |(date, time)| (date, Some(time)));
    let parts = || {
        let separator = text.chars().take(3).find(|character| matches!(character, '/' | '.'))?;
        let (first, rest) = text.split_once(separator)?;
        let (second, year) = rest.split_once(separator)?;
        // With points and a short year it is more likely a version.
        let shaped = second.len() <= 2 && (year.len() == 4 || (year.len() == 2 && separator == '/'));
        let number = |part: &str| part.parse::<u32>().ok().filter(|_| shaped && !part.starts_with('+'));
        number(year).and(number(first).zip(number(second)))
    };
    parts().is_some_and(|(first, second)| (1..=12).contains(&first) && (1..=12).contains(&second))
        && time.is_none_or(|time| Written::default().with_clock(time).is_some())
}

/// The nanoseconds of at most nine digits after the point.
#[inline]
fn fraction_of(digits: &[u8]) -> u32 {
    let value = digits.iter().fold(0_u32, |value, digit| value * 10 + u32::from(digit - b'0'));
    value * 10_u32.pow(9 - digits.len() as u32)
}

#[inline]
fn pair(tens: u8, ones: u8) -> Option<u32> {
    let (tens, ones) = (tens.wrapping_sub(b'0'), ones.wrapping_sub(b'0'));
    (tens < 10 && ones < 10).then(|| u32::from(tens * 10 + ones))
}
