//! Assigns the rows of a batch to partitions by the hash of their keys.
use arrow::array::ArrayRef;
use datafusion::{
    common::hash_utils::{RandomState, create_hashes},
    error::Result,
};

/// Differs from the seeds of shuffles, joins and aggregates.
const SEED: u64 = 0x5851_f42d_4c95_7f2d;
/// 2^64 divided by the golden ratio.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// A partition is a range of hashes. So at one level, partition `p` of `n * parts` is within partition `p / n` of `parts`.
#[derive(Debug)]
pub(in crate::operators) struct Splitter {
    seed: u64,
    hashes: Vec<u64>,
    rows: Vec<Vec<u32>>,
}

impl Splitter {
    /// `level` seeds the hash: a partition that is split again needs another.
    pub(in crate::operators) fn new(parts: usize, level: u32) -> Self {
        let seed = SEED.wrapping_add(u64::from(level).wrapping_mul(SPREAD));
        Self { seed, hashes: Vec::new(), rows: vec![Vec::new(); parts] }
    }

    /// Replaces the last batch by one with these keys.
    pub(in crate::operators) fn split(&mut self, keys: &[ArrayRef], rows: usize) -> Result<()> {
        self.hashes.clear();
        self.hashes.resize(rows, 0);
        create_hashes(keys, &RandomState::with_seed(self.seed), &mut self.hashes)?;
        let (parts, seed) = (self.rows.as_mut_slice(), self.seed);
        parts.iter_mut().for_each(Vec::clear);
        let count = parts.len() as u64;
        for (row, &hash) in self.hashes.iter().enumerate() {
            let mixed = (hash ^ (hash >> 32) ^ seed).wrapping_mul(SPREAD) >> 32;
            parts[((mixed * count) >> 32) as usize].push(row as u32);
        }
        Ok(())
    }

    /// Ascending.
    pub(in crate::operators) fn rows_of(&self, part: usize) -> &[u32] {
        &self.rows[part]
    }
}
