//! Rows as JSON, CSV or an Arrow stream.
//!
//! | type | JSON | CSV |
//! |---|---|---|
//! | NULL | `null` | nothing |
//! | boolean | `true`, `false` | the same |
//! | integers | number, all digits | the same |
//! | floats | number; `"NaN"`, `"inf"`, `"-inf"` as text | the same without quotes |
//! | decimals | text with all digits: most JSON readers turn numbers into floats | the digits |
//! | text | text | text; empty text as `""` |
//! | binary | text of hexadecimal digits | the same |
//! | date, time, timestamp | ISO 8601 text, with the offset if the type has a zone | the same |
//! | interval, duration | text | the same |
//! | list | array | its JSON |
//! | struct | object | its JSON |
//! | map | array of `{"key", "value"}`, since keys need not be text | its JSON |
//! | union | its value | its JSON |
//!
//! Columns of equal name would hide one another in a JSON object: the second `id` is called `id_2`, and so on.
use ancho_core::{
    error::{Error, Result},
    export::with_distinct_names,
};
use arrow::{
    array::{Array, LargeStringArray, RecordBatch},
    datatypes::Schema,
    error::ArrowError,
    ipc::writer::StreamWriter,
};
use bytes::Bytes;
use http::{HeaderMap, header};

use super::cell::{BigIntegers, Cell, csv_text, json_text};

/// Form of an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// An array of objects.
    Json,
    /// RFC 4180 with a header line.
    Csv,
    /// An Arrow IPC stream.
    Arrow,
}

impl Format {
    /// The first format of `Accept` that is offered, JSON without such a header; `None` if none is.
    #[must_use]
    pub fn accepted(headers: &HeaderMap) -> Option<Self> {
        media_ranges(headers).find_map(Self::of_media_range)
    }

    pub(super) fn of_media_range(range: &str) -> Option<Self> {
        match range {
            "application/json" | "application/*" | "*/*" | "" => Some(Self::Json),
            "text/csv" | "text/*" => Some(Self::Csv),
            "application/vnd.apache.arrow.stream" => Some(Self::Arrow),
            _ => None,
        }
    }

    /// Its media type.
    #[must_use]
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Csv => "text/csv; charset=utf-8; header=present",
            Self::Arrow => "application/vnd.apache.arrow.stream",
        }
    }
}

/// The media ranges of `Accept` in their order, without parameters.
pub(super) fn media_ranges(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let accept = headers.get(header::ACCEPT).map_or(Some("*/*"), |accept| accept.to_str().ok());
    accept
        .into_iter()
        .flat_map(|accept| accept.split(','))
        .map(|range| range.split(';').next().unwrap_or_default().trim())
}

/// Renders one answer part by part.
pub struct Renderer {
    form: Form,
}

enum Form {
    Json {
        /// `"name":` of each column.
        names: Vec<Vec<u8>>,
        started: bool,
    },
    Csv {
        /// The header line, until it is out.
        header: Vec<u8>,
    },
    Arrow(Box<StreamWriter<Vec<u8>>>),
}

impl Renderer {
    /// For rows of `schema`, which is of edge types.
    ///
    /// # Errors
    /// The schema cannot be encoded.
    pub fn new(format: Format, schema: &Schema) -> Result<Self> {
        let names = || schema.fields().iter().map(|field| field.name().as_str());
        let form = match format {
            Format::Json => Form::Json { names: json_names(schema), started: false },
            Format::Csv => {
                let mut header = Vec::new();
                for (index, name) in names().enumerate() {
                    if index > 0 {
                        header.push(b',');
                    }
                    csv_text(name, &mut header);
                }
                header.extend_from_slice(b"\r\n");
                Form::Csv { header }
            }
            Format::Arrow => Form::Arrow(Box::new(StreamWriter::try_new(Vec::new(), schema).map_err(unrendered)?)),
        };
        Ok(Self { form })
    }

