//! Gives each distinct string, and NULL, a dense code. Strings come and go as Arrow's views.
use super::index::{CHUNK, Index, SEED, SPREAD, mix, prefetch, tag_of};
use crate::dispatch::vectorized;
use crate::text_hash::hash_long;

/// A view holds a string of at most this many bytes itself.
const INLINE_BYTES: usize = 12;

const CACHE_SLOTS: usize = 1 << 10;

/// The size of a cache that has missed this often on the same buffers, as it does on those of a join's build side.
const LARGE_CACHE_SLOTS: usize = 1 << 16;

/// Not the view of any string.
const NO_VIEW: u128 = u128::MAX;

/// Stored strings fill blocks that double between these sizes, and are never moved.
const MIN_BLOCK_BYTES: usize = 4 << 10;
const MAX_BLOCK_BYTES: usize = 256 << 10;

/// Offsets into a buffer have 31 bits.
const MAX_BUFFER_BYTES: usize = 1 << 30;

/// Slots for the strings of at most one byte.
const FLAG_SLOTS: usize = 512;

/// A column of strings.
#[derive(Clone, Copy)]
pub struct Strings<'a> {
    pub views: &'a [u128],
    pub buffers: &'a [&'a [u8]],
    /// A bit for each row that is not NULL. The views of the others may hold anything.
    pub valid: Option<&'a [u64]>,
}

pub struct StringTable {
    /// By code: a view into `blocks`. NULL has that of the empty string, but is not in the index.
    entries: Vec<u128>,
    blocks: Vec<Vec<u8>>,
    block_bytes: usize,
    index: Index,
    null: Option<usize>,
    cache: ViewCache,
    /// The codes of strings of at most one byte, or -1.
    flags: Box<[i32; FLAG_SLOTS]>,
}

/// Recent views and their codes. A hit needs no access to the string.
struct ViewCache {
    views: Vec<u128>,
    codes: Vec<u32>,
    /// Of known long strings, since the buffers changed.
    misses: usize,
}

impl ViewCache {
    /// `slots` is a power of two, or 0 for a cache that is not used.
    fn new(slots: usize) -> Self {
        Self { views: vec![NO_VIEW; slots], codes: vec![0; slots], misses: 0 }
    }

    #[inline(always)]
    fn slot(view: u128, slots: usize) -> usize {
        let folded = ((view >> 64) as u64).wrapping_mul(SEED).wrapping_add(view as u64);
        (folded.wrapping_mul(SPREAD) >> (u64::BITS - slots.trailing_zeros())) as usize
    }

    /// Writes the codes that it has and the rows of the others, and returns how many those are.
    #[inline(always)]
    fn read(&self, views: &[u128], codes: &mut [i64], misses: &mut [usize; CHUNK]) -> usize {
        let (cached_views, mut missed) = (self.views.as_slice(), 0);
        let cached_codes = &self.codes[..cached_views.len()];
        // With few distinct strings all rows hit, and this shorter loop is the only one.
        let mut hits = 0;
        for (code, &view) in codes.iter_mut().zip(views) {
            let slot = Self::slot(view, cached_views.len());
            if cached_views[slot] != view {
                break;
            }
            *code = i64::from(cached_codes[slot]);
            hits += 1;
        }
        for (row, (code, &view)) in codes[hits..].iter_mut().zip(&views[hits..]).enumerate() {
            let slot = Self::slot(view, cached_views.len());
            *code = i64::from(cached_codes[slot]);
            misses[missed % CHUNK] = hits + row;
            missed += usize::from(cached_views[slot] != view);
        }
        missed
    }
}

#[inline(always)]
fn length(view: u128) -> usize {
    view as u32 as usize
}

/// The product has the lowest bit of the length and the first byte in its nine highest bits.
#[inline(always)]
fn flag_slot(view: u128) -> usize {
    ((view as u64).wrapping_mul((1 << 63) | (1 << 23)) >> 55) as usize
}

/// The bytes of a string that is not inline.
#[inline(always)]
fn text<B: AsRef<[u8]>>(view: u128, buffers: &[B]) -> &[u8] {
    &buffers[(view >> 64) as u32 as usize].as_ref()[(view >> 96) as usize..][..length(view)]
}

#[inline(always)]
fn prefetch_text<B: AsRef<[u8]>>(view: u128, buffers: &[B]) {
    if length(view) > INLINE_BYTES {
        let text = text(view, buffers);
        prefetch(text, 0);
        prefetch(text, text.len() / 2);
        prefetch(text, text.len() - 1);
    }
}

/// Appends a string to the last buffer, and returns its new view.
#[inline(always)]
fn append(view: u128, text: &[u8], buffers: &mut [Vec<u8>]) -> u128 {
    let last = buffers.len() - 1;
    let offset = buffers[last].len();
    buffers[last].extend_from_slice(text);
    u128::from(view as u64) | ((last as u128) << 64) | ((offset as u128) << 96)
}

