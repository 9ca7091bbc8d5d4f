//! The SHA-256 of a file and the CRC-32 of its blocks, in one pass that a longer file can resume.

use std::fmt;
use std::sync::Arc;

use ring::digest::{Context, SHA256};

/// Bytes under one checksum.
pub(crate) const BLOCK: usize = 16 << 10;

/// The CRC-32 of each block of a file.
pub(crate) type BlockSums = Arc<[u32]>;

/// That of `ring`, which has vector code for processors without SHA instructions.
#[derive(Clone)]
pub(crate) struct Sha256(Context);

impl Sha256 {
    pub(crate) fn of(bytes: &[u8]) -> [u8; 32] {
        let mut hasher = Self::default();
        hasher.update(bytes);
        hasher.finish()
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(crate) fn finish(self) -> [u8; 32] {
        let mut digest = [0; 32];
        digest.copy_from_slice(self.0.finish().as_ref());
        digest
    }
}

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

/// A [`FileHasher`] without the checksums of its complete blocks. It cannot be stored.
#[derive(Clone, Default)]
pub(crate) struct HashState {
    whole: Sha256,
    /// Of the incomplete block.
    block: crc32fast::Hasher,
    bytes: u64,
}

impl HashState {
    /// How many were hashed.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Goes on, given the checksums of a file that begins with the hashed bytes. `None` if they are too few.
    pub(crate) fn resume(&self, sums: &[u32]) -> Option<FileHasher> {
        let sums = sums.get(..(self.bytes / BLOCK as u64) as usize)?.to_vec();
        Some(FileHasher { state: self.clone(), sums })
    }
}

impl fmt::Debug for HashState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HashState({} bytes)", self.bytes)
    }
}

/// See the module.
#[derive(Clone, Default)]
pub(crate) struct FileHasher {
    state: HashState,
    sums: Vec<u32>,
}

impl FileHasher {
    pub(crate) fn state(&self) -> &HashState {
        &self.state
    }

    /// Takes the next bytes, however many.
    pub(crate) fn update(&mut self, mut bytes: &[u8]) {
        let state = &mut self.state;
        while !bytes.is_empty() {
            let room = BLOCK - (state.bytes % BLOCK as u64) as usize;
            let (part, rest) = bytes.split_at(bytes.len().min(room));
            state.whole.update(part);
            state.block.update(part);
            state.bytes += part.len() as u64;
            if part.len() == room {
                self.sums.push(std::mem::take(&mut state.block).finalize());
            }
            bytes = rest;
        }
    }

    pub(crate) fn finish(self) -> ([u8; 32], BlockSums) {
        let Self { state, mut sums } = self;
        if !state.bytes.is_multiple_of(BLOCK as u64) {
            sums.push(state.block.finalize());
        }
        (state.whole.finish(), sums.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::encoding::Checksum;

    #[test]
    fn the_hash_is_sha_256() {
        let of_abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(Checksum(Sha256::of(b"abc")).to_string(), of_abc);
    }

    #[test]
    fn the_checksums_do_not_depend_on_how_the_bytes_arrive() {
        let all: Vec<u8> = (0..3 * BLOCK + 5).map(|at| (at % 251) as u8).collect();
        for bytes in [&all[..0], &all[..BLOCK], &all[..]] {
            let sums: Vec<u32> = bytes.chunks(BLOCK).map(crc32fast::hash).collect();
            for step in [1000, BLOCK, 2 * BLOCK + 1] {
                let mut hasher = FileHasher::default();
                for piece in bytes.chunks(step) {
                    hasher = hasher.state().resume(&sums).unwrap();
                    hasher.update(piece);
                }
                assert_eq!(hasher.finish(), (Sha256::of(bytes), BlockSums::from(sums.clone())));
            }
        }
    }
}
