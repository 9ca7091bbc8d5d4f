//! The date formats of MySQL, which Trino has too, and of Snowflake, translated to those of `strptime` and `strftime`.
use ancho_core::{convert::quoted, error::Error};
use chrono::format::Item;
use datafusion::common::Result;

use super::date_formats::{Format, items};

/// MySQL's specifiers, each with its format for `strptime`.
#[rustfmt::skip]
const MYSQL: &[(char, &str)] = &[
    ('a', "%a"), ('b', "%b"), ('c', "%m"), ('d', "%d"), ('e', "%d"), ('f', "%n"), ('H', "%H"), ('h', "%I"),
    ('I', "%I"), ('i', "%M"), ('j', "%j"), ('k', "%H"), ('l', "%I"), ('M', "%B"), ('m', "%m"), ('p', "%p"),
    ('r', "%I:%M:%S %p"), ('S', "%S"), ('s', "%S"), ('T', "%T"), ('v', "%V"), ('W', "%A"), ('x', "%G"),
    ('Y', "%Y"), ('y', "%y"), ('%', "%%"),
];

/// Snowflake's patterns, each with its formats for `strptime` and for chrono. One comes before those that it starts with.
const SNOWFLAKE: &[(&str, [&str; 2])] = &[
    ("YYYY", ["%Y", "%Y"]),
    ("YY", ["%y", "%y"]),
    ("MMMM", ["%B", "%B"]),
    ("MON", ["%b", "%b"]),
    ("MM", ["%m", "%m"]),
    ("DD", ["%d", "%d"]),
    ("DY", ["%a", "%a"]),
    ("HH24", ["%H", "%H"]),
    ("HH12", ["%I", "%I"]),
    ("HH", ["%H", "%H"]),
    ("MI", ["%M", "%M"]),
    ("SS", ["%S", "%S"]),
    ("AM", ["%p", "%p"]),
    ("PM", ["%p", "%p"]),
    ("FF3", ["%n", "%3f"]),
    ("FF6", ["%n", "%6f"]),
    ("FF9", ["%n", "%9f"]),
    ("FF", ["%n", "%9f"]),
    ("TZH:TZM", ["%z", "%:z"]),
    ("TZHTZM", ["%z", "%z"]),
    ("TZH", ["%z", "%:::z"]),
    ("%", ["%%", "%%"]),
];

pub(super) fn mysql_reader(format: &str) -> Result<Format> {
    let (mut translated, mut rest) = (String::new(), format);
    while let Some((before, after)) = rest.split_once('%') {
        let found = MYSQL.iter().find(|(letter, _)| after.starts_with(*letter));
        let (_, specifier) = found.ok_or_else(|| unsupported(format, &rest[before.len()..]))?;
        translated.extend([before, *specifier]);
        rest = &after[1..];
    }
    translated.push_str(rest);
    Format::of_translated(&translated)
}

pub(super) fn snowflake_reader(format: &str) -> Result<Format> {
    Format::of_translated(&from_snowflake(format, |[read, _]| read)?)
}

pub(super) fn snowflake_writer(format: &str) -> Result<Vec<Item<'static>>> {
    items(&from_snowflake(format, |[_, written]| written)?)
}

fn from_snowflake(format: &str, choose: fn([&'static str; 2]) -> &'static str) -> Result<String> {
    let (mut translated, mut rest) = (String::new(), format);
    while let Some(first) = rest.chars().next() {
        let starts = |pattern: &str| rest.get(..pattern.len()).is_some_and(|start| start.eq_ignore_ascii_case(pattern));
        rest = if let Some((pattern, formats)) = SNOWFLAKE.iter().find(|(pattern, _)| starts(pattern)) {
            translated.push_str(choose(*formats));
            &rest[pattern.len()..]
        } else if let Some(after) = rest.strip_prefix('"') {
            let (text, after) = after.split_once('"').unwrap_or((after, ""));
            translated.push_str(&text.replace('%', "%%"));
            after
        } else if first.is_ascii_alphanumeric() && !matches!(first, 'T' | 'Z') {
            return Err(unsupported(format, rest).into());
        } else {
            translated.push(first);
            &rest[first.len_utf8()..]
        };
    }
    Ok(translated)
}

fn unsupported(format: &str, rest: &str) -> Error {
    Error::unsupported(format!("format {}: the pattern at {} is not supported", quoted(format), quoted(rest)))
}
