//! The rows that a scan may return, as the bit masks that its tests work on.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use roaring::{RoaringBitmap, RoaringTreemap};

use super::select::full_words;
use crate::cache::column_block::BLOCK_ROWS;
use crate::format::deletion_vector::DeletionVector;
use crate::scan::reader::PinnedFile;

/// Roaring stores more than so many of 65,536 positions as a bitmap.
const MOST_LISTED: u64 = 4096;

/// Serves one file. It converts 65,536 rows at a time, so a commit leaves nothing to rebuild.
#[derive(Default)]
pub(super) struct Visible {
    /// The first of the rows that were converted last, and their bits.
    last: Option<(u64, Arc<[u64]>)>,
}

impl Visible {
    /// A bit for each row of a zone that an index has found, or else that is not deleted.
    pub(super) fn words(&mut self, file: &PinnedFile, zone: &Range<u64>) -> Vec<u64> {
        let mut words = full_words((zone.end - zone.start) as usize);
        let offset = zone.start % BLOCK_ROWS as u64;
        let first = zone.start - offset;
        self.last.take_if(|(known, _)| *known != first);
        let ((_, bits), flip) = match (file.selection(), &file.entry.deleted) {
            (Some(found), _) => (self.last.get_or_insert_with(|| (first, listed_bits(found, first))), 0),
            (None, Some(deleted)) => (self.last.get_or_insert_with(|| (first, deleted_bits(deleted, first))), u64::MAX),
            (None, None) => return words,
        };
        words.iter_mut().zip(&bits[offset as usize / 64..]).for_each(|(word, bits)| *word &= *bits ^ flip);
        words
    }
}

/// As [`listed_bits`]. A vector keeps the masks of its bitmaps, which are as large; those of its lists would be larger.
fn deleted_bits(deleted: &DeletionVector, first: u64) -> Arc<[u64]> {
    let set = deleted.positions();
    deleted.mask(first, || stored_bits(set, first)).unwrap_or_else(|| listed_bits(set, first))
}

/// Whether each of 65,536 positions is in the set. `first` is a multiple of that number.
fn listed_bits(set: &RoaringTreemap, first: u64) -> Arc<[u64]> {
    let mut words = vec![0_u64; BLOCK_ROWS / 64];
    if let Some((low, rows)) = block_of(set, first) {
        low.range(rows).for_each(|row| words[row as usize % BLOCK_ROWS / 64] |= 1 << (row % 64));
    }
    words.into()
}

fn block_of(set: &RoaringTreemap, first: u64) -> Option<(&RoaringBitmap, RangeInclusive<u32>)> {
    let (_, low) = set.bitmaps().find(|(high, _)| u64::from(*high) == first >> 32)?;
    Some((low, first as u32..=first as u32 + u32::from(u16::MAX)))
}

/// The words of a container that is a bitmap. The crate shows them only in its portable format, which ends with them.
fn stored_bits(set: &RoaringTreemap, first: u64) -> Option<Arc<[u64]>> {
    let (low, rows) = block_of(set, first)?;
    (low.range_cardinality(rows.clone()) > MOST_LISTED).then_some(())?;
    let mut container = RoaringBitmap::new();
    container.insert_range(rows);
    container &= low;
    container.remove_run_compression();
    let mut bytes: Vec<u8> = Vec::with_capacity(container.serialized_size());
    container.serialize_into(&mut bytes).ok()?;
    let bitmap = bytes.get(bytes.len().checked_sub(BLOCK_ROWS / 8)?..)?;
    Some(bitmap.as_chunks::<8>().0.iter().map(|word| u64::from_le_bytes(*word)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_container_gives_its_bits_and_a_bitmap_is_converted_once() {
        let block = |number: u64| number * BLOCK_ROWS as u64;
        let mut set = RoaringTreemap::new();
        // The longest list, the shortest bitmap, a long and a short run, none, and a bitmap beyond 32 bits.
        set.extend((0..MOST_LISTED).map(|n| n * 16 + 15));
        set.extend((0..=MOST_LISTED).map(|n| block(1) + n * 7));
        set.insert_range(block(2) + 5..block(3) + 100);
        set.extend((block(65_537)..block(65_538)).step_by(3));
        let deleted = DeletionVector::new(set.clone());
        for first in [0, 1, 2, 3, 4, 65_535, 65_537, 1 << 20].map(block) {
            let words = deleted_bits(&deleted, first);
            let is_set = |row: u64| (words[row as usize / 64] >> (row % 64)) & 1 == 1;
            assert!((0..block(1)).all(|row| is_set(row) == set.contains(first + row)), "{first}");
            assert_eq!(listed_bits(&set, first), words, "{first}");
        }
        let is_kept = |number: u64| deleted.mask(block(number), || None).is_some();
        assert_eq!([0, 1, 2, 3].map(is_kept), [false, true, true, false]);
    }
}
