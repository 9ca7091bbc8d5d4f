//! Numbers the distinct integers or strings of a column in the order of their first rows.

use std::hash::{BuildHasher, RandomState};

use super::is_valid;
use super::strings::{INLINE, Views};
use crate::text_hash::{self, hash_long};

/// Codes have 16 bits, and one marks an empty slot.
pub const MAX_ENTRIES: usize = u16::MAX as usize;
const EMPTY: u16 = u16::MAX;
/// The entry of NULL: an empty view with bits that neither a string nor an integer has.
pub const NULL: u128 = 1 << 127;

pub struct Dictionary {
    /// Integers without a sign, or views into `bytes`.
    pub entries: Vec<u128>,
    pub bytes: Vec<u8>,
    hashes: Vec<u32>,
    slots: Vec<u16>,
    seed: u128,
}

/// The codes of recent long views into one list of buffers. Strings out of another dictionary repeat their views, which
/// spares reading them.
#[derive(Default)]
pub struct KnownViews(Vec<(u64, u32, u16)>);

impl KnownViews {
    pub fn memory(&self) -> usize {
        size_of_val(self.0.as_slice())
    }
}

impl Default for Dictionary {
    fn default() -> Self {
        let random = RandomState::new();
        let seed = (u128::from(random.hash_one(0)) << 64) | u128::from(random.hash_one(1));
        Self { entries: Vec::new(), bytes: Vec::new(), hashes: Vec::new(), slots: vec![EMPTY; 4096], seed }
    }
}

#[inline(always)]
fn fold(value: u128) -> u64 {
    text_hash::fold(value as u64, (value >> 64) as u64)
}

/// The seed is random, so a second step keeps an unlucky one from clustering regular values.
#[inline(always)]
fn finish(hash: u64) -> u32 {
    (hash.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32
}

impl Dictionary {
    /// Appends a code for each value. Stops with false at one that would make more than `limit` entries.
    pub fn add_integers(&mut self, values: &[i64], valid: &[bool], limit: usize, codes: &mut Vec<u16>) -> bool {
        codes.reserve(values.len());
        for (row, value) in values.iter().enumerate() {
            let key = if is_valid(valid, row) { u128::from(*value as u64) } else { NULL };
            let hash = finish(fold(key ^ self.seed));
            codes.push(match self.find(hash, |entry| entry == key) {
                Ok(code) => code,
                Err(_) if self.entries.len() >= limit.min(MAX_ENTRIES) => return false,
                Err(slot) => self.insert(slot, hash, key),
            });
        }
        true
    }

    /// Appends a code for each string. There must be room for all to be new, in the codes and in 4 GiB.
    pub fn add_strings(&mut self, strings: &Views<'_>, known: &mut KnownViews, codes: &mut Vec<u16>) {
        assert!(self.entries.len() + strings.views.len() <= MAX_ENTRIES, "the dictionary is full");
        // It grows only for buffers that come again.
        let wanted = if known.0.is_empty() { 0 } else { 8 * self.entries.len() };
        let places = wanted.next_power_of_two().clamp(4096, 1 << 16);
        if known.0.len() < places && !strings.buffers.is_empty() {
            known.0 = vec![(0, 0, 0); places];
        }
        let mask = known.0.len().wrapping_sub(1);
        codes.reserve(strings.views.len());
        for (row, view) in strings.views.iter().enumerate() {
            let key = if is_valid(&strings.valid, row) { u128::from_le_bytes(*view) } else { NULL };
            let hash = finish(fold(key ^ self.seed));
            if key as u32 as usize <= INLINE {
                codes.push(self.find(hash, |entry| entry == key).unwrap_or_else(|slot| self.insert(slot, hash, key)));
                continue;
            }
            let (place, length, code) = &mut known.0[hash as usize & mask];
            if (*place, *length) != ((key >> 64) as u64, key as u32) {
                (*place, *length) = ((key >> 64) as u64, key as u32);
                *code = self.code_of_long(key as u64, strings.bytes(row));
            }
            codes.push(*code);
        }
    }

    pub fn memory(&self) -> usize {
        20 * self.entries.capacity() + self.bytes.capacity() + 2 * self.slots.len()
    }

    /// `head` has the string's length and first four bytes.
    #[inline(always)]
    fn code_of_long(&mut self, head: u64, text: &[u8]) -> u16 {
        let hash = finish(hash_long(text, [self.seed as u64, (self.seed >> 64) as u64]));
        let is_same = |entry: u128| entry as u64 == head && self.bytes[(entry >> 96) as usize..].starts_with(text);
        self.find(hash, is_same).unwrap_or_else(|slot| {
            let entry = u128::from(head) | ((self.bytes.len() as u128) << 96);
            self.bytes.extend_from_slice(text);
            self.insert(slot, hash, entry)
        })
    }

    /// The code, or else the slot for it.
    #[inline(always)]
    fn find(&self, hash: u32, is_same: impl Fn(u128) -> bool) -> Result<u16, usize> {
        let mut slot = hash as usize;
        loop {
            slot &= self.slots.len() - 1;
            match self.slots[slot] {
                EMPTY => return Err(slot),
                code if is_same(self.entries[usize::from(code)]) => return Ok(code),
                _ => slot += 1,
            }
        }
    }

    fn insert(&mut self, slot: usize, hash: u32, entry: u128) -> u16 {
        let code = self.entries.len() as u16;
        self.slots[slot] = code;
        self.entries.push(entry);
        self.hashes.push(hash);
        if self.entries.len() * 4 > self.slots.len() {
            self.slots = vec![EMPTY; self.slots.len() * 4];
            for code in 0..=code {
                if let Err(slot) = self.find(self.hashes[usize::from(code)], |_| false) {
                    self.slots[slot] = code;
                }
            }
        }
        code
    }
}
