//! Functions of lists and maps that DataFusion lacks. Here are `array_lower`, `array_upper`, and `LIKE ANY` of a list.
mod maps;
mod pieces;
mod sequence;
mod subscripts;
mod sum;

use std::sync::Arc;

use ancho_core::{
    convert::type_name,
    error::{Condition, Error},
    schema::item_of,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array, ListArray},
    compute::{
        kernels::comparison::{ilike, like},
        take,
    },
    datatypes::{DataType, Field, FieldRef},
};
use datafusion::{common::Result, error::DataFusionError, logical_expr::ScalarUDF};

use super::{
    row::{Row, map_rows},
    scalar::{
        Scalar,
        Takes::{Any, Boolean, Integer, Text, Texts},
        bad_argument, strict_cast,
    },
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("array_lower", &[Any, Integer], DataType::Int32, |a, n| {
            map_rows::<Int32Array, i32>(a, n, |row| Ok(length(&a[0], row)?.map(|_| 1)))
        }),
        Scalar::new("array_upper", &[Any, Integer], DataType::Int32, |a, n| {
            map_rows::<Int32Array, i32>(a, n, |row| length(&a[0], row))
        }),
        Scalar::new("ancho_like_any", &[Text, Texts, Boolean], DataType::Boolean, |a, n| like_any(a, n, false)),
        Scalar::new("ancho_ilike_any", &[Text, Texts, Boolean], DataType::Boolean, |a, n| like_any(a, n, true)),
    ];
    let others =
        maps::functions().into_iter().chain(pieces::functions()).chain([sequence::function(), sum::function()]);
    all.into_iter().map(Scalar::function).chain(others).chain(subscripts::functions()).collect()
}

fn wrong_arguments(message: String) -> DataFusionError {
    Error::invalid(message).with(Condition::UnknownFunction).into()
}

/// Like [`item_of`], but an untyped NULL is a list of such.
fn item_field(list: &DataType) -> Option<FieldRef> {
    if list.is_null() { Some(Arc::new(Field::new_list_field(DataType::Null, true))) } else { item_of(list).cloned() }
}

/// Lists of any kind as a `List`.
fn plain_lists(lists: &ArrayRef) -> Result<ListArray> {
    let item = item_field(lists.data_type())
        .ok_or_else(|| wrong_arguments(format!("an array is needed, not {}", type_name(lists.data_type()))))?;
    Ok(strict_cast(lists, &DataType::List(item))?.as_list::<i32>().clone())
}

fn elements(lists: &ArrayRef, row: usize) -> Option<ArrayRef> {
    match lists.data_type() {
        _ if row >= lists.len() || lists.is_null(row) => None,
        DataType::List(_) => Some(lists.as_list::<i32>().value(row)),
        DataType::LargeList(_) => Some(lists.as_list::<i64>().value(row)),
        DataType::FixedSizeList(..) => Some(lists.as_fixed_size_list().value(row)),
        _ => None,
    }
}

/// `None` for a dimension that is empty or missing.
fn length(lists: &ArrayRef, row: Row<'_>) -> Result<Option<i32>> {
    let list = elements(lists, row.index)
        .ok_or_else(|| bad_argument(format!("an array is needed, not {}", type_name(lists.data_type()))))?;
    let dimension = row.integer(1, 1);
    let list = (1..dimension).try_fold(list, |list, _| elements(&list, 0));
    Ok(list.filter(|list| dimension > 0 && !list.is_empty()).and_then(|list| i32::try_from(list.len()).ok()))
}

/// Whether `LIKE` gives the third argument for some pattern. It goes by position, so that a constant is compiled once.
fn like_any(arguments: &[ArrayRef], rows: usize, ignores_case: bool) -> Result<ArrayRef> {
    let (lists, wanted) = (arguments[1].as_list::<i32>(), arguments[2].as_boolean());
    let mut results: Vec<Option<bool>> = (0..rows).map(|row| lists.is_valid(row).then_some(false)).collect();
    let mut open: Vec<usize> = (0..rows).filter(|row| lists.is_valid(*row)).collect();
    for position in 0..i32::MAX {
        open.retain(|row| position < lists.value_length(*row) && results[*row] != Some(true));
        if open.is_empty() {
            break;
        }
        let texts = take(&arguments[0], &Int32Array::from_iter_values(open.iter().map(|row| *row as i32)), None)?;
        let positions = Int32Array::from_iter_values(open.iter().map(|row| lists.value_offsets()[*row] + position));
        let patterns = take(lists.values(), &positions, None)?;
        let matched = if ignores_case { ilike(&texts, &patterns)? } else { like(&texts, &patterns)? };
        for (row, matched) in open.iter().zip(&matched) {
            if matched != Some(!wanted.value(*row)) {
                results[*row] = matched.map(|_| true);
            }
        }
    }
    Ok(Arc::new(BooleanArray::from(results)))
}
