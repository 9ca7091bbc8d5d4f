//! Loops over strings in the layout of Arrow's views, which Vortex shares.

use super::is_valid;

/// A view holds a string of up to this length itself.
pub const INLINE: usize = 12;

/// A column of strings.
pub struct Views<'a> {
    pub views: &'a [[u8; 16]],
    pub buffers: Vec<&'a [u8]>,
    pub valid: Vec<bool>,
}

impl<'a> Views<'a> {
    #[inline(always)]
    pub(super) fn bytes(&self, row: usize) -> &'a [u8] {
        let view = u128::from_le_bytes(self.views[row]);
        match view as u32 as usize {
            length @ 0..=INLINE => &self.views[row][4..4 + length],
            length => &self.buffers[(view >> 64) as u32 as usize][(view >> 96) as usize..][..length],
        }
    }

    /// The sum of the strings' lengths.
    pub fn total_length(&self) -> usize {
        let rows = self.views.iter().enumerate().filter(|(row, _)| is_valid(&self.valid, *row));
        rows.map(|(_, view)| u128::from_le_bytes(*view) as u32 as usize).sum()
    }

    /// The rows of the smallest and the largest string, unless all are NULL.
    pub fn extremes(&self) -> Option<[usize; 2]> {
        let prefix = |view: u128| ((view >> 32) as u32).swap_bytes();
        let first = (0..self.views.len()).find(|row| is_valid(&self.valid, *row))?;
        let (mut rows, mut known) = ([first; 2], [u128::from_le_bytes(self.views[first]); 2]);
        for (row, view) in self.views.iter().enumerate() {
            let view = u128::from_le_bytes(*view);
            // One branch, which a column of few values rarely takes.
            let may_be_less = (prefix(view) <= prefix(known[0])) & (view != known[0]);
            let may_be_more = (prefix(view) >= prefix(known[1])) & (view != known[1]);
            if (may_be_less | may_be_more) & is_valid(&self.valid, row) {
                if may_be_less && self.bytes(row) < self.bytes(rows[0]) {
                    (rows[0], known[0]) = (row, view);
                } else if may_be_more && self.bytes(row) > self.bytes(rows[1]) {
                    (rows[1], known[1]) = (row, view);
                }
            }
        }
        Some(rows)
    }

    /// Visits each string at least once, and skips most repeats of a view.
    pub fn for_each_distinct(&self, visit: &mut dyn FnMut(&[u8])) {
        let mut seen = [u128::MAX; 512];
        for (row, view) in self.views.iter().enumerate() {
            let view = u128::from_le_bytes(*view);
            let slot = (view as u64 ^ (view >> 61) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 55;
            if (seen[slot as usize] != view) & is_valid(&self.valid, row) {
                seen[slot as usize] = view;
                visit(self.bytes(row));
            }
        }
    }

    /// Appends the strings, and where each ends. A NULL is empty. The caller keeps the total below 4 GiB.
    pub fn flatten(&self, bytes: &mut Vec<u8>, ends: &mut Vec<u32>) {
        ends.extend((0..self.views.len()).map(|row| {
            if is_valid(&self.valid, row) {
                bytes.extend_from_slice(self.bytes(row));
            }
            bytes.len() as u32
        }));
    }
}

/// Whether the strings inside the views are ASCII.
pub fn inlined_are_ascii(views: &[u128]) -> bool {
    let inlined = |view: u128| (view as u64 | (view >> 64) as u64) * u64::from(view as u32 as usize <= INLINE);
    views.iter().fold(0, |bits, view| bits | inlined(*view)) & 0x8080_8080_8080_8080 == 0
}
