//! PostgreSQL's templates for dates and times, such as `YYYY-MM-DD HH24:MI`.
use ancho_core::error::{Error, Result};
use chrono::{Datelike, NaiveDateTime, Timelike};

/// What is formatted.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    pub(super) local: NaiveDateTime,
    /// Seconds ahead of UTC, if it has a zone.
    pub(super) offset: Option<i32>,
}

/// What a pattern stands for.
#[derive(Debug, Clone, Copy)]
enum Field {
    /// With at least so many digits.
    Number(usize, fn(NaiveDateTime) -> i64),
    /// The year, with a comma before its last three digits.
    GroupedYear,
    /// So many digits of the second's fraction.
    Fraction(u32),
    /// In the case of the pattern, and padded to so many characters.
    Word(usize, fn(Moment) -> String),
}

/// Patterns of the date. One comes before those that it starts with.
const DATE: &[(&str, Field)] = &[
    ("Y,YYY", Field::GroupedYear),
    ("YYYY", Field::Number(4, |t| year(t.year()))),
    ("YYY", Field::Number(3, |t| year(t.year()) % 1_000)),
    ("YY", Field::Number(2, |t| year(t.year()) % 100)),
    ("Y", Field::Number(1, |t| year(t.year()) % 10)),
    ("IYYY", Field::Number(4, |t| year(t.iso_week().year()))),
    ("IYY", Field::Number(3, |t| year(t.iso_week().year()) % 1_000)),
    ("IY", Field::Number(2, |t| year(t.iso_week().year()) % 100)),
    ("IW", Field::Number(2, |t| t.iso_week().week().into())),
    ("IDDD", Field::Number(3, |t| (t.iso_week().week0() * 7 + t.weekday().number_from_monday()).into())),
    ("ID", Field::Number(1, |t| t.weekday().number_from_monday().into())),
    ("I", Field::Number(1, |t| year(t.iso_week().year()) % 10)),
    ("CC", Field::Number(2, |t| (year(t.year()) + 99) / 100 * if t.year() > 0 { 1 } else { -1 })),
    ("Q", Field::Number(1, |t| (t.month0() / 3 + 1).into())),
    ("MONTH", Field::Word(9, |m| m.local.format("%B").to_string())),
    ("MON", Field::Word(0, |m| m.local.format("%b").to_string())),
    ("MM", Field::Number(2, |t| t.month().into())),
    ("RM", Field::Word(4, |m| ROMAN[m.local.month0() as usize].to_owned())),
    ("WW", Field::Number(2, |t| (t.ordinal0() / 7 + 1).into())),
    ("W", Field::Number(1, |t| (t.day0() / 7 + 1).into())),
    ("DAY", Field::Word(9, |m| m.local.format("%A").to_string())),
    ("DY", Field::Word(0, |m| m.local.format("%a").to_string())),
    ("DDD", Field::Number(3, |t| t.ordinal().into())),
    ("DD", Field::Number(2, |t| t.day().into())),
    ("D", Field::Number(1, |t| t.weekday().number_from_sunday().into())),
    ("J", Field::Number(1, |t| i64::from(t.num_days_from_ce()) + 1_721_425)),
    ("AD", ERA),
    ("BC", ERA),
    ("A.D.", DOTTED_ERA),
    ("B.C.", DOTTED_ERA),
];

/// Patterns of the time of day.
const TIME: &[(&str, Field)] = &[
    ("HH24", Field::Number(2, |t| t.hour().into())),
    ("HH12", Field::Number(2, |t| t.hour12().1.into())),
    ("HH", Field::Number(2, |t| t.hour12().1.into())),
    ("MI", Field::Number(2, |t| t.minute().into())),
    ("SSSSS", Field::Number(1, |t| t.num_seconds_from_midnight().into())),
    ("SSSS", Field::Number(1, |t| t.num_seconds_from_midnight().into())),
    ("SS", Field::Number(2, |t| t.second().into())),
    ("MS", Field::Fraction(3)),
    ("US", Field::Fraction(6)),
    ("FF1", Field::Fraction(1)),
    ("FF2", Field::Fraction(2)),
    ("FF3", Field::Fraction(3)),
    ("FF4", Field::Fraction(4)),
    ("FF5", Field::Fraction(5)),
    ("FF6", Field::Fraction(6)),
    ("AM", MERIDIEM),
    ("PM", MERIDIEM),
    ("A.M.", DOTTED_MERIDIEM),
    ("P.M.", DOTTED_MERIDIEM),
    ("TZH", Field::Word(0, |m| offset(m).0)),
    ("TZM", Field::Word(0, |m| format!("{:02}", offset(m).1))),
    ("TZ", Field::Word(0, zone)),
    ("OF", Field::Word(0, short_offset)),
];

