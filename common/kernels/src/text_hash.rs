//! Hashes strings for tables in memory. No stored format depends on it.

/// Both halves of the product, in one word.
#[inline(always)]
pub(crate) fn fold(left: u64, right: u64) -> u64 {
    let product = u128::from(left) * u128::from(right);
    product as u64 ^ (product >> 64) as u64
}

/// The hash of a string of at least 8 bytes, with one multiplication for 16 of them.
#[inline(always)]
pub(crate) fn hash_long(text: &[u8], seed: [u64; 2]) -> u64 {
    let word = |bytes: Option<&[u8; 8]>| bytes.map_or(0, |bytes| u64::from_le_bytes(*bytes));
    let step = |hash: u64, bytes: &[u8]| fold(word(bytes.first_chunk()) ^ hash, word(bytes.last_chunk()) ^ seed[1]);
    let (mut even, mut odd) = (fold(seed[0] ^ text.len() as u64, seed[1]), seed[0]);
    let Some(tail) = text.last_chunk::<32>() else {
        let half = text.len().min(16);
        return step(even, &text[..half]) ^ step(odd, &text[text.len() - half..]);
    };
    for bytes in text[..text.len() - 1].as_chunks::<32>().0 {
        (even, odd) = (step(even, &bytes[..16]), step(odd, &bytes[16..]));
    }
    step(even, &tail[..16]) ^ step(odd, &tail[16..])
}
