//! Sorts 128-bit integers in place, by their highest bits that differ.

/// Up to this many values are sorted by comparing them.
const FEW: usize = 96;
/// The ends of more buckets would not stay in the processor's cache.
const MAX_BITS: u32 = 9;

/// Sorts in ascending order.
pub fn sort(values: &mut [u128]) {
    if values.len() <= FEW {
        return values.sort_unstable();
    }
    let mut start = 0;
    for end in partition(values) {
        sort(&mut values[start..end]);
        start = end;
    }
}

/// One step of [`sort`]: returns the ends of buckets that are left to sort, each by itself. None if all is sorted.
pub fn partition(values: &mut [u128]) -> Vec<usize> {
    if values.is_sorted() {
        return Vec::new();
    }
    let differing = values.iter().fold(0_u128, |bits, value| bits | (value ^ values[0]));
    let bits = values.len().ilog2().saturating_sub(2).clamp(1, MAX_BITS);
    let (shift, mask) = ((differing.ilog2() + 1).saturating_sub(bits), (1_usize << bits) - 1);
    let bucket = |value: u128| (value >> shift) as usize & mask;
    let mut ends = vec![0_usize; mask + 1];
    for value in values.iter() {
        ends[bucket(*value)] += 1;
    }
    let (mut heads, mut total) = (vec![0_usize; mask + 1], 0);
    for (head, end) in heads.iter_mut().zip(&mut ends) {
        *head = total;
        total += *end;
        *end = total;
    }
    // A swap places one value, and leaves the other for the next round, so that no swap waits for the one before.
    let mut open: Vec<usize> = (0..=mask).collect();
    while open.len() > 1 {
        open.retain(|&from| {
            let unplaced = heads[from]..ends[from];
            for at in unplaced {
                let head = &mut heads[bucket(values[at])];
                values.swap(at, *head);
                *head += 1;
            }
            heads[from] < ends[from]
        });
    }
    ends
}

#[cfg(test)]
mod tests {
    #[test]
    fn dense_sparse_skewed_and_equal_values_are_sorted() {
        let shapes: [fn(u128) -> u128; 5] = [|v| v, |v| v % 1000, |v| v >> (v % 128), |v| v & (1 << 127), |_| 7];
        for shape in shapes {
            for length in [0, 1, 97, 1000, 70_000] {
                let scattered = |n: u128| n.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
                let mut values: Vec<u128> = (0..length).map(scattered).map(shape).collect();
                let mut expected = values.clone();
                expected.sort_unstable();
                super::sort(&mut values);
                assert_eq!(values, expected);
            }
        }
    }
}
