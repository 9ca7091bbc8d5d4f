//! Integers that compare as values do under Arrow's comparators. Sorts, ordered aggregates and range joins build on them.
use arrow::{
    array::{Array, AsArray},
    datatypes::{ArrowNativeType, DataType},
};

/// Whether a value's own bits give its order.
#[must_use]
pub fn is_number(data_type: &DataType) -> bool {
    match data_type {
        DataType::Boolean => true,
        DataType::Float16 | DataType::Interval(_) => false,
        _ => data_type.primitive_width().is_some_and(|width| width <= 16),
    }
}

/// Appends `code` of each value's integer, for a type that [`is_number`]. Those of NULLs are arbitrary.
///
/// All but 128-bit decimals fit an `i64`, and all but floats keep their distances.
pub fn append_numbers<C>(array: &dyn Array, codes: &mut Vec<C>, code: impl Fn(i128) -> C) {
    fn read<T: ArrowNativeType, C>(array: &dyn Array, codes: &mut Vec<C>, code: impl Fn(T) -> C) {
        codes.extend(array.to_data().buffer::<T>(0)[..array.len()].iter().map(|value| code(*value)));
    }
    match (array.data_type(), array.data_type().primitive_width()) {
        (DataType::Boolean, _) => codes.extend(array.as_boolean().values().iter().map(|value| code(value.into()))),
        // The total order of IEEE 754.
        (DataType::Float32, _) => read(array, codes, |bits: i32| code((bits ^ ((bits >> 31) & i32::MAX)).into())),
        (DataType::Float64, _) => read(array, codes, |bits: i64| code((bits ^ ((bits >> 63) & i64::MAX)).into())),
        (DataType::UInt8, _) => read(array, codes, |value: u8| code(value.into())),
        (DataType::UInt16, _) => read(array, codes, |value: u16| code(value.into())),
        (DataType::UInt32, _) => read(array, codes, |value: u32| code(value.into())),
        (DataType::UInt64, _) => read(array, codes, |bits: i64| code((bits ^ i64::MIN).into())),
        (_, Some(1)) => read(array, codes, |value: i8| code(value.into())),
        (_, Some(2)) => read(array, codes, |value: i16| code(value.into())),
        (_, Some(4)) => read(array, codes, |value: i32| code(value.into())),
        (_, Some(8)) => read(array, codes, |value: i64| code(value.into())),
        _ => read(array, codes, code),
    }
}

/// The bytes with which all values begin.
pub fn common_prefix<'a>(mut values: impl Iterator<Item = &'a [u8]>) -> &'a [u8] {
    let mut shared = values.next().unwrap_or_default();
    for value in values {
        if shared.is_empty() {
            break;
        }
        if !value.starts_with(shared) {
            shared = &shared[..shared.iter().zip(value).take_while(|(a, b)| a == b).count()];
        }
    }
    shared
}

/// The first bytes, padded with zeros. It orders values as they are ordered, except that it may tie them.
#[inline]
#[must_use]
pub fn first_word(value: &[u8]) -> u64 {
    match value.first_chunk::<8>() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => value.iter().rev().fold(0_u64, |code, byte| (code >> 8) | (u64::from(*byte) << 56)),
    }
}
