//! `%f` in the formats of `to_timestamp` is a fraction of a second, as in DuckDB and Python. To chrono, it counts nanoseconds.
use std::{borrow::Cow, sync::Arc};

use arrow::{array::ArrayRef, datatypes::DataType};
use datafusion::{
    common::Result,
    logical_expr::{Expr, ScalarUDF, lit},
};

use super::scalar::{Scalar, Takes, bad_argument, text_at, text_column, texts};

/// The functions whose arguments after the first are such formats.
pub const READERS: [&str; 7] = [
    "to_time",
    "to_timestamp",
    "to_timestamp_micros",
    "to_timestamp_millis",
    "to_timestamp_nanos",
    "to_timestamp_seconds",
    "to_unixtime",
];

/// The format as chrono must get it.
pub fn for_chrono(format: Expr) -> Result<Expr> {
    Ok(match format.as_literal().map(|value| value.try_as_str().flatten()) {
        Some(Some(text)) if text.contains("%f") => lit(respelled(text)?.as_ref()),
        Some(_) => format,
        None => function().call(vec![format]),
    })
}

pub(super) fn function() -> Arc<ScalarUDF> {
    Scalar::new("ancho_fraction_format", &[Takes::Text], DataType::Utf8View, respell_all).function()
}

fn respell_all(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let formats = texts(&arguments[0])?;
    text_column(rows, &mut |row| text_at(formats, row).map(respelled).transpose())
}

fn respelled(format: &str) -> Result<Cow<'_, str>> {
    if !format.contains("%f") {
        return Ok(format.into());
    }
    let pieces = Vec::from_iter(format.split("%%").map(|piece| piece.replace(".%f", "%.f")));
    if pieces.iter().any(|piece| piece.contains("%f")) {
        return Err(bad_argument("%f must follow a point here; use strptime, or write %3f, %6f or %9f".to_owned()));
    }
    Ok(pieces.join("%%").into())
}
