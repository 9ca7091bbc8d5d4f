//! A HyperLogLog sketch of a column's distinct values, with a standard error of 0.8 %.

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
/// The length of the dense encoding, which no sparse one reaches: the smallest register, then 4 bits above it for each.
const DENSE_BYTES: usize = 1 + REGISTERS / 2;
/// The sparse encoding lists the registers that are set: a little-endian index, then the value.
const SPARSE_ENTRY: usize = 3;

/// Sketches can be merged if equal values were given equal hashes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sketch(Box<[u8; REGISTERS]>);

impl Default for Sketch {
    fn default() -> Self {
        Self(Box::new([0; REGISTERS]))
    }
}

impl Sketch {
    /// Adds a value by its uniformly distributed hash.
    #[inline]
    pub fn insert(&mut self, hash: u64) {
        let rank = ((hash >> INDEX_BITS) | (1 << (64 - INDEX_BITS))).trailing_zeros() as u8 + 1;
        let register = &mut self.0[hash as usize % REGISTERS];
        // Rarely true. A store for every value would hold up the loads of those that repeat it.
        if rank > *register {
            *register = rank;
        }
    }

    /// Adds the values of another sketch.
    pub fn merge(&mut self, other: &Self) {
        for (register, other) in self.0.iter_mut().zip(other.0.iter()) {
            *register = (*register).max(*other);
        }
    }

    /// The number of distinct values, by Ertl's improved estimator (arXiv:1702.01284).
    #[must_use]
    pub fn estimate(&self) -> f64 {
        let mut counts = [0_usize; 256];
        self.0.iter().for_each(|rank| counts[usize::from(*rank)] += 1);
        let (empty, sum) = (counts[0], counts[1..].iter().rfold(0.0, |sum: f64, count| (sum + *count as f64) / 2.0));
        if empty == REGISTERS {
            return 0.0;
        }
        let registers = REGISTERS as f64;
        let (mut power, mut weight) = (empty as f64 / registers, 1.0);
        let mut sigma = power;
        // The power has vanished long before the end.
        for _ in 0..32 {
            power *= power;
            sigma += power * weight;
            weight *= 2.0;
        }
        (registers * registers / (2.0 * std::f64::consts::LN_2 * (sum + registers * sigma))).round()
    }

    /// At most 8 KiB and a byte. This is a stored format. The rare registers far above the others are capped.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let set = (0_u16..).zip(self.0.iter()).filter(|(_, rank)| **rank > 0);
        if set.clone().count() * SPARSE_ENTRY < DENSE_BYTES {
            return set.flat_map(|(index, rank)| [index as u8, (index >> 8) as u8, *rank]).collect();
        }
        let base = self.0.iter().copied().min().unwrap_or(0);
        let nibble = |rank: u8| (rank - base).min(15);
        let pairs = self.0.as_chunks::<2>().0.iter().map(|[low, high]| nibble(*low) | (nibble(*high) << 4));
        std::iter::once(base).chain(pairs).collect()
    }

    /// `None` if the bytes are no sketch.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut sketch = Self::default();
        if bytes.len() == DENSE_BYTES {
            let (base, pairs) = bytes.split_first().filter(|(base, _)| **base < 64)?;
            for (registers, pair) in sketch.0.as_chunks_mut::<2>().0.iter_mut().zip(pairs) {
                *registers = [base + (pair & 15), base + (pair >> 4)];
            }
            return Some(sketch);
        }
        let (entries, rest) = bytes.as_chunks::<SPARSE_ENTRY>();
        for [low, high, rank] in entries {
            *sketch.0.get_mut(usize::from(u16::from_le_bytes([*low, *high])))? = *rank;
        }
        rest.is_empty().then_some(sketch)
    }
}

/// The output function of SplitMix64, which spreads integers evenly. Stored sketches depend on it.
#[inline]
#[must_use]
pub fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(values: std::ops::Range<u64>) -> Sketch {
        let mut sketch = Sketch::default();
        values.for_each(|value| sketch.insert(mix(value)));
        sketch
    }

    #[test]
    fn estimates_are_close_after_merging_and_encoding() {
        assert_eq!(mix(0), 0xe220_a839_7b1d_cdaf);
        for count in [0, 1, 25, 1000, 4000, 40_000, 300_000] {
            let mut sketch = of(0..count * 2 / 3);
            sketch.merge(&Sketch::decode(&of(count / 3..count).encode()).unwrap());
            let estimate = sketch.estimate();
            assert!((estimate - count as f64).abs() <= 0.025 * count as f64, "{estimate} for {count}");
        }
        assert_eq!([of(0..25).encode().len(), of(0..40_000).encode().len()], [75, DENSE_BYTES]);
    }

    #[test]
    fn other_bytes_are_no_sketch() {
        for bytes in [vec![1], vec![255, 255, 1], vec![200; DENSE_BYTES]] {
            assert!(Sketch::decode(&bytes).is_none());
        }
    }
}
