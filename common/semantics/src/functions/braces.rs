//! The templates of `format` that mark values with `{}`, as in DuckDB.
use std::borrow::Cow;

use ancho_core::{calendar::infinity, convert::quoted, error::Error, limits::memory};
use arrow::{
    array::{Array, ArrayRef},
    datatypes::DataType,
    util::display::FormatOptions,
};
use datafusion::common::Result;

use super::{
    postgresql::text_form,
    scalar::{bad_argument, strict_cast, text_column},
};

/// Whether it has a place in braces, and none that is written with `%`.
pub(super) fn is_template(template: &str) -> bool {
    let is_place = |rest: &str| rest.trim_start_matches(|c: char| c.is_ascii_digit()).starts_with(['}', ':']);
    let is_specifier = |rest: &str| {
        rest.trim_start_matches(|c: char| c.is_ascii_digit() || "$-*".contains(c)).starts_with(['s', 'I', 'L'])
    };
    template.split('{').skip(1).any(is_place) && !template.split('%').skip(1).any(is_specifier)
}

/// Values as such a template shows them.
pub(super) fn as_texts(values: &ArrayRef) -> Result<ArrayRef> {
    let values = match values.data_type() {
        own if own.is_temporal() || *own == DataType::Utf8View => {
            return text_form(std::slice::from_ref(values), values.len());
        }
        own if own.is_decimal() => strict_cast(&strict_cast(values, &DataType::Utf8View)?, &DataType::Float64)?,
        _ => ArrayRef::clone(values),
    };
    let options = FormatOptions::default().with_null("NULL").with_display_error(false);
    let formatter = infinity::formatter(values.as_ref(), &options)?;
    text_column(values.len(), &mut |row| {
        Ok(values.is_valid(row).then(|| formatter.value(row).try_to_string()).transpose()?.map(Cow::Owned))
    })
}

/// Returns false for NULL, which is the result if a value is.
pub(super) fn write(template: &str, values: &[Option<&str>], out: &mut String) -> Result<bool> {
    if values.contains(&None) {
        return Ok(false);
    }
    let (mut rest, mut next) = (template, 0);
    while let Some(at) = rest.find(['{', '}']) {
        out.push_str(&rest[..at]);
        let (brace, after) = rest[at..].split_at(1);
        if let Some(after) = after.strip_prefix(brace) {
            out.push_str(brace);
            rest = after;
            continue;
        }
        let Some((place, after)) = after.split_once('}').filter(|_| brace == "{") else {
            return Err(bad_argument(format!("the template {} has an unmatched brace", quoted(template))));
        };
        let position = match place.parse::<usize>() {
            Ok(position) => position,
            Err(_) if place.is_empty() => next,
            Err(_) => {
                let message = "format takes {} and {0}, but no options in braces; use to_char, round or lpad";
                return Err(Error::unsupported(message).into());
            }
        };
        let value = values.get(position).copied().flatten();
        let value = value.ok_or_else(|| bad_argument(format!("format has no value for {{{position}}}")))?;
        memory::check("format", (out.len() + value.len()) as u64, 1)?;
        out.push_str(value);
        (rest, next) = (after, position + 1);
    }
    out.push_str(rest);
    Ok(true)
}
