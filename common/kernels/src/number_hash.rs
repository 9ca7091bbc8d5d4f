//! XXH64 with seed 0, unrolled for a tag byte and a 128-bit integer. The library's loop over bytes cannot be inlined.

const PRIMES: [u64; 5] =
    [0x9e37_79b1_85eb_ca87, 0xc2b2_ae3d_27d4_eb4f, 0x1656_67b1_9e37_79f9, 0x85eb_ca77_c2b2_ae63, 0x27d4_eb2f_1656_67c5];

/// The hash of `tag` followed by the 16 little-endian bytes of `value`.
#[inline]
#[must_use]
pub fn hash_number(tag: u8, value: i128) -> u64 {
    let [p1, p2, p3, p4, p5] = PRIMES;
    let word = |hash: u64, word: u64| {
        (hash ^ word.wrapping_mul(p2).rotate_left(31).wrapping_mul(p1))
            .rotate_left(27)
            .wrapping_mul(p1)
            .wrapping_add(p4)
    };
    let hash = word(word(p5 + 17, ((value as u64) << 8) | u64::from(tag)), (value >> 56) as u64);
    let hash = (hash ^ u64::from((value >> 120) as u8).wrapping_mul(p5)).rotate_left(11).wrapping_mul(p1);
    let hash = (hash ^ (hash >> 33)).wrapping_mul(p2);
    let hash = (hash ^ (hash >> 29)).wrapping_mul(p3);
    hash ^ (hash >> 32)
}

/// `hash % count`, without a division for the usual counts.
#[inline]
#[must_use]
pub fn remainder(hash: u64, count: u64) -> u64 {
    if count.is_power_of_two() { hash & (count - 1) } else { hash % count }
}

/// The hash of each value, modulo `count`.
#[must_use]
pub fn buckets(tag: u8, values: &[i64], count: u64) -> Vec<i32> {
    values.iter().map(|value| remainder(hash_number(tag, i128::from(*value)), count) as i32).collect()
}
