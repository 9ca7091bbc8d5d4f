//! Reads times of day, and the templates of `to_date` and `to_timestamp`, by PostgreSQL's rules.
//!
//! The dialect `ancho` keeps the reader in `date_formats`, whose results differ for short years and weekdays.
use ancho_core::{
    calendar::{
        instants::nearest_steps,
        written_dates::{self, JULIAN_EPOCH},
    },
    convert::quoted,
    dialect::round_fraction,
    error::{Condition, Error},
};
use arrow::{
    array::{ArrayRef, TimestampMicrosecondArray},
    compute::kernels::cast_utils::string_to_time_nanoseconds,
};
use chrono::{Datelike, NaiveDate, Weekday};
use datafusion::common::Result;

use super::{row::map_rows, scalar::Previous};

/// The function. Its timestamp is in UTC if the string has an offset, unless a third argument asks for the local time.
pub const READ_TEMPLATE: &str = "ancho_pg_read_template";
/// The function that tells whether a template has an offset.
pub const HAS_OFFSET: &str = "ancho_pg_has_offset";

/// A time of day as Arrow reads it, if that is another spelling.
#[must_use]
pub fn time_of_day(text: &str) -> Option<String> {
    if string_to_time_nanoseconds(text).is_ok() {
        return round_fraction(text);
    }
    written_dates::time_of_day(text).map(|time| round_fraction(&time).unwrap_or(time))
}

/// What a pattern sets. `Ignored` is the last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Field {
    Year,
    Century,
    Era,
    Month,
    Week,
    WeekOfMonth,
    DayOfYear,
    Day,
    /// Sunday is 1.
    DayOfWeek,
    Julian,
    Hour,
    Meridiem,
    Minute,
    Second,
    SecondOfDay,
    Milli,
    Micro,
    ZoneHour,
    ZoneMinute,
    Ignored,
}

