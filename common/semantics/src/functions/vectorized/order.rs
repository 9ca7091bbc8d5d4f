//! Compares rows by a 64-bit code of their first key, and by Arrow's comparators where the codes do not decide.
use std::cmp::Ordering;

use arrow::{
    array::{Array, ArrayRef, AsArray, DynComparator, make_comparator},
    compute::SortOptions,
    datatypes::{ArrowNativeType, DataType},
};
use datafusion::error::Result;

/// Compares a row of some key columns with a row of others.
pub struct Comparator(Vec<DynComparator>);

impl Comparator {
    /// # Errors
    /// A type has no order.
    pub fn new(left: &[ArrayRef], right: &[ArrayRef], options: &[SortOptions]) -> Result<Self> {
        let mut keys = Vec::with_capacity(options.len());
        for ((left, right), options) in left.iter().zip(right).zip(options) {
            keys.push(make_comparator(left.as_ref(), right.as_ref(), *options)?);
        }
        Ok(Self(keys))
    }

    #[inline]
    pub fn compare(&self, left: usize, right: usize) -> Ordering {
        self.0.iter().map(|key| key(left, right)).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }
}

/// One code for each row. A row with a smaller code comes first.
pub(super) struct Codes {
    pub(super) values: Vec<u64>,
    /// They hold the whole key, except for the first and last code, which NULLs and wide numbers share.
    are_exact: bool,
}

impl Codes {
    /// With `is_complete` they are never compared with those of other rows, so a common prefix of strings is skipped.
    pub(super) fn new(keys: &[ArrayRef], options: &[SortOptions], rows: usize, is_complete: bool) -> Self {
        let (Some(key), Some(options)) = (keys.first(), options.first()) else {
            return Self { values: vec![1; rows], are_exact: true };
        };
        let numbers = number_codes(key.as_ref());
        let are_exact = numbers.is_some() && keys.len() == 1;
        let mut values = numbers.unwrap_or_else(|| string_codes(key.as_ref(), is_complete));
        if options.descending {
            values.iter_mut().for_each(|code| *code = !*code);
        }
        if let Some(nulls) = key.nulls().filter(|nulls| nulls.null_count() > 0) {
            for row in (!nulls.inner()).set_indices() {
                values[row] = if options.nulls_first { 0 } else { u64::MAX };
            }
        }
        Self { values, are_exact }
    }

    /// Whether all rows with this code are equal.
    #[inline]
    pub(super) fn decides(&self, code: u64) -> bool {
        self.are_exact && code != 0 && code != u64::MAX
    }
}

fn number_codes(key: &dyn Array) -> Option<Vec<u64>> {
    fn read<T: ArrowNativeType>(key: &dyn Array, number: impl Fn(T) -> i64) -> Vec<u64> {
        key.to_data().buffer::<T>(0)[..key.len()].iter().map(|value| (number(*value) ^ i64::MIN) as u64).collect()
    }
    Some(match (key.data_type(), key.data_type().primitive_width()) {
        (DataType::Boolean, _) => key.as_boolean().values().iter().map(|value| 1 + u64::from(value)).collect(),
        (DataType::Float16 | DataType::Interval(_), _) => return None,
        (DataType::Float32, _) => read(key, |bits: i32| i64::from(bits ^ ((bits >> 31) & i32::MAX))),
        (DataType::Float64, _) => read(key, |bits: i64| bits ^ ((bits >> 63) & i64::MAX)),
        (DataType::UInt8, _) => read(key, |value: u8| i64::from(value)),
        (DataType::UInt16, _) => read(key, |value: u16| i64::from(value)),
        (DataType::UInt32, _) => read(key, |value: u32| i64::from(value)),
        (DataType::UInt64, _) => read(key, |bits: i64| bits ^ i64::MIN),
        (_, Some(1)) => read(key, |value: i8| i64::from(value)),
        (_, Some(2)) => read(key, |value: i16| i64::from(value)),
        (_, Some(4)) => read(key, |value: i32| i64::from(value)),
        (_, Some(8)) => read(key, |value: i64| value),
        (_, Some(16)) => read(key, |value: i128| value.clamp(i64::MIN.into(), i64::MAX.into()) as i64),
        _ => return None,
    })
}

