//! The options of `COPY`, checked against each other.
use std::collections::BTreeMap;

use ancho_core::{
    error::{Condition, Error, Result},
    postgres::Format,
};
use arrow::datatypes::Schema;
use datafusion::logical_expr::sqlparser::tokenizer::Span;

/// The options as they are written, each with its values and the span of its name.
pub(super) type Written = BTreeMap<String, (Vec<String>, Span)>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    Text,
    Csv,
    Binary,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Header {
    Absent,
    Present,
    /// It must have the names of the columns.
    Match,
}

#[derive(Debug, Clone)]
pub(super) struct Options {
    pub(super) layout: Layout,
    pub(super) header: Header,
    pub(super) delimiter: u8,
    pub(super) quote: u8,
    pub(super) escape: u8,
    pub(super) null: Vec<u8>,
    written: Written,
}

impl Options {
    pub(super) fn new(written: Written, is_in: bool) -> Result<Self> {
        let value = |name: &str| written.get(name).map(|(values, _)| values.join(","));
        let at = |name: &str| span_of(&written, &[name]);
        let word = |name: &str| value(name).map(|value| value.to_ascii_lowercase());
        let layout = match word("format").as_deref() {
            None | Some("text") => Layout::Text,
            Some("csv") => Layout::Csv,
            Some("binary") => Layout::Binary,
            Some(other) => {
                return Err(bad(format!("COPY format {other} is not known; use text, csv or binary")).at(at("format")));
            }
        };
        written.keys().try_for_each(|name| check_applies(name, layout, is_in).map_err(|error| error.at(at(name))))?;
        if !matches!(word("encoding").as_deref(), None | Some("utf8" | "utf-8" | "unicode")) {
            return Err(Error::unsupported("COPY supports only the encoding UTF8").at(at("encoding")));
        }
        let flag = |name: &str| match word(name).as_deref() {
            None | Some("false" | "off" | "0") => Ok(false),
            Some("" | "true" | "on" | "1") => Ok(true),
            Some(_) => Err(syntax(format!("COPY option {name} must be true or false")).at(at(name))),
        };
        // Rows never need freezing here.
        flag("freeze")?;
        let header = match word("header").as_deref() {
            Some("match") if is_in => Header::Match,
            _ if flag("header")? => Header::Present,
            _ => Header::Absent,
        };
        let byte = |name: &str, default: u8| match value(name).as_deref().map(str::as_bytes) {
            None => Ok(default),
            Some([b'\n' | b'\r']) => Err(bad(format!("the COPY {name} cannot be a line break")).at(at(name))),
            Some([byte]) => Ok(*byte),
            Some(_) => Err(Error::unsupported(format!("the COPY {name} must be one ASCII character")).at(at(name))),
        };
        let (delimiter, null) = if layout == Layout::Csv { (b',', "") } else { (b'\t', "\\N") };
        let (delimiter, quote) = (byte("delimiter", delimiter)?, byte("quote", b'"')?);
        let (escape, null) = (byte("escape", quote)?, value("null").unwrap_or_else(|| null.to_owned()).into_bytes());
        Self { layout, header, delimiter, quote, escape, null, written }.unambiguous()
    }

    fn unambiguous(self) -> Result<Self> {
        let is_csv = self.layout == Layout::Csv;
        let is_taken = if is_csv {
            self.delimiter == self.quote
        } else {
            matches!(self.delimiter, b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9')
        };
        if is_taken {
            let span = span_of(&self.written, &["delimiter", "quote"]);
            return Err(bad(format!("the COPY delimiter cannot be {}", char::from(self.delimiter))).at(span));
        }
        if self.null.iter().any(|byte| [b'\n', b'\r', self.delimiter].contains(byte) || (is_csv && *byte == self.quote))
        {
            let text = "the COPY null string cannot hold a line break, the delimiter or the quote";
            return Err(bad(text.to_owned()).at(span_of(&self.written, &["null", "delimiter"])));
        }
        Ok(self)
    }

    pub(super) fn format(&self) -> Format {
        if self.layout == Layout::Binary { Format::Binary } else { Format::Text }
    }

    /// For each column, whether an option such as `force_quote` lists it.
    pub(super) fn listed(&self, option: &str, columns: &Schema) -> Result<Vec<bool>> {
        let mut listed = vec![false; columns.fields().len()];
        let Some((names, span)) = self.written.get(option) else { return Ok(listed) };
        for name in names {
            match columns.index_of(name) {
                Ok(index) => listed[index] = true,
                Err(_) if name == "*" => listed.fill(true),
                Err(_) => {
                    let message = format!("{option} names the column {name}, which is not copied");
                    return Err(Error::invalid(message).with(Condition::UnknownColumn).at(*span));
                }
            }
        }
        Ok(listed)
    }
}

/// That of the first of these options that is written.
fn span_of(written: &Written, names: &[&str]) -> Span {
    names.iter().find_map(|name| written.get(*name)).map_or(Span::empty(), |(_, span)| *span)
}

fn check_applies(name: &str, layout: Layout, is_in: bool) -> Result<()> {
    let is_csv = layout == Layout::Csv;
    let (applies, only) = match name {
        "format" | "freeze" | "encoding" => return Ok(()),
        "delimiter" | "null" | "header" => (layout != Layout::Binary, "text and CSV"),
        "quote" | "escape" => (is_csv, "CSV"),
        "force_quote" => (is_csv && !is_in, "COPY TO in CSV"),
        "force_null" | "force_not_null" => (is_csv && is_in, "COPY FROM in CSV"),
        _ => return Err(syntax(format!("COPY option {name} is not known"))),
    };
    if applies { Ok(()) } else { Err(Error::unsupported(format!("the option {name} is only for {only}"))) }
}

fn bad(message: String) -> Error {
    Error::invalid(message).with(Condition::BadArgument)
}

pub(super) fn syntax(message: impl Into<String>) -> Error {
    Error::invalid(message).with(Condition::Syntax)
}
