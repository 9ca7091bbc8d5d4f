//! Limits on the data types that a statement names or builds.
use arrow::datatypes::{DataType, FieldRef};

use super::{too_complex, too_large};
use crate::runtime::error::Result;

/// Most fields within one type.
const MAX_NESTED_FIELDS: usize = 10_000;
/// Most fields within all columns of a row.
const MAX_ROW_FIELDS: usize = 1_000_000;
/// Most bytes of their names, which a serialized plan repeats for each use.
const MAX_NAME_BYTES: usize = 16 << 20;
/// Most levels of a type that is given as a string.
const MAX_NAME_DEPTH: usize = 64;
/// Most bytes of a value of a cast to a fixed-size type. A NULL takes as many.
const MAX_FIXED_WIDTH: u64 = 1 << 20;

/// Stops at the first excess, so it is quick also where shared parts make a type huge.
///
/// # Errors
/// The type has too many fields, or their names are too long.
pub fn check_fields(data_type: &DataType) -> Result<()> {
    check_row([data_type])
}

/// The same for the columns of a row, each and together.
///
/// # Errors
/// As [`check_fields`].
pub fn check_row<'a>(columns: impl IntoIterator<Item = &'a DataType>) -> Result<()> {
    let (mut in_row, mut names) = (0, 0);
    for column in columns {
        let (mut open, mut in_column) = (nested_fields(column).to_vec(), 1);
        while let Some(field) = open.pop() {
            in_column += 1;
            in_row += 1;
            names += field.name().len();
            within(in_column, MAX_NESTED_FIELDS, "nested fields in a column")?;
            within(in_row, MAX_ROW_FIELDS, "nested fields in a row")?;
            within(names, MAX_NAME_BYTES, "bytes in the names of a row's nested fields")?;
            open.extend_from_slice(nested_fields(field.data_type()));
        }
    }
    Ok(())
}

/// The fields directly below a struct, list or map.
#[must_use]
pub fn nested_fields(data_type: &DataType) -> &[FieldRef] {
    match data_type {
        DataType::Struct(fields) => fields,
        DataType::List(field)
        | DataType::LargeList(field)
        | DataType::ListView(field)
        | DataType::LargeListView(field)
        | DataType::FixedSizeList(field, _)
        | DataType::Map(field, _) => std::slice::from_ref(field),
        _ => &[],
    }
}

fn within(value: usize, limit: usize, what: &str) -> Result<()> {
    if value <= limit {
        return Ok(());
    }
    Err(too_complex(format!("the statement exceeds the limit of {limit} {what}")))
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

#[cfg(test)]
mod tests {
    use arrow::datatypes::Field;

    use super::*;

    fn doubled(levels: usize, name: &str) -> DataType {
        (0..levels).fold(DataType::Int64, |inner, _| DataType::Struct(vec![Field::new(name, inner, true); 2].into()))
    }

    #[test]
    fn shared_fields_and_their_names_count_for_each_use() {
        let wide = doubled(12, "a");
        check_row([&wide; 100]).unwrap();
        for (result, limit) in [
            (check_fields(&doubled(60, "a")), "fields in a column"),
            (check_row([&wide; 200]), "fields in a row"),
            (check_fields(&doubled(12, &"a".repeat(4096))), "bytes in the names"),
        ] {
            assert!(result.unwrap_err().message.contains(limit), "{limit}");
        }
    }
}
