//! `regexp_extract` and `regexp_extract_all`, with DuckDB's meanings.
use std::{borrow::Cow, sync::Arc};

use ancho_core::{
    convert::quoted,
    error::{Condition, Error},
};
use arrow::{
    array::{Array, ArrayRef, AsArray},
    datatypes::{DataType, Int64Type},
};
use datafusion::{common::Result, error::DataFusionError, functions::regex::compile_regex, logical_expr::ScalarUDF};

use super::scalar::{Previous, Scalar, Takes, bad_argument, list_column, list_of_texts, text_column, texts};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    const TAKES: &[Takes] = &[Takes::Text, Takes::Text, Takes::Integer, Takes::Text];
    vec![
        Scalar::new("regexp_extract", TAKES, DataType::Utf8View, first).optional(2).function(),
        Scalar::new("regexp_extract_all", TAKES, list_of_texts(), all).optional(2).function(),
    ]
}

/// The arguments in one row.
struct Call<'a> {
    text: &'a str,
    pattern: &'a str,
    group: usize,
    flags: Option<&'a str>,
}

impl<'a> Call<'a> {
    /// `None` if an argument is NULL.
    fn at(arguments: &'a [ArrayRef], row: usize) -> Result<Option<Self>> {
        if arguments.iter().any(|argument| argument.is_null(row)) {
            return Ok(None);
        }
        let groups = arguments.get(2).and_then(|groups| groups.as_primitive_opt::<Int64Type>());
        let group = groups.map_or(0, |groups| groups.value(row));
        Ok(Some(Self {
            text: texts(&arguments[0])?.value(row),
            pattern: texts(&arguments[1])?.value(row),
            group: usize::try_from(group).map_err(|_| bad_argument(format!("the group {group} is negative")))?,
            flags: arguments.get(3).map(texts).transpose()?.map(|flags| flags.value(row)),
        }))
    }

    fn bad_pattern(&self) -> DataFusionError {
        let flags = self.flags.map(|flags| format!(" with the flags {}", quoted(flags))).unwrap_or_default();
        let message = format!("{}{flags} is not a valid regular expression", quoted(self.pattern));
        Error::invalid(message).with(Condition::BadPattern).into()
    }
}

/// An empty string where nothing matches.
fn first(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut previous = Previous::new();
    text_column(rows, &mut |row| {
        let Some(call) = Call::at(arguments, row)? else { return Ok(None) };
        let compile = || compile_regex(call.pattern, call.flags).map_err(|_| call.bad_pattern());
        let regex = previous.get((call.pattern, call.flags), compile)?;
        let found = match call.group {
            0 => regex.find(call.text),
            group => regex.captures(call.text).and_then(|groups| groups.get(group)),
        };
        Ok(Some(Cow::Borrowed(found.map_or("", |found| found.as_str()))))
    })
}

fn all(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut previous = Previous::new();
    list_column(rows, &mut |row, push| {
        let Some(call) = Call::at(arguments, row)? else { return Ok(false) };
        let compile = || compile_regex(call.pattern, call.flags).map_err(|_| call.bad_pattern());
        let regex = previous.get((call.pattern, call.flags), compile)?;
        if call.group >= regex.captures_len() {
            return Err(bad_argument(format!("the pattern {} has no group {}", quoted(call.pattern), call.group)));
        }
        for groups in regex.captures_iter(call.text) {
            push(groups.get(call.group).map(|found| found.as_str()))?;
        }
        Ok(true)
    })
}
