//! The object beside a data file in a journal or a snapshot, with which that file can be read by ranges.
//!
//! ```text
//! head        "ANCHOMT1", the file's SHA-256, the CRC-32 of each block, the CRC-32 of all that
//! statistics  names and contents, each after its length; their CRC-32
//! ```
//!
//! Numbers are little-endian. The length of the head follows from that of the file, so it can be read alone.

use super::cold::{decode_entries, encode_entries};
use super::statistics::Entry;
use crate::format::hash::{BLOCK, BlockSums};

const MAGIC: &[u8; 8] = b"ANCHOMT1";

/// Of a data file of this length.
pub(crate) fn head_bytes(file_bytes: u64) -> u64 {
    MAGIC.len() as u64 + 32 + 4 * file_bytes.div_ceil(BLOCK as u64) + 4
}

pub(crate) fn encode(sha256: &[u8; 32], sums: &[u32], statistics: &[Entry]) -> Vec<u8> {
    let head = MAGIC.iter().chain(sha256).copied().chain(sums.iter().flat_map(|sum| sum.to_le_bytes())).collect();
    [sealed(head), sealed(encode_entries(statistics))].concat()
}

/// `None` unless `head` is that of the file with this hash.
pub(crate) fn decode_head(head: &[u8], sha256: &[u8; 32], file_bytes: u64) -> Option<BlockSums> {
    let sums = unsealed(head)?.strip_prefix(MAGIC)?.strip_prefix(sha256)?.as_chunks::<4>().0;
    (head.len() as u64 == head_bytes(file_bytes)).then(|| sums.iter().map(|sum| u32::from_le_bytes(*sum)).collect())
}

/// Of a whole object.
pub(crate) fn decode_statistics(object: &[u8], sha256: &[u8; 32], file_bytes: u64) -> Option<Vec<Entry>> {
    let (head, rest) = object.split_at_checked(head_bytes(file_bytes) as usize)?;
    decode_head(head, sha256, file_bytes)?;
    decode_entries(unsealed(rest)?)
}

fn sealed(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

fn unsealed(bytes: &[u8]) -> Option<&[u8]> {
    let (content, sum) = bytes.split_last_chunk::<4>()?;
    (crc32fast::hash(content) == u32::from_le_bytes(*sum)).then_some(content)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIXTURE: &[u8] = include_bytes!("../../tests/fixtures/stored-metadata-1.meta");
    const FILE_BYTES: u64 = 2 * BLOCK as u64 + 1;

    #[test]
    fn the_stored_format_is_written_and_read() {
        let statistics = [Entry { name: "rows".to_owned(), content: vec![4, 5] }];
        assert_eq!(encode(&[7; 32], &[1, 2, 3], &statistics), FIXTURE);
        let head = &FIXTURE[..head_bytes(FILE_BYTES) as usize];
        assert_eq!(decode_head(head, &[7; 32], FILE_BYTES).as_deref(), Some([1, 2, 3].as_slice()));
        let found = decode_statistics(FIXTURE, &[7; 32], FILE_BYTES).unwrap();
        assert_eq!((found[0].name.as_str(), found[0].content.as_slice()), ("rows", [4, 5].as_slice()));
    }

    #[test]
    fn a_changed_object_or_that_of_another_file_is_refused() {
        assert!(decode_statistics(FIXTURE, &[8; 32], FILE_BYTES).is_none());
        assert!(decode_statistics(FIXTURE, &[7; 32], FILE_BYTES - 1).is_none());
        for at in 0..FIXTURE.len() {
            let mut changed = FIXTURE.to_vec();
            changed[at] ^= 1;
            assert!(decode_statistics(&changed, &[7; 32], FILE_BYTES).is_none(), "byte {at}");
            assert!(decode_statistics(&FIXTURE[..at], &[7; 32], FILE_BYTES).is_none(), "{at} bytes");
        }
    }
}
