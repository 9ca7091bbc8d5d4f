//! Reads that reach the disk although the operating system has the file in its page cache.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use nix::fcntl::{OFlag, PosixFadviseAdvice, posix_fadvise};

/// Direct reads need their offset, length and buffer aligned to the device's blocks, which are no larger than this.
const ALIGNMENT: usize = 4096;

/// Reads a range. `O_DIRECT` neither uses nor displaces the pages that queries have cached. Blocks.
pub(super) fn read(path: &Path, offset: u64, length: usize, take: impl FnOnce(&[u8])) -> io::Result<()> {
    let before = (offset % ALIGNMENT as u64) as usize;
    let (offset, length) = (offset - before as u64, before + length);
    let padded = length.next_multiple_of(ALIGNMENT);
    let mut memory = vec![0_u8; padded + ALIGNMENT];
    let address = memory.as_ptr().addr();
    let buffer = &mut memory[address.next_multiple_of(ALIGNMENT) - address..][..padded];
    let direct = OpenOptions::new().read(true).custom_flags(OFlag::O_DIRECT.bits()).open(path);
    let done = match direct.and_then(|file| file.read_at(buffer, offset)) {
        Ok(done) => done,
        // The file system does not support it.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => 0,
        Err(error) => return Err(error),
    };
    if done < length {
        File::open(path)?.read_exact_at(&mut buffer[done..length], offset + done as u64)?;
    }
    take(&buffer[before..length]);
    Ok(())
}

/// Drops a file from the page cache, so that the next ordinary read reaches the disk. Blocks.
pub(super) fn evict(path: &Path) -> io::Result<()> {
    // Only advice: where it is refused, the read checks the cached pages.
    let _ = posix_fadvise(File::open(path)?, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_may_end_anywhere_in_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let (path, bytes) = (dir.path().join("f"), (0..10_001_u32).map(|n| (n % 251) as u8).collect::<Vec<u8>>());
        std::fs::write(&path, &bytes).unwrap();
        for (offset, length) in [(0, 1), (0, 4096), (4096, 5905), (8192, 1809), (5, 4096), (9000, 1001)] {
            let mut found = Vec::new();
            read(&path, offset as u64, length, |piece| found.extend_from_slice(piece)).unwrap();
            assert_eq!(found, bytes[offset..offset + length]);
        }
        assert_eq!(read(&path, 8192, 1810, |_| ()).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
