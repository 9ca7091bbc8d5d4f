//! The arguments of a [`Scalar`](super::scalar::Scalar) in one row, for functions that are NULL if an argument is.
use std::{borrow::Cow, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray},
    datatypes::{Float64Type, Int64Type},
};
use datafusion::common::Result;

use super::scalar::{Push, list_column, text_at, text_column};

/// An argument that was left out is empty, 0, or the given default.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    arguments: &'a [ArrayRef],
    pub(super) index: usize,
}

impl<'a> Row<'a> {
    pub(super) fn new(arguments: &'a [ArrayRef], index: usize) -> Option<Self> {
        arguments.iter().all(|argument| argument.is_valid(index)).then_some(Self { arguments, index })
    }

    pub(super) fn text(self, at: usize) -> &'a str {
        self.arguments.get(at).map_or("", |texts| texts.as_string_view().value(self.index))
    }

    pub(super) fn bytes(self, at: usize) -> &'a [u8] {
        self.arguments[at].as_binary::<i32>().value(self.index)
    }

    pub(super) fn integer(self, at: usize, default: i64) -> i64 {
        self.arguments.get(at).map_or(default, |numbers| numbers.as_primitive::<Int64Type>().value(self.index))
    }

    pub(super) fn double(self, at: usize) -> f64 {
        self.arguments.get(at).map_or(0.0, |numbers| numbers.as_primitive::<Float64Type>().value(self.index))
    }

    pub(super) fn boolean(self, at: usize, default: bool) -> bool {
        self.arguments.get(at).map_or(default, |flags| flags.as_boolean().value(self.index))
    }

    pub(super) fn texts(self, at: usize) -> Vec<Option<&'a str>> {
        let lists = self.arguments[at].as_list::<i32>();
        let (texts, offsets) = (lists.values().as_string_view(), lists.value_offsets());
        (offsets[self.index]..offsets[self.index + 1]).map(|element| text_at(texts, element as usize)).collect()
    }
}

pub(super) fn map_rows<'a, A: Array + FromIterator<Option<T>> + 'static, T>(
    arguments: &'a [ArrayRef],
    rows: usize,
    mut value: impl FnMut(Row<'a>) -> Result<Option<T>>,
) -> Result<ArrayRef> {
    let values = (0..rows).map(|index| Row::new(arguments, index).map_or(Ok(None), &mut value));
    Ok(Arc::new(values.collect::<Result<Vec<_>>>()?.into_iter().collect::<A>()))
}

pub(super) fn map_to_texts<'a>(
    arguments: &'a [ArrayRef],
    rows: usize,
    mut value: impl FnMut(Row<'a>) -> Result<Option<String>>,
) -> Result<ArrayRef> {
    text_column(rows, &mut |index| Ok(Row::new(arguments, index).map_or(Ok(None), &mut value)?.map(Cow::Owned)))
}

pub(super) fn map_to_lists<'a>(
    arguments: &'a [ArrayRef],
    rows: usize,
    mut fill: impl FnMut(Row<'a>, Push<'_>) -> Result<()>,
) -> Result<ArrayRef> {
    list_column(rows, &mut |index, push| match Row::new(arguments, index) {
        Some(row) => fill(row, push).map(|()| true),
        None => Ok(false),
    })
}
