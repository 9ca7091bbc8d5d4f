//! The index over a build side's keys. It finds the first row with a key; rows with equal keys are chained in their order.
pub(super) use ancho_kernels::code_index::NONE;
use ancho_kernels::code_index::{CodeIndex, follow, on_threads};
use arrow::{
    array::{Array, ArrayRef, UInt32Array, make_comparator},
    buffer::BooleanBuffer,
    compute::{SortOptions, kernels::cmp::distinct, take},
    datatypes::DataType,
};
use datafusion::{
    common::hash_utils::{RandomState, create_hashes},
    error::Result,
};

use super::{
    codes::{NO_CODE, Packing, exclude_nulls},
    gather::taken,
    output::Turn,
};

/// Most rows of one table.
pub(super) const MAX_ROWS: usize = 1 << 30;

/// Rows that are indexed at a time.
pub(super) const CHUNK_ROWS: usize = 8192;

/// The same for each thread of a table that several fill.
const THREAD_ROWS: usize = 4 * CHUNK_ROWS;

/// Each thread looks at all codes, so more would gain little.
const MAX_THREADS: usize = 8;

/// Differs from the seeds by which rows are dealt out to streams and to spilled parts.
const SEED: u64 = 0x6a6f_696e_5f6b_6579;

/// Chains are long if the average row's has so many rows, or any has `LONGEST_CHAIN`.
const LONG_CHAIN: u64 = 32;
const LONGEST_CHAIN: u16 = 1024;

/// Without keys, all rows form one chain.
pub(super) struct Table {
    keys: Keys,
    nulls_match: bool,
    finds: Finds,
    index: CodeIndex,
    rows: usize,
    /// Empty while all keys differ, and unless it finds rows.
    next: Vec<u32>,
    is_empty: bool,
}

/// What a look-up must tell of a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Finds {
    Rows,
    /// Only whether a row has it. Any number but [`NONE`] says so.
    Presence,
}

enum Keys {
    Integers(Packing),
    /// Any other keys. A key's code is its hash, or the next number that no other key has taken.
    Values(Vec<ArrayRef>),
}

/// Buffers that look-ups reuse.
#[derive(Default)]
pub(super) struct Scratch {
    codes: Vec<u64>,
    values: Vec<i64>,
}

impl Table {
    /// Most bytes for keys with so many possible codes, apart from what a small table may spend on speed.
    pub(super) fn estimate(rows: usize, range: u64) -> usize {
        CodeIndex::estimate(rows, range) + rows * 4
    }

    /// A table of few rows may take up to `spare` bytes more.
    pub(super) async fn new(
        columns: Vec<ArrayRef>,
        rows: usize,
        nulls_match: bool,
        spare: usize,
        turn: &mut Turn,
    ) -> Result<Self> {
        Self::shared_by(1, Finds::Rows, columns, rows, nulls_match, spare, turn).await
    }

    /// The same for so many waiting streams, whose idle cores help to fill it.
    pub(super) async fn shared_by(
        streams: usize,
        finds: Finds,
        columns: Vec<ArrayRef>,
        rows: usize,
        nulls_match: bool,
        spare: usize,
        turn: &mut Turn,
    ) -> Result<Self> {
        let packing = Packing::of(&columns, nulls_match);
        let range = packing.as_ref().map_or(NO_CODE, |packing| packing.range);
        let index = CodeIndex::new(rows, range, spare);
        let keys = packing.map_or_else(|| Keys::Values(columns.clone()), Keys::Integers);
        let mut table = Self { keys, nulls_match, finds, index, rows, next: Vec::new(), is_empty: true };
        let mut scratch = Scratch::default();
        let announcements = table.index.announcements();
        let threads =
            if table.index.is_hashed() { (streams / 2).min(rows / THREAD_ROWS).clamp(1, MAX_THREADS) } else { 1 };
        let step = if threads > 1 { threads * THREAD_ROWS } else { CHUNK_ROWS };
        // An index of one announcement is a bitmap, which finds its codes from then on. Insertions only add the rows.
        let is_bitmap = finds == Finds::Presence && announcements == 1;
        for pass in 0..announcements + usize::from(!is_bitmap) {
            for start in (0..rows).step_by(step) {
                let count = step.min(rows - start);
                let chunk = sliced(&columns, start, count);
                table.encode_in_parallel(&chunk, count, &mut scratch)?;
                if pass < announcements {
                    table.index.announce(pass, &scratch.codes);
                    table.is_empty &= scratch.codes.iter().all(|code| *code >= range);
                } else {
                    table.insert(&chunk, start as u32, &mut scratch.codes, threads)?;
                }
                turn.yield_if_due().await;
            }
        }
        table.index.finish();
        // So far a repeated key points to its first row. Backwards, so that each chain ends up in the order of its rows.
        for row in (0..table.next.len()).rev() {
            let first = table.next[row] as usize;
            if first < row {
                table.next[row] = std::mem::replace(&mut table.next[first], row as u32);
            }
        }
        Ok(table)
    }

