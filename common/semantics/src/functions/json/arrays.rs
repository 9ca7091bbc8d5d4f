//! Casts to `JSON[]` and `JSONB[]`.
use std::{borrow::Cow, sync::Arc};

use ancho_core::{
    dialect::jsonb,
    literals::{self, Element},
    text_types::TextType,
};
use arrow::array::ArrayRef;
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{ARRAY_CAST, JSONB_ARRAY_CAST, path, read::Convert};
use crate::functions::{
    row::map_to_lists,
    scalar::{
        Scalar,
        Takes::{self, OneOf, Text, Texts},
        bad_argument, list_of_texts,
    },
};

const OPERAND: &[Takes] = &[OneOf(&[Text, Texts], "a string or an array of strings")];

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new(ARRAY_CAST, OPERAND, list_of_texts(), |a, n| {
            convert(a, n, |text| Ok(Some(TextType::Json.parse(text)?)))
        }),
        Scalar::new(JSONB_ARRAY_CAST, OPERAND, list_of_texts(), |a, n| {
            convert(a, n, |text| Ok(Some(Cow::Owned(jsonb(text)?))))
        }),
    ];
    all.into_iter().map(Scalar::function).collect()
}

/// A string is a JSON array, as in DuckDB, or else an array literal.
fn convert(arguments: &[ArrayRef], rows: usize, element: Convert) -> Result<ArrayRef> {
    map_to_lists(arguments, rows, |row, push| {
        let mut add = |text: Option<&str>| -> Result<()> { push(text.map_or(Ok(None), element)?.as_deref()) };
        if arguments[0].data_type().is_list() {
            return row.texts(0).into_iter().try_for_each(add);
        }
        if let Ok(values) = path::elements(row.text(0)) {
            return values.into_iter().try_for_each(|value| add(Some(value.get()).filter(|json| *json != "null")));
        }
        literals::elements(row.text(0))?.into_iter().try_for_each(|value| match value {
            Element::Null => add(None),
            Element::Text(text) => add(Some(text.as_str())),
            Element::Array(_) => Err(bad_argument("an array of JSON has only one dimension".to_owned())),
        })
    })
}