/// The same code for all values of another type.
fn string_codes(key: &dyn Array, skips_prefix: bool) -> Vec<u64> {
    match key.data_type() {
        DataType::Utf8 => prefixes(|| key.as_string::<i32>().iter(), skips_prefix),
        DataType::LargeUtf8 => prefixes(|| key.as_string::<i64>().iter(), skips_prefix),
        DataType::Utf8View => prefixes(|| key.as_string_view().iter(), skips_prefix),
        _ => vec![1; key.len()],
    }
}

fn prefixes<'a, I: Iterator<Item = Option<&'a str>>>(values: impl Fn() -> I, skips_prefix: bool) -> Vec<u64> {
    let mut shared = values().flatten().next().filter(|_| skips_prefix).unwrap_or_default().as_bytes();
    for value in values().flatten().map(str::as_bytes) {
        if shared.is_empty() {
            break;
        }
        if !value.starts_with(shared) {
            shared = &shared[..shared.iter().zip(value).take_while(|(a, b)| a == b).count()];
        }
    }
    let code = |rest: &[u8]| match rest.first_chunk::<8>() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => rest.iter().rev().fold(0_u64, |code, byte| (code >> 8) | (u64::from(*byte) << 56)),
    };
    values().map(|value| value.map_or(0, |value| code(&value.as_bytes()[shared.len()..]))).collect()
}

/// A row's code and number.
pub(super) type Entry = (u64, u32);

/// The order among the rows of some key columns.
pub(super) struct Order {
    codes: Codes,
    ties: Comparator,
    scratch: Vec<u128>,
}

impl Order {
    pub(super) fn new(keys: &[ArrayRef], options: &[SortOptions], rows: usize) -> Result<Self> {
        let ties = Comparator::new(keys, keys, options)?;
        Ok(Self { codes: Codes::new(keys, options, rows, true), ties, scratch: Vec::new() })
    }

    #[inline]
    pub(super) fn entry(&self, row: u32) -> Entry {
        (self.codes.values[row as usize], row)
    }

    #[inline]
    pub(super) fn compare(&self, a: Entry, b: Entry) -> Ordering {
        if a.0 != b.0 || self.codes.decides(a.0) {
            a.0.cmp(&b.0)
        } else {
            self.ties.compare(a.1 as usize, b.1 as usize)
        }
    }

    /// Equal rows are ordered by their numbers.
    pub(super) fn sort(&mut self, rows: &mut [u32]) {
        if rows.len() < 2 {
            return;
        }
        let Self { codes, ties, scratch } = self;
        scratch.clear();
        scratch.extend(rows.iter().map(|row| (u128::from(codes.values[*row as usize]) << 64) | u128::from(*row)));
        ancho_kernels::radix_sort::sort(scratch);
        for tied in scratch.chunk_by_mut(|a, b| (a >> 64) == (b >> 64)) {
            if tied.len() > 1 && !codes.decides((tied[0] >> 64) as u64) {
                tied.sort_by(|a, b| ties.compare(*a as u32 as usize, *b as u32 as usize));
            }
        }
        for (row, entry) in rows.iter_mut().zip(scratch.iter()) {
            *row = *entry as u32;
        }
    }
}

/// Whether values of this type can be compared and gathered from many arrays. Dictionaries could overflow their keys.
pub(super) fn is_supported(data_type: &DataType) -> bool {
    use DataType::{Boolean, FixedSizeList, List, Map, Struct};
    match data_type {
        List(item) | FixedSizeList(item, 1..) | Map(item, _) => is_supported(item.data_type()),
        Struct(fields) => !fields.is_empty() && fields.iter().all(|field| is_supported(field.data_type())),
        Boolean => true,
        other => other.is_primitive() || other.is_string() || other.is_binary(),
    }
}