    fn encode(&self, keys: &[ArrayRef], rows: usize, scratch: &mut Scratch) -> Result<()> {
        let Scratch { codes, values } = scratch;
        if let Keys::Integers(packing) = &self.keys {
            packing.encode(keys, rows, codes, values);
            return Ok(());
        }
        codes.clear();
        codes.resize(rows, 0);
        create_hashes(keys, &RandomState::with_seed(SEED), codes)?;
        codes.iter_mut().for_each(|hash| *hash >>= 1);
        keys.iter().filter(|_| !self.nulls_match).for_each(|key| exclude_nulls(key, codes));
        Ok(())
    }

    /// As [`encode`](Self::encode), hashing on one thread for every [`THREAD_ROWS`].
    fn encode_in_parallel(&self, keys: &[ArrayRef], rows: usize, scratch: &mut Scratch) -> Result<()> {
        if rows <= THREAD_ROWS || matches!(self.keys, Keys::Integers(_)) {
            return self.encode(keys, rows, scratch);
        }
        scratch.codes.resize(rows, 0);
        let encoded = on_threads(scratch.codes.chunks_mut(THREAD_ROWS).enumerate(), |(n, codes)| {
            let mut own = Scratch::default();
            let keys = sliced(keys, n * THREAD_ROWS, codes.len());
            self.encode(&keys, codes.len(), &mut own).map(|()| codes.copy_from_slice(&own.codes))
        });
        encoded.into_iter().collect()
    }

    fn insert(&mut self, keys: &[ArrayRef], start: u32, codes: &mut [u64], threads: usize) -> Result<()> {
        let mut first: Vec<u32> = (start..start + codes.len() as u32).collect();
        self.index.insert_on(threads, codes, &mut first);
        self.is_empty &= first.iter().all(|row| *row == NONE);
        let is_repeat = |at: u32, first: u32| first != NONE && first != start + at;
        if let Keys::Values(built) = &self.keys {
            let mut open = positions(&first, is_repeat);
            while !open.is_empty() {
                open = unequal(built, keys, &first, open)?;
                open.retain(|row| {
                    let at = *row as usize;
                    (codes[at], first[at]) = (codes[at] + 1, start + row);
                    self.index.insert(&codes[at..=at], &mut first[at..=at]);
                    is_repeat(*row, first[at])
                });
            }
        }
        if self.finds == Finds::Rows && first.iter().zip(0..).any(|(first, at)| is_repeat(at, *first)) {
            self.next.resize(self.rows, NONE);
            for ((next, first), at) in self.next[start as usize..].iter_mut().zip(first).zip(0..) {
                *next = if is_repeat(at, first) { first } else { NONE };
            }
        }
        Ok(())
    }

    /// Replaces `first` by the first build row that matches each of the `rows` of `keys`, or [`NONE`].
    pub(super) fn look_up(
        &self,
        keys: &[ArrayRef],
        rows: usize,
        first: &mut Vec<u32>,
        scratch: &mut Scratch,
    ) -> Result<()> {
        self.encode(keys, rows, scratch)?;
        self.index.look_up(&scratch.codes, first);
        if let Keys::Values(built) = &self.keys {
            let (mut open, mut found) = (positions(first, |_, first| first != NONE), Vec::new());
            while !open.is_empty() {
                open = unequal(built, keys, first, open)?;
                open.retain(|row| {
                    let at = *row as usize;
                    scratch.codes[at] += 1;
                    self.index.look_up(&scratch.codes[at..=at], &mut found);
                    first[at] = found[0];
                    found[0] != NONE
                });
            }
        }
        Ok(())
    }

