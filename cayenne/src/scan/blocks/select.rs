//! Finds the rows of a zone that pass tests: as bytes, which vector instructions fill, then as bits, then as a list.

use std::ops::Range;
use std::sync::Arc;

use ancho_types::key_filter::KeySet;
use arrow::array::{Array, ArrayRef};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{ArrowNativeType, ArrowNativeTypeOp};
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;

use super::condition::{Bound, Summary, Test};
use crate::cache::column_block::{Bounds, ColumnBlock, Lanes, Rows, unpack, with_lanes};

/// Up to so many codes are compared with, rather than looked up.
const FEW_CODES: usize = 4;
/// With more of 64 rows selected, testing all is faster than finding those.
const SPARSE_BITS: u32 = 32;

/// The columns of one block that have been fetched so far.
pub(super) struct Block {
    pub(super) number: u64,
    /// By their index in the table.
    pub(super) columns: Vec<Option<Arc<ColumnBlock>>>,
    /// Which values of a dictionary pass, by the predicate's address. `None` if one of them raises an error.
    passing: Vec<(usize, Option<Vec<u8>>)>,
}

/// One zone of a block.
pub(super) struct ZoneSummary<'a>(pub(super) &'a Block, pub(super) usize);

impl Summary for ZoneSummary<'_> {
    fn bounds(&self, column: usize) -> Option<Bounds> {
        self.0.columns[column].as_ref()?.bounds(self.1)
    }

    fn text_bounds(&self, column: usize) -> Option<&(String, String)> {
        self.0.columns[column].as_ref()?.text_bounds(self.1)
    }
}

impl Block {
    pub(super) fn new(number: u64, columns: usize) -> Self {
        Self { number, columns: vec![None; columns], passing: Vec::new() }
    }

    /// Call it when predicates are replaced: new ones may have the same addresses.
    pub(super) fn forget_predicates(&mut self) {
        self.passing.clear();
    }

    pub(super) fn gather(&self, columns: &[usize], rows: &Rows) -> Result<Vec<ArrayRef>> {
        let gather = |column: &usize| match &self.columns[*column] {
            Some(values) => Ok(values.gather(rows)?),
            None => Err(internal_datafusion_err!("column {column} of a block was not fetched")),
        };
        columns.iter().map(gather).collect()
    }

    /// Clears the mask of rows that fail. True if the others are known to pass the test's predicate.
    pub(super) fn apply(&mut self, test: &Test, rows: &Range<usize>, mask: &mut [u8]) -> bool {
        match test {
            Test::Unknown => false,
            Test::Range { column, low, high } => {
                let Some(ColumnBlock::Packed { base, offsets, nulls, .. }) = self.columns[*column].as_deref() else {
                    return false;
                };
                let from_base = |value: i64| i128::from(value) - i128::from(*base);
                with_lanes!(offsets, offsets => keep_range(&offsets[rows.clone()], from_base(*low), from_base(*high), mask));
                keep_nulls(nulls.as_ref(), rows, false, mask);
                true
            }
            Test::Null { column, is_null } => {
                let Some(ColumnBlock::Packed { nulls, .. }) = self.columns[*column].as_deref() else { return false };
                keep_nulls(nulls.as_ref(), rows, *is_null, mask);
                true
            }
            Test::Text { predicate, .. } => self.apply_to_dictionary(predicate, rows, mask),
            Test::And(tests) => tests.iter().filter(|test| !self.apply(test, rows, mask)).count() == 0,
            Test::Or(tests) => {
                let (mut any, mut one, mut decided) = (vec![0; mask.len()], mask.to_vec(), true);
                for test in tests {
                    one.copy_from_slice(mask);
                    decided &= self.apply(test, rows, &mut one);
                    any.iter_mut().zip(&one).for_each(|(any, one)| *any |= one);
                }
                mask.copy_from_slice(&any);
                decided
            }
        }
    }

