//! Numbers keys that come in long ascending stretches and rarely return, as those of clustered files do.
//!
//! A bitmap proves that a key is new. The few others are found by binary search in the stored keys. The bitmap has only
//! the pages with keys, so stretches may begin far apart.

const PAGE_BITS: u64 = 4096;
const PAGE_WORDS: usize = PAGE_BITS as usize / 64;
const NO_PAGE: u32 = u32::MAX;

/// The bitmap may begin with this many bits for each key, and [`SPARE_RANGE`] more. It may grow to twice that.
const RANGE_PER_KEY: u64 = 128;
const SPARE_RANGE: u64 = 1 << 20;

/// The keys' range may be this many times the bitmap's.
const MAX_GAPS: u64 = 32;

/// The least average length of a stretch.
const MIN_STRETCH: usize = 128;

/// The effort of a binary search or a new stretch. Each stored key allows an effort of 1.
const SEARCH_EFFORT: usize = 32;
const SPARE_EFFORT: usize = 4096;

pub(super) struct Ascending {
    base: i64,
    /// For each page of the range, its position in `seen`.
    pages: Vec<u32>,
    seen: Vec<[u64; PAGE_WORDS]>,
    /// Where the stretches of the stored keys begin.
    starts: Vec<usize>,
    effort: usize,
}

fn allowed_bits(keys: usize) -> u64 {
    RANGE_PER_KEY * keys as u64 + SPARE_RANGE
}

impl Ascending {
    /// Whether the latest keys ascend in small steps. Further stretches may then fill the gaps.
    pub(super) fn may_come_to_suit(stored: &[i64]) -> bool {
        let latest = &stored[stored.len().saturating_sub(32 * MIN_STRETCH)..];
        let jumps = latest.windows(2).filter(|pair| pair[1].wrapping_sub(pair[0]) as u64 > 4 * RANGE_PER_KEY).count();
        jumps < latest.len() / 32
    }

    /// A lookup of the stored keys that covers the `new` ones, if both suit it.
    #[inline(always)]
    pub(super) fn of(stored: &[i64], new: &[i64]) -> Option<Self> {
        let (mut min, mut max, mut pages) = (i64::MAX, i64::MIN, 2);
        for keys in [new, stored] {
            if keys.windows(2).filter(|pair| pair[1] < pair[0]).count() > keys.len() / MIN_STRETCH {
                return None;
            }
            pages += keys.windows(2).filter(|pair| (pair[0] ^ pair[1]) as u64 >= PAGE_BITS).count() as u64;
            for &key in keys {
                (min, max) = (min.min(key), max.max(key));
            }
        }
        let (span, allowed) = (max.abs_diff(min), allowed_bits(stored.len() + new.len()));
        if span.min(pages * PAGE_BITS) > allowed || span > MAX_GAPS * allowed {
            return None;
        }
        let mut lookup = Self {
            base: min.wrapping_sub_unsigned(span / 4) & !(PAGE_BITS as i64 - 1),
            pages: vec![NO_PAGE; (2 * span / PAGE_BITS) as usize + 2],
            seen: Vec::new(),
            starts: vec![0],
            effort: 0,
        };
        let mut last = i64::MIN;
        for (number, &key) in stored.iter().enumerate() {
            lookup.insert(key);
            if key < last {
                lookup.starts.push(number);
            }
            last = key;
        }
        Some(lookup)
    }

    /// Returns whether the key is new.
    #[inline(always)]
    fn insert(&mut self, key: i64) -> bool {
        let offset = key.wrapping_sub(self.base) as usize;
        let page = &mut self.pages[offset / PAGE_BITS as usize];
        if *page == NO_PAGE {
            *page = self.seen.len() as u32;
            self.seen.push([0; PAGE_WORDS]);
        }
        let (word, bit) = (&mut self.seen[*page as usize][offset / 64 % PAGE_WORDS], 1_u64 << (offset % 64));
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }

    /// Whether it has room for these keys, after so many `stored` ones.
    #[inline(always)]
    pub(super) fn covers(&self, stored: usize, keys: &[i64]) -> bool {
        let (range, mut outside) = (self.pages.len() as u64 * PAGE_BITS, 0_u64);
        for key in keys {
            outside |= u64::from(key.wrapping_sub(self.base) as u64 >= range);
        }
        outside == 0 && self.seen.len() as u64 * PAGE_BITS <= 2 * allowed_bits(stored + keys.len())
    }

    /// Numbers keys that it covers. Returns false, with only some of them stored, once another lookup would be faster.
    pub(super) fn intern(&mut self, stored: &mut Vec<i64>, keys: &[i64], groups: &mut [usize]) -> bool {
        let mut last = stored.last().copied().unwrap_or(i64::MIN);
        for (group, &key) in groups.iter_mut().zip(keys) {
            if self.insert(key) {
                if key < last {
                    self.starts.push(stored.len());
                    self.effort += SEARCH_EFFORT;
                }
                *group = stored.len();
                stored.push(key);
                last = key;
            } else if key == last {
                *group = stored.len() - 1;
            } else if let Some(number) = self.search(stored, key) {
                *group = number;
            } else {
                return false;
            }
        }
        true
    }

    /// The number of a stored key, unless searching has taken too much effort.
    #[cold]
    fn search(&mut self, mut stored: &[i64], key: i64) -> Option<usize> {
        if self.effort > stored.len() + SPARE_EFFORT {
            return None;
        }
        for &start in self.starts.iter().rev() {
            let (earlier, stretch) = stored.split_at(start);
            self.effort += 1;
            if (*stretch.first()?..=*stretch.last()?).contains(&key) {
                self.effort += SEARCH_EFFORT;
                if let Ok(at) = stretch.binary_search(&key) {
                    return Some(start + at);
                }
            }
            stored = earlier;
        }
        None
    }

    pub(super) fn size(&self) -> usize {
        self.seen.capacity() * PAGE_WORDS * size_of::<u64>()
            + size_of_val(self.pages.as_slice())
            + self.starts.capacity() * size_of::<usize>()
    }
}
