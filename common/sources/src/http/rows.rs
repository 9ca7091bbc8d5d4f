//! The rows of an API's response.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::{json_path::JsonPath, remote::http::Request},
};
use ancho_files::jsonl::rows_at;
use arrow::{
    array::{ArrayRef, Int32Array, RecordBatch, StringViewArray, TimestampMicrosecondArray, UInt32Array},
    compute::take,
    datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit},
};
use serde_json::value::RawValue;

/// The columns that choose requests, in the order of [`Request`]'s fields.
pub(super) const REQUEST_COLUMNS: [&str; 3] = ["request_path", "request_query", "request_body"];

/// A row takes about 80 bytes besides its content, so the size of a response does not bound its memory.
pub(super) const MAX_ROWS: usize = 1_000_000;

const UTC: &str = "+00:00";

pub(super) fn schema() -> SchemaRef {
    let text = |name: &str| Field::new(name, DataType::Utf8View, false);
    let mut fields = REQUEST_COLUMNS.map(text).to_vec();
    fields.extend([
        text("content"),
        Field::new("response_status", DataType::Int32, false),
        Field::new("fetched_at", DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into())), false),
    ]);
    Arc::new(Schema::new(fields))
}

fn text_of(body: &[u8]) -> Result<&str> {
    // Some servers ignore `Accept-Encoding: identity`.
    if body.starts_with(&[0x1f, 0x8b]) {
        return Err(Error::unsupported("the response is compressed with gzip, which only files may be"));
    }
    let text = std::str::from_utf8(body).map_err(|_| Error::invalid("the response is not text in UTF-8"))?;
    Ok(text.strip_prefix('\u{feff}').unwrap_or(text))
}

/// The contents of the rows that a body has at `json_path`.
pub(super) fn contents_at<'b>(body: &'b [u8], path: &JsonPath) -> Result<Vec<&'b str>> {
    rows_at(text_of(body)?, path, MAX_ROWS).map_err(|error| error.context("the response"))
}

/// The contents of a body's rows: the elements of a JSON array, the objects of JSON Lines, or else the whole text.
pub(super) fn contents(body: &[u8], is_text: bool) -> Result<Vec<&str>> {
    let text = text_of(body)?;
    let values: Option<Vec<&RawValue>> = match text.trim_start().as_bytes().first() {
        Some(b'[') if !is_text => serde_json::from_str(text).ok(),
        Some(b'{') if !is_text => {
            serde_json::Deserializer::from_str(text).into_iter::<&RawValue>().map(|value| value.ok()).collect()
        }
        _ => None,
    };
    let Some(values) = values else { return Ok(vec![text]) };
    if values.len() > MAX_ROWS {
        return Err(Error::invalid(format!("the response has {} elements, and the limit is {MAX_ROWS}", values.len())));
    }
    Ok(values.into_iter().map(RawValue::get).collect())
}

pub(super) fn batch(request: &Request, contents: &[&str], status: u16, fetched_at_ms: u64) -> Result<RecordBatch> {
    let rows = contents.len();
    // The rows share one copy of each string.
    let first = UInt32Array::from(vec![0_u32; rows]);
    let repeated = |value: &str| take(&StringViewArray::from_iter_values([value]), &first, None);
    let micros = i64::try_from(fetched_at_ms).unwrap_or(i64::MAX).saturating_mul(1000);
    let columns: Vec<ArrayRef> = vec![
        repeated(&request.path)?,
        repeated(&request.query)?,
        repeated(&request.body)?,
        Arc::new(StringViewArray::from_iter_values(contents.iter().copied())),
        Arc::new(Int32Array::from(vec![i32::from(status); rows])),
        Arc::new(TimestampMicrosecondArray::from(vec![micros; rows]).with_timezone(UTC)),
    ];
    Ok(RecordBatch::try_new(schema(), columns)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_split_into_elements_as_they_are_written() {
        let cases: [(&str, &[&str]); 6] = [
            (r#" [1.10, {"b": 1, "a": [2]}, "x"]"#, &["1.10", r#"{"b": 1, "a": [2]}"#, r#""x""#]),
            ("{\"a\":1}\n{\"a\":2}\n", &[r#"{"a":1}"#, r#"{"a":2}"#]),
            ("\u{feff}[]", &[]),
            ("[not json]", &["[not json]"]),
            ("plain", &["plain"]),
            ("", &[""]),
        ];
        for (body, expected) in cases {
            assert_eq!(contents(body.as_bytes(), false).unwrap(), expected);
        }
        assert_eq!(contents(b"[1, 2]", true).unwrap(), ["[1, 2]"]);
        assert!(contents(&[0xff], false).is_err());
        assert!(contents(&[0x1f, 0x8b, 8], false).unwrap_err().message.contains("gzip"));
    }
}