    fn apply_to_dictionary(&mut self, predicate: &Bound, rows: &Range<usize>, mask: &mut [u8]) -> bool {
        let Some(ColumnBlock::Dictionary { codes, values }) = self.columns[predicate.columns[0]].as_deref() else {
            return false;
        };
        let address = std::ptr::from_ref(predicate).addr();
        let at = self.passing.iter().position(|(known, _)| *known == address).unwrap_or_else(|| {
            // The value that fails may belong only to rows that the predicate is never asked about.
            let passing = predicate.evaluate(vec![Arc::clone(values)], values.len()).ok();
            self.passing.push((address, passing.map(|passing| passing.iter().map(u8::from).collect())));
            self.passing.len() - 1
        });
        let Some(passing) = &self.passing[at].1 else { return false };
        with_lanes!(codes, codes => keep_codes(&codes[rows.clone()], passing, mask));
        true
    }

    /// Clears the bits of rows whose value is not among the keys. False if the column is not packed.
    pub(super) fn keep_keys(&self, column: usize, keys: &KeySet, rows: &Range<usize>, words: &mut [u64]) -> bool {
        let Some(ColumnBlock::Packed { base, offsets, nulls, .. }) = self.columns[column].as_deref() else {
            return false;
        };
        if let Some(nulls) = nulls {
            let valid = nulls.inner().slice(rows.start, rows.len());
            words.iter_mut().zip(valid.bit_chunks().iter_padded()).for_each(|(word, valid)| *word &= valid);
        }
        with_lanes!(offsets, offsets => keep_members(&offsets[rows.clone()], *base, keys, words));
        true
    }

    /// The stored integer of a row, if the column is packed.
    pub(super) fn integer(&self, column: usize, row: u16) -> Option<i64> {
        let ColumnBlock::Packed { base, offsets, .. } = self.columns[column].as_deref()? else { return None };
        Some(with_lanes!(offsets, offsets => unpack(*base, offsets[usize::from(row)])))
    }
}

fn keep_range<T: ArrowNativeTypeOp + Into<u64> + TryFrom<i128>>(offsets: &[T], low: i128, high: i128, mask: &mut [u8]) {
    let high = high.min(i128::from(T::MAX_TOTAL_ORDER.into()));
    match (T::try_from(low.max(0)), T::try_from(high)) {
        (Ok(low), Ok(high)) if low <= high => {
            let width = high.sub_wrapping(low);
            mask.iter_mut()
                .zip(offsets)
                .for_each(|(keep, offset)| *keep &= u8::from(offset.sub_wrapping(low) <= width));
        }
        _ => mask.fill(0),
    }
}

fn keep_nulls(nulls: Option<&NullBuffer>, rows: &Range<usize>, is_null: bool, mask: &mut [u8]) {
    let Some(nulls) = nulls else {
        return if is_null {
            mask.fill(0)
        };
    };
    let valid = nulls.inner().slice(rows.start, rows.len());
    for (chunk, word) in mask.chunks_mut(64).zip(valid.bit_chunks().iter_padded()) {
        let word = if is_null { !word } else { word };
        let (whole, rest) = chunk.as_chunks_mut::<8>();
        for (bytes, bits) in whole.iter_mut().zip(word.to_le_bytes()) {
            *bytes = (u64::from_le_bytes(*bytes) & bytes_of(bits)).to_le_bytes();
        }
        let done = 8 * whole.len();
        rest.iter_mut().enumerate().for_each(|(bit, keep)| *keep &= (word >> (done + bit)) as u8 & 1);
    }
}

/// A byte of 0 or 1 for each bit.
fn bytes_of(bits: u8) -> u64 {
    let isolated = u64::from(bits).wrapping_mul(0x0101_0101_0101_0101) & 0x8040_2010_0804_0201;
    ((isolated + 0x7F7F_7F7F_7F7F_7F7F) >> 7) & 0x0101_0101_0101_0101
}

fn keep_codes<T: ArrowNativeType>(codes: &[T], passing: &[u8], mask: &mut [u8]) {
    let wanted = passing.iter().enumerate().filter(|(_, passes)| **passes == 1).map(|(code, _)| T::usize_as(code));
    match wanted.take(FEW_CODES + 1).collect::<Vec<T>>().as_slice() {
        [] => mask.fill(0),
        few if few.len() <= FEW_CODES => {
            let [a, b, c, d]: [T; FEW_CODES] = std::array::from_fn(|at| few[at % few.len()]);
            for (keep, code) in mask.iter_mut().zip(codes) {
                *keep &= u8::from((*code == a) | (*code == b) | (*code == c) | (*code == d));
            }
        }
        _ => mask.iter_mut().zip(codes).for_each(|(keep, code)| *keep &= passing[code.as_usize()]),
    }
}

