//! Finds the rows of a zone that pass tests, on the encoded columns: first as a bit mask, then as [`Rows`].

use std::ops::Range;
use std::sync::{Arc, Weak};

use ancho_kernels::filter::Filter;
use ancho_kernels::json_paths::numbers::Number;
pub(super) use ancho_kernels::masks::{count_bits, full_words};
use ancho_kernels::masks::{keep_nth, positions};
use ancho_types::key_filter::KeySet;
use arrow::array::{ArrayRef, new_null_array};
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;

use super::condition::{Bound, Test};
use crate::cache::column_block::{Chunk, ColumnBlock, Dictionary, Rows, words_of};

/// A predicate is evaluated on a dictionary of at most so many values for each row that it has been asked about.
const VALUES_PER_ROW: usize = 8;

/// The columns of one block that have been fetched so far.
pub(super) struct Block {
    /// By their index in the table.
    pub(super) columns: Vec<Option<Arc<ColumnBlock>>>,
    outcomes: Vec<Outcomes>,
}

/// What one predicate says of the dictionary that it saw last. An inner `None` is an error, which may belong only to rows that
/// the predicate is never asked about.
#[derive(Default)]
struct Outcomes {
    /// Its address.
    predicate: usize,
    dictionary: Weak<Dictionary>,
    asked_rows: usize,
    values: Option<Option<Vec<u64>>>,
    null: Option<Option<bool>>,
}

impl Outcomes {
    /// `None` if the rows are left as they are.
    fn keep(&mut self, predicate: &Bound, chunk: &Chunk, rows: Range<usize>, words: &mut [u64]) -> Option<()> {
        let (codes, dictionary) = chunk.codes()?;
        if self.dictionary.as_ptr() != Arc::as_ptr(dictionary) {
            (self.dictionary, self.asked_rows, self.values) = (Arc::downgrade(dictionary), 0, None);
        }
        self.asked_rows += count_bits(words);
        (dictionary.len <= VALUES_PER_ROW * self.asked_rows).then_some(())?;
        let of_values = || Some(words_of(&predicate.evaluate(vec![dictionary.values().ok()?], dictionary.len).ok()?));
        let of_null = || Some(predicate.evaluate(vec![new_null_array(&dictionary.data_type, 1)], 1).ok()?.value(0));
        let passing = self.values.get_or_insert_with(of_values).as_ref()?;
        let null_passes = chunk.has_nulls() && (*self.null.get_or_insert_with(of_null))?;
        let mut nulls = if null_passes { words.to_vec() } else { Vec::new() };
        chunk.keep_nulls(rows.start, true, &mut nulls);
        chunk.keep_nulls(rows.start, false, words);
        codes.keep(rows, Filter::of_codes(passing), words);
        words.iter_mut().zip(nulls).for_each(|(word, nulls)| *word |= nulls);
        Some(())
    }
}

impl Block {
    pub(super) fn new(columns: usize) -> Self {
        Self { columns: vec![None; columns], outcomes: Vec::new() }
    }

    /// Drops the columns. The next block usually has the same dictionaries.
    pub(super) fn clear(&mut self) {
        self.columns.fill(None);
    }

    /// Call it when predicates are replaced: new ones may have the same addresses.
    pub(super) fn forget_predicates(&mut self) {
        self.outcomes.clear();
    }

    pub(super) fn gather(&self, columns: &[usize], rows: &Rows) -> Result<Vec<ArrayRef>> {
        let gather = |column: &usize| match &self.columns[*column] {
            Some(values) => values.gather(rows),
            None => Err(internal_datafusion_err!("column {column} of a block was not fetched")),
        };
        columns.iter().map(gather).collect()
    }