#[inline(always)]
fn has_room(buffers: &[Vec<u8>], bytes: usize) -> bool {
    buffers.last().is_some_and(|last| last.capacity() - last.len() >= bytes)
}

impl Default for StringTable {
    fn default() -> Self {
        Self {
            entries: Vec::new(),
            blocks: Vec::new(),
            block_bytes: 0,
            index: Index::default(),
            null: None,
            cache: ViewCache::new(CACHE_SLOTS),
            flags: Box::new([-1; FLAG_SLOTS]),
        }
    }
}

impl StringTable {
    /// How many codes it has given.
    pub fn codes(&self) -> usize {
        self.entries.len()
    }

    pub fn null_code(&self) -> Option<usize> {
        self.null
    }

    /// Of the strings that are not inline.
    pub fn text_bytes(&self) -> usize {
        self.blocks.iter().map(Vec::len).sum()
    }

    pub fn size(&self) -> usize {
        let cache = self.cache.views.len() * (size_of::<u128>() + size_of::<u32>());
        self.entries.capacity() * size_of::<u128>() + self.block_bytes + self.index.size() + cache
    }

    /// Frees what only [`Self::encode`] needs, which must not be called again.
    pub fn close(&mut self) {
        self.index = Index::default();
        self.cache = ViewCache::new(0);
    }

    /// The view of each code, and the buffers that they point into. NULL is the empty string.
    pub fn into_parts(self) -> (Vec<u128>, Vec<Vec<u8>>) {
        (self.entries, self.blocks)
    }

    /// Must be called before views that point into other buffers than the earlier ones.
    pub fn forget_views(&mut self) {
        if self.cache.views.len() == LARGE_CACHE_SLOTS {
            self.cache = ViewCache::new(CACHE_SLOTS);
        }
        self.cache.views.iter_mut().filter(|view| length(**view) > INLINE_BYTES).for_each(|view| *view = NO_VIEW);
        self.cache.misses = 0;
    }

    /// Writes the code of each row.
    pub fn encode(&mut self, strings: Strings<'_>, codes: &mut [i64]) {
        if self.cache.misses >= LARGE_CACHE_SLOTS && self.cache.views.len() < LARGE_CACHE_SLOTS {
            self.cache = ViewCache::new(LARGE_CACHE_SLOTS);
        }
        let mut misses = [0_usize; CHUNK];
        for (chunk, (views, codes)) in strings.views.chunks(CHUNK).zip(codes.chunks_mut(CHUNK)).enumerate() {
            let valid = strings.valid.map(|valid| &valid[chunk * CHUNK / 64..][..views.len().div_ceil(64)]);
            let has_values = valid.is_none_or(|valid| valid.iter().any(|word| *word != 0));
            if has_values && !self.read_flags(views, codes) {
                vectorized!(self.encode_chunk(Strings { views, valid, ..strings }, codes, &mut misses));
            }
            if let Some(valid) = valid {
                self.encode_nulls(valid, codes);
            }
        }
    }

    /// Returns whether all strings are known and have at most one byte.
    fn read_flags(&self, views: &[u128], codes: &mut [i64]) -> bool {
        if views.iter().take(8).any(|view| length(*view) > 1) {
            return false;
        }
        let (flags, mut lengths, mut all) = (&*self.flags, 0, 0);
        for (code, &view) in codes.iter_mut().zip(views) {
            *code = i64::from(flags[flag_slot(view)]);
            lengths |= length(view);
            all |= *code;
        }
        lengths <= 1 && all >= 0
    }

    fn encode_nulls(&mut self, valid: &[u64], codes: &mut [i64]) {
        for (codes, word) in codes.chunks_mut(64).zip(valid) {
            let mut nulls = !word & (u64::MAX >> (64 - codes.len()));
            if nulls == 0 {
                continue;
            }
            let null = *self.null.get_or_insert_with(|| {
                self.entries.push(0);
                self.entries.len() - 1
            });
            while nulls != 0 {
                codes[nulls.trailing_zeros() as usize] = null as i64;
                nulls &= nulls - 1;
            }
        }
    }

