//! The keys of a join's build side as a filter for scans: a bitmap over their range, or a Bloom filter.
//!
//! The join publishes it and the storage engine reads it. It may let other values pass, but never rejects a key.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use ancho_kernels::filter::{Filter, bloom_place};
use arrow::array::{ArrayRef, AsArray, Int64Array};
use arrow::compute::{cast, max, min};
use arrow::datatypes::{DataType, Decimal128Type, Int64Type};

/// The most keys in one set.
pub const MAX_KEYS: usize = 1 << 23;
/// The largest set, in 64-bit words: 8 MiB.
const MAX_WORDS: usize = 1 << 20;
/// A bitmap of 1 MiB is used however few keys it holds: it stays in the processor's cache, and a test is cheaper.
const SMALL_BITMAP_WORDS: usize = 1 << 17;
/// A larger one may have this many words for each key.
const WORDS_PER_KEY: usize = 4;
const MIN_BLOOM_WORDS: usize = 1 << 8;
/// Rows that a filter sees before its selectivity is judged.
const SAMPLE_ROWS: usize = 1 << 16;

/// Whether keys of this type can be filtered. Each of their values is stored as an integer that fits an `i64`.
#[must_use]
pub fn is_filter_type(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Date32 | DataType::Timestamp(..) | DataType::Decimal128(..=18, _))
        || (data_type.is_integer() && *data_type != DataType::UInt64)
}

/// Whether both types can be filtered, and a cast from the first to the second changes no value.
#[must_use]
pub fn keeps_keys(from: &DataType, to: &DataType) -> bool {
    let keeps_sign = from.is_unsigned_integer() || to.is_signed_integer();
    let widens = from.is_integer() && to.is_integer() && keeps_sign && from.primitive_width() < to.primitive_width();
    is_filter_type(to) && (from == to || widens)
}

/// A superset of some keys.
pub struct KeySet {
    min: i64,
    max: i64,
    /// One bit for each value from `min` on. Otherwise a Bloom filter of a power of two words, with a key's bits in one.
    is_bitmap: bool,
    words: Vec<u64>,
}

impl KeySet {
    /// The set of the values that are not NULL. `None` if there are none, too many, or they have another type.
    #[must_use]
    pub fn of(arrays: &[ArrayRef]) -> Option<Self> {
        let (mut low, mut high, mut count) = (i64::MAX, i64::MIN, 0_usize);
        for array in arrays {
            let keys = as_keys(array)?;
            low = low.min(min(&keys).unwrap_or(i64::MAX));
            high = high.max(max(&keys).unwrap_or(i64::MIN));
            count += array.len() - array.null_count();
        }
        if count == 0 || count > MAX_KEYS {
            return None;
        }
        let bitmap_words = usize::try_from(high.abs_diff(low) / 64 + 1).unwrap_or(usize::MAX);
        let is_bitmap = bitmap_words <= (count * WORDS_PER_KEY).clamp(SMALL_BITMAP_WORDS, MAX_WORDS);
        let bloom_words = (count / 4).next_power_of_two().clamp(MIN_BLOOM_WORDS, MAX_WORDS);
        let words = vec![0; if is_bitmap { bitmap_words } else { bloom_words }];
        let mut set = Self { min: low, max: high, is_bitmap, words };
        for array in arrays {
            for key in as_keys(array)?.iter().flatten() {
                let (word, bits) = set.place(key);
                set.words[word] |= bits;
            }
        }
        Some(set)
    }

    /// The memory that it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of_val(self.words.as_slice())
    }

    /// The smallest and the largest key.
    #[must_use]
    pub fn bounds(&self) -> (i64, i64) {
        (self.min, self.max)
    }

    /// The first value and a bit for it and each one after it, unless the set is a Bloom filter.
    #[must_use]
    pub fn bitmap(&self) -> Option<(i64, &[u64])> {
        self.is_bitmap.then_some((self.min, &self.words))
    }

    /// The same test, for many values at a time.
    #[must_use]
    pub fn filter(&self) -> Filter<'_> {
        if self.is_bitmap { Filter::Bitmap(self.min, &self.words) } else { Filter::Bloom(&self.words) }
    }

    /// False only for a value that is no key.
    #[inline]
    #[must_use]
    pub fn may_contain(&self, value: i64) -> bool {
        let (word, bits) = self.place(value);
        self.words.get(word).is_some_and(|word| word & bits == bits)
    }

    /// The word of a value, which may be past the end of a bitmap, and its bits there.
    #[inline]
    fn place(&self, value: i64) -> (usize, u64) {
        if self.is_bitmap {
            let offset = value.wrapping_sub(self.min).cast_unsigned();
            return (usize::try_from(offset / 64).unwrap_or(usize::MAX), 1 << (offset % 64));
        }
        bloom_place(value, self.words.len())
    }
}

