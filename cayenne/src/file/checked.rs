//! Reads of a data file that give the bytes that were written, or fail.
//!
//! The file format has no checksums, and the SHA-256 of the whole says nothing of a range. So the pass that verifies a file also
//! takes a CRC-32 of each block, and every read compares those of the blocks that it touches. The writer's reading back verifies a
//! CRC-32 of the whole. A download, and the first read of a file without stored checksums, verify the SHA-256
//! (docs/decisions/0044-checked-reads.md).

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use nix::libc::off_t;
use sha2::{Digest, Sha256};
use vortex::buffer::{ByteBuffer, ByteBufferMut};

use super::data_file::DataFile;
use super::positional::{Wait, append_at};

/// Bytes under one checksum.
pub(crate) const BLOCK: usize = 16 << 10;
/// Bytes that are read at a time, so that they are checked while they are in the CPU's cache.
const STRIDE: usize = 8 * BLOCK;

/// The CRC-32 of each block of a file.
pub(crate) type BlockSums = Arc<[u32]>;

/// An open data file.
pub(crate) struct CheckedFile {
    handle: File,
    pub(crate) file: Arc<DataFile>,
}

impl CheckedFile {
    pub(crate) fn open(file: &Arc<DataFile>) -> io::Result<Self> {
        Ok(Self { handle: File::open(&file.path)?, file: Arc::clone(file) })
    }

    pub(crate) fn disable_read_ahead(&self) {
        self.advise(0, 0, PosixFadviseAdvice::POSIX_FADV_RANDOM);
    }

    /// A failure only costs time.
    fn advise(&self, offset: usize, length: usize, advice: PosixFadviseAdvice) {
        let _ = posix_fadvise(&self.handle, offset as off_t, length as off_t, advice);
    }

    /// So many bytes from an offset on. Blocks.
    pub(crate) fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        Ok(Bytes::from_owner(self.read_with(&self.sums()?, offset, length, Wait::ForDisk)?))
    }

    /// The same, given the file's checksums. The result keeps all blocks that it touches, and is aligned as in the file.
    pub(crate) fn read_with(&self, sums: &[u32], offset: u64, length: usize, wait: Wait) -> io::Result<ByteBuffer> {
        let (start, all) = (size(offset)?, size(self.file.summary.bytes)?);
        let end = start.checked_add(length).filter(|end| *end <= all).ok_or(io::ErrorKind::UnexpectedEof)?;
        let (first, last) = (start - start % BLOCK, end.next_multiple_of(BLOCK).min(all));
        if wait == Wait::ForDisk && last - first > STRIDE {
            // The disk gets all requests at once. The kernel may cut a longer one short.
            for at in (first..last).step_by(STRIDE) {
                self.advise(at, STRIDE.min(last - at), PosixFadviseAdvice::POSIX_FADV_WILLNEED);
            }
        }
        let mut blocks = ByteBufferMut::with_capacity(last - first);
        for at in (first..last).step_by(STRIDE) {
            append_at(&self.handle, &mut blocks, at as u64, STRIDE.min(last - at), wait)?;
            let read = blocks.as_slice()[at - first..].chunks(BLOCK);
            if read.zip(&sums[at / BLOCK..]).any(|(block, sum)| crc32fast::hash(block) != *sum) {
                return Err(changed());
            }
        }
        Ok(blocks.freeze().slice_unaligned(start - first..end - first))
    }

    pub(crate) fn sums(&self) -> io::Result<BlockSums> {
        // Held during the pass, so that readers who come together make one.
        let mut known = self.file.sums.lock();
        if known.is_none() {
            *known = block_sums(&self.handle, self.file.summary.bytes, &self.file.sha256)?;
        }
        known.clone().ok_or_else(changed)
    }
}

/// Reads a whole file; `None` unless it has this length and SHA-256. Blocks.
fn block_sums(file: &File, bytes: u64, sha256: &[u8; 32]) -> io::Result<Option<BlockSums>> {
    let mut hasher = FileHasher::default();
    let has_length = each_block(file, bytes, &mut |block| hasher.update(block))?;
    let (found, sums) = hasher.finish();
    Ok((has_length && found == *sha256).then_some(sums))
}

/// As [`block_sums`], for a new file with this CRC-32.
pub(super) fn read_back(file: &File, bytes: u64, crc: u32) -> io::Result<Option<BlockSums>> {
    let (mut whole, mut sums) = (crc32fast::Hasher::new(), Vec::new());
    let has_length = each_block(file, bytes, &mut |block| {
        let mut sum = crc32fast::Hasher::new();
        sum.update(block);
        whole.combine(&sum);
        sums.push(sum.finalize());
    })?;
    Ok((has_length && whole.finalize() == crc).then(|| sums.into()))
}

/// False, without reading, if the file has another length.
fn each_block(file: &File, bytes: u64, visit: &mut dyn FnMut(&[u8])) -> io::Result<bool> {
    if file.metadata()?.len() != bytes {
        return Ok(false);
    }
    let all = size(bytes)?;
    let mut buffer = vec![0; STRIDE.min(all)];
    for start in (0..all).step_by(STRIDE) {
        let piece = &mut buffer[..STRIDE.min(all - start)];
        file.read_exact_at(piece, start as u64)?;
        piece.chunks(BLOCK).for_each(&mut *visit);
    }
    Ok(true)
}

/// Takes the SHA-256 of a file and the CRC-32 of its blocks in one pass.
#[derive(Default)]
pub(crate) struct FileHasher {
    whole: Sha256,
    sums: Vec<u32>,
    /// Of the block that has `filled` bytes so far.
    block: crc32fast::Hasher,
    filled: usize,
}

impl FileHasher {
    /// Takes the next bytes, however many.
    pub(crate) fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (part, rest) = bytes.split_at(bytes.len().min(BLOCK - self.filled));
            self.whole.update(part);
            self.block.update(part);
            self.filled = (self.filled + part.len()) % BLOCK;
            if self.filled == 0 {
                self.sums.push(std::mem::take(&mut self.block).finalize());
            }
            bytes = rest;
        }
    }

    pub(crate) fn finish(mut self) -> ([u8; 32], BlockSums) {
        if self.filled > 0 {
            self.sums.push(self.block.finalize());
        }
        (self.whole.finalize().into(), self.sums.into())
    }
}

fn size(bytes: u64) -> io::Result<usize> {
    usize::try_from(bytes).map_err(io::Error::other)
}

fn changed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the bytes of a data file are not those that were written")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksums_do_not_depend_on_how_the_bytes_arrive() {
        let all: Vec<u8> = (0..3 * BLOCK + 5).map(|at| (at % 251) as u8).collect();
        for bytes in [&all[..0], &all[..BLOCK], &all[..]] {
            for step in [1000, BLOCK, 2 * BLOCK + 1] {
                let mut hasher = FileHasher::default();
                bytes.chunks(step).for_each(|piece| hasher.update(piece));
                let (sha256, sums) = hasher.finish();
                assert_eq!(sha256[..], Sha256::digest(bytes)[..]);
                assert_eq!(sums[..], bytes.chunks(BLOCK).map(crc32fast::hash).collect::<Vec<_>>()[..]);
            }
        }
    }
}
