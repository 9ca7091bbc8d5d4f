//! Temporary files in `TMPDIR`, and their disk budget.
//!
//! Unlike an operator's spill file, these have no name, so no statement can open one and no crash leaves one behind.
use std::{
    fs::File,
    io::{self, Write},
    ops::Range,
    os::unix::fs::FileExt,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use metrics::gauge;

use super::machine::spill_limit;

/// The gauge of the bytes in files that have a quota.
pub const QUOTA_METRIC: &str = "ancho_scheduler_spool_bytes";

/// What all files of the process share.
static DISK: LazyLock<Budget> = LazyLock::new(|| {
    let limit = spill_limit(&std::env::temp_dir());
    Budget { limit, used: AtomicU64::new(0), refusal: format!("it needs more than {} MiB", limit >> 20) }
});

/// Disk space that files share.
#[derive(Debug)]
pub struct Budget {
    pub limit: u64,
    used: AtomicU64,
    refusal: String,
}

impl Budget {
    /// The part of the disk that `--spool-size` allows.
    pub fn quota(limit: u64) -> Arc<Self> {
        let refusal = format!("--spool-size ({} MiB) is used up", limit >> 20);
        Arc::new(Self { limit, used: AtomicU64::new(0), refusal })
    }
}

/// A file that only grows, and is gone when it is dropped. Its methods block.
#[derive(Debug)]
pub struct SpoolFile {
    file: File,
    /// Also what it has taken from its budgets.
    length: AtomicU64,
    quota: Option<Arc<Budget>>,
}

impl SpoolFile {
    /// Without a quota, only the disk limits it.
    pub fn create(quota: Option<Arc<Budget>>) -> io::Result<Self> {
        Ok(Self { file: tempfile::tempfile()?, length: AtomicU64::new(0), quota })
    }

    pub fn size(&self) -> u64 {
        self.length.load(Relaxed)
    }

    /// Returns where the bytes are.
    pub fn append(&self, bytes: &[u8]) -> io::Result<Range<u64>> {
        let count = bytes.len() as u64;
        self.charge(count as i64);
        if let Some(full) = self.budgets().find(|budget| budget.used.load(Relaxed) > budget.limit) {
            self.charge(-(count as i64));
            return Err(io::Error::other(full.refusal.clone()));
        }
        let start = self.length.fetch_add(count, Relaxed);
        self.file.write_all_at(bytes, start).map(|()| start..start + count)
    }

    pub fn read(&self, range: Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.file.read_exact_at(&mut bytes, range.start).map(|()| bytes)
    }

    fn budgets(&self) -> impl Iterator<Item = &Budget> {
        self.quota.as_deref().into_iter().chain([&*DISK])
    }

    /// A negative count is given back, since the addition wraps.
    fn charge(&self, bytes: i64) {
        for budget in self.budgets() {
            budget.used.fetch_add(bytes as u64, Relaxed);
        }
        if self.quota.is_some() {
            gauge!(QUOTA_METRIC).increment(bytes as f64);
        }
    }
}

impl Write for &SpoolFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.append(bytes).map(|_| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for SpoolFile {
    fn drop(&mut self) {
        self.charge(-(self.size() as i64));
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn bytes_come_back_from_a_file_without_a_name() {
        let file = SpoolFile::create(None).unwrap();
        assert_eq!((file.append(b"abc").unwrap(), file.append(b"de").unwrap()), (0..3, 3..5));
        assert_eq!(file.read(2..4).unwrap(), b"cd");
        assert_eq!(file.read(4..6).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        assert_eq!(file.file.metadata().unwrap().nlink(), 0);
    }

    #[test]
    fn files_share_a_quota_and_give_it_back() {
        let quota = Budget::quota(1 << 20);
        let [first, second] = [(); 2].map(|()| SpoolFile::create(Some(Arc::clone(&quota))).unwrap());
        first.append(&vec![0; 1 << 20]).unwrap();
        assert!(DISK.used.load(Relaxed) >= 1 << 20);
        assert_eq!(second.append(b"a").unwrap_err().to_string(), "--spool-size (1 MiB) is used up");
        assert_eq!(SpoolFile::create(None).unwrap().append(b"a").unwrap(), 0..1);
        drop(first);
        assert_eq!((second.append(b"a").unwrap(), quota.used.load(Relaxed)), (0..1, 1));
    }
}
