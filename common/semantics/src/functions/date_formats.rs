//! `strftime` and `strptime` with DuckDB's formats, and the reading of PostgreSQL's templates and other formats.
use std::{iter::once, sync::Arc};

use ancho_core::{
    convert::quoted,
    error::{Condition, Error},
};
use arrow::{
    array::{ArrayRef, TimestampMicrosecondArray},
    datatypes::{DataType, TimeUnit},
};
use chrono::{
    Datelike, FixedOffset, Timelike, Weekday,
    format::{Item, Numeric, Pad, Parsed, StrftimeItems, parse_and_remainder},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    dates::{Moment, moments},
    foreign_formats::mysql_reader,
    scalar::{Previous, Scalar, Takes, bad_argument, text_at, texts, written_column},
};

/// Reads a string by a template of PostgreSQL. Like `strptime` it gives a timestamp without a zone: UTC if the string has an offset.
pub const PARSE_TEMPLATE: &str = "ancho_parse_template";

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    const TEXTS: &[Takes] = &[Takes::Text, Takes::Text];
    let timestamp = || DataType::Timestamp(TimeUnit::Microsecond, None);
    let all = [
        Scalar::new("strftime", &[Takes::Time, Takes::Text], DataType::Utf8View, |a, n| write_all(a, n, output_items)),
        Scalar::new("strptime", TEXTS, timestamp(), |a, _| read_all(a, Format::of_strptime, true)),
        Scalar::new("try_strptime", TEXTS, timestamp(), |a, _| read_all(a, Format::of_strptime, false)),
        Scalar::new("date_parse", TEXTS, timestamp(), |a, _| read_all(a, mysql_reader, true)),
        Scalar::new(PARSE_TEMPLATE, TEXTS, timestamp(), |a, _| read_all(a, Format::of_template, true)),
    ];
    all.map(Scalar::function).into()
}

/// Whether a template of PostgreSQL reads an offset from UTC.
#[must_use]
pub fn template_has_offset(template: &str) -> bool {
    super::postgresql_times::has_offset(template)
}

/// The specifiers of a format, such as `%d` and `%-d`, and the text between them.
fn parts(mut format: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let end = match format.strip_prefix('%') {
            Some(rest) => rest.find(|c: char| c.is_ascii_alphabetic() || c == '%').map(|at| at + 2),
            None => format.find('%'),
        };
        let (part, rest) = format.split_at(end.unwrap_or(format.len()));
        format = rest;
        (!part.is_empty()).then_some(part)
    })
}

/// Chrono's items for a part of a format.
pub(super) fn items(part: &str) -> Result<Vec<Item<'static>>> {
    let translated = match part {
        "%c" => "%Y-%m-%d %H:%M:%S",
        "%x" => "%Y-%m-%d",
        other => other,
    };
    let items = StrftimeItems::new(translated).parse_to_owned();
    items.map_err(|_| bad_argument(format!("{} is not a format specifier", quoted(part))))
}

fn output_items(format: &str, whole_hours: bool) -> Result<Vec<Item<'static>>> {
    let mut all = Vec::new();
    for part in parts(format) {
        all.extend(items(match part {
            "%g" => "%3f",
            "%f" => "%6f",
            "%n" => "%9f",
            "%z" if whole_hours => "%:::z",
            "%z" => "%:z",
            other => other,
        })?);
    }
    Ok(all)
}

/// `compile` is also told whether the offset from UTC is in whole hours.
pub(super) fn write_all(
    arguments: &[ArrayRef],
    rows: usize,
    compile: fn(&str, bool) -> Result<Vec<Item<'static>>>,
) -> Result<ArrayRef> {
    let (moments, formats) = (moments(&arguments[0])?, texts(&arguments[1])?);
    let mut previous = Previous::new();
    written_column(rows, &mut |row, text| {
        let (Some(moment), Some(format)) = (moments[row], text_at(formats, row)) else { return Ok(false) };
        let whole_hours = moment.offset % 3_600 == 0;
        let items: &Vec<Item<'static>> = previous.get((format, whole_hours), || compile(format, whole_hours))?;
        let written = items.iter().try_for_each(|item| write_item(text, item, moment));
        let failed = || bad_argument(format!("a timestamp cannot be written in the format {}", quoted(format)));
        written.map(|()| true).ok_or_else(failed)
    })
}

