//! PostgreSQL's functions of `BYTEA`, and its escapes for bytes and characters.
use std::sync::Arc;

use ancho_core::convert::quoted;
use arrow::{
    array::{Array, ArrayRef, Int32Array, Int64Array},
    datatypes::DataType::{Binary, Int32, Int64, Utf8View},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    bytes::map_to_bytes,
    row::{Row, map_rows, map_to_texts},
    scalar::{
        Scalar,
        Takes::{Bytes, Integer, Text, TextOrInteger},
        bad_argument,
    },
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("get_byte", &[Bytes, Integer], Int32, |a, n| get(a, n, 8)),
        Scalar::new("get_bit", &[Bytes, Integer], Int32, |a, n| get(a, n, 1)),
        Scalar::new("set_byte", &[Bytes, Integer, Integer], Binary, |a, n| map_to_bytes(a, n, |row| set(row, 8))),
        Scalar::new("set_bit", &[Bytes, Integer, Integer], Binary, |a, n| map_to_bytes(a, n, |row| set(row, 1))),
        Scalar::new("ancho_bytea_substr", &[Bytes, Integer, Integer], Binary, substring).optional(1),
        Scalar::new("ancho_bytea_overlay", &[Bytes, Bytes, Integer, Integer], Binary, overlay).optional(1),
        Scalar::new("ancho_bytea_strpos", &[Bytes, Bytes], Int32, position),
        Scalar::new("ancho_bytea_btrim", &[Bytes, Bytes], Binary, |a, n| trim(a, n, true, true)),
        Scalar::new("ancho_bytea_ltrim", &[Bytes, Bytes], Binary, |a, n| trim(a, n, true, false)),
        Scalar::new("ancho_bytea_rtrim", &[Bytes, Bytes], Binary, |a, n| trim(a, n, false, true)),
        Scalar::new("ancho_bytea_escape", &[Bytes], Utf8View, |a, n| {
            map_to_texts(a, n, |row| Ok(Some(escaped(row.bytes(0)))))
        }),
        Scalar::new("ancho_pg_letters", &[Bytes], Utf8View, |a, n| {
            map_to_texts(a, n, |row| Ok(Some(as_text(row.bytes(0)))))
        }),
        Scalar::new("bit_count", &[Bytes], Int64, |a, n| {
            map_rows::<Int64Array, i64>(a, n, |row| {
                Ok(Some(row.bytes(0).iter().map(|byte| i64::from(byte.count_ones())).sum::<i64>()))
            })
        }),
        Scalar::new("ancho_pg_char", &[TextOrInteger], Utf8View, single_bytes),
        Scalar::new("unistr", &[Text], Utf8View, |a, n| map_to_texts(a, n, |row| unescaped(row.text(0)).map(Some))),
    ];
    all.map(Scalar::function).into()
}

/// The byte that holds the field of so many bits, and the field's lowest bit in it.
fn place(row: Row<'_>, width: usize) -> Result<(usize, usize)> {
    let (index, count) = (row.integer(1, 0), row.bytes(0).len() * 8 / width);
    match usize::try_from(index) {
        Ok(at) if at < count => Ok((at * width / 8, at * width % 8)),
        _ => Err(bad_argument(format!("index {index} is out of the range 0 to {}", count as i64 - 1))),
    }
}

fn get(arguments: &[ArrayRef], rows: usize, width: usize) -> Result<ArrayRef> {
    map_rows::<Int32Array, i32>(arguments, rows, |row| {
        let (at, shift) = place(row, width)?;
        Ok(Some(i32::from((row.bytes(0)[at] >> shift) & (u8::MAX >> (8 - width)))))
    })
}

fn set(row: Row<'_>, width: usize) -> Result<Vec<u8>> {
    let ((at, shift), value) = (place(row, width)?, row.integer(2, 0));
    if width == 1 && !(0..=1).contains(&value) {
        return Err(bad_argument("a bit must be 0 or 1".to_owned()));
    }
    let (mut bytes, mask) = (row.bytes(0).to_vec(), (u8::MAX >> (8 - width)) << shift);
    bytes[at] = (bytes[at] & !mask) | ((value as u8) << shift);
    Ok(bytes)
}

/// From one position to before another, which count from 1 and may lie outside.
fn between(bytes: &[u8], start: i64, end: i64) -> &[u8] {
    let index = |position: i64| (position.clamp(1, bytes.len() as i64 + 1) - 1) as usize;
    bytes.get(index(start)..index(end)).unwrap_or_default()
}