    /// The next row with the same key, or [`NONE`].
    pub(super) fn next(&self, row: u32) -> u32 {
        self.next.get(row as usize).copied().unwrap_or(NONE)
    }

    /// As [`follow`], unless the table [is unique](Self::is_unique).
    pub(super) fn pairs(&self, candidates: &mut [u32], row: &mut usize, limit: usize) -> (Vec<u32>, Vec<u32>) {
        follow(&self.next, candidates, row, limit)
    }

    /// For each row, the first one of its chain.
    pub(super) fn first_rows(&self) -> Vec<u32> {
        let mut first: Vec<u32> = (0..self.rows as u32).collect();
        for (row, next) in self.next.iter().enumerate().filter(|(_, next)| **next != NONE) {
            first[*next as usize] = first[row];
        }
        first
    }

    /// Whether searching the rows of a key pays, compared with testing them all.
    pub(super) fn has_long_chains(&self) -> bool {
        // The rows from each to the end of its chain, which on average are half of the chain.
        let (mut rest, mut total) = (vec![0_u16; self.next.len()], 0);
        for (row, next) in self.next.iter().enumerate().rev() {
            rest[row] = 1 + rest.get(*next as usize).copied().unwrap_or(0);
            if rest[row] == LONGEST_CHAIN {
                return true;
            }
            total += u64::from(rest[row]);
        }
        2 * total > LONG_CHAIN * self.rows as u64
    }

    pub(super) fn is_unique(&self) -> bool {
        self.next.is_empty()
    }

    /// Whether no row can match.
    pub(super) fn is_empty(&self) -> bool {
        self.is_empty
    }

    /// Its memory, without that of the key columns.
    pub(super) fn bytes(&self) -> usize {
        self.index.bytes() + self.next.len() * 4
    }

    /// The memory of the key columns that it keeps.
    pub(super) fn key_bytes(&self) -> usize {
        match &self.keys {
            Keys::Integers(_) => 0,
            Keys::Values(columns) => columns.iter().map(|column| column.get_array_memory_size()).sum(),
        }
    }
}

fn sliced(columns: &[ArrayRef], start: usize, rows: usize) -> Vec<ArrayRef> {
    columns.iter().map(|column| column.slice(start, rows)).collect()
}

/// The positions that `keep` accepts along with their entry. It takes no branch: a rejected one is overwritten.
pub(super) fn positions(first: &[u32], keep: impl Fn(u32, u32) -> bool) -> Vec<u32> {
    let (mut kept, mut count) = (vec![0; first.len()], 0);
    for (first, at) in first.iter().zip(0..) {
        kept[count] = at;
        count += usize::from(keep(at, *first));
    }
    kept.truncate(count);
    kept
}