/// Chrono's formatter is slow, so the usual items are written here.
fn write_item(text: &mut String, item: &Item<'_>, moment: Moment) -> Option<()> {
    let time = moment.local;
    let mut two_digits = |number: u32| {
        text.push(char::from(b'0' + (number / 10 % 10) as u8));
        text.push(char::from(b'0' + (number % 10) as u8));
    };
    match item {
        Item::Numeric(Numeric::Year, Pad::Zero) if (0..10_000).contains(&time.year()) => {
            two_digits(time.year() as u32 / 100);
            two_digits(time.year() as u32);
        }
        Item::Numeric(Numeric::Month, Pad::Zero) => two_digits(time.month()),
        Item::Numeric(Numeric::Day, Pad::Zero) => two_digits(time.day()),
        Item::Numeric(Numeric::Hour, Pad::Zero) => two_digits(time.hour()),
        Item::Numeric(Numeric::Minute, Pad::Zero) => two_digits(time.minute()),
        Item::Numeric(Numeric::Second, Pad::Zero) => two_digits(time.second()),
        Item::OwnedLiteral(literal) | Item::OwnedSpace(literal) => text.push_str(literal),
        // Formatting with a zone allocates its name. An item that needs the zone fails before it writes.
        _ if moment.offset == 0 && time.format_with_items(once(item)).write_to(text).is_ok() => {}
        _ => {
            let zoned = time.and_local_timezone(FixedOffset::east_opt(moment.offset)?).single()?;
            zoned.format_with_items(once(item)).write_to(text).ok()?;
        }
    }
    Some(())
}

#[derive(Debug)]
enum Piece {
    Items(Vec<Item<'static>>),
    /// At most so many digits of a second's fraction.
    Fraction(usize),
    /// `+09`, `+0930` or `+09:30`.
    Offset,
    /// Any character but a letter or digit, if there is one.
    Separator,
    /// Any one character.
    Skip,
}

/// Patterns of templates, each with its format. One comes before those that it starts with.
const PATTERNS: &[(&str, &str)] = &[
    ("YYYY", "%Y"),
    ("YY", "%y"),
    ("IYYY", "%G"),
    ("IW", "%V"),
    ("ID", "%u"),
    ("MONTH", "%B"),
    ("MON", "%b"),
    ("MM", "%m"),
    ("DAY", "%A"),
    ("DY", "%a"),
    ("DDD", "%j"),
    ("DD", "%d"),
    ("HH24", "%H"),
    ("HH12", "%I"),
    ("HH", "%I"),
    ("MI", "%M"),
    ("SS", "%S"),
    ("AM", "%p"),
    ("PM", "%p"),
    ("MS", "%g"),
    ("FF1", "%f"),
    ("FF2", "%f"),
    ("FF3", "%g"),
    ("FF4", "%f"),
    ("FF5", "%f"),
    ("FF6", "%f"),
    ("US", "%f"),
    ("TZH:TZM", "%z"),
    ("TZHTZM", "%z"),
    ("TZH", "%z"),
    ("OF", "%z"),
    ("FM", ""),
];

/// How strings are read.
#[derive(Debug)]
pub(super) struct Format {
    pieces: Vec<Piece>,
    style: Style,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Style {
    Strptime,
    /// As in PostgreSQL, the string may be shorter or longer than the format, and have more spaces.
    Template,
    /// As in Trino and Snowflake, the year is 1970 by default, and an offset from UTC is ignored.
    Translated,
}

impl Format {
    fn piece(part: &str) -> Result<Piece> {
        Ok(match part {
            "%g" => Piece::Fraction(3),
            "%f" => Piece::Fraction(6),
            "%n" => Piece::Fraction(9),
            "%z" => Piece::Offset,
            "%Z" => return Err(Error::unsupported("strptime: %Z is not supported; use %z or AT TIME ZONE").into()),
            other => Piece::Items(items(other)?),
        })
    }

    fn of_strptime(format: &str) -> Result<Self> {
        Ok(Self { pieces: parts(format).map(Self::piece).collect::<Result<_>>()?, style: Style::Strptime })
    }

    /// Another system's format, in the specifiers of `strptime`.
    pub(super) fn of_translated(format: &str) -> Result<Self> {
        Ok(Self { style: Style::Translated, ..Self::of_strptime(format)? })
    }