    /// Those of `rows` for which a predicate is true. Its columns must be fetched.
    pub(super) fn passing(&self, predicate: &Bound, rows: &Rows) -> Result<Rows> {
        let evaluate = |rows: &Rows| -> Result<Vec<u64>> {
            Ok(words_of(&predicate.evaluate(self.gather(&predicate.columns, rows)?, rows.len())?))
        };
        Ok(match rows {
            Rows::Range(range) => Rows::of_words(evaluate(rows)?, range.clone()),
            Rows::Listed(listed) => {
                Rows::Listed(positions(&evaluate(rows)?, 0).into_iter().map(|at| listed[usize::from(at)]).collect())
            }
            Rows::Masked { range, words, .. } => {
                let mut words = words.to_vec();
                if predicate.is_infallible {
                    // Testing the other rows too costs less than copying these.
                    let passing = evaluate(&Rows::Range(range.clone()))?;
                    words.iter_mut().zip(passing).for_each(|(word, passing)| *word &= passing);
                } else {
                    keep_nth(&mut words, &evaluate(rows)?);
                }
                Rows::of_words(words, range.clone())
            }
        })
    }

    /// Clears the bits of rows that fail. True if the others are known to pass the test's predicate.
    pub(super) fn apply(&mut self, test: &Test, rows: &Range<usize>, words: &mut [u64]) -> bool {
        words.iter().all(|word| *word == 0) || self.apply_to_fetched(test, rows, words) == Some(true)
    }

    fn apply_to_fetched(&mut self, test: &Test, rows: &Range<usize>, words: &mut [u64]) -> Option<bool> {
        Some(match test {
            Test::Unknown => false,
            Test::Range { column, low, high } => {
                self.columns[*column].as_ref()?.keep(rows, Filter::Range(*low, *high), words)
            }
            Test::Keys { column, keys } => self.keep_keys(*column, keys, rows, words) && keys.bitmap().is_some(),
            Test::Null { column, is_null } => {
                let values = self.columns[*column].as_ref()?;
                values.digits_of.as_ref().unwrap_or(values).test_chunks(rows, words, &mut |chunk, rows, _, words| {
                    if chunk.knows_nulls() {
                        chunk.keep_nulls(rows.start, *is_null, words);
                    }
                    chunk.knows_nulls()
                })
            }
            Test::Pair { left, right, comparison } => {
                let (left, right) = (self.columns[*left].as_ref()?, self.columns[*right].as_ref()?);
                left.test_chunks(rows, words, &mut |left, in_left, outer, words| {
                    right.test_chunks(outer, words, &mut |right, in_right, inner, words| {
                        let Some((lefts, rights)) = left.integers().zip(right.integers()) else { return false };
                        let start = in_left.start + inner.start - outer.start;
                        left.keep_nulls(start, false, words);
                        right.keep_nulls(in_right.start, false, words);
                        lefts.keep_pairs(start..start + inner.len(), *comparison, rights, in_right.start, words);
                        true
                    })
                })
            }
            Test::Text { predicate, low: Some(low), high: Some(high) } if low == high => {
                let Some(integers) = self.columns[predicate.columns[0]].as_ref()?.digits_of.as_ref() else {
                    return self.apply_to_values(predicate, rows, words);
                };
                let Some(wanted) = Number::parse(low).and_then(Number::integer) else {
                    words.fill(0);
                    return Some(true);
                };
                integers.keep(rows, Filter::Range(wanted, wanted), words)
            }
            Test::Text { predicate, .. } | Test::Values(predicate) => self.apply_to_values(predicate, rows, words)?,
            Test::And(tests) => tests.iter().filter(|test| !self.apply(test, rows, words)).count() == 0,
            Test::Or(tests) => {
                let (mut failed, mut one, mut decided) = (words.to_vec(), words.to_vec(), true);
                for test in tests {
                    one.copy_from_slice(&failed);
                    decided &= self.apply(test, rows, &mut one);
                    failed.iter_mut().zip(&one).for_each(|(failed, one)| *failed &= !one);
                }
                words.iter_mut().zip(failed).for_each(|(word, failed)| *word &= !failed);
                decided
            }
        })
    }