/// A name, its field, and its digits where nothing separates it from the next; 0 for a word.
type Pattern = (&'static str, Field, usize);

/// One comes before those that it starts with.
#[rustfmt::skip]
const PATTERNS: &[Pattern] = {
    use Field::*;
    &[
        ("Y,YYY", Year, 5), ("YYYY", Year, 4), ("YYY", Year, 3), ("YY", Year, 2), ("Y", Year, 1), ("IYYY", Year, 4),
        ("IYY", Year, 3), ("IY", Year, 2), ("IW", Week, 2), ("IDDD", DayOfYear, 3), ("ID", DayOfWeek, 1), ("I", Year, 1),
        ("CC", Century, 2), ("AD", Era, 0), ("BC", Era, 0), ("A.D.", Era, 0), ("B.C.", Era, 0), ("Q", Ignored, 1),
        ("MONTH", Month, 0), ("MON", Month, 0), ("RM", Month, 0), ("MM", Month, 2), ("WW", Week, 2), ("W", WeekOfMonth, 1),
        ("DAY", DayOfWeek, 0), ("DY", DayOfWeek, 0), ("DDD", DayOfYear, 3), ("DD", Day, 2), ("D", DayOfWeek, 1),
        ("J", Julian, 1), ("HH24", Hour, 2), ("HH12", Hour, 2), ("HH", Hour, 2), ("MI", Minute, 2),
        ("SSSSS", SecondOfDay, 5), ("SSSS", SecondOfDay, 4), ("SS", Second, 2), ("MS", Milli, 3), ("US", Micro, 6),
        ("FF1", Micro, 1), ("FF2", Micro, 2), ("FF3", Micro, 3), ("FF4", Micro, 4), ("FF5", Micro, 5), ("FF6", Micro, 6),
        ("AM", Meridiem, 0), ("PM", Meridiem, 0), ("A.M.", Meridiem, 0), ("P.M.", Meridiem, 0), ("TZH", ZoneHour, 2),
        ("TZM", ZoneMinute, 2), ("OF", ZoneHour, 2), ("TZ", Ignored, 0), ("FX", Ignored, 0),
    ]
};

const MONTHS: &str = "january february march april may june july august september october november december";
const DAYS: &str = "sunday monday tuesday wednesday thursday friday saturday";

#[derive(Debug, Clone, Copy)]
enum Piece {
    /// `is_free` is `FM`, and `is_ordinal` is `TH`.
    Pattern {
        pattern: Pattern,
        is_free: bool,
        is_ordinal: bool,
    },
    Separator,
    Literal(char),
}

fn is_separator(character: char) -> bool {
    character.is_ascii_whitespace() || character.is_ascii_punctuation()
}

/// Takes a word in any case from the start of `rest`, if it is there.
fn take(rest: &mut &str, word: &str) -> bool {
    let Some((start, after)) = rest.split_at_checked(word.len()) else { return false };
    let is_there = start.eq_ignore_ascii_case(word);
    if is_there {
        *rest = after;
    }
    is_there
}

fn take_char(rest: &mut &str) -> Option<char> {
    let first = rest.chars().next()?;
    *rest = &rest[first.len_utf8()..];
    Some(first)
}

/// Takes spaces, and counts them.
fn take_spaces(rest: &mut &str) -> i64 {
    let length = rest.len();
    *rest = rest.trim_ascii_start();
    (length - rest.len()) as i64
}

/// A number of exactly `width` characters or of any length, and that length.
fn take_number(rest: &mut &str, width: Option<usize>) -> Option<(i64, usize)> {
    let sign = usize::from(rest.starts_with(['+', '-']));
    let length = width.unwrap_or_else(|| sign + rest[sign..].bytes().take_while(u8::is_ascii_digit).count());
    let (digits, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some((digits.parse::<i32>().ok()?.into(), length))
}

/// The position of the longest word that comes next, from 1.
fn take_word(rest: &mut &str, pattern: &str) -> Option<i64> {
    let (words, most) = match pattern {
        "MONTH" => (MONTHS, 9),
        "MON" => (MONTHS, 3),
        "RM" => ("i ii iii iv v vi vii viii ix x xi xii", 9),
        "DAY" => (DAYS, 9),
        "DY" => (DAYS, 3),
        "AD" | "BC" => ("ad bc", 9),
        "A.D." | "B.C." => ("a.d. b.c.", 9),
        "AM" | "PM" => ("am pm", 9),
        "A.M." | "P.M." => ("a.m. p.m.", 9),
        _ => return None,
    };
    let text = *rest;
    let is_next = |word: &str| text.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
    let found = words.split(' ').map(|word| &word[..word.len().min(most)]).zip(1_i64..);
    let (word, position) = found.filter(|(word, _)| is_next(word)).max_by_key(|(word, _)| word.len())?;
    take(rest, word).then_some(position)
}

fn pieces(mut rest: &str) -> Vec<Piece> {
    let mut all = Vec::new();
    while !rest.is_empty() {
        let is_free = take(&mut rest, "FM");
        take(&mut rest, "TM");
        if let Some(&pattern) = PATTERNS.iter().find(|pattern| take(&mut rest, pattern.0)) {
            all.push(Piece::Pattern { pattern, is_free, is_ordinal: take(&mut rest, "TH") });
        } else if take(&mut rest, "\\\"") {
            all.push(Piece::Separator);
        } else if take(&mut rest, "\"") {
            while let Some(character) = take_char(&mut rest).filter(|character| *character != '"') {
                let escaped = if character == '\\' { take_char(&mut rest) } else { None };
                all.push(Piece::Literal(escaped.unwrap_or(character)));
            }
        } else if let Some(character) = take_char(&mut rest) {
            all.push(if is_separator(character) { Piece::Separator } else { Piece::Literal(character) });
        }
    }
    all
}

pub(super) fn has_offset(template: &str) -> bool {
    let is_offset =
        |piece: &Piece| matches!(piece, Piece::Pattern { pattern: (_, Field::ZoneHour | Field::ZoneMinute, _), .. });
    pieces(template).iter().any(is_offset)
}

/// What a string says. A field that it lacks is 0.
#[derive(Default)]
struct Read {
    fields: [i64; Field::Ignored as usize + 1],
    has_short_year: bool,
    is_iso: Option<bool>,
    has_12_hours: bool,
    is_west: bool,
    /// Of `FF1` to `FF6`.
    precision: Option<u32>,
}

impl Read {
    fn get(&self, field: Field) -> i64 {
        self.fields[field as usize]
    }

    fn get_or(&self, field: Field, default: i64) -> i64 {
        if self.get(field) == 0 { default } else { self.get(field) }
    }

    /// Fails if the field has another value.
    fn set(&mut self, field: Field, value: i64) -> Option<()> {
        let old = std::mem::replace(&mut self.fields[field as usize], value);
        (old == 0 || old == value || field == Field::Ignored).then_some(())
    }

    fn of(text: &str, pieces: &[Piece]) -> Option<Self> {
        // `spare` counts the characters that were skipped beyond those of the template.
        let (mut read, mut rest, mut spare, mut is_exact) = (Self::default(), text, 0_i64, false);
        for (at, piece) in pieces.iter().enumerate() {
            if rest.is_empty() {
                break;
            }
            if matches!(piece, Piece::Pattern { pattern: ("FX", ..), .. }) {
                is_exact = true;
                continue;
            }
            if !is_exact && (at == 0 || matches!(piece, Piece::Pattern { .. })) {
                spare += take_spaces(&mut rest);
            }
            match *piece {
                Piece::Pattern { pattern, is_free, is_ordinal } => {
                    let meets_digit = match pieces.get(at + 1) {
                        Some(Piece::Pattern { pattern, .. }) => pattern.2 > 0,
                        Some(Piece::Literal(next)) => next.is_ascii_digit(),
                        _ => false,
                    };
                    if pattern.1 == Field::ZoneHour {
                        let follows_minus = spare > 0 && text[..text.len() - rest.len()].ends_with('-');
                        read.is_west = !take(&mut rest, "+") && (take(&mut rest, "-") || follows_minus);
                    }
                    let is_fixed = meets_digit && !is_free && !is_ordinal;
                    read.field(&mut rest, pattern, is_fixed.then_some(pattern.2))?;
                    if is_ordinal {
                        take_char(&mut rest);
                        take_char(&mut rest);
                    }
                    spare = if is_exact { 0 } else { take_spaces(&mut rest) };
                }
                Piece::Separator if !is_exact && !rest.starts_with(is_separator) => spare -= 1,
                Piece::Literal(_) if !is_exact && spare > 0 => spare -= 1,
                _ => {
                    take_char(&mut rest);
                }
            }
        }
        Some(read)
    }

    fn field(&mut self, rest: &mut &str, (name, field, digits): Pattern, width: Option<usize>) -> Option<()> {
        let is_iso = name.starts_with('I');
        let has_calendar =
            is_iso || name.starts_with(['Y', 'W']) || field == Field::Month || matches!(name, "D" | "DD" | "DDD");
        if has_calendar && self.is_iso.replace(is_iso) == Some(!is_iso) {
            return None;
        }
        self.has_12_hours |= field == Field::Meridiem || matches!(name, "HH" | "HH12");
        if digits == 0 {
            return self.set(field, take_word(rest, name)?);
        }
        take_spaces(rest);
        let (number, length) = take_number(rest, width.filter(|_| !matches!(name, "Y,YYY" | "OF")))?;
        let scaled = |places: usize| number * 10_i64.pow(places.saturating_sub(length) as u32);
        let value = match (name, field) {
            ("Y,YYY", _) => {
                take(rest, ",").then_some(())?;
                number * 1000 + take_number(rest, Some(3))?.0
            }
            ("OF", _) if length == 4 => self.set(Field::ZoneMinute, number % 100).map(|()| number / 100)?,
            ("OF", _) if take(rest, ":") => self.set(Field::ZoneMinute, take_number(rest, None)?.0).map(|()| number)?,
            ("ID", _) => {
                if number >= 7 {
                    1
                } else {
                    number + 1
                }
            }
            // The year that is nearest to 2020.
            (_, Field::Year) if digits < 4 && length < 4 => match number {
                ..70 | 100..520 => number + 2000,
                70..100 => number + 1900,
                _ => number + 1000,
            },
            (_, Field::Milli) => scaled(3),
            (_, Field::Micro) => scaled(6),
            _ => number,
        };
        self.has_short_year |= field == Field::Year && digits <= 2;
        if name.starts_with("FF") {
            self.precision = Some(digits as u32);
        }
        self.set(field, value)
    }

    /// 0 is 1 BC.
    fn year(&self) -> i64 {
        let sign = if self.get(Field::Era) == 2 { -1 } else { 1 };
        match (self.get(Field::Year), sign * self.get(Field::Century)) {
            (0, 0) => 0,
            (0, century) => (century - i64::from(century > 0)) * 100 + 1,
            (year, century) if century == 0 || !self.has_short_year => sign * year + i64::from(sign * year < 0),
            (year, century) if year % 100 == 0 => century * 100 + i64::from(century < 0),
            (year, century @ 1..) => (century - 1) * 100 + year % 100,
            (year, century) => (century + 1) * 100 - year % 100 + 1,
        }
    }

    fn date(&self) -> Option<NaiveDate> {
        let year = i32::try_from(self.year()).ok()?;
        let of_days = |days: i64| NaiveDate::from_epoch_days(i32::try_from(days).ok()?);
        let (week, ordinal) = (self.get(Field::Week), self.get(Field::DayOfYear));
        let date = if self.get(Field::Julian) != 0 {
            of_days(self.get(Field::Julian) - JULIAN_EPOCH)?
        } else if week == 0 && ordinal == 0 {
            NaiveDate::from_ymd_opt(year, 1, 1)?
        } else if self.is_iso == Some(true) {
            let in_week = (self.get_or(Field::DayOfWeek, 2) + 5) % 7;
            let days = if week == 0 { ordinal - 1 } else { (week - 1) * 7 + in_week };
            of_days(i64::from(NaiveDate::from_isoywd_opt(year, 1, Weekday::Mon)?.to_epoch_days()) + days)?
        } else {
            (self.get(Field::Year) != 0 || self.get(Field::Century) != 0).then_some(())?;
            NaiveDate::from_yo_opt(year, u32::try_from(if week == 0 { ordinal } else { week * 7 - 6 }).ok()?)?
        };
        let day = match self.get(Field::WeekOfMonth) {
            0 => i64::from(date.day()),
            week => week * 7 - 6,
        };
        let (month, day) = (self.get_or(Field::Month, date.month().into()), self.get_or(Field::Day, day));
        let date = NaiveDate::from_ymd_opt(date.year(), u32::try_from(month).ok()?, u32::try_from(day).ok()?)?;
        (-JULIAN_EPOCH..90_000_000).contains(&i64::from(date.to_epoch_days())).then_some(date)
    }

    /// Since 1970; `None` if a field is out of range.
    fn microseconds(&self, is_local: bool) -> Option<i64> {
        let below = |value: i64, end: i64| (0..end).contains(&value).then_some(value);
        let of_day = self.get(Field::SecondOfDay);
        let mut hour = self.get_or(Field::Hour, of_day / 3600);
        if self.has_12_hours {
            hour = hour % 12 + if self.get(Field::Meridiem) == 2 { 12 } else { 0 };
        }
        let minute = below(self.get_or(Field::Minute, of_day / 60 % 60), 60)?;
        let seconds = below(hour, 24)? * 3600 + minute * 60 + below(self.get_or(Field::Second, of_day % 60), 60)?;
        let fraction = below(self.get(Field::Milli) * 1000 + self.get(Field::Micro), 1_000_000)?;
        let offset = below(self.get(Field::ZoneHour), 16)? * 3600 + below(self.get(Field::ZoneMinute), 60)? * 60;
        let seconds = seconds + i64::from(self.date()?.to_epoch_days()) * 86_400;
        if is_local {
            return Some(seconds * 1_000_000);
        }
        let micros = (seconds + if self.is_west { offset } else { -offset }) * 1_000_000 + fraction;
        let step = 10_i64.pow(6 - self.precision.unwrap_or(6));
        Some(nearest_steps(i128::from(micros) * 1000, step * 1000) as i64 * step)
    }
}

pub(super) fn read_all(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut previous = Previous::new();
    map_rows::<TimestampMicrosecondArray, i64>(arguments, rows, |row| {
        let (text, template) = (row.text(0), row.text(1));
        let pieces: &Vec<Piece> = previous.get(template, || Ok(pieces(template)))?;
        if pieces.iter().any(|piece| matches!(piece, Piece::Pattern { pattern: ("TZ", ..), .. })) {
            return Err(Error::unsupported("the pattern TZ cannot be read; use TZH:TZM or AT TIME ZONE").into());
        }
        let message = || format!("{} is not a valid date or time in the format {}", quoted(text), quoted(template));
        let read =
            Read::of(text, pieces).filter(|read| !read.has_12_hours || (1..=12).contains(&read.get(Field::Hour)));
        let read = read.ok_or_else(|| Error::invalid(message()).with(Condition::BadDateTime))?;
        let beyond = || Error::out_of_range(message()).with(Condition::DateTimeOverflow);
        Ok(Some(read.microseconds(row.boolean(2, false)).ok_or_else(beyond)?))
    })
}