    fn of_template(template: &str) -> Result<Self> {
        let upper = template.to_ascii_uppercase();
        let (mut pieces, mut rest) = (Vec::new(), upper.as_str());
        while let Some(first) = rest.chars().next() {
            let after_first = &rest[first.len_utf8()..];
            let pattern = PATTERNS.iter().find(|(pattern, _)| rest.starts_with(*pattern));
            rest = if let Some((pattern, part)) = pattern.filter(|_| !rest.starts_with("SSSS")) {
                pieces.push(Self::piece(part)?);
                &rest[pattern.len()..]
            } else if let Some(after) = rest.strip_prefix("TH") {
                pieces.extend([Piece::Skip, Piece::Skip]);
                after
            } else if first == '"' {
                let (text, after) = after_first.split_once('"').unwrap_or((after_first, ""));
                pieces.extend(text.chars().map(|_| Piece::Skip));
                after
            } else if first.is_ascii_alphabetic() && !matches!(first, 'T' | 'Z') || rest.starts_with("TZ") {
                return Err(Error::unsupported(format!(
                    "template {}: the pattern at {} is not supported; put literal text in double quotes",
                    quoted(template),
                    quoted(rest)
                ))
                .into());
            } else {
                pieces.push(if first.is_alphanumeric() { Piece::Skip } else { Piece::Separator });
                after_first
            };
        }
        Ok(Self { pieces, style: Style::Template })
    }

    /// Microseconds since 1970.
    fn read(&self, text: &str) -> Option<i64> {
        let is_template = self.style == Style::Template;
        let (mut parsed, mut rest) = (Parsed::new(), text.trim());
        for (at, piece) in self.pieces.iter().enumerate() {
            if is_template && rest.is_empty() {
                break;
            }
            let field = if is_template { rest.trim_start() } else { rest };
            rest = match piece {
                Piece::Items(items) => parse_and_remainder(&mut parsed, field, items.iter()).ok()?,
                Piece::Offset => parse_and_remainder(&mut parsed, field, StrftimeItems::new("%#z")).ok()?,
                Piece::Fraction(most) => {
                    let (digits, after) =
                        field.split_at(field.bytes().take(*most).take_while(u8::is_ascii_digit).count());
                    parsed.set_nanosecond(digits.parse::<i64>().ok()? * 10_i64.pow(9 - digits.len() as u32)).ok()?;
                    after
                }
                // The sign is the offset's.
                Piece::Separator if matches!(self.pieces.get(at + 1), Some(Piece::Offset)) => field,
                Piece::Separator => field.strip_prefix(|c: char| !c.is_alphanumeric()).unwrap_or(field),
                Piece::Skip => rest.strip_prefix(|_: char| true)?,
            };
        }
        if !is_template && !rest.is_empty() {
            return None;
        }
        let year = match self.style {
            Style::Strptime => 1900,
            Style::Template => 0,
            Style::Translated => 1970,
        };
        // In DuckDB the years of two digits start at 1969, and in chrono at 1970.
        if self.style == Style::Strptime && parsed.year().is_none() && parsed.year_mod_100() == Some(69) {
            let _ = parsed.set_year_div_100(19);
        }
        complete(&mut parsed, year);
        let offset = parsed.offset().unwrap_or(0);
        let local = parsed.to_naive_datetime_with_offset(offset).ok()?;
        let shift = if self.style == Style::Translated { 0 } else { i64::from(offset) * 1_000_000 };
        Some(local.and_utc().timestamp_micros() - shift)
    }
}

/// Gives the missing fields their first value. Setting one that has a value fails and leaves it.
fn complete(parsed: &mut Parsed, year: i64) {
    if parsed.timestamp().is_some() {
        return;
    }
    if parsed.year().or(parsed.year_mod_100()).or(parsed.isoyear()).is_none() {
        let _ = parsed.set_year(year);
    }
    if parsed.isoweek().or(parsed.week_from_mon()).or(parsed.week_from_sun()).is_some() {
        let _ = parsed.set_weekday(Weekday::Mon);
    } else if parsed.ordinal().is_none() {
        let _ = (parsed.set_month(1), parsed.set_day(1));
    }
    let _ = (parsed.set_ampm(false), parsed.set_hour12(12), parsed.set_minute(0), parsed.set_second(0));
}

pub(super) fn read_all(arguments: &[ArrayRef], compile: fn(&str) -> Result<Format>, strict: bool) -> Result<ArrayRef> {
    let mut previous = Previous::new();
    let mut times = Vec::new();
    for row in texts(&arguments[0])?.iter().zip(texts(&arguments[1])?.iter()) {
        let (Some(text), Some(format)) = row else {
            times.push(None);
            continue;
        };
        let compiled: &Format = previous.get(format, || compile(format))?;
        let time = compiled.read(text);
        if strict && time.is_none() {
            let message = format!("{} is not a valid date or time in the format {}", quoted(text), quoted(format));
            return Err(Error::invalid(message).with(Condition::BadDateTime).into());
        }
        times.push(time);
    }
    Ok(Arc::new(TimestampMicrosecondArray::from(times)))
}