    fn apply_to_values(&mut self, predicate: &Bound, rows: &Range<usize>, words: &mut [u64]) -> Option<bool> {
        let address = std::ptr::from_ref(predicate).addr();
        let at = self.outcomes.iter().position(|known| known.predicate == address).unwrap_or_else(|| {
            self.outcomes.push(Outcomes { predicate: address, ..Outcomes::default() });
            self.outcomes.len() - 1
        });
        let outcomes = &mut self.outcomes[at];
        Some(self.columns[predicate.columns[0]].as_ref()?.test_chunks(rows, words, &mut |chunk, rows, _, words| {
            if let Some((flags, wanted)) = chunk.booleans().zip(predicate.flag) {
                chunk.keep_nulls(rows.start, false, words);
                let flags = words_of(&flags.slice(rows.start, rows.len()));
                words.iter_mut().zip(flags).for_each(|(word, flags)| *word &= if wanted { flags } else { !flags });
                return true;
            }
            let Some((lengths, wanted)) = chunk.text_lengths().zip(predicate.lengths) else {
                return outcomes.keep(predicate, chunk, rows, words).is_some();
            };
            chunk.keep_nulls(rows.start, false, words);
            lengths.keep(rows, Filter::Range(wanted.low, wanted.high), words);
            wanted.suffices
        }))
    }

    /// Clears the bits of rows whose value is not among the keys. False if the column is not stored as integers.
    pub(super) fn keep_keys(&self, column: usize, keys: &KeySet, rows: &Range<usize>, words: &mut [u64]) -> bool {
        self.columns[column].as_ref().is_some_and(|values| values.keep(rows, keys.filter(), words))
    }

    /// The stored integers of some rows, if the column has such.
    pub(super) fn integers(&self, column: usize, rows: &Rows) -> Option<Vec<i64>> {
        self.columns[column].as_ref()?.integers(rows)
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{BooleanArray, Float64Array};
    use arrow::datatypes::{DataType, Field, Schema};
    use datafusion::logical_expr::Operator;
    use datafusion::physical_expr::expressions::{binary, col, lit, not};

    use super::super::condition::Condition;
    use super::*;

    #[test]
    fn a_hint_leaves_floats_to_its_join() {
        let table = Schema::new(vec![Field::new("a", DataType::Float64, true)]);
        let chunk = Chunk::constant(Arc::new(Float64Array::from(vec![-0.0])), 9).unwrap();
        let (mut block, mut words) = (Block::new(1), full_words(9));
        block.columns[0] = Some(Arc::new(ColumnBlock::new(vec![(Arc::new(chunk), 0..9)])));
        let bound = binary(col("a", &table).unwrap(), Operator::GtEq, lit(0.0_f64), &table).unwrap();
        assert!(!block.apply(&Condition::hint(&bound, &table).unwrap().test, &(0..9), &mut words));
        assert_eq!(count_bits(&words), 9);
    }

    #[test]
    fn a_boolean_column_is_decided_by_its_bits() {
        let table = Schema::new(vec![Field::new("a", DataType::Boolean, true)]);
        let flags: BooleanArray = (0..300).map(|row| [Some(true), Some(false), None][row % 3]).collect();
        let (chunk, mut block) = (Arc::new(Chunk::plain(Arc::new(flags))), Block::new(1));
        block.columns[0] = Some(Arc::new(ColumnBlock::new(vec![(Arc::clone(&chunk), 3..100), (chunk, 100..300)])));
        let column = col("a", &table).unwrap();
        let conditions = Condition::exact(&[Arc::clone(&column), not(column).unwrap()], &table).unwrap();
        for (condition, first) in conditions.iter().zip([0_u16, 1]) {
            let mut words = full_words(297);
            assert!(block.apply(&condition.test, &(0..297), &mut words));
            assert!(positions(&words, 0).into_iter().eq((first..297).step_by(3)));
        }
    }
}
