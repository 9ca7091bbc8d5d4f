//! Compares rows by a 64-bit code of their first key, and by Arrow's comparators where the codes do not decide.
use std::cmp::Ordering;

use arrow::{
    array::{Array, ArrayRef, AsArray, DynComparator, make_comparator},
    compute::SortOptions,
    datatypes::DataType,
};
use datafusion::error::Result;

use super::{
    order_codes::{append_numbers, common_prefix, first_word, is_number},
    progress::{Progress, STEP_ROWS},
};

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
    is_number(key.data_type()).then(|| {
        let mut codes = Vec::new();
        append_numbers(key, &mut codes, |value| (value.clamp(i64::MIN.into(), i64::MAX.into()) as u64) ^ (1 << 63));
        codes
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
    let skipped = if skips_prefix { common_prefix(values().flatten().map(str::as_bytes)).len() } else { 0 };
    values().map(|value| value.map_or(0, |value| first_word(&value.as_bytes()[skipped..]))).collect()
}

/// A row's code and number.
pub(super) type Entry = (u64, u32);

/// The order among the rows of some key columns.
pub(super) struct Order {
    codes: Codes,
    ties: Comparator,
    scratch: Vec<u128>,
    progress: Progress,
}

impl Order {
    pub(super) fn new(keys: &[ArrayRef], options: &[SortOptions], rows: usize) -> Result<Self> {
        let ties = Comparator::new(keys, keys, options)?;
        let codes = Codes::new(keys, options, rows, true);
        Ok(Self { codes, ties, scratch: Vec::new(), progress: Progress::default() })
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
    pub(super) fn sort(&mut self, rows: &mut [u32]) -> Result<()> {
        if rows.len() < 2 {
            return Ok(());
        }
        let Self { codes, ties, scratch, progress } = self;
        scratch.clear();
        scratch.extend(rows.iter().map(|row| (u128::from(codes.values[*row as usize]) << 64) | u128::from(*row)));
        sort_codes(scratch, progress)?;
        for tied in scratch.chunk_by_mut(|a, b| (a >> 64) == (b >> 64)) {
            if tied.len() > 1 && !codes.decides((tied[0] >> 64) as u64) {
                sort_ties(tied, ties, progress)?;
            }
        }
        for (row, entry) in rows.iter_mut().zip(scratch.iter()) {
            *row = *entry as u32;
        }
        Ok(())
    }
}

fn sort_codes(entries: &mut [u128], progress: &mut Progress) -> Result<()> {
    progress.add(entries.len())?;
    if entries.len() <= STEP_ROWS {
        ancho_kernels::radix_sort::sort(entries);
        return Ok(());
    }
    let mut start = 0;
    for end in ancho_kernels::radix_sort::partition(entries) {
        sort_codes(&mut entries[start..end], progress)?;
        start = end;
    }
    Ok(())
}

fn sort_ties(entries: &mut [u128], ties: &Comparator, progress: &mut Progress) -> Result<()> {
    progress.add(entries.len())?;
    let compare = |a: &u128, b: &u128| ties.compare(*a as u32 as usize, *b as u32 as usize).then(a.cmp(b));
    if entries.len() <= STEP_ROWS {
        entries.sort_unstable_by(compare);
    } else if !entries.is_sorted_by(|a, b| compare(a, b).is_le()) {
        let (low, _, high) = entries.select_nth_unstable_by(entries.len() / 2, compare);
        sort_ties(low, ties, progress)?;
        sort_ties(high, ties, progress)?;
    }
    Ok(())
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
