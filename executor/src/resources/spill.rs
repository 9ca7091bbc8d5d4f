//! Spill files that leave the disk's reserve free, and room for writes. A fixed limit could not, since partitions grow on the same disk.
use std::{
    io::{self, Write},
    path::{Path, PathBuf},
    sync::Arc,
};

use ancho_core::error::Error;
use bytes::Bytes;
use datafusion::{
    error::{DataFusionError, Result},
    execution::{DiskManager, SpillFile, SpillWriter, TempFileFactory, disk_manager::DiskManagerMode},
};
use futures::stream::BoxStream;

use super::closer::{Closer, KeptOpen};
use crate::disk::DiskSpace;

/// A writer checks the free space once for this many bytes, so each may exceed the limit by as much.
const CHECK_EVERY: usize = 1 << 20;
/// For so many spilled bytes, one stays free for writes, which are refused at the reserve.
const SPILLED_PER_FREE: u64 = 4;
/// Smaller files are not worth handing to the [`Closer`].
const LARGE_FILE_BYTES: u64 = 1 << 20;

/// Creates spill files in `dir` that together take at most four fifths of the space above `reserve`.
///
/// # Errors
/// The directory cannot be used.
pub(super) fn files(dir: PathBuf, reserve: u64) -> Result<Arc<dyn TempFileFactory>> {
    let manager = DiskManager::builder()
        .with_mode(DiskManagerMode::Directories(vec![dir.clone()]))
        .with_max_temp_directory_size(u64::MAX)
        .build()?;
    Ok(Arc::new(Reserve { dir, bytes: reserve, manager: Arc::new(manager), closer: Closer::start() }))
}

/// Whether `needed` more bytes may be spilled.
fn has_room(free: u64, reserve: u64, spilled: u64, needed: u64) -> bool {
    free >= reserve.saturating_add(needed + (spilled + needed) / SPILLED_PER_FREE)
}

#[derive(Clone)]
struct Reserve {
    dir: PathBuf,
    bytes: u64,
    manager: Arc<DiskManager>,
    closer: Closer,
}

impl Reserve {
    fn check(&self, needed: usize) -> io::Result<()> {
        self.check_now(needed).or_else(|_| {
            self.closer.wait();
            self.check_now(needed)
        })
    }

    fn check_now(&self, needed: usize) -> io::Result<()> {
        let DiskSpace { total, free } = DiskSpace::of(&self.dir).map_err(|e| io::Error::other(e.to_string()))?;
        let spilled = self.manager.used_disk_space();
        // Some file systems report no size.
        if total == 0 || has_room(free, self.bytes, spilled, needed as u64) {
            return Ok(());
        }
        let error = Error::exhausted(format!(
            "no room to spill rows to {}: {free} bytes are free, --disk-reserve keeps {}, and spill files, now {spilled} \
             bytes, leave a fifth of the rest to writes; free disk space or raise --memory",
            self.dir.display(),
            self.bytes
        ));
        // `io::Error::source` skips its payload, so the kind is only found one level below.
        Err(io::Error::other(DataFusionError::External(Box::new(error))))
    }
}

impl TempFileFactory for Reserve {
    fn create_temp_file(&self, description: &str) -> Result<Arc<dyn SpillFile>> {
        Ok(Arc::new(Guarded { inner: self.manager.create_tmp_file(description)?, reserve: self.clone(), last: None }))
    }
}

/// DataFusion's own file, whose writers respect the reserve.
struct Guarded {
    inner: Arc<dyn SpillFile>,
    reserve: Reserve,
    /// It must be dropped after `inner`, which deletes the file.
    last: Option<KeptOpen>,
}

impl Drop for Guarded {
    fn drop(&mut self) {
        if let Some(path) = self.inner.path().filter(|_| self.inner.size() >= Some(LARGE_FILE_BYTES)) {
            self.last.get_or_insert_with(|| self.reserve.closer.keep_open(path));
        }
    }
}

impl SpillFile for Guarded {
    fn path(&self) -> Option<&Path> {
        self.inner.path()
    }

    fn size(&self) -> Option<u64> {
        self.inner.size()
    }

    fn read_stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        self.inner.read_stream()
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        Ok(Box::new(Writer { inner: self.inner.open_writer()?, reserve: self.reserve.clone(), allowed: 0 }))
    }
}

struct Writer {
    inner: Box<dyn SpillWriter>,
    reserve: Reserve,
    /// Bytes that may be written before the next check.
    allowed: usize,
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.len() > self.allowed {
            let needed = bytes.len().max(CHECK_EVERY);
            self.reserve.check(needed)?;
            self.allowed = needed;
        }
        self.allowed -= bytes.len();
        self.inner.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl SpillWriter for Writer {
    fn finish(&mut self) -> Result<()> {
        self.inner.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fifth_of_the_space_above_the_reserve_stays_free() {
        let (free, reserve) = (1100, 100);
        let spilled = (0..free).take_while(|&spilled| has_room(free - spilled, reserve, spilled, 1)).count();
        assert_eq!(spilled, 800);
        assert!(!has_room(free, u64::MAX, 0, 1));
    }

    #[test]
    fn a_large_file_loses_its_name_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let factory = files(dir.path().to_owned(), 0).unwrap();
        let file = factory.create_temp_file("a test").unwrap();
        file.open_writer().unwrap().write_all(&vec![0; LARGE_FILE_BYTES as usize]).unwrap();
        let path = file.path().unwrap().to_owned();
        assert!(path.exists());
        drop(file);
        assert!(!path.exists());
    }
}
