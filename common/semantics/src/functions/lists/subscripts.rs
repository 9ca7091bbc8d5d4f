//! PostgreSQL's slices of several dimensions, and its assignment to an element.
use std::{ops::Range, sync::Arc};

use ancho_core::{
    convert::type_name,
    error::Error,
    limits::{memory, too_large},
    schema::item_of,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array, ListArray, UInt64Array, new_null_array},
    buffer::{NullBuffer, OffsetBuffer},
    compute::{interleave, take},
    datatypes::{DataType, Int64Type},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{plain_lists, wrong_arguments};
use crate::functions::{
    row::Row,
    scalar::{
        Scalar,
        Takes::{AsGiven, Integer},
        bad_argument, strict_cast,
    },
};

/// What an element takes while it is copied.
const ELEMENT_BYTES: u64 = 48;

pub(super) fn functions() -> [Arc<ScalarUDF>; 3] {
    [
        // The array, then a lower and an upper bound for each dimension.
        Scalar::new("ancho_pg_slice", &[AsGiven, Integer, Integer], DataType::Null, |all, rows| {
            let lists = strict_cast(&all[0], &plain_type(all[0].data_type()))?;
            sliced(&lists, &Vec::from_iter((0..rows).map(|row| (row, row))), &all[1..])
        })
        .variadic()
        .returning(|types| match item_of(&types[0]) {
            Some(_) if types.len() % 2 == 1 => Ok(plain_type(&types[0])),
            _ => Err(wrong_arguments(format!("a slice needs an array and its bounds, not {}", type_name(&types[0])))),
        }),
        // The array, the new element, and its subscripts.
        Scalar::new("ancho_pg_assign", &[AsGiven, AsGiven, Integer], DataType::Null, |all, _| {
            assigned(&strict_cast(&all[0], &plain_type(all[0].data_type()))?, &all[1], &all[2..], all.len() == 3)
        })
        .variadic()
        .returning(|types| Ok(plain_type(&types[0]))),
        Scalar::new("ancho_fill_length", &[Integer], DataType::Int64, |all, _| {
            match all[0].as_primitive::<Int64Type>().iter().find(|length| length.is_none_or(|length| length < 0)) {
                None => Ok(Arc::clone(&all[0])),
                Some(None) => Err(bad_argument("a length in array_fill cannot be NULL".to_owned())),
                Some(Some(length)) => {
                    Err(too_large(format!("a length in array_fill cannot be negative, as {length} is")).into())
                }
            }
        }),
    ]
    .map(Scalar::function)
}

/// The type with a `List` of nullable elements for each dimension.
fn plain_type(own: &DataType) -> DataType {
    let Some(item) = item_of(own) else { return own.clone() };
    DataType::List(Arc::new(item.as_ref().clone().with_data_type(plain_type(item.data_type())).with_nullable(true)))
}

/// The positions in `lists.values()` that the first two bounds keep of one list.
fn kept(lists: &ListArray, index: usize, bounds: &[ArrayRef], row: usize) -> Range<usize> {
    let Some(row) = Row::new(bounds, row).filter(|_| lists.is_valid(index)) else { return 0..0 };
    let (first, length) = (lists.value_offsets()[index] as usize, i64::from(lists.value_length(index)));
    let position = |before: i64| first + before.clamp(0, length) as usize;
    position(row.integer(0, 1).saturating_sub(1))..position(row.integer(1, 0))
}

/// Whether the slice of one value has an element. It has none if there are more bounds than dimensions.
fn has_elements(values: &ArrayRef, index: usize, bounds: &[ArrayRef], row: usize) -> bool {
    bounds.is_empty()
        || values.as_list_opt::<i32>().is_some_and(|lists| {
            kept(lists, index, bounds, row).any(|inner| has_elements(lists.values(), inner, &bounds[2..], row))
        })
}

/// The slices of some values, each given by its position and the row of its bounds.
fn sliced(values: &ArrayRef, chosen: &[(usize, usize)], bounds: &[ArrayRef]) -> Result<ArrayRef> {
    let Some(lists) = values.as_list_opt::<i32>().filter(|_| !bounds.is_empty()) else {
        return Ok(take(values, &UInt64Array::from_iter_values(chosen.iter().map(|(index, _)| *index as u64)), None)?);
    };
    let (mut inner, mut lengths, mut valid) = (Vec::new(), Vec::new(), Vec::new());
    for &(index, row) in chosen {
        // An array without elements has no inner arrays either.
        let positions = if has_elements(values, index, bounds, row) { kept(lists, index, bounds, row) } else { 0..0 };
        lengths.push(positions.len());
        inner.extend(positions.map(|position| (position, row)));
        valid.push(lists.is_valid(index) && Row::new(bounds, row).is_some());
    }
    let (field, items) = (lists.clone().into_parts().0, sliced(lists.values(), &inner, &bounds[2..])?);
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), items, Some(NullBuffer::from(valid)))?))
}

/// Each list with a new element. If it may grow, NULLs fill the gap.
fn assigned(lists: &ArrayRef, new: &ArrayRef, subscripts: &[ArrayRef], may_grow: bool) -> Result<ArrayRef> {
    let Some((first, rest)) = subscripts.split_first() else { return strict_cast(new, lists.data_type()) };
    let lists = plain_lists(lists)?;
    let (mut places, mut lengths, mut bytes) = (Vec::new(), Vec::new(), 0_u64);
    for (row, subscript) in first.as_primitive::<Int64Type>().iter().enumerate() {
        let subscript = subscript.ok_or_else(|| bad_argument("a subscript in an assignment is NULL".to_owned()))?;
        let length = if lists.is_valid(row) { i64::from(lists.value_length(row)) } else { 0 };
        if !may_grow && !(1..=length).contains(&subscript) {
            return Err(bad_argument(format!("subscript {subscript} is outside an array of several dimensions")));
        }
        if subscript < 1 || (length == 0 && subscript > 1) {
            let message = format!("an array that starts at subscript {subscript} is not supported; arrays start at 1");
            return Err(Error::unsupported(message).into());
        }
        bytes = bytes.saturating_add((subscript.max(length) - length).unsigned_abs().saturating_mul(ELEMENT_BYTES));
        memory::check("an assignment to an array", bytes, lists.len())?;
        places.push((subscript as usize - 1, length as usize));
        lengths.push(subscript.max(length) as usize);
    }
    if i32::try_from(lengths.iter().sum::<usize>()).is_err() {
        return Err(too_large("an assignment would give arrays too many elements").into());
    }
    let (field, offsets, values, _) = lists.into_parts();
    let old = |row: usize, at: usize| offsets[row] as usize + at;
    let replaced = places.iter().enumerate().map(|(row, &(at, length))| (at < length).then(|| old(row, at) as i64));
    let new = assigned(&take(&values, &Int64Array::from_iter(replaced), None)?, new, rest, false)?;
    let mut sources = Vec::new();
    for (row, &(place, length)) in places.iter().enumerate() {
        sources.extend((0..lengths[row]).map(|at| match (at == place, at < length) {
            (true, _) => (1, row),
            (false, true) => (0, old(row, at)),
            (false, false) => (2, 0),
        }));
    }
    let gap = new_null_array(values.data_type(), 1);
    let items = interleave(&[values.as_ref(), new.as_ref(), gap.as_ref()], &sources)?;
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), items, None)?))
}
