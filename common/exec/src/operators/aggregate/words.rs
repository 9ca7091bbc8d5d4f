//! Numbers the distinct rows of some columns of 64-bit words, in the order of their first appearance.
use std::hint::black_box;

use super::index::{CACHED_BYTES, CHUNK, Index, SEED, mix};

/// The word of a NULL. It does not count towards the range of a column.
pub(super) const NULL: i64 = i64::MIN;

/// An array has at most `2^MAX_BITS` slots.
const MAX_BITS: u32 = 24;

/// An array is used if it has at most this many slots for each group, counting [`SPARE_GROUPS`] more than there are.
const SLOTS_PER_GROUP: usize = 16;
const SPARE_GROUPS: usize = 4096;

pub(super) struct WordTable {
    /// The groups' keys, by column.
    stored: Vec<Vec<i64>>,
    lookup: Lookup,
    /// The number of groups at which a hash table may have become dense enough for an array.
    review_at: usize,
}

enum Lookup {
    /// A slot for each possible key, with its number plus one.
    Array {
        fields: Vec<BitField>,
        slots: Vec<u32>,
    },
    Hashed(Index),
}

/// The bits of an array position that one column sets.
struct BitField {
    base: i64,
    bits: u32,
    /// NULL has one more bit.
    nullable: bool,
}

impl BitField {
    /// A field for the words, with a margin on both sides so that a growing range rarely outgrows it.
    fn covering<'a>(words: impl Iterator<Item = &'a i64>) -> Option<Self> {
        let (min, max, nullable) = words.fold((i64::MAX, NULL, false), |(min, max, nullable), &word| {
            (if word == NULL { min } else { min.min(word) }, max.max(word), nullable | (word == NULL))
        });
        let span = if max == NULL { 0 } else { max.abs_diff(min) };
        if span >> MAX_BITS != 0 {
            return None;
        }
        let bits = u64::BITS - (span + span / 4).leading_zeros();
        let margin = ((1_u64 << bits) - 1 - span) / 2;
        Some(Self { base: min.wrapping_sub_unsigned(margin), bits, nullable })
    }

    fn width(&self) -> u32 {
        self.bits + u32::from(self.nullable)
    }
}

/// Writes each row's position in the array, and returns whether all rows have one.
fn locate(fields: &[BitField], columns: &[Vec<i64>], positions: &mut Vec<usize>) -> bool {
    positions.clear();
    positions.resize(columns[0].len(), 0);
    let mut shift = 0_u32;
    for (field, column) in fields.iter().zip(columns) {
        let (base, mut offsets) = (field.base, 0_u64);
        if field.nullable {
            for (position, &word) in positions.iter_mut().zip(column) {
                let offset = if word == NULL { 0 } else { word.wrapping_sub(base) as u64 };
                offsets |= offset;
                *position |= ((offset | (u64::from(word == NULL) << field.bits)) << shift) as usize;
            }
        } else {
            for (position, &word) in positions.iter_mut().zip(column) {
                let offset = word.wrapping_sub(base) as u64;
                offsets |= offset;
                *position |= (offset << shift) as usize;
            }
        }
        if offsets >> field.bits != 0 {
            return false;
        }
        shift += field.width();
    }
    true
}