    /// Looks up the first row of each run of equal views that the cache lacks.
    #[inline(always)]
    fn encode_chunk(&mut self, strings: Strings<'_>, codes: &mut [i64], misses: &mut [usize; CHUNK]) {
        let views = strings.views;
        let mut missed = self.cache.read(views, codes, misses);
        if let Some(valid) = strings.valid {
            for at in 0..std::mem::take(&mut missed) {
                let row = misses[at];
                misses[missed] = row;
                missed += (valid[row / 64] >> (row % 64)) as usize & 1;
            }
        }
        if missed == 0 {
            return;
        }
        let (mut heads, mut runs, mut last) = ([0_usize; CHUNK], 0, NO_VIEW);
        for &row in &misses[..missed] {
            heads[runs % CHUNK] = row;
            runs += usize::from(views[row] != last);
            last = views[row];
        }
        self.look_up(strings, &heads[..runs], codes);
        if runs < missed {
            let mut last = (NO_VIEW, 0);
            for &row in &misses[..missed] {
                codes[row] = std::hint::select_unpredictable(views[row] == last.0, last.1, codes[row]);
                last = (views[row], codes[row]);
            }
        }
    }

    /// Finds or assigns the codes of at most [`CHUNK`] rows that are not NULL.
    #[inline(always)]
    fn look_up(&mut self, strings: Strings<'_>, rows: &[usize], codes: &mut [i64]) {
        let Strings { views, buffers, .. } = strings;
        self.index.reserve(self.entries.len() + rows.len());
        let is_large = !self.index.is_cached();
        if is_large && !buffers.is_empty() {
            rows.iter().for_each(|row| prefetch_text(views[*row], buffers));
        }
        let mut tags = [0_u32; CHUNK];
        for (tag, &row) in tags.iter_mut().zip(rows) {
            let view = views[row];
            *tag = tag_of(if length(view) <= INLINE_BYTES {
                mix(mix(SEED, view as u64), (view >> 64) as u64)
            } else {
                hash_long(text(view, buffers), [SEED, SPREAD])
            });
        }
        if is_large {
            self.prefetch_matches(&tags[..rows.len()]);
        }
        for (&row, &tag) in rows.iter().zip(&tags) {
            let view = views[row];
            let code = if length(view) <= INLINE_BYTES {
                self.intern_inline(tag, view)
            } else {
                self.intern_long(tag, view, text(view, buffers))
            };
            codes[row] = code as i64;
            let slot = ViewCache::slot(view, self.cache.views.len());
            (self.cache.views[slot], self.cache.codes[slot]) = (view, code as u32);
        }
    }

    /// Loads the buckets of some tags, then the entries that those name, then their strings.
    #[inline(always)]
    fn prefetch_matches(&self, tags: &[u32]) {
        let mut guesses = [0_usize; CHUNK];
        let guesses = &mut guesses[..tags.len()];
        self.index.guess(tags, guesses, |code| prefetch(&self.entries, code));
        if !self.blocks.is_empty() {
            guesses.iter().for_each(|code| prefetch_text(self.entries[*code], &self.blocks));
        }
    }

    #[inline(always)]
    fn intern_inline(&mut self, tag: u32, view: u128) -> usize {
        let new = self.entries.len();
        let code = self.index.find_or_insert(tag, new, |code| self.entries[code] == view);
        if code == new {
            self.entries.push(view);
            if length(view) <= 1 {
                self.flags[flag_slot(view)] = code as i32;
            }
        }
        code
    }

    #[inline(always)]
    fn intern_long(&mut self, tag: u32, view: u128, bytes: &[u8]) -> usize {
        let new = self.entries.len();
        let code = self.index.find_or_insert(tag, new, |code| {
            let entry = self.entries[code];
            length(entry) == bytes.len() && text(entry, &self.blocks) == bytes
        });
        if code < new {
            self.cache.misses += 1;
            return code;
        }
        if !has_room(&self.blocks, bytes.len()) {
            let size = self.block_bytes.clamp(MIN_BLOCK_BYTES, MAX_BLOCK_BYTES).max(bytes.len());
            self.blocks.push(Vec::with_capacity(size));
            self.block_bytes += size;
        }
        self.entries.push(append(view, bytes, &mut self.blocks));
        code
    }

    /// The views of some codes, and the new buffers that they point into. NULL is the empty string.
    pub fn decode(&self, codes: &[i64]) -> (Vec<u128>, Vec<Vec<u8>>) {
        const AHEAD: usize = 8;
        let mut views: Vec<u128> = codes.iter().map(|code| self.entries[*code as usize]).collect();
        let mut left: usize = views.iter().map(|view| length(*view)).filter(|bytes| *bytes > INLINE_BYTES).sum();
        let (mut buffers, mut row) = (Vec::new(), 0);
        while left > 0 {
            if let Some(&later) = views.get(row + AHEAD) {
                prefetch_text(later, &self.blocks);
            }
            let view = views[row];
            if length(view) > INLINE_BYTES {
                if !has_room(&buffers, length(view)) {
                    buffers.push(Vec::with_capacity(left.min(MAX_BUFFER_BYTES).max(length(view))));
                }
                views[row] = append(view, text(view, &self.blocks), &mut buffers);
                left -= length(view);
            }
            row += 1;
        }
        (views, buffers)
    }
}
