//! `slice` of a list, as in Trino, and `split` of a string, as in DuckDB and with Trino's limit.
use std::{ops::Range, sync::Arc};

use ancho_core::convert::type_name;
use arrow::{
    array::{ArrayRef, ListArray, UInt64Array},
    buffer::{NullBuffer, OffsetBuffer},
    compute::take,
    datatypes::DataType,
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{item_field, plain_lists, wrong_arguments};
use crate::functions::{
    row::Row,
    scalar::{
        Scalar,
        Takes::{AsGiven, Integer, Text},
        bad_argument, list_column, list_of_texts, text_at, texts,
    },
};

pub(super) fn functions() -> [Arc<ScalarUDF>; 2] {
    [
        Scalar::new("slice", &[AsGiven, Integer, Integer], DataType::Null, slice)
            .returning(|types| slice_type(&types[0])),
        Scalar::new("split", &[Text, Text, Integer], list_of_texts(), split).optional(1),
    ]
    .map(Scalar::function)
}

fn slice_type(list: &DataType) -> Result<DataType> {
    let item =
        item_field(list).ok_or_else(|| wrong_arguments(format!("slice takes an array, not {}", type_name(list))))?;
    Ok(DataType::List(item))
}

fn slice(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let (field, offsets, values, nulls) = plain_lists(&arguments[0])?.into_parts();
    let (mut positions, mut lengths, mut valid) = (Vec::new(), Vec::new(), Vec::new());
    for index in 0..rows {
        let has_list = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(index));
        let (row, before) = (Row::new(arguments, index).filter(|_| has_list), positions.len());
        if let Some(row) = row {
            let (first, end) = (i64::from(offsets[index]), i64::from(offsets[index + 1]));
            positions.extend(kept(first..end, row.integer(1, 1), row.integer(2, 0))?.map(i64::unsigned_abs));
        }
        lengths.push(positions.len() - before);
        valid.push(row.is_some());
    }
    let values = take(&values, &UInt64Array::from(positions), None)?;
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), values, Some(NullBuffer::from(valid)))?))
}

/// The part of a list's positions that a slice keeps: none, if it starts outside.
fn kept(list: Range<i64>, start: i64, length: i64) -> Result<Range<i64>> {
    if start == 0 {
        return Err(bad_argument("positions in slice start at 1, or at -1 from the end".to_owned()));
    }
    if length < 0 {
        return Err(bad_argument(format!("the length of a slice cannot be negative, as {length} is")));
    }
    let first = if start > 0 { list.start.saturating_add(start - 1) } else { list.end + start };
    Ok(if list.contains(&first) { first..first.saturating_add(length).min(list.end) } else { Range::default() })
}

fn split(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let (strings, separators) = (texts(&arguments[0])?, texts(&arguments[1])?);
    list_column(rows, &mut |index, push| {
        let (Some(string), Some(limit)) = (text_at(strings, index), Row::new(&arguments[2..], index)) else {
            return Ok(false);
        };
        let limit = usize::try_from(limit.integer(0, i64::MAX)).ok().filter(|limit| *limit > 0);
        let limit = limit.ok_or_else(|| bad_argument("the limit of split must be positive".to_owned()))?;
        match text_at(separators, index) {
            None => push(Some(string))?,
            Some("") => {
                for (count, (at, letter)) in string.char_indices().take(limit).enumerate() {
                    let end = if count + 1 == limit { string.len() } else { at + letter.len_utf8() };
                    push(Some(&string[at..end]))?;
                }
            }
            Some(separator) => {
                for piece in string.splitn(limit, separator) {
                    push(Some(piece))?;
                }
            }
        }
        Ok(true)
    })
}
