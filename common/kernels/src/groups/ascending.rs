//! Numbers keys that come in long ascending stretches and rarely return, as those of clustered files do.
//!
//! A bitmap proves that a key is new. The few others are found by binary search in the stored keys.

/// The keys' range may be this wide for each key, and [`SPARE_RANGE`] more.
const RANGE_PER_KEY: u64 = 128;
const SPARE_RANGE: u64 = 1 << 20;

/// The least average length of a stretch.
const MIN_STRETCH: usize = 128;

/// The effort of a binary search or a new stretch. Each stored key allows an effort of 1.
const SEARCH_EFFORT: usize = 32;
const SPARE_EFFORT: usize = 4096;

pub(super) struct Ascending {
    base: i64,
    seen: Vec<u64>,
    /// Where the stretches of the stored keys begin.
    starts: Vec<usize>,
    effort: usize,
}

impl Ascending {
    /// Whether the latest keys ascend in small steps. Stretches that begin far apart then suit it once they are longer.
    pub(super) fn may_come_to_suit(stored: &[i64]) -> bool {
        let latest = &stored[stored.len().saturating_sub(32 * MIN_STRETCH)..];
        let jumps = latest.windows(2).filter(|pair| pair[1].wrapping_sub(pair[0]) as u64 > 4 * RANGE_PER_KEY).count();
        jumps < latest.len() / 32
    }

    /// A lookup of the stored keys that covers the `new` ones, if both suit it.
    #[inline(always)]
    pub(super) fn of(stored: &[i64], new: &[i64]) -> Option<Self> {
        let (mut min, mut max) = (i64::MAX, i64::MIN);
        for keys in [new, stored] {
            if keys.windows(2).filter(|pair| pair[1] < pair[0]).count() > keys.len() / MIN_STRETCH {
                return None;
            }
            for &key in keys {
                (min, max) = (min.min(key), max.max(key));
            }
        }
        let span = max.abs_diff(min);
        if span > RANGE_PER_KEY * (stored.len() + new.len()) as u64 + SPARE_RANGE {
            return None;
        }
        let base = min.wrapping_sub_unsigned(span / 4);
        let (mut seen, mut starts) = (vec![0_u64; (2 * span / 64) as usize + 1], vec![0]);
        let mut last = i64::MIN;
        for (number, &key) in stored.iter().enumerate() {
            let offset = key.wrapping_sub(base) as usize;
            seen[offset / 64] |= 1 << (offset % 64);
            if key < last {
                starts.push(number);
            }
            last = key;
        }
        Some(Self { base, seen, starts, effort: 0 })
    }

    #[inline(always)]
    pub(super) fn covers(&self, keys: &[i64]) -> bool {
        let (range, mut outside) = (self.seen.len() as u64 * 64, 0_u64);
        for key in keys {
            outside |= u64::from(key.wrapping_sub(self.base) as u64 >= range);
        }
        outside == 0
    }

    /// Numbers keys that it covers. Returns false, with only some of them stored, once another lookup would be faster.
    pub(super) fn intern(&mut self, stored: &mut Vec<i64>, keys: &[i64], groups: &mut [usize]) -> bool {
        let mut last = stored.last().copied().unwrap_or(i64::MIN);
        for (group, &key) in groups.iter_mut().zip(keys) {
            let offset = key.wrapping_sub(self.base) as usize;
            let (word, bit) = (&mut self.seen[offset / 64], 1_u64 << (offset % 64));
            if *word & bit == 0 {
                *word |= bit;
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
        size_of_val(self.seen.as_slice()) + self.starts.capacity() * size_of::<usize>()
    }
}
