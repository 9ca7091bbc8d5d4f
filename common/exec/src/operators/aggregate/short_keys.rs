//! A perfect hash table of a few known groups whose keys are short strings, such as flags and country codes.
//!
//! It finds a row's group from its views in one pass, without a code for each string and a second lookup of the codes.
use arrow::array::{Array, ArrayRef, AsArray};

/// The low word of a view holds the length and this many bytes.
const MAX_BYTES: u32 = 4;

pub(super) const MAX_COLUMNS: usize = 4;

/// With so many groups, one multiplier in eight has no collision.
pub(super) const MAX_GROUPS: usize = 64;
const SLOTS: usize = 1 << 10;
const ATTEMPTS: usize = 64;

/// Its powers are the multipliers that are tried.
const SPREAD: u64 = 0x9E37_79B9_7F4A_7C15;

/// Not the low word of any string's view.
const FREE: u64 = u64::MAX;

pub(super) struct ShortKeys {
    multiplier: u64,
    /// For each slot, a word for each column.
    words: Vec<u64>,
    groups: Vec<u8>,
}

#[inline(always)]
fn slot_of(key: &[u64], multiplier: u64) -> usize {
    let hash = key.iter().fold(0_u64, |hash, word| hash.wrapping_add(*word).wrapping_mul(multiplier));
    (hash >> (u64::BITS - SLOTS.ilog2())) as usize
}

impl ShortKeys {
    /// From the keys of at most [`MAX_GROUPS`] groups, by number. Those with a NULL are left out.
    pub(super) fn of(columns: &[ArrayRef]) -> Option<Self> {
        let mut keys: Vec<(u8, Vec<u64>)> = Vec::new();
        for group in 0..columns.first()?.len() {
            if columns.iter().any(|column| column.is_null(group)) {
                continue;
            }
            let mut key = Vec::new();
            for column in columns {
                let word = column.as_string_view_opt()?.views()[group] as u64;
                key.push((word as u32 <= MAX_BYTES).then_some(word)?);
            }
            keys.push((u8::try_from(group).ok()?, key));
        }
        let multipliers = std::iter::successors(Some(SPREAD), |last| Some(last.wrapping_mul(SPREAD)));
        let multiplier = multipliers.take(ATTEMPTS).find(|multiplier| {
            let mut is_taken = [false; SLOTS];
            keys.iter().all(|(_, key)| !std::mem::replace(&mut is_taken[slot_of(key, *multiplier)], true))
        })?;
        let (mut words, mut groups) = (vec![FREE; SLOTS * columns.len()], vec![0_u8; SLOTS]);
        for (group, key) in &keys {
            let slot = slot_of(key, multiplier);
            words[slot * key.len()..][..key.len()].copy_from_slice(key);
            groups[slot] = *group;
        }
        Some(Self { multiplier, words, groups })
    }

    pub(super) fn size(&self) -> usize {
        size_of_val(self.words.as_slice()) + self.groups.len()
    }

    /// Replaces `groups` with the number of each row, and returns true, if it has all keys.
    pub(super) fn look_up(&self, columns: &[ArrayRef], groups: &mut Vec<usize>) -> bool {
        let mut views: Vec<&[u128]> = Vec::with_capacity(columns.len());
        for column in columns {
            // The view of a NULL may hold anything.
            let Some(strings) = column.as_string_view_opt().filter(|_| column.null_count() == 0) else { return false };
            views.push(&strings.views()[..]);
        }
        groups.resize(views.first().map_or(0, |first| first.len()), 0);
        match *views.as_slice() {
            [a] => self.look_up_rows([a], groups),
            [a, b] => self.look_up_rows([a, b], groups),
            [a, b, c] => self.look_up_rows([a, b, c], groups),
            [a, b, c, d] => self.look_up_rows([a, b, c, d], groups),
            _ => false,
        }
    }

    fn look_up_rows<const N: usize>(&self, columns: [&[u128]; N], groups: &mut [usize]) -> bool {
        // Known lengths spare the loop its bounds checks.
        let (known, numbers) = (&self.words.as_chunks::<N>().0[..SLOTS], &self.groups[..SLOTS]);
        let columns: [&[u128]; N] = std::array::from_fn(|column| &columns[column][..groups.len()]);
        for (row, group) in groups.iter_mut().enumerate() {
            let mut key = [0_u64; N];
            for (word, views) in key.iter_mut().zip(&columns) {
                *word = views[row] as u64;
            }
            let slot = slot_of(&key, self.multiplier);
            // Word by word, since comparing arrays may take the key through memory.
            if key.iter().zip(&known[slot]).any(|(word, stored)| word != stored) {
                return false;
            }
            *group = usize::from(numbers[slot]);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::{array::StringViewArray, buffer::NullBuffer};

    use super::*;

    fn strings(values: &[&str]) -> ArrayRef {
        Arc::new(StringViewArray::from_iter_values(values.iter().copied()))
    }

    fn found(keys: &ShortKeys, columns: &[ArrayRef]) -> Option<Vec<usize>> {
        let mut groups = vec![9; 3];
        keys.look_up(columns, &mut groups).then_some(groups)
    }

    #[test]
    fn only_known_keys_are_found() {
        let keys = ShortKeys::of(&[strings(&["a", "b", "", "abcd"]), strings(&["b", "a", "\0", "é"])]).unwrap();
        let rows = [strings(&["x", "abcd", "b", "", "a", "b"]), strings(&["x", "é", "a", "\0", "b", "a"])];
        assert_eq!(found(&keys, &rows), None);
        assert_eq!(found(&keys, &rows.clone().map(|column| column.slice(1, 5))), Some(vec![3, 1, 2, 0, 1]));
        assert_eq!(found(&keys, &rows.map(|column| column.slice(1, 0))), Some(Vec::new()));
        for (first, second) in [("a", "a"), ("", ""), ("abcde", "é"), ("abcd, and more than a view holds", "é")] {
            assert_eq!(found(&keys, &[strings(&[first]), strings(&[second])]), None);
        }
        assert!(ShortKeys::of(&[strings(&["a", "abcde"])]).is_none());
    }

    #[test]
    fn a_null_is_not_taken_for_the_string_in_its_view() {
        let (views, buffers, _) = StringViewArray::from_iter_values(["", "a", ""]).into_parts();
        let nulls = NullBuffer::from(vec![true, true, false]);
        let all: [ArrayRef; 1] = [Arc::new(StringViewArray::new(views, buffers, Some(nulls)))];
        let keys = ShortKeys::of(&all).unwrap();
        assert_eq!(found(&keys, &all), None);
        assert_eq!(found(&keys, &[strings(&["a", ""])]), Some(vec![1, 0]));
    }
}
