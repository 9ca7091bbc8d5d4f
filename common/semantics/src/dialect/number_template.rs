//! PostgreSQL's templates for numbers in `to_char` and `to_number`, in the C locale.
use std::sync::Arc;

use ancho_core::{
    convert::quoted,
    error::{Condition, Error},
    limits::memory,
};
use arrow::{
    array::{ArrayRef, AsArray, StringBuilder},
    compute::cast,
    datatypes::{DataType, Float64Type},
};
use datafusion::common::{DataFusionError, Result};

const MAX_BYTES: usize = 1_000;

fn bad_argument(message: String) -> DataFusionError {
    Error::invalid(message).with(Condition::BadArgument).into()
}

/// `to_char` of numbers.
pub(super) fn to_char(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let given = arguments[0].data_type();
    let numbers = cast(&arguments[0], if given.is_floating() { &DataType::Float64 } else { &DataType::Utf8View })?;
    let (mut texts, mut last) = (StringBuilder::new(), ("", Template::parse("")?));
    for (row, format) in arguments[1].as_string::<i32>().iter().enumerate() {
        let Some(format) = format.filter(|_| numbers.is_valid(row)) else {
            texts.append_null();
            continue;
        };
        if last.0 != format {
            last = (format, Template::parse(format)?);
        }
        let number = match numbers.as_primitive_opt::<Float64Type>() {
            Some(floats) => rounded_float(floats.value(row), last.1.scale, given)?,
            None => rounded(numbers.as_string_view().value(row), last.1.scale),
        };
        texts.append_value(last.1.write(&number));
        memory::check("to_char", texts.values_slice().len() as u64, numbers.len())?;
    }
    Ok(Arc::new(texts.finish()))
}

/// It has no more digits than its type can tell.
fn rounded_float(number: f64, scale: usize, data_type: &DataType) -> Result<String> {
    if !number.is_finite() {
        return Err(Error::unsupported("to_char of NaN or an infinity is not supported").into());
    }
    let precise: usize = if *data_type == DataType::Float64 { 15 } else { 6 };
    let scale = scale.min(precise.saturating_sub(format!("{:.0}", number.abs()).len()));
    Ok(format!("{number:.scale$}"))
}

/// A decimal with exactly `scale` digits after the point, rounded away from zero.
fn rounded(number: &str, scale: usize) -> String {
    let unsigned = number.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let mut digits = format!("0{whole}{fraction:0<scale$.scale$}").into_bytes();
    if fraction.as_bytes().get(scale).is_some_and(|next| *next >= b'5') {
        let last = digits.iter().rposition(|digit| *digit != b'9').unwrap_or(0);
        digits[last] += 1;
        digits[last + 1..].fill(b'0');
    }
    let sign = if number.starts_with('-') && digits.iter().any(|digit| *digit != b'0') { "-" } else { "" };
    digits.insert(digits.len() - scale, b'.');
    format!("{sign}{}", String::from_utf8_lossy(&digits))
}

