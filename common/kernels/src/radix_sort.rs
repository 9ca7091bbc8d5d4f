//! Sorts 128-bit integers by their highest bits that differ: in place until they fit the processor's cache.
use crate::prefetch::prefetch;

/// Up to this many values are sorted by comparing them.
const FEW: usize = 20;
/// So many values stay in the processor's cache with a copy of them.
const CACHED: usize = 1 << 14;
/// The ends of more buckets would not stay in the processor's cache.
const MAX_BITS: u32 = 9;

/// Sorts in ascending order.
pub fn sort(values: &mut [u128]) {
    if values.len() <= 2 * FEW {
        return values.sort_unstable();
    }
    sort_with(values, &mut Vec::new());
}

fn sort_with(values: &mut [u128], copy: &mut Vec<u128>) {
    if values.len() <= CACHED {
        distribute(values, copy);
        return insertion_sort(values);
    }
    let mut start = 0;
    for end in partition(values) {
        sort_with(&mut values[start..end], copy);
        start = end;
    }
}

/// Numbers the buckets by the highest `bits` bits in which values differ, as some must.
#[inline(always)]
fn buckets(values: &[u128], bits: u32) -> impl Fn(u128) -> usize + use<> {
    let differing = values.iter().fold(0_u128, |bits, value| bits | (value ^ values[0]));
    let (shift, mask) = ((differing.ilog2() + 1).saturating_sub(bits), (1_usize << bits) - 1);
    move |value| (value >> shift) as usize & mask
}

/// Moves each of at most [`CACHED`] values to within [`FEW`] places of its own. Most buckets get one value or none.
fn distribute(values: &mut [u128], copy: &mut Vec<u128>) {
    if values.len() <= FEW || values.is_sorted() {
        return;
    }
    let bits = values.len().ilog2() + 1;
    let (bucket, mut heads) = (buckets(values, bits), vec![0_u16; 1 << bits]);
    values.iter().for_each(|value| heads[bucket(*value)] += 1);
    let (mut start, mut large) = (0_u16, Vec::new());
    for head in &mut heads {
        let count = std::mem::replace(head, start);
        if usize::from(count) > FEW {
            large.push(usize::from(start)..usize::from(start + count));
        }
        start += count;
    }
    copy.clear();
    copy.extend_from_slice(values);
    for value in copy.iter() {
        let head = &mut heads[bucket(*value)];
        values[usize::from(*head)] = *value;
        *head += 1;
    }
    large.into_iter().for_each(|bucket| distribute(&mut values[bucket], copy));
}

fn insertion_sort(values: &mut [u128]) {
    for next in 1..values.len() {
        let (value, mut at) = (values[next], next);
        while at > 0 && values[at - 1] > value {
            values[at] = values[at - 1];
            at -= 1;
        }
        values[at] = value;
    }
}

/// One step of [`sort`]: returns the ends of buckets that are left to sort, each by itself. None if all is sorted.
pub fn partition(values: &mut [u128]) -> Vec<usize> {
    if values.is_sorted() {
        return Vec::new();
    }
    let bits = values.len().ilog2().saturating_sub(2).clamp(1, MAX_BITS);
    let (bucket, mask) = (buckets(values, bits), (1_usize << bits) - 1);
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
                // The processor does not follow so many sequences by itself.
                prefetch(values, *head + 8);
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
            for length in [0, 1, 97, 1000, 1 << 14, 70_000] {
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
