//! The values of `JSON` and `UUID` columns, which are strings whose field has a mark.
use std::borrow::Cow;

use ancho_core::{
    convert::BadValue,
    text_types::{MarkedType, TextType, json_characters},
};
use arrow::{
    array::{ArrayRef, AsArray, StringViewArray},
    compute::cast,
    datatypes::{DataType, Field},
    error::ArrowError,
};

pub(crate) fn is_json(field: &Field) -> bool {
    TextType::of(field) == Some(TextType::Json)
}

/// Whether it is a `JSON[]`.
pub(crate) fn has_json_items(field: &Field) -> bool {
    matches!(MarkedType::of(field), Some(MarkedType::JsonList | MarkedType::JsonbList))
}

/// The values in the stored form of the field's type. A table checks them too, but cannot name their line.
pub(crate) fn checked(field: &Field, array: ArrayRef) -> Result<ArrayRef, BadValue> {
    let Some(text_type) = TextType::of(field) else { return Ok(array) };
    let failed = |error: ArrowError| BadValue { row: 0, message: error.to_string() };
    let texts = cast(&array, &DataType::Utf8View).map_err(failed)?;
    let values = texts.as_string_view().iter().enumerate().map(|(row, text)| {
        text.map(|text| text_type.parse(text)).transpose().map_err(|error| BadValue { row, message: error.message })
    });
    let values = values.collect::<Result<Vec<_>, _>>()?;
    if values.iter().flatten().all(|value| matches!(value, Cow::Borrowed(_))) {
        return Ok(array);
    }
    cast(&values.into_iter().collect::<StringViewArray>(), field.data_type()).map_err(failed)
}

/// JSON with strings in place of the numbers that it lacks, as Python or Rust spell them. `COPY TO` writes the same.
pub(crate) fn quote_non_finite(json: &str) -> String {
    const WORDS: [(&str, &str); 5] = [
        ("NaN", "\"NaN\""),
        ("Infinity", "\"Infinity\""),
        ("-Infinity", "\"-Infinity\""),
        ("inf", "\"Infinity\""),
        ("-inf", "\"-Infinity\""),
    ];
    let (mut quoted, mut at, mut copied) = (String::with_capacity(json.len() + 2), 0, 0);
    for (character, in_string) in json_characters(json) {
        if !in_string
            && at >= copied
            && let Some((word, string)) = WORDS.iter().find(|(word, _)| json[at..].starts_with(word))
        {
            quoted.push_str(&json[copied..at]);
            quoted.push_str(string);
            copied = at + word.len();
        }
        at += character.len_utf8();
    }
    quoted + &json[copied..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbers_outside_of_strings_are_quoted() {
        assert_eq!(
            quote_non_finite(r#"{"NaN é":[NaN,-Infinity,inf,-1,"\"inf"]}"#),
            r#"{"NaN é":["NaN","-Infinity","Infinity",-1,"\"inf"]}"#
        );
    }
}