fn substring(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    map_to_bytes(arguments, rows, |row| {
        let (start, length) = (row.integer(1, 1), row.integer(2, i64::MAX));
        if length < 0 {
            return Err(bad_argument("the length of a substring must not be negative".to_owned()));
        }
        Ok(between(row.bytes(0), start, start.saturating_add(length)).to_vec())
    })
}

fn overlay(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    map_to_bytes(arguments, rows, |row| {
        let (bytes, new, start) = (row.bytes(0), row.bytes(1), row.integer(2, 1));
        if start < 1 {
            return Err(bad_argument("the position of overlay must be at least 1".to_owned()));
        }
        let end = start.saturating_add(row.integer(3, new.len() as i64));
        Ok([between(bytes, 1, start), new, between(bytes, end, i64::MAX)].concat())
    })
}

/// A character for each byte.
fn as_text(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn position(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    // As strings, the search takes linear time.
    map_rows::<Int32Array, i32>(arguments, rows, |row| {
        let text = as_text(row.bytes(0));
        Ok(Some(text.find(as_text(row.bytes(1)).as_str()).map_or(0, |at| text[..at].chars().count() as i32 + 1)))
    })
}

fn trim(arguments: &[ArrayRef], rows: usize, at_start: bool, at_end: bool) -> Result<ArrayRef> {
    map_to_bytes(arguments, rows, |row| {
        let (bytes, mut is_removed) = (row.bytes(0), [false; 256]);
        row.bytes(1).iter().for_each(|byte| is_removed[usize::from(*byte)] = true);
        let start = bytes.iter().take_while(|byte| at_start && is_removed[usize::from(**byte)]).count();
        let cut = bytes[start..].iter().rev().take_while(|byte| at_end && is_removed[usize::from(**byte)]).count();
        Ok(bytes[start..bytes.len() - cut].to_vec())
    })
}

fn escaped(bytes: &[u8]) -> String {
    let mut text = String::new();
    for byte in bytes {
        match *byte {
            b'\\' => text.push_str(r"\\"),
            plain @ 1..=127 => text.push(char::from(plain)),
            other => text.push_str(&format!("\\{other:03o}")),
        }
    }
    text
}

/// Values of the type `"char"`.
fn single_bytes(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    map_to_texts(arguments, rows, |row| {
        let byte = if *arguments[0].data_type() == Int64 {
            let number = i8::try_from(row.integer(0, 0));
            number.map_err(|_| bad_argument("a \"char\" is a number from -128 to 127".to_owned()))?.cast_unsigned()
        } else {
            let digits = row.text(0).strip_prefix('\\').filter(|digits| digits.len() == 3);
            let octal = digits.and_then(|digits| u8::from_str_radix(digits, 8).ok());
            octal.or(row.text(0).bytes().next()).unwrap_or(0)
        };
        Ok(Some(match byte {
            0 => String::new(),
            b'\\' => "\\".to_owned(),
            other => escaped(&[other]),
        }))
    })
}

fn unescaped(text: &str) -> Result<String> {
    let invalid = || bad_argument(format!("{} has an invalid Unicode escape", quoted(text)));
    // UTF-16 joins the halves of a surrogate pair.
    let (mut units, mut rest) = (Vec::<u16>::new(), text);
    while let Some((before, after)) = rest.split_once('\\') {
        units.extend(before.encode_utf16());
        let (start, end) = match after.bytes().next() {
            Some(b'\\') => {
                units.push(u16::from(b'\\'));
                rest = &after[1..];
                continue;
            }
            Some(b'u') => (1, 5),
            Some(b'+') => (1, 7),
            Some(b'U') => (1, 9),
            _ => (0, 4),
        };
        let digits = after.get(start..end).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
        let code = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok()).filter(|code| *code > 0);
        let code = code.ok_or_else(invalid)?;
        match u16::try_from(code) {
            Ok(unit) => units.push(unit),
            Err(_) => units.extend_from_slice(char::from_u32(code).ok_or_else(invalid)?.encode_utf16(&mut [0; 2])),
        }
        rest = &after[end..];
    }
    units.extend(rest.encode_utf16());
    String::from_utf16(&units).map_err(|_| invalid())
}