    /// The next rows.
    ///
    /// # Errors
    /// A value has no text form, such as a date outside of the calendar.
    pub fn rows(&mut self, batch: &RecordBatch) -> Result<Bytes> {
        match &mut self.form {
            Form::Json { names, started } => {
                json_rows(batch, names, || if std::mem::replace(started, true) { ",\n" } else { "[" }, "")
                    .map_err(unrendered)
            }
            Form::Csv { header } => csv_rows(batch, std::mem::take(header)).map_err(unrendered),
            Form::Arrow(writer) => {
                writer.write(batch).map_err(unrendered)?;
                Ok(std::mem::take(writer.get_mut()).into())
            }
        }
    }

    /// What comes after the last row; also the head if there was no row.
    ///
    /// # Errors
    /// As [`Renderer::rows`].
    pub fn end(&mut self) -> Result<Bytes> {
        match &mut self.form {
            Form::Json { started, .. } => Ok(Bytes::from_static(if *started { b"]\n" } else { b"[]\n" })),
            Form::Csv { header } => Ok(std::mem::take(header).into()),
            Form::Arrow(writer) => {
                writer.finish().map_err(unrendered)?;
                Ok(std::mem::take(writer.get_mut()).into())
            }
        }
    }
}

pub(super) fn unrendered(error: ArrowError) -> Error {
    Error::invalid(format!("a result value has no form in this format: {error}"))
}

/// Lists, structs and maps as strings of JSON, as CSV has them.
pub fn json_strings(array: &dyn Array) -> Result<LargeStringArray> {
    let cell = Cell::new(array, BigIntegers::Numbers).map_err(unrendered)?;
    let text = |row: usize| -> Result<Option<String>> {
        let mut json = Vec::new();
        cell.json(row, &mut json).map_err(unrendered)?;
        Ok(array.is_valid(row).then(|| String::from_utf8_lossy(&json).into_owned()))
    };
    (0..array.len()).map(text).collect()
}

/// Rows as one JSON object in each line, with the values that an answer over HTTP has.
///
/// # Errors
/// As [`Renderer::rows`].
pub fn json_lines(batch: &RecordBatch) -> Result<Bytes> {
    json_rows(batch, &json_names(batch.schema_ref()), || "", "\n").map_err(unrendered)
}

/// `"name":` of each column.
fn json_names(schema: &Schema) -> Vec<Vec<u8>> {
    let key = |name: &String| {
        let mut out = Vec::with_capacity(name.len() + 3);
        json_text(name, &mut out);
        out.push(b':');
        out
    };
    with_distinct_names(schema).fields().iter().map(|field| key(field.name())).collect()
}

fn json_rows(
    batch: &RecordBatch,
    names: &[Vec<u8>],
    mut before: impl FnMut() -> &'static str,
    after: &str,
) -> Result<Bytes, ArrowError> {
    let columns =
        batch.columns().iter().map(|c| Cell::new(c.as_ref(), BigIntegers::Numbers)).collect::<Result<Vec<_>, _>>()?;
    let mut out = Vec::new();
    for row in 0..batch.num_rows() {
        out.extend_from_slice(before().as_bytes());
        out.push(b'{');
        for (index, (name, column)) in names.iter().zip(&columns).enumerate() {
            if index > 0 {
                out.push(b',');
            }
            out.extend_from_slice(name);
            column.json(row, &mut out)?;
        }
        out.push(b'}');
        out.extend_from_slice(after.as_bytes());
    }
    Ok(out.into())
}

fn csv_rows(batch: &RecordBatch, header: Vec<u8>) -> Result<Bytes, ArrowError> {
    let columns =
        batch.columns().iter().map(|c| Cell::new(c.as_ref(), BigIntegers::Numbers)).collect::<Result<Vec<_>, _>>()?;
    let mut out = header;
    for row in 0..batch.num_rows() {
        for (index, column) in columns.iter().enumerate() {
            if index > 0 {
                out.push(b',');
            }
            column.csv(row, &mut out)?;
        }
        out.extend_from_slice(b"\r\n");
    }
    Ok(out.into())
}
