//! `regexp_extract` and `regexp_extract_all`, with DuckDB's meanings.
use std::{borrow::Cow, sync::Arc};

use ancho_core::{
    convert::quoted,
    error::{Condition, Error},
};
use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array, StringViewArray},
    buffer::NullBuffer,
    datatypes::{DataType, Int64Type},
};
use datafusion::{common::Result, error::DataFusionError, logical_expr::ScalarUDF};
use regex::Regex;

use super::scalar::{Previous, Scalar, Takes, bad_argument, list_column, list_of_texts, text_column, texts};
use crate::regexes;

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

/// The arguments in all rows.
struct Calls<'a> {
    texts: &'a StringViewArray,
    patterns: &'a StringViewArray,
    groups: Option<&'a Int64Array>,
    flags: Option<&'a StringViewArray>,
    nulls: Option<NullBuffer>,
}

impl<'a> Calls<'a> {
    fn new(arguments: &'a [ArrayRef]) -> Result<Self> {
        Ok(Self {
            texts: texts(&arguments[0])?,
            patterns: texts(&arguments[1])?,
            groups: arguments.get(2).and_then(|groups| groups.as_primitive_opt::<Int64Type>()),
            flags: arguments.get(3).map(texts).transpose()?,
            nulls: arguments.iter().fold(None, |nulls, argument| NullBuffer::union(nulls.as_ref(), argument.nulls())),
        })
    }

    /// `None` if an argument is NULL.
    fn at(&self, row: usize) -> Result<Option<Call<'a>>> {
        if self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
            return Ok(None);
        }
        let group = self.groups.map_or(0, |groups| groups.value(row));
        Ok(Some(Call {
            text: self.texts.value(row),
            pattern: self.patterns.value(row),
            group: usize::try_from(group).map_err(|_| bad_argument(format!("the group {group} is negative")))?,
            flags: self.flags.map(|flags| flags.value(row)),
        }))
    }
}

impl Call<'_> {
    fn compile(&self) -> Result<Arc<Regex>> {
        regexes::compiled(self.pattern, self.flags.unwrap_or_default()).ok_or_else(|| self.bad_pattern())
    }

    fn bad_pattern(&self) -> DataFusionError {
        let flags = self.flags.map(|flags| format!(" with the flags {}", quoted(flags))).unwrap_or_default();
        let message = format!("{}{flags} is not a valid regular expression", quoted(self.pattern));
        Error::invalid(message).with(Condition::BadPattern).into()
    }
}

/// An empty string where nothing matches.
fn first(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let (calls, mut previous) = (Calls::new(arguments)?, Previous::new());
    text_column(rows, &mut |row| {
        let Some(call) = calls.at(row)? else { return Ok(None) };
        let compile = || call.compile().map(|regex| (regex.capture_locations(), regex));
        let (groups, regex) = previous.get((call.pattern, call.flags), compile)?;
        let found = match call.group {
            0 => regex.find(call.text).map(|found| (found.start(), found.end())),
            group if group < groups.len() => regex.captures_read(groups, call.text).and_then(|_| groups.get(group)),
            _ => None,
        };
        Ok(Some(Cow::Borrowed(found.map_or("", |(start, end)| &call.text[start..end]))))
    })
}

fn all(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let (calls, mut previous) = (Calls::new(arguments)?, Previous::new());
    list_column(rows, &mut |row, push| {
        let Some(call) = calls.at(row)? else { return Ok(false) };
        let regex = previous.get((call.pattern, call.flags), || call.compile())?;
        if call.group >= regex.captures_len() {
            return Err(bad_argument(format!("the pattern {} has no group {}", quoted(call.pattern), call.group)));
        }
        for groups in regex.captures_iter(call.text) {
            push(groups.get(call.group).map(|found| found.as_str()))?;
        }
        Ok(true)
    })
}