impl std::fmt::Debug for KeySet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {}..={}", if self.is_bitmap { "bitmap" } else { "Bloom filter" }, self.min, self.max)
    }
}

fn as_keys(array: &ArrayRef) -> Option<Int64Array> {
    if !is_filter_type(array.data_type()) {
        return None;
    }
    // A cast would drop the fraction.
    if let Some(decimals) = array.as_primitive_opt::<Decimal128Type>() {
        return decimals.try_unary(i64::try_from).ok();
    }
    cast(array, &DataType::Int64).ok()?.as_primitive_opt::<Int64Type>().cloned()
}

/// Where a join publishes a set for one scan, and how selective it has been there. Until then every row passes.
#[derive(Debug, Default)]
pub struct KeyFilter {
    keys: OnceLock<Arc<KeySet>>,
    tested: AtomicUsize,
    kept: AtomicUsize,
}

impl KeyFilter {
    /// Publishes the complete keys. Only the first call counts.
    pub fn publish(&self, keys: Arc<KeySet>) {
        self.keys.get_or_init(|| keys);
    }

    /// The keys, once they are published.
    #[must_use]
    pub fn keys(&self) -> Option<&KeySet> {
        self.keys.get().map(|keys| &**keys)
    }

    /// The keys, unless they have kept most rows of a sample: then testing costs more than it saves.
    #[must_use]
    pub fn selective_keys(&self) -> Option<&KeySet> {
        let tested = self.tested.load(Relaxed);
        self.keys().filter(|_| tested < SAMPLE_ROWS || self.kept.load(Relaxed) <= tested / 2)
    }

    /// How many of a thousand tested rows have passed.
    #[must_use]
    pub fn kept_per_mille(&self) -> usize {
        self.kept.load(Relaxed).saturating_mul(1000) / self.tested.load(Relaxed).max(1)
    }

    /// Counts rows that were tested, and those of them that passed.
    pub fn record(&self, tested: usize, kept: usize) {
        self.tested.fetch_add(tested, Relaxed);
        self.kept.fetch_add(kept, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{Date32Array, UInt64Array};

    use super::*;

    fn set(keys: impl IntoIterator<Item = i64>) -> KeySet {
        KeySet::of(&[Arc::new(Int64Array::from_iter_values(keys)) as ArrayRef]).unwrap()
    }

    #[test]
    fn a_bitmap_is_exact() {
        let days = |days: Vec<Option<i32>>| Arc::new(Date32Array::from(days)) as ArrayRef;
        let keys = KeySet::of(&[days(vec![Some(-70), None]), days(vec![]), days(vec![Some(58), Some(3)])]).unwrap();
        assert_eq!(keys.bounds(), (-70, 58));
        let values = (-500..500).chain([i64::MIN, i64::MAX]);
        assert_eq!(values.filter(|value| keys.may_contain(*value)).collect::<Vec<_>>(), [-70, 3, 58]);
        assert!(!set([i64::MAX - 1, i64::MAX]).may_contain(i64::MIN));
    }

    #[test]
    fn a_bloom_filter_keeps_every_key_and_few_other_values() {
        for step in [1_000, 1 << 20, 1 << 40] {
            let values = || (0..4_000_i64).map(|n| n * step).chain([i64::MIN, i64::MAX]);
            let keys = set(values());
            assert!(!keys.is_bitmap && values().all(|key| keys.may_contain(key)));
            let others = (4_000..24_000).filter(|n| keys.may_contain(n * step)).count();
            assert!(others < 600, "{others} of 20000 with step {step}");
        }
    }

    #[test]
    fn there_is_no_set_without_keys_or_of_other_types() {
        assert!(KeySet::of(&[Arc::new(Int64Array::new_null(3)) as ArrayRef]).is_none());
        assert!(KeySet::of(&[Arc::new(UInt64Array::from(vec![1])) as ArrayRef]).is_none());
        assert!(keeps_keys(&DataType::UInt32, &DataType::Int64));
        assert!(!keeps_keys(&DataType::Int64, &DataType::Int32) && !keeps_keys(&DataType::Int8, &DataType::UInt32));
    }

    #[test]
    fn a_filter_that_keeps_most_rows_is_dropped() {
        let filter = KeyFilter::default();
        assert!(filter.selective_keys().is_none());
        filter.publish(Arc::new(set([1])));
        filter.record(100, 100);
        assert!(filter.selective_keys().is_some());
        filter.record(SAMPLE_ROWS, 0);
        assert!(filter.selective_keys().is_some());
        filter.record(SAMPLE_ROWS, SAMPLE_ROWS);
        assert!(filter.selective_keys().is_none() && filter.keys().is_some());
    }
}