impl WordTable {
    /// For keys of at least one column.
    pub(super) fn new(columns: usize) -> Self {
        Self { stored: vec![Vec::new(); columns], lookup: Lookup::Hashed(Index::default()), review_at: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.stored[0].len()
    }

    /// One word for each group.
    pub(super) fn column(&self, column: usize) -> &[i64] {
        &self.stored[column]
    }

    pub(super) fn size(&self) -> usize {
        let lookup = match &self.lookup {
            Lookup::Array { slots, .. } => size_of_val(slots.as_slice()),
            Lookup::Hashed(index) => index.size(),
        };
        lookup + self.stored.iter().map(|column| column.capacity() * size_of::<i64>()).sum::<usize>()
    }

    /// Frees what only [`Self::intern`] needs, which must not be called again.
    pub(super) fn close(&mut self) {
        self.lookup = Lookup::Hashed(Index::default());
    }

    /// Replaces `groups` with the number of each row.
    pub(super) fn intern(&mut self, columns: &[Vec<i64>], groups: &mut Vec<usize>) {
        let is_suitable = match &self.lookup {
            Lookup::Array { fields, .. } => locate(fields, columns, groups),
            Lookup::Hashed(_) => self.len() < self.review_at,
        };
        if !is_suitable {
            self.choose_lookup(columns, groups);
        }
        match &mut self.lookup {
            Lookup::Array { slots, .. } => intern_located(slots, &mut self.stored, columns, groups),
            Lookup::Hashed(index) => intern_hashed(index, &mut self.stored, columns, groups),
        }
    }

    /// Builds the lookup that suits the stored keys and `columns`. For an array, it locates the rows of `columns`.
    fn choose_lookup(&mut self, columns: &[Vec<i64>], positions: &mut Vec<usize>) {
        let groups = self.len();
        self.review_at = 2 * groups + SPARE_GROUPS / 4;
        let fields: Option<Vec<BitField>> =
            self.stored.iter().zip(columns).map(|(old, new)| BitField::covering(old.iter().chain(new))).collect();
        if let Some(fields) = fields
            && let bits @ ..=MAX_BITS = fields.iter().map(BitField::width).sum::<u32>()
            && 1_usize << bits <= SLOTS_PER_GROUP * (groups + SPARE_GROUPS)
        {
            self.close();
            let (mut slots, mut old) = (vec![0_u32; 1 << bits], Vec::new());
            locate(&fields, &self.stored, &mut old);
            for (group, position) in old.into_iter().enumerate() {
                slots[position] = group as u32 + 1;
            }
            locate(&fields, columns, positions);
            self.lookup = Lookup::Array { fields, slots };
        } else if let Lookup::Array { .. } = self.lookup {
            let mut index = Index::default();
            index.reserve(groups);
            for group in 0..groups {
                let hash = self.stored.iter().fold(SEED, |hash, column| mix(hash, column[group] as u64));
                index.find_or_insert(hash, group, |_| false);
            }
            self.lookup = Lookup::Hashed(index);
        }
    }
}

#[inline]
fn append(stored: &mut [Vec<i64>], columns: &[Vec<i64>], row: usize) {
    for (stored, column) in stored.iter_mut().zip(columns) {
        stored.push(column[row]);
    }
}

/// Turns positions into group numbers.
fn intern_located(slots: &mut [u32], stored: &mut [Vec<i64>], columns: &[Vec<i64>], positions: &mut [usize]) {
    if size_of_val(slots) > CACHED_BYTES {
        // Without the branch of the next loop, cache misses overlap.
        black_box(positions.iter().fold(0_u32, |all, position| all ^ slots[*position]));
    }
    for (row, position) in positions.iter_mut().enumerate() {
        let slot = &mut slots[*position];
        if *slot == 0 {
            append(stored, columns, row);
            *slot = stored[0].len() as u32;
        }
        *position = *slot as usize - 1;
    }
}

/// Looks up only the first row of each run of equal keys.
fn intern_hashed(index: &mut Index, stored: &mut [Vec<i64>], columns: &[Vec<i64>], groups: &mut Vec<usize>) {
    groups.clear();
    let rows = columns[0].len();
    let (mut heads, mut found) = ([0_usize; CHUNK], [0_usize; CHUNK]);
    for start in (0..rows).step_by(CHUNK) {
        let end = rows.min(start + CHUNK);
        let mut is_head = [false; CHUNK];
        is_head[0] = true;
        for column in columns {
            for (is_head, pair) in is_head[1..].iter_mut().zip(column[start..end].windows(2)) {
                *is_head |= pair[0] != pair[1];
            }
        }
        let mut runs = 0;
        for (row, is_head) in (start..end).zip(&is_head) {
            heads[runs] = row;
            runs += usize::from(*is_head);
        }
        let mut hashes = [SEED; CHUNK];
        for column in columns {
            for (hash, row) in hashes.iter_mut().zip(&heads[..runs]) {
                *hash = mix(*hash, column[*row] as u64);
            }
        }
        index.reserve(runs);
        index.prefetch(&hashes[..runs], |group| {
            stored.iter().fold(0, |all, column| all ^ column.get(group).map_or(0, |word| *word as u64))
        });
        for ((found, &row), &hash) in found.iter_mut().zip(&heads[..runs]).zip(&hashes) {
            let new = stored[0].len();
            *found = index.find_or_insert(hash, new, |group| {
                stored.iter().zip(columns).all(|(stored, column)| stored[group] == column[row])
            });
            if *found == new {
                append(stored, columns, row);
            }
        }
        let mut run = 0;
        groups.extend(is_head[..end - start].iter().map(|is_head| {
            run += usize::from(*is_head);
            found[run - 1]
        }));
    }
}
