//! Casts to `JSON[]` and `JSONB[]`.
use std::{borrow::Cow, sync::Arc};

use ancho_core::{dialect::jsonb, text_types::TextType};
use arrow::array::ArrayRef;
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{ARRAY_CAST, JSONB_ARRAY_CAST, read::Convert};
use crate::functions::{
    row::map_to_lists,
    scalar::{Scalar, Takes::Texts, list_of_texts},
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new(ARRAY_CAST, &[Texts], list_of_texts(), |a, n| {
            convert(a, n, |text| Ok(Some(TextType::Json.parse(text)?)))
        }),
        Scalar::new(JSONB_ARRAY_CAST, &[Texts], list_of_texts(), |a, n| {
            convert(a, n, |text| Ok(Some(Cow::Owned(jsonb(text)?))))
        }),
    ];
    all.into_iter().map(Scalar::function).collect()
}

fn convert(arguments: &[ArrayRef], rows: usize, element: Convert) -> Result<ArrayRef> {
    map_to_lists(arguments, rows, |row, push| {
        row.texts(0).into_iter().try_for_each(|text| push(text.map_or(Ok(None), element)?.as_deref()))
    })
}
