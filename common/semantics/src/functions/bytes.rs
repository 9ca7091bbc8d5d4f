//! Conversions between binary strings and text or floats, by the names that other systems have for them.
use std::sync::Arc;

use ancho_core::{convert::quoted, limits::memory};
use arrow::{
    array::{Array, ArrayRef, BinaryArray},
    datatypes::DataType::{Binary, Int64, Utf8View},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    row::{Row, map_rows, map_to_texts},
    scalar::{
        Scalar,
        Takes::{self, Bytes, Double, Integer, OneOf, Text},
        bad_argument,
    },
};
use crate::workarounds::functions::upper_hex;

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    const DIGITS: &[Takes] = &[OneOf(&[Bytes, Integer], "an integer, a string or a binary string")];
    let all = [
        Scalar::new("hex", DIGITS, Utf8View, hex),
        Scalar::new("float4send", &[Double], Binary, |a, n| {
            map_rows::<BinaryArray, [u8; 4]>(a, n, |row| Ok(Some((row.double(0) as f32).to_be_bytes())))
        }),
        Scalar::new("float8send", &[Double], Binary, |a, n| {
            map_rows::<BinaryArray, [u8; 8]>(a, n, |row| Ok(Some(row.double(0).to_be_bytes())))
        }),
        Scalar::new("from_hex", &[Text], Binary, |a, n| map_to_bytes(a, n, |row| from_hex(row.text(0)))),
        Scalar::new("to_utf8", &[Text], Binary, |a, n| map_to_bytes(a, n, |row| Ok(row.text(0).as_bytes().to_vec()))),
        Scalar::new("from_utf8", &[Bytes, Text], Utf8View, from_utf8).optional(1),
    ];
    all.map(Scalar::function).into()
}

fn hex(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let is_integer = *arguments[0].data_type() == Int64;
    map_to_texts(arguments, rows, |row| {
        Ok(Some(if is_integer { format!("{:X}", row.integer(0, 0)) } else { upper_hex(row.bytes(0)) }))
    })
}

pub(super) fn map_to_bytes<'a>(
    arguments: &'a [ArrayRef],
    rows: usize,
    convert: impl Fn(Row<'a>) -> Result<Vec<u8>>,
) -> Result<ArrayRef> {
    let mut total = 0;
    let column = map_rows::<BinaryArray, Vec<u8>>(arguments, rows, |row| {
        let bytes = convert(row)?;
        total += bytes.len() as u64;
        memory::check("a function", total, rows)?;
        Ok(Some(bytes))
    })?;
    memory::check_slice("a function", total, rows)?;
    Ok(column)
}

/// With an odd number of digits, the first is a byte by itself.
fn from_hex(text: &str) -> Result<Vec<u8>> {
    let digits = text.strip_prefix("0x").unwrap_or(text).as_bytes();
    let byte = |pair: &[u8]| {
        pair.iter().try_fold(0_u8, |byte, digit| Some(byte * 16 + char::from(*digit).to_digit(16)? as u8))
    };
    let bytes: Option<Vec<u8>> = digits.rchunks(2).rev().map(byte).collect();
    bytes.ok_or_else(|| bad_argument(format!("{} is not a string of hexadecimal digits", quoted(text))))
}

fn from_utf8(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    map_to_texts(arguments, rows, |row| {
        let replacement = if arguments.len() == 1 { "\u{fffd}" } else { row.text(1) };
        if replacement.chars().nth(1).is_some() {
            return Err(bad_argument("the replacement of from_utf8 must be one character, or empty".to_owned()));
        }
        let chunks = row.bytes(0).utf8_chunks();
        let parts = chunks.flat_map(|chunk| [chunk.valid(), if chunk.invalid().is_empty() { "" } else { replacement }]);
        Ok(Some(parts.collect()))
    })
}