fn keep_members<T: Copy + Into<u64>>(offsets: &[T], base: i64, keys: &KeySet, words: &mut [u64]) {
    match keys.bitmap() {
        Some((min, bitmap)) => retain(offsets, words, move |offset| {
            let bit = unpack(base.wrapping_sub(min), offset).cast_unsigned();
            bitmap.get((bit / 64) as usize).copied().unwrap_or(0) >> (bit % 64) & 1
        }),
        None => retain(offsets, words, |offset| u64::from(keys.may_contain(unpack(base, offset)))),
    }
}

/// Clears the bit of each value for which `keeps` gives 0. There is no branch on the outcome, which could not be predicted.
fn retain<T: Copy>(values: &[T], words: &mut [u64], keeps: impl Fn(T) -> u64) {
    for (word, values) in words.iter_mut().zip(values.chunks(64)).filter(|(word, _)| **word != 0) {
        match values.first_chunk::<64>().filter(|_| word.count_ones() > SPARSE_BITS) {
            Some(values) => {
                let byte = |values: &[T; 8]| values.iter().rev().fold(0, |bits, value| bits * 2 + keeps(*value));
                *word &= values.as_chunks().0.iter().rev().fold(0, |bits, values| bits << 8 | byte(values));
            }
            None => {
                let (mut rest, mut kept) = (*word, 0);
                while rest != 0 {
                    let bit = rest.trailing_zeros();
                    kept |= keeps(values[bit as usize]) << bit;
                    rest &= rest - 1;
                }
                *word = kept;
            }
        }
    }
}

/// A set bit for each of so many rows.
pub(super) fn full_words(rows: usize) -> Vec<u64> {
    let mut words = vec![u64::MAX; rows / 64];
    words.push((1 << (rows % 64)) - 1);
    words
}

pub(super) fn count_bits(words: &[u64]) -> usize {
    words.iter().map(|word| word.count_ones() as usize).sum()
}

/// A bit for each byte.
pub(super) fn words_of_mask(mask: &[u8]) -> Vec<u64> {
    // The product has the lowest bit of each byte in its highest byte.
    let bits = |bytes: [u8; 8]| u64::from_le_bytes(bytes).wrapping_mul(0x0102_0408_1020_4080) >> 56;
    let word = |chunk: &[u8; 64]| {
        chunk.as_chunks().0.iter().enumerate().fold(0, |word, (at, bytes)| word | bits(*bytes) << (8 * at))
    };
    let (whole, rest) = mask.as_chunks::<64>();
    let mut last = [0; 64];
    last[..rest.len()].copy_from_slice(rest);
    let mut words = Vec::with_capacity(whole.len() + 1);
    words.extend(whole.iter().map(word));
    words.push(word(&last));
    words
}

/// The rows of `range` whose bit is set.
pub(super) fn rows_of_words(words: &[u64], range: Range<usize>) -> Rows {
    let count = count_bits(words);
    if count == range.len() {
        return Rows::Range(range);
    }
    let mut rows = Vec::with_capacity(count);
    for (at, word) in words.iter().enumerate().filter(|(_, word)| **word != 0) {
        let (first, mut word) = (range.start + 64 * at, *word);
        rows.extend((0..word.count_ones()).map(|_| {
            let bit = word.trailing_zeros() as usize;
            word &= word - 1;
            (first + bit) as u16
        }));
    }
    Rows::Listed(rows.into())
}

/// Those of `rows` whose bit is set.
pub(super) fn rows_that_pass(rows: &Rows, passing: &BooleanBuffer) -> Rows {
    match rows {
        Rows::Range(range) => rows_of_words(&passing.bit_chunks().iter_padded().collect::<Vec<_>>(), range.clone()),
        Rows::Listed(rows) => Rows::Listed(passing.set_indices().map(|at| rows[at]).collect()),
    }
}
