//! Limits on the data types that a statement names or builds.
use arrow::datatypes::DataType;

use super::{too_complex, too_large};
use crate::error::Result;

/// Most fields within one type.
const MAX_NESTED_FIELDS: usize = 10_000;
/// Most levels of a type that is given as a string.
const MAX_NAME_DEPTH: usize = 64;
/// Most bytes of a value of a cast to a fixed-size type. A NULL takes as many.
const MAX_FIXED_WIDTH: u64 = 1 << 20;

/// Stops at the first excess, so it is quick also where shared parts make a type huge.
///
/// # Errors
/// The type has too many fields.
pub fn check_fields(data_type: &DataType) -> Result<()> {
    let (mut open, mut count) = (vec![data_type], 0);
    while let Some(data_type) = open.pop() {
        count += 1;
        if count > MAX_NESTED_FIELDS {
            return Err(too_complex(format!(
                "the statement exceeds the limit of {MAX_NESTED_FIELDS} nested fields in a column"
            )));
        }
        match data_type {
            DataType::Struct(fields) => open.extend(fields.iter().map(|field| field.data_type())),
            DataType::List(field)
            | DataType::LargeList(field)
            | DataType::FixedSizeList(field, _)
            | DataType::Map(field, _) => open.push(field.data_type()),
            _ => {}
        }
    }
    Ok(())
}

/// Checks the target of a cast.
///
/// # Errors
/// Each of its values would be too large.
pub fn check_target(data_type: &DataType) -> Result<()> {
    check_fields(data_type)?;
    if fixed_width(data_type) <= MAX_FIXED_WIDTH {
        return Ok(());
    }
    Err(too_large(format!("a cast to a fixed-size type exceeds the limit of {} MiB a value", MAX_FIXED_WIDTH >> 20)))
}

/// The bytes of the widest part that takes room whatever it holds.
fn fixed_width(data_type: &DataType) -> u64 {
    match data_type {
        DataType::FixedSizeBinary(width) => width.unsigned_abs().into(),
        DataType::FixedSizeList(field, length) => {
            fixed_width(field.data_type()).saturating_mul(length.unsigned_abs().into())
        }
        DataType::Struct(fields) => fields.iter().map(|f| fixed_width(f.data_type())).fold(0, u64::saturating_add),
        DataType::Union(fields, _) => {
            fields.iter().map(|(_, f)| fixed_width(f.data_type())).fold(0, u64::saturating_add)
        }
        DataType::List(field)
        | DataType::LargeList(field)
        | DataType::ListView(field)
        | DataType::LargeListView(field)
        | DataType::RunEndEncoded(_, field)
        | DataType::Map(field, _) => fixed_width(field.data_type()),
        DataType::Dictionary(_, values) => fixed_width(values),
        other => other.primitive_width().unwrap_or(4) as u64,
    }
}

/// Checks a target that is given as a string: its depth first, since Arrow's parser is recursive.
pub(super) fn check_name(name: &str) -> Result<()> {
    let (mut depth, mut quoted, mut letters) = (0_usize, None, name.chars());
    while let Some(letter) = letters.next() {
        match (quoted, letter) {
            (Some(_), '\\') => drop(letters.next()),
            (Some(quote), _) if quote == letter => quoted = None,
            (None, '"' | '\'') => quoted = Some(letter),
            (None, '(') => depth += 1,
            (None, ')') => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > MAX_NAME_DEPTH {
            return Err(too_complex(format!("the type exceeds the limit of {MAX_NAME_DEPTH} levels")));
        }
    }
    name.parse().map_or(Ok(()), |data_type| check_target(&data_type))
}
