//! Rows as JSON Lines or as a JSON array: one object per row, with a key for every column.
use std::sync::{Arc, LazyLock};

use ancho_core::{
    calendar::infinity,
    error::{Error, Result},
};
use arrow::{
    array::{Array, ArrayRef, AsArray, Float64Array, StringViewArray, StringViewBuilder},
    compute::cast,
    datatypes::{DataType, Field, FieldRef, Float64Type},
    error::ArrowError,
    json::writer::{
        Encoder, EncoderFactory, EncoderOptions, LineDelimited, NullableEncoder, WriterBuilder, make_encoder,
    },
    record_batch::RecordBatch,
};

use crate::marked;

/// The JSON text of each value.
pub(crate) fn json_texts(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let options = EncoderOptions::default().with_explicit_nulls(true).with_encoder_factory(Arc::new(Encoders));
    let field = Arc::new(Field::new("", array.data_type().clone(), true));
    let mut encoder = make_encoder(&field, array.as_ref(), &options)?;
    let (mut texts, mut text, nulls) = (StringViewBuilder::new(), Vec::new(), array.logical_nulls());
    for row in 0..array.len() {
        if nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
            texts.append_null();
            continue;
        }
        text.clear();
        encoder.encode(row, &mut text);
        texts.append_value(String::from_utf8_lossy(&text));
    }
    Ok(Arc::new(texts.finish()))
}

/// Appends the rows.
pub(super) fn rows(batch: &RecordBatch, out: &mut Vec<u8>) -> Result<()> {
    let builder = WriterBuilder::new().with_explicit_nulls(true).with_encoder_factory(Arc::new(Encoders));
    let written = builder.build::<_, LineDelimited>(out).write(batch);
    written.map_err(|e| Error::unsupported(format!("these columns cannot be written as JSON: {e}")))
}

/// One array, with an object on each line.
#[derive(Default)]
pub(super) struct JsonArray {
    is_open: bool,
}

impl JsonArray {
    /// Appends the rows.
    pub(super) fn rows(&mut self, batch: &RecordBatch, out: &mut Vec<u8>) -> Result<()> {
        let mut lines = Vec::new();
        rows(batch, &mut lines)?;
        // Line breaks within strings are escaped.
        for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            out.extend_from_slice(if self.is_open { b",\n" } else { b"[\n" });
            out.extend_from_slice(line);
            self.is_open = true;
        }
        Ok(())
    }

    pub(super) fn finish(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(if self.is_open { b"\n]\n" } else { b"[]\n" });
    }
}

/// Writes `JSON` as values, not as strings. Writes NaN and the infinities as strings, as PostgreSQL does; Arrow would
/// write `null`.
#[derive(Debug)]
struct Encoders;

impl EncoderFactory for Encoders {
    fn make_default_encoder<'a>(
        &self,
        field: &'a FieldRef,
        array: &'a dyn Array,
        _: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        static PLAIN: LazyLock<EncoderOptions> = LazyLock::new(EncoderOptions::default);
        let lists = array.as_list_opt::<i32>().filter(|_| marked::has_json_items(field));
        if lists.is_some() || (marked::is_json(field) && array.data_type().is_string()) {
            let texts = cast(lists.map_or(array, |lists| lists.values().as_ref()), &DataType::Utf8View)?;
            let encoder = JsonEncoder {
                texts: texts.as_string_view().clone(),
                offsets: lists.map(|lists| lists.value_offsets()),
            };
            return Ok(Some(NullableEncoder::new(Box::new(encoder), array.nulls().cloned())));
        }
        if let Some(signs) = infinity::signs(array) {
            let encoder = TimeEncoder { signs, finite: make_encoder(field, array, &PLAIN)? };
            return Ok(Some(NullableEncoder::new(Box::new(encoder), array.nulls().cloned())));
        }
        if !array.data_type().is_floating() {
            return Ok(None);
        }
        let values = cast(array, &DataType::Float64)?.as_primitive::<Float64Type>().clone();
        let encoder = FloatEncoder { values, finite: make_encoder(field, array, &PLAIN)? };
        Ok(Some(NullableEncoder::new(Box::new(encoder), array.nulls().cloned())))
    }
}

struct JsonEncoder<'a> {
    texts: StringViewArray,
    /// Of the lists of a `JSON[]`.
    offsets: Option<&'a [i32]>,
}

impl JsonEncoder<'_> {
    /// A row stays on one line. In JSON, a line break can only be white space.
    fn value(&self, index: usize, out: &mut Vec<u8>) {
        let text = if self.texts.is_null(index) { "null" } else { self.texts.value(index).trim_ascii() };
        if memchr::memchr2(b'\n', b'\r', text.as_bytes()).is_none() {
            out.extend_from_slice(text.as_bytes());
        } else {
            out.extend(text.bytes().map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { byte }));
        }
    }
}

impl Encoder for JsonEncoder<'_> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        let Some(offsets) = self.offsets else { return self.value(row, out) };
        out.push(b'[');
        for index in offsets[row]..offsets[row + 1] {
            out.extend((index > offsets[row]).then_some(b','));
            self.value(index as usize, out);
        }
        out.push(b']');
    }
}

struct TimeEncoder<'a> {
    signs: Vec<i64>,
    finite: NullableEncoder<'a>,
}

impl Encoder for TimeEncoder<'_> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        match self.signs[row] {
            0 => self.finite.encode(row, out),
            sign => out.extend(["\"", infinity::text(sign), "\""].into_iter().flat_map(str::bytes)),
        }
    }
}

struct FloatEncoder<'a> {
    values: Float64Array,
    finite: NullableEncoder<'a>,
}

impl Encoder for FloatEncoder<'_> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        match self.values.value(row) {
            value if value.is_finite() => self.finite.encode(row, out),
            value if value.is_nan() => out.extend_from_slice(b"\"NaN\""),
            value if value > 0.0 => out.extend_from_slice(b"\"Infinity\""),
            _ => out.extend_from_slice(b"\"-Infinity\""),
        }
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{Float32Array, StringArray};

    use super::*;

    #[test]
    fn an_array_is_one_document_however_many_batches_it_has() {
        let values: ArrayRef = Arc::new(StringArray::from(vec!["a\nb", "c"]));
        let batch = RecordBatch::try_from_iter([("s", values)]).unwrap();
        let written = |lengths: &[usize]| {
            let (mut array, mut out) = (JsonArray::default(), Vec::new());
            for length in lengths {
                array.rows(&batch.slice(0, *length), &mut out).unwrap();
            }
            array.finish(&mut out);
            serde_json::from_slice::<serde_json::Value>(&out).unwrap()
        };
        assert_eq!(written(&[0]), serde_json::json!([]));
        assert_eq!(written(&[0, 2, 0, 1]), serde_json::json!([{"s": "a\nb"}, {"s": "c"}, {"s": "a\nb"}]));
    }

    #[test]
    fn nulls_and_values_that_json_lacks_stay_apart() {
        let values: ArrayRef =
            Arc::new(Float32Array::from(vec![Some(0.1), None, Some(f32::NAN), Some(f32::NEG_INFINITY)]));
        let mut out = Vec::new();
        rows(&RecordBatch::try_from_iter([("x", values)]).unwrap(), &mut out).unwrap();
        let expected = "{\"x\":0.1}\n{\"x\":null}\n{\"x\":\"NaN\"}\n{\"x\":\"-Infinity\"}\n";
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}