const ERA: Field = Field::Word(0, |m| if m.local.year() > 0 { "AD" } else { "BC" }.to_owned());
const DOTTED_ERA: Field = Field::Word(0, |m| if m.local.year() > 0 { "A.D." } else { "B.C." }.to_owned());
const MERIDIEM: Field = Field::Word(0, |m| if m.local.hour() < 12 { "AM" } else { "PM" }.to_owned());
const DOTTED_MERIDIEM: Field = Field::Word(0, |m| if m.local.hour() < 12 { "A.M." } else { "P.M." }.to_owned());
const ROMAN: [&str; 12] = ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

/// Patterns that may be capitalized, besides upper and lower case.
const NAMES: [&str; 4] = ["Month", "Mon", "Day", "Dy"];

/// Patterns of PostgreSQL and Oracle that are refused, and not copied like other text.
const UNSUPPORTED: [&str; 6] = ["TM", "FX", "FF7", "FF8", "FF9", "RR"];

/// The year before 1 AD is 1 BC.
fn year(year: i32) -> i64 {
    (if year > 0 { year } else { 1 - year }).into()
}

/// Hours with their sign, and minutes.
fn offset(moment: Moment) -> (String, i32) {
    let seconds = moment.offset.unwrap_or(0);
    (format!("{}{:02}", if seconds < 0 { '-' } else { '+' }, seconds.abs() / 3_600), seconds.abs() / 60 % 60)
}

fn short_offset(moment: Moment) -> String {
    match offset(moment) {
        (hours, 0) => hours,
        (hours, minutes) => format!("{hours}:{minutes:02}"),
    }
}

fn zone(moment: Moment) -> String {
    match moment.offset {
        None => String::new(),
        Some(0) => "UTC".to_owned(),
        Some(_) => short_offset(moment),
    }
}

#[derive(Debug, Clone, Copy)]
enum Case {
    Upper,
    Lower,
    Capitalized,
}

impl Case {
    /// All words are ASCII.
    fn write(self, word: &str, text: &mut String) {
        text.extend(word.chars().map(|letter| match self {
            Self::Upper => letter.to_ascii_uppercase(),
            Self::Lower => letter.to_ascii_lowercase(),
            Self::Capitalized => letter,
        }));
    }
}

/// Takes `keyword` from the start of `rest`, if it is there in one of its spellings.
fn take(rest: &mut &str, keyword: &str) -> Option<Case> {
    let (start, after) =
        rest.split_at_checked(keyword.len()).filter(|(start, _)| start.eq_ignore_ascii_case(keyword))?;
    let case = match start {
        _ if start == keyword => Case::Upper,
        _ if !start.bytes().any(|byte| byte.is_ascii_uppercase()) => Case::Lower,
        _ if NAMES.contains(&start) => Case::Capitalized,
        _ => return None,
    };
    *rest = after;
    Some(case)
}

#[derive(Debug)]
enum Piece {
    Literal(char),
    Pattern { field: Field, case: Case, padded: bool, ordinal: Option<Case> },
}

/// A parsed template.
#[derive(Debug)]
pub(super) struct Template(Vec<Piece>);

impl Template {
    /// `has_date` is false for a time of day.
    pub(super) fn parse(template: &str, has_date: bool) -> Result<Self> {
        let mut pieces = Vec::new();
        let mut rest = template;
        while !rest.is_empty() {
            let padded = take(&mut rest, "FM").is_none();
            if let Some(pattern) = UNSUPPORTED.iter().find(|pattern| take(&mut rest, pattern).is_some()) {
                return Err(Error::unsupported(format!(
                    "to_char: the pattern {pattern} is not supported; put literal text in double quotes"
                )));
            }
            let found = DATE.iter().chain(TIME).find_map(|(name, field)| Some((name, *field, take(&mut rest, name)?)));
            match found {
                Some((name, ..)) if !has_date && DATE.iter().any(|(of_date, _)| of_date == name) => {
                    return Err(Error::unsupported(format!("to_char: the pattern {name} needs a date, not a time")));
                }
                Some((_, field, case)) => {
                    pieces.push(Piece::Pattern { field, case, padded, ordinal: take(&mut rest, "TH") });
                }
                None => rest = literal(rest, &mut pieces),
            }
        }
        Ok(Self(pieces))
    }

