//! Spill files that count against the quota of their query.
use std::{
    io::{self, Write},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use ancho_core::{compute::account::Account, error::Error};
use bytes::Bytes;
use datafusion::{
    error::{DataFusionError, Result},
    execution::{DiskManager, SpillFile, SpillWriter, TempFileFactory, disk_manager::DiskManagerMode},
};
use futures::stream::BoxStream;

/// Creates the files of `account` with the node's manager, whose limits hold too.
pub(super) fn files_of(account: &Arc<Account>, node: &Arc<DiskManager>) -> Result<Arc<DiskManager>> {
    let files = Files { node: Arc::clone(node), account: Arc::clone(account) };
    Ok(Arc::new(DiskManager::builder().with_mode(DiskManagerMode::Custom(Arc::new(files))).build()?))
}

struct Files {
    node: Arc<DiskManager>,
    account: Arc<Account>,
}

impl TempFileFactory for Files {
    fn create_temp_file(&self, description: &str) -> Result<Arc<dyn SpillFile>> {
        let inner = self.node.create_tmp_file(description)?;
        // DataFusion creates its directory with the first file, open to all accounts.
        if let Some(directory) = inner.path().and_then(std::path::Path::parent) {
            ancho_core::private::close(directory)?;
        }
        let space = Arc::new(Space { account: Arc::clone(&self.account), bytes: AtomicU64::new(0) });
        Ok(Arc::new(Counted { inner, space }))
    }
}

/// What one file takes of the quota, until it and its writers are dropped.
struct Space {
    account: Arc<Account>,
    bytes: AtomicU64,
}

impl Space {
    fn take(&self, bytes: u64) -> io::Result<()> {
        let held = self.account.hold_spill(bytes);
        if let Some(quota) = self.account.workload().spill_bytes.filter(|quota| held > *quota) {
            self.account.release_spill(bytes);
            let error = Error::exhausted(format!(
                "the query's spill files would exceed the {quota} bytes that its workload class allows on a node; raise \
                 the class's spill_quota, or --memory"
            ));
            // `io::Error::source` skips its payload, so the kind is only found one level below.
            return Err(io::Error::other(DataFusionError::External(Box::new(error))));
        }
        self.bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }
}

impl Drop for Space {
    fn drop(&mut self) {
        self.account.release_spill(*self.bytes.get_mut());
    }
}

/// A file or a writer of the node.
struct Counted<T> {
    inner: T,
    space: Arc<Space>,
}

impl SpillFile for Counted<Arc<dyn SpillFile>> {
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
        Ok(Box::new(Counted { inner: self.inner.open_writer()?, space: Arc::clone(&self.space) }))
    }
}

impl Write for Counted<Box<dyn SpillWriter>> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.space.take(bytes.len() as u64)?;
        self.inner.write_all(bytes)?;
        self.space.account.add_spill(bytes.len() as u64);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl SpillWriter for Counted<Box<dyn SpillWriter>> {
    fn finish(&mut self) -> Result<()> {
        self.inner.finish()
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::{
        compute::{account::Accounts, workload::Workload},
        error::ErrorKind,
    };
    use arrow::error::ArrowError;

    use super::*;

    fn spill(files: &Arc<DiskManager>, bytes: usize) -> ancho_core::error::Result<Arc<dyn SpillFile>> {
        let file = files.create_tmp_file("a test")?;
        let mut writer = file.open_writer()?;
        writer.write_all(&vec![0; bytes]).map_err(ArrowError::from)?;
        writer.finish()?;
        Ok(file)
    }

    #[test]
    fn the_quota_covers_the_files_that_a_query_has_at_once() {
        let (accounts, node) = (Accounts::default(), Arc::new(DiskManager::builder().build().unwrap()));
        let workload = Workload { spill_bytes: Some(100), ..Workload::default() };
        let (query, other) = (accounts.open("query", workload), accounts.open("other", workload));
        let tasks = [&query, &query, &other].map(|account| files_of(account, &node).unwrap());
        let first = spill(&tasks[0], 60).unwrap();
        let error = spill(&tasks[1], 41).err().unwrap();
        assert_eq!(error.kind, ErrorKind::Exhausted, "{error}");
        assert!(error.message.contains("100 bytes") && error.message.contains("spill_quota"), "{error}");
        assert_eq!(spill(&tasks[2], 100).unwrap().size(), Some(100));
        drop(first);
        assert_eq!(spill(&tasks[1], 100).unwrap().size(), Some(100));
        assert_eq!((query.usage().spilled, node.used_disk_space()), (160, 0));
    }
}