fn ordinal_suffix(digits: &str) -> &'static str {
    match digits.as_bytes() {
        [.., b'1', _] => "th",
        [.., b'1'] => "st",
        [.., b'2'] => "nd",
        [.., b'3'] => "rd",
        _ => "th",
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Part {
    Digit,
    Zero,
    Point,
    Comma,
    /// `S`, which stays next to the digits.
    Anchored,
    Brackets,
    /// What a positive and a negative number have in this place.
    Sign(char, char),
    Compact,
    Currency,
    /// `TH` or `th`.
    Ordinal {
        is_upper: bool,
    },
    Literal(char),
}

#[rustfmt::skip]
const PATTERNS: [(&str, Option<Part>); 18] = [
    ("9", Some(Part::Digit)), ("0", Some(Part::Zero)), (".", Some(Part::Point)), ("D", Some(Part::Point)),
    (",", Some(Part::Comma)), ("G", Some(Part::Comma)), ("FM", Some(Part::Compact)), ("PR", Some(Part::Brackets)),
    ("MI", Some(Part::Sign(' ', '-'))), ("PL", Some(Part::Sign('+', ' '))), ("SG", Some(Part::Sign('+', '-'))),
    ("S", Some(Part::Anchored)), ("L", Some(Part::Currency)),
    ("EEEE", None), ("RN", None), ("V", None), ("B", None), ("C", None),
];

pub(crate) struct Template {
    parts: Vec<Part>,
    /// The digits and the point among them.
    places: Vec<Part>,
    whole: usize,
    scale: usize,
}

impl Template {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        if text.len() > MAX_BYTES {
            return Err(bad_argument(format!("a template for numbers may have {MAX_BYTES} bytes")));
        }
        let (mut parts, mut letters, mut is_quoted) = (Vec::new(), text.chars(), false);
        loop {
            let rest = letters.as_str();
            let is_next = |name: &str| rest.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name));
            if let Some((name, part)) = PATTERNS.into_iter().find(|(name, _)| !is_quoted && is_next(name)) {
                parts.push(part.ok_or_else(|| Error::unsupported(format!("the pattern {name} is not supported")))?);
                letters = rest[name.len()..].chars();
                continue;
            }
            if !is_quoted && (rest.starts_with("TH") || rest.starts_with("th")) {
                parts.push(Part::Ordinal { is_upper: rest.starts_with('T') });
                letters = rest[2..].chars();
                continue;
            }
            match letters.next() {
                None => break,
                Some('"') => is_quoted = !is_quoted,
                Some('\\') if is_quoted || is_next("\\\"") => parts.push(Part::Literal(letters.next().unwrap_or('\\'))),
                Some(letter) => parts.push(Part::Literal(letter)),
            }
        }
        let places: Vec<Part> =
            parts.iter().copied().filter(|part| matches!(part, Part::Digit | Part::Zero | Part::Point)).collect();
        let whole = places.iter().take_while(|part| **part != Part::Point).count();
        if places.iter().skip(whole + 1).any(|part| *part == Part::Point) {
            return Err(bad_argument(format!("the template {} has several decimal points", quoted(text))));
        }
        Ok(Self { scale: places.len().saturating_sub(whole + 1), parts, places, whole })
    }

    fn has(&self, part: Part) -> bool {
        self.parts.contains(&part)
    }

    fn has_placed_minus(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::Sign(_, '-')))
    }

    /// What stands right before and after the digits.
    fn signs(&self, is_negative: bool) -> (&'static str, &'static str) {
        let blank = if self.has(Part::Compact) { "" } else { " " };
        let sign = if is_negative { "-" } else { "+" };
        if let Some(at) = self.parts.iter().position(|part| *part == Part::Anchored) {
            let before = self.parts[..at].iter().filter(|part| self.places.contains(part)).count();
            return if before < self.whole { (sign, "") } else { ("", sign) };
        }
        match (self.has(Part::Brackets), is_negative) {
            _ if self.has_placed_minus() => ("", ""),
            (true, true) => ("<", ">"),
            (true, false) => (blank, blank),
            (false, true) => ("-", ""),
            (false, false) => (blank, ""),
        }
    }

    /// A character for each place, up to the last one that is shown.
    fn digits(&self, unsigned: &str) -> String {
        let (whole, mut fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let (whole, width) = (whole.trim_start_matches('0'), self.whole);
        let point = if fraction.is_empty() { "" } else { "." };
        if whole.len().max(1) > width {
            return format!("{}{point}{}", "#".repeat(width), "#".repeat(fraction.len()));
        }
        if self.has(Part::Compact) {
            let kept =
                self.places.iter().rposition(|part| *part == Part::Zero).map_or(0, |at| at.saturating_sub(width));
            fraction = &fraction[..fraction.trim_end_matches('0').len().max(kept).min(fraction.len())];
        }
        let padded = self.places[..width].iter().skip_while(|part| **part != Part::Zero).count();
        let padded = padded.max(usize::from(fraction.is_empty()));
        let whole = format!("{whole:0>padded$}");
        format!("{whole:>width$}{point}{fraction}")
    }

    fn write(&self, number: &str) -> String {
        let (is_negative, digits) = (number.starts_with('-'), self.digits(number.trim_start_matches('-')));
        let has_suffix = !is_negative && !self.has(Part::Point) && !digits.contains('#');
        let ((before, after), is_compact) = (self.signs(is_negative), self.has(Part::Compact));
        let (mut text, mut digits, mut has_begun) = (String::new(), digits.chars(), false);
        let shown = |letter: char| (letter != ' ' || !is_compact).then_some(letter);
        for part in &self.parts {
            match *part {
                Part::Digit | Part::Zero | Part::Point => {
                    let Some(digit) = digits.next() else { continue };
                    if digit != ' ' && !has_begun {
                        text.push_str(before);
                        has_begun = true;
                    }
                    text.extend(shown(digit));
                    if digits.as_str().is_empty() {
                        text.push_str(after);
                    }
                }
                Part::Comma => text.extend(shown(if has_begun { ',' } else { ' ' })),
                Part::Sign(positive, negative) => text.extend(shown(if is_negative { negative } else { positive })),
                Part::Currency => text.push(' '),
                Part::Ordinal { is_upper } if has_suffix => {
                    let suffix = ordinal_suffix(number.trim_end_matches('.'));
                    text.extend(suffix.chars().map(|own| if is_upper { own.to_ascii_uppercase() } else { own }));
                }
                Part::Literal(letter) => text.push(letter),
                Part::Anchored | Part::Brackets | Part::Compact | Part::Ordinal { .. } => {}
            }
        }
        text
    }

    /// Each place takes one character, and skips it unless it belongs to a number.
    pub(crate) fn read(&self, text: &str) -> Result<String> {
        let (mut letters, mut number, mut is_negative) = (text.chars().peekable(), String::new(), false);
        let is_signed = self.has(Part::Anchored) || self.has_placed_minus();
        let is_sign = |letter: &char| matches!(letter, '-' | '+') || (*letter == '<' && self.has(Part::Brackets));
        let is_other = |letter: &char| !matches!(letter, '0'..='9' | '.' | ',' | '+' | '-');
        for part in &self.parts {
            match part {
                Part::Digit | Part::Zero | Part::Point => {
                    letters.next_if_eq(&' ');
                    if number.is_empty() {
                        is_negative |= letters.next_if(is_sign).is_some_and(|sign| sign != '+');
                    }
                    let scale = number.split_once('.').map(|(_, fraction)| fraction.len());
                    match letters.next() {
                        Some(digit @ '0'..='9') if scale != Some(self.scale) => number.push(digit),
                        Some('.') if scale.is_none() && self.has(Part::Point) => number.push('.'),
                        Some('-') if is_signed => is_negative = true,
                        _ => {}
                    }
                    is_negative |= self.has(Part::Anchored) && letters.next_if_eq(&'-').is_some();
                }
                Part::Comma => _ = letters.next_if_eq(&','),
                Part::Sign(..) => is_negative |= letters.next_if(|next| is_sign(next) || is_other(next)) == Some('-'),
                Part::Currency => _ = letters.next_if(is_other),
                Part::Ordinal { .. } => _ = letters.next_if(is_other).and_then(|_| letters.next_if(is_other)),
                Part::Literal(_) => _ = letters.next(),
                Part::Anchored | Part::Brackets | Part::Compact => {}
            }
        }
        if number.trim_matches('.').is_empty() {
            return Err(bad_argument(format!("{} has no number in the places of the template", quoted(text))));
        }
        Ok(format!("{}0{}", if is_negative { "-" } else { "" }, number.trim_end_matches('.')))
    }
}