    pub(super) fn write(&self, moment: Moment, text: &mut String) {
        for piece in &self.0 {
            match *piece {
                Piece::Literal(character) => text.push(character),
                Piece::Pattern { field: Field::Word(width, word), case, padded, .. } => {
                    let width = if padded { width } else { 0 };
                    let word = word(moment);
                    case.write(&word, text);
                    text.extend(std::iter::repeat_n(' ', width.saturating_sub(word.len())));
                }
                Piece::Pattern { field: Field::Number(width, number), padded, ordinal, .. } => {
                    push_number(text, number(moment.local), if padded { width } else { 0 }, ordinal);
                }
                Piece::Pattern { field: Field::GroupedYear, ordinal, .. } => {
                    push_number(text, year(moment.local.year()) / 1_000, 1, None);
                    text.push(',');
                    push_number(text, year(moment.local.year()) % 1_000, 3, ordinal);
                }
                Piece::Pattern { field: Field::Fraction(digits), ordinal, .. } => {
                    let fraction = moment.local.nanosecond() / 10_u32.pow(9 - digits);
                    push_number(text, fraction.into(), digits as usize, ordinal);
                }
            }
        }
    }
}

/// Takes one character, or text in double quotes, and returns what follows.
fn literal<'a>(rest: &'a str, pieces: &mut Vec<Piece>) -> &'a str {
    let mut characters = rest.chars();
    match characters.next() {
        Some('"') => {
            while let Some(character) = characters.next().filter(|character| *character != '"') {
                let escaped = if character == '\\' { characters.next() } else { None };
                pieces.push(Piece::Literal(escaped.unwrap_or(character)));
            }
        }
        Some('\\') if characters.as_str().starts_with('"') => pieces.extend(characters.next().map(Piece::Literal)),
        other => pieces.extend(other.map(Piece::Literal)),
    }
    characters.as_str()
}

fn push_number(text: &mut String, number: i64, width: usize, ordinal: Option<Case>) {
    let (mut digits, mut start, mut rest) = ([b'0'; 20], 20, number.unsigned_abs());
    while rest > 0 {
        start -= 1;
        digits[start] += (rest % 10) as u8;
        rest /= 10;
    }
    text.extend((number < 0).then_some('-'));
    text.extend(digits[start.min(20 - width.max(1))..].iter().copied().map(char::from));
    let Some(case) = ordinal else { return };
    let suffix = match (number.abs() % 100, number.abs() % 10) {
        (11..=13, _) => "th",
        (_, 1) => "st",
        (_, 2) => "nd",
        (_, 3) => "rd",
        _ => "th",
    };
    case.write(suffix, text);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_are_read_as_in_postgresql() {
        let moment = Moment { local: "2024-01-02T15:04:05.678".parse().unwrap(), offset: Some(-12_600) };
        for (template, expected) in [
            ("YYYY-MM-DD\"T\"HH24:MI:SS.MS", "2024-01-02T15:04:05.678"),
            ("FMDay, FMDDth FMMonth yy", "Tuesday, 2nd January 24"),
            ("DAY|mon|HH12 a.m.", "TUESDAY  |jan|03 p.m."),
            ("OF TZH TZM", "-03:30 -03 30"),
            ("\"a\\\"Y\" \\\" é \"open", "a\"Y \" é open"),
            ("Y,YYYth", "2,024th"),
            ("FM", ""),
        ] {
            let mut text = String::new();
            Template::parse(template, true).unwrap().write(moment, &mut text);
            assert_eq!(text, expected);
        }
        assert!(Template::parse("TMMonth", true).is_err());
        assert!(Template::parse("HH24 DD", false).is_err());
    }
}