/// Those of the ascending `rows` of `keys` that differ from their `first` row in `built`.
fn unequal(built: &[ArrayRef], keys: &[ArrayRef], first: &[u32], rows: Vec<u32>) -> Result<Vec<u32>> {
    let partners = UInt32Array::from(rows.iter().map(|row| first[*row as usize]).collect::<Vec<_>>());
    let (mut differs, rows) = (BooleanBuffer::new_unset(rows.len()), UInt32Array::from(rows));
    for (built, key) in built.iter().zip(keys) {
        let data_type = key.data_type();
        let column = if data_type.is_primitive() || matches!(data_type, DataType::Utf8View | DataType::BinaryView) {
            let own = if rows.len() == key.len() { key.clone() } else { take(key, &rows, None)? };
            distinct(&taken(built.as_ref(), &partners)?, &own)?.into_parts().0
        } else {
            let compare = make_comparator(built.as_ref(), key.as_ref(), SortOptions::default())?;
            let differ = |at: usize| compare(partners.value(at) as usize, rows.value(at) as usize).is_ne();
            BooleanBuffer::collect_bool(rows.len(), differ)
        };
        differs = &differs | &column;
    }
    Ok(differs.set_indices().map(|at| rows.value(at)).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::{
        array::{Int64Array, ListArray},
        datatypes::Int64Type,
    };

    use super::*;

    fn column(values: &[Option<i64>]) -> ArrayRef {
        Arc::new(Int64Array::from(values.to_vec()))
    }

    async fn probed(built: ArrayRef, nulls_match: bool, probe: ArrayRef) -> (Table, Vec<u32>) {
        let (rows, probes, mut first) = (built.len(), probe.len(), Vec::new());
        let table = Table::new(vec![built], rows, nulls_match, 1 << 20, &mut Turn::start()).await.unwrap();
        table.look_up(&[probe], probes, &mut first, &mut Scratch::default()).unwrap();
        (table, first)
    }

    #[tokio::test]
    async fn keys_of_any_range_are_chained_in_order() {
        for (low, high) in [(-5, 9), (-5, 9000), (-5, 1 << 40), (i64::MIN, i64::MAX)] {
            for (nulls_match, null) in [(false, NONE), (true, 2)] {
                let built = column(&[Some(high), Some(low), None, Some(high), Some(high)]);
                let (table, first) = probed(built, nulls_match, column(&[Some(low), Some(high), Some(0), None])).await;
                assert_eq!(first, [1, 0, NONE, null], "{high}");
                assert_eq!(table.next, [3, NONE, NONE, 4, NONE]);
                assert_eq!(table.first_rows(), [0, 1, 2, 0, 0]);
            }
        }
    }

    #[tokio::test]
    async fn keys_beside_the_range_match_nothing() {
        for nulls_match in [false, true] {
            let probe = column(&[Some(0), Some(3), Some(i64::MIN), Some(i64::MAX)]);
            assert_eq!(probed(column(&[Some(1), None, Some(2)]), nulls_match, probe).await.1, [NONE; 4]);
        }
    }

    #[tokio::test]
    async fn presence_needs_no_chains() {
        // The ranges of an array, a bitmap, a sparse index and a hash table.
        for high in [9, 5000, 200_000, 1 << 40] {
            for nulls_match in [false, true] {
                let built = vec![column(&[Some(high), Some(-5), None, Some(high)])];
                let table = Table::shared_by(1, Finds::Presence, built, 4, nulls_match, 1 << 20, &mut Turn::start())
                    .await
                    .unwrap();
                let probe = column(&[Some(-5), Some(high), None, Some(-6), Some(0), Some(high - 1), Some(high + 2)]);
                let mut first = Vec::new();
                table.look_up(&[probe], 7, &mut first, &mut Scratch::default()).unwrap();
                let found: Vec<bool> = first.iter().map(|first| *first != NONE).collect();
                assert_eq!(found, [true, true, nulls_match, false, false, false, false], "{high}");
                assert!(table.next.is_empty() && !table.is_empty(), "{high}");
            }
        }
    }

    #[tokio::test]
    async fn a_bitmap_of_present_keys_has_no_entry_for_each_row() {
        let keys: ArrayRef = Arc::new(Int64Array::from_iter_values((0..20_000_i64).rev().map(|key| key * 8)));
        let table =
            Table::shared_by(1, Finds::Presence, vec![keys], 20_000, false, 0, &mut Turn::start()).await.unwrap();
        assert!(table.bytes() < 3 * 20_000, "{}", table.bytes());
        let probe: ArrayRef = Arc::new(Int64Array::from_iter_values(0..170_000_i64));
        let mut first = Vec::new();
        table.look_up(&[probe], 170_000, &mut first, &mut Scratch::default()).unwrap();
        assert!(positions(&first, |_, first| first != NONE).into_iter().eq((0..160_000_u32).step_by(8)));
    }

    /// An empty list has the hash of NULL.
    #[tokio::test]
    async fn keys_with_one_hash_stay_apart() {
        let lists = [None, Some(Vec::<Option<i64>>::new()), Some(Vec::new()), None];
        let lists: ArrayRef = Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(lists));
        let (table, first) = probed(lists.clone(), true, lists.clone()).await;
        assert_eq!((first, table.next), (vec![0, 1, 1, 0], vec![3, 2, NONE, NONE]));
        assert_eq!(probed(lists.slice(0, 1), true, lists).await.1, [0, NONE, NONE, 0]);
    }
}
