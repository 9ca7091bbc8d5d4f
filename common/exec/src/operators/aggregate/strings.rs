//! A dictionary that gives each distinct string of a column, and NULL, a dense code.
use arrow::{
    array::{Array, AsArray, BinaryViewBuilder, StringViewArray, UInt32Array},
    buffer::Buffer,
    compute::take,
    error::ArrowError,
};

use super::index::{CHUNK, Index, SEED, mix};

/// A view holds a string of at most this many bytes itself.
const INLINE_BYTES: usize = 12;

const CACHE_SLOTS: usize = 1 << 10;

/// The size of a cache that has missed this often on the same buffers, as it does on those of a join's build side.
const LARGE_CACHE_SLOTS: usize = 1 << 16;

/// Not the view of any string.
const NO_VIEW: u128 = u128::MAX;

pub(super) struct Dictionary {
    /// By code: an inline view, or a length with an offset into `bytes` in the upper half, or [`NO_VIEW`] for NULL.
    entries: Vec<u128>,
    bytes: Vec<u8>,
    index: Index,
    null: Option<usize>,
    cache: ViewCache,
}

/// Recent views and their codes. A hit needs no access to the string.
struct ViewCache {
    views: Vec<u128>,
    codes: Vec<u32>,
    /// What the views point into. Holding the buffers keeps their addresses from being reused.
    buffers: Vec<Buffer>,
    /// Since the buffers changed.
    misses: usize,
}

impl ViewCache {
    /// `slots` is a power of two, or 0 for a cache that is not used.
    fn new(slots: usize, buffers: Vec<Buffer>) -> Self {
        Self { views: vec![NO_VIEW; slots], codes: vec![0; slots], buffers, misses: 0 }
    }

    /// Forgets the views that mean other strings in an array with these buffers.
    fn prepare(&mut self, buffers: &[Buffer]) {
        let is_large = self.views.len() == LARGE_CACHE_SLOTS;
        if self.buffers.iter().zip(buffers).all(|(old, new)| old.ptr_eq(new)) {
            if buffers.len() > self.buffers.len() {
                self.buffers = buffers.to_vec();
            }
            if !is_large && !buffers.is_empty() && self.misses >= LARGE_CACHE_SLOTS {
                *self = Self::new(LARGE_CACHE_SLOTS, buffers.to_vec());
            }
        } else if is_large {
            *self = Self::new(CACHE_SLOTS, buffers.to_vec());
        } else {
            self.views.iter_mut().filter(|view| length(**view) > INLINE_BYTES).for_each(|view| *view = NO_VIEW);
            self.buffers = buffers.to_vec();
            self.misses = 0;
        }
    }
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
fn cache_slot(view: u128, slots: usize) -> usize {
    let folded = ((view >> 64) as u64).wrapping_mul(SEED).wrapping_add(view as u64);
    (folded.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - slots.trailing_zeros())) as usize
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
            cache: ViewCache::new(CACHE_SLOTS, Vec::new()),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn size(&self) -> usize {
        let cache = self.cache.views.len() * (size_of::<u128>() + size_of::<u32>());
        self.entries.capacity() * size_of::<u128>() + self.bytes.capacity() + self.index.size() + cache
    }

    /// Frees what only [`Self::encode`] needs, which must not be called again.
    pub(super) fn close(&mut self) {
        self.index = Index::default();
        self.cache = ViewCache::new(0, Vec::new());
    }

    /// Replaces `codes` with the code of each row.
    pub(super) fn encode(&mut self, strings: &StringViewArray, codes: &mut Vec<i64>) {
        codes.resize(strings.len(), 0);
        let nulls = strings.nulls().filter(|nulls| nulls.null_count() > 0);
        self.cache.prepare(strings.data_buffers());
        let mut misses = [0_usize; CHUNK];
        for (chunk, views) in strings.views().chunks(CHUNK).enumerate() {
            let (start, mut missed) = (chunk * CHUNK, 0_usize);
            let cached_views = self.cache.views.as_slice();
            let cached_codes = &self.cache.codes[..cached_views.len()];
            for (row, (code, &view)) in codes[start..].iter_mut().zip(views).enumerate() {
                let slot = cache_slot(view, cached_views.len());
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
                self.look_up_runs(strings, &misses[..missed], codes);
            }
        }
        if let Some(nulls) = nulls {
            let null = *self.null.get_or_insert_with(|| {
                self.entries.push(NO_VIEW);
                self.entries.len() - 1
            });
            (!nulls.inner()).set_indices().for_each(|row| codes[row] = null as i64);
        }
    }

    /// Like [`Self::look_up`], which gets only the first row of each run of equal views.
    fn look_up_runs(&mut self, strings: &StringViewArray, rows: &[usize], codes: &mut [i64]) {
        let views: &[u128] = strings.views();
        let (mut heads, mut runs, mut last) = ([0_usize; CHUNK], 0_usize, NO_VIEW);
        for &row in rows {
            heads[runs] = row;
            runs += usize::from(views[row] != last);
            last = views[row];
        }
        self.cache.misses += runs;
        self.look_up(strings, &heads[..runs], codes);
        if runs < rows.len() {
            for pair in rows.windows(2).filter(|pair| views[pair[0]] == views[pair[1]]) {
                codes[pair[1]] = codes[pair[0]];
            }
        }
    }

    /// Finds or assigns the codes of at most [`CHUNK`] rows that are not NULL.
    fn look_up(&mut self, strings: &StringViewArray, rows: &[usize], codes: &mut [i64]) {
        let Self { entries, bytes, index, cache, .. } = self;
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
            let slot = cache_slot(view, cache.views.len());
            (cache.views[slot], cache.codes[slot]) = (view, code as u32);
        }
    }

    /// The strings of some codes, in buffers of their own.
    pub(super) fn decode(&self, codes: &[i64]) -> Result<StringViewArray, ArrowError> {
        if self.len() > codes.len() / 2 || self.bytes.len() > size_of::<u128>() * codes.len() {
            return self.build(codes.iter().map(|code| self.entries[*code as usize]));
        }
        // Each string of a small dictionary is copied and validated once.
        let all = self.build(self.entries.iter().copied())?;
        let codes = UInt32Array::from_iter_values(codes.iter().map(|code| *code as u32));
        Ok(take(&all, &codes, None)?.as_string_view().clone())
    }

    fn build(&self, entries: impl ExactSizeIterator<Item = u128>) -> Result<StringViewArray, ArrowError> {
        let mut strings = BinaryViewBuilder::with_capacity(entries.len());
        for entry in entries {
            match entry {
                NO_VIEW => strings.append_null(),
                view if length(view) <= INLINE_BYTES => strings.append_value(&view.to_le_bytes()[4..][..length(view)]),
                entry => strings.append_value(&self.bytes[offset(entry)..][..length(entry)]),
            }
        }
        strings.finish().to_string_view()
    }
}
