//! A dictionary that gives each distinct string of a column, and NULL, a dense code.
use arrow::{
    array::{Array, BinaryViewBuilder, StringViewArray},
    error::ArrowError,
};

use super::index::{CHUNK, Index, SEED, mix};

/// A view holds a string of at most this many bytes itself.
const INLINE_BYTES: usize = 12;

const CACHE_BITS: u32 = 10;
const CACHE_SLOTS: usize = 1 << CACHE_BITS;

/// Not the view of any string.
const NO_VIEW: u128 = u128::MAX;

pub(super) struct Dictionary {
    /// By code: an inline view, or a length with an offset into `bytes` in the upper half, or [`NO_VIEW`] for NULL.
    entries: Vec<u128>,
    bytes: Vec<u8>,
    index: Index,
    null: Option<usize>,
    /// Recent views and their codes. A hit needs no access to the string.
    cached_views: Box<[u128; CACHE_SLOTS]>,
    cached_codes: Box<[u32; CACHE_SLOTS]>,
}

#[inline]
fn length(view: u128) -> usize {
    view as u32 as usize
}

#[inline]
fn offset(entry: u128) -> usize {
    (entry >> 64) as usize
}

#[inline]
fn cache_slot(view: u128) -> usize {
    let folded = ((view >> 64) as u64).wrapping_mul(SEED).wrapping_add(view as u64);
    (folded.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - CACHE_BITS)) as usize
}

/// The hash of a string of at least 8 bytes.
#[inline]
fn hash_long(text: &[u8]) -> u64 {
    let word = |bytes: Option<&[u8; 8]>| bytes.map_or(0, |bytes| u64::from_le_bytes(*bytes));
    let whole = text.chunks_exact(8).fold(SEED ^ text.len() as u64, |hash, bytes| mix(hash, word(bytes.first_chunk())));
    mix(whole, word(text.last_chunk()))
}

impl Dictionary {
    pub(super) fn new() -> Self {
        Self {
            entries: Vec::new(),
            bytes: Vec::new(),
            index: Index::default(),
            null: None,
            cached_views: Box::new([NO_VIEW; CACHE_SLOTS]),
            cached_codes: Box::new([0; CACHE_SLOTS]),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn size(&self) -> usize {
        let cache = CACHE_SLOTS * (size_of::<u128>() + size_of::<u32>());
        self.entries.capacity() * size_of::<u128>() + self.bytes.capacity() + self.index.size() + cache
    }

    /// Frees what only [`Self::encode`] needs, which must not be called again.
    pub(super) fn close(&mut self) {
        self.index = Index::default();
    }

    /// Replaces `codes` with the code of each row.
    pub(super) fn encode(&mut self, strings: &StringViewArray, codes: &mut Vec<i64>) {
        codes.resize(strings.len(), 0);
        let nulls = strings.nulls().filter(|nulls| nulls.null_count() > 0);
        let mut misses = [0_usize; CHUNK];
        for (chunk, views) in strings.views().chunks(CHUNK).enumerate() {
            let (start, mut missed) = (chunk * CHUNK, 0_usize);
            let (cached_views, cached_codes) = (&*self.cached_views, &*self.cached_codes);
            for (row, (code, &view)) in codes[start..].iter_mut().zip(views).enumerate() {
                let slot = cache_slot(view);
                *code = i64::from(cached_codes[slot]);
                if cached_views[slot] != view {
                    misses[missed] = start + row;
                    missed += 1;
                }
            }
            if let Some(nulls) = nulls {
                for at in 0..std::mem::take(&mut missed) {
                    misses[missed] = misses[at];
                    missed += usize::from(nulls.is_valid(misses[at]));
                }
            }
            if missed > 0 {
                self.look_up(strings, &misses[..missed], codes);
            }
        }
        if !strings.data_buffers().is_empty() {
            // These views mean other strings in the next array.
            self.cached_views.iter_mut().filter(|view| length(**view) > INLINE_BYTES).for_each(|view| *view = NO_VIEW);
        }
        if let Some(nulls) = nulls {
            let null = *self.null.get_or_insert_with(|| {
                self.entries.push(NO_VIEW);
                self.entries.len() - 1
            });
            (!nulls.inner()).set_indices().for_each(|row| codes[row] = null as i64);
        }
    }

    /// Finds or assigns the codes of at most [`CHUNK`] rows that are not NULL.
    fn look_up(&mut self, strings: &StringViewArray, rows: &[usize], codes: &mut [i64]) {
        let Self { entries, bytes, index, cached_views, cached_codes, .. } = self;
        let views: &[u128] = strings.views();
        let mut hashes = [0_u64; CHUNK];
        for (hash, &row) in hashes.iter_mut().zip(rows) {
            let view = views[row];
            *hash = if length(view) <= INLINE_BYTES {
                mix(mix(SEED, view as u64), (view >> 64) as u64)
            } else {
                hash_long(strings.value(row).as_bytes())
            };
        }
        index.reserve(rows.len());
        index.prefetch(&hashes[..rows.len()], |code| {
            let entry = entries.get(code).copied().unwrap_or(0);
            let byte = |at: usize| bytes.get(at).map_or(0, |byte| u64::from(*byte));
            entry as u64 ^ byte(offset(entry)) ^ byte(offset(entry).wrapping_add(length(entry)))
        });
        for (&row, &hash) in rows.iter().zip(&hashes) {
            let (view, new) = (views[row], entries.len());
            let code = if length(view) <= INLINE_BYTES {
                let code = index.find_or_insert(hash, new, |code| entries[code] == view);
                if code == new {
                    entries.push(view);
                }
                code
            } else {
                let text = strings.value(row).as_bytes();
                let code = index.find_or_insert(hash, new, |code| {
                    let entry = entries[code];
                    length(entry) == text.len() && bytes[offset(entry)..][..text.len()] == *text
                });
                if code == new {
                    entries.push(((bytes.len() as u128) << 64) | text.len() as u128);
                    bytes.extend_from_slice(text);
                }
                code
            };
            codes[row] = code as i64;
            let slot = cache_slot(view);
            (cached_views[slot], cached_codes[slot]) = (view, code as u32);
        }
    }

    /// The strings of some codes, in buffers of their own.
    pub(super) fn decode(&self, codes: &[i64]) -> Result<StringViewArray, ArrowError> {
        let mut strings = BinaryViewBuilder::with_capacity(codes.len());
        for code in codes {
            match self.entries[*code as usize] {
                NO_VIEW => strings.append_null(),
                view if length(view) <= INLINE_BYTES => strings.append_value(&view.to_le_bytes()[4..][..length(view)]),
                entry => strings.append_value(&self.bytes[offset(entry)..][..length(entry)]),
            }
        }
        strings.finish().to_string_view()
    }
}
