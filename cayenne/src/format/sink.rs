//! The file a Vortex writer appends to: counts and hashes what passes through.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};

use parking_lot::Mutex;
use vortex::io::{IoBuf, VortexWrite};

use super::hash::{FileHasher, Sha256};
use super::local_file::LocalFile;

/// Small buffers wait for the next write up to this size, since a change of threads costs more than a copy.
const HELD_BYTES: usize = 128 << 10;
/// A sync begins in the background after so many bytes, which leaves little for the last one.
const SYNC_AHEAD_BYTES: usize = 8 << 20;

/// A file's length and hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileDigest {
    pub(crate) bytes: u64,
    pub(crate) sha256: [u8; 32],
}

/// What keeps the bytes of a file. Its calls block.
pub(crate) trait Medium: Send {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;
    fn sync(&self) -> io::Result<()>;
}

/// A file that goes to the disk while it is written.
pub(crate) struct DiskFile {
    file: Arc<File>,
    unsynced: usize,
    syncing: Cell<Option<JoinHandle<io::Result<()>>>>,
}

impl DiskFile {
    pub(crate) fn new(file: File) -> Self {
        Self { file: Arc::new(file), unsynced: 0, syncing: Cell::new(None) }
    }

    /// The kernel reports lost pages only once, so every sync's result counts.
    fn join_sync(&self) -> io::Result<()> {
        let Some(syncing) = self.syncing.take() else { return Ok(()) };
        syncing.join().map_err(|_| io::Error::other("syncing a file panicked"))?
    }
}

impl Medium for DiskFile {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.unsynced += bytes.len();
        if self.unsynced >= SYNC_AHEAD_BYTES && self.syncing.get_mut().as_ref().is_none_or(JoinHandle::is_finished) {
            self.join_sync()?;
            self.unsynced = 0;
            let file = Arc::clone(&self.file);
            // Without a thread, the last sync does all the work.
            self.syncing.set(thread::Builder::new().name("sync-ahead".into()).spawn(move || file.sync_data()).ok());
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.join_sync()?;
        self.file.sync_all()
    }
}

struct Inner {
    file: Box<dyn Medium>,
    hasher: FileHasher,
}

type BeforeWrite = dyn Fn() -> io::Result<()> + Send + Sync;

/// Appends to a file on blocking threads.
pub(crate) struct HashingSink {
    inner: Arc<Mutex<Inner>>,
    written: Arc<AtomicU64>,
    before_write: Arc<BeforeWrite>,
    held: Vec<Vec<u8>>,
    held_bytes: usize,
    length: u64,
}

impl HashingSink {
    /// `written` follows the number of bytes written so far; `before_write` runs before each write and can fail it.
    /// The file continues the bytes that `hasher` has seen.
    pub(crate) fn new(
        file: Box<dyn Medium>,
        hasher: FileHasher,
        written: Arc<AtomicU64>,
        before_write: impl Fn() -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        Self {
            length: hasher.state().bytes(),
            inner: Arc::new(Mutex::new(Inner { file, hasher })),
            written,
            before_write: Arc::new(before_write),
            held: Vec::new(),
            held_bytes: 0,
        }
    }

    /// The offset of the next byte.
    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    /// Makes the content durable, and gives the hasher that has seen it. Blocks.
    pub(crate) fn sync(mut self) -> io::Result<FileHasher> {
        self.after_held()(&[])?;
        let mut inner = self.inner.lock();
        inner.file.sync()?;
        Ok(std::mem::take(&mut inner.hasher))
    }

    /// A function that writes the held buffers and then its argument, and blocks.
    fn after_held(&mut self) -> impl FnOnce(&[u8]) -> io::Result<()> + Send + use<> {
        let (inner, before_write) = (Arc::clone(&self.inner), Arc::clone(&self.before_write));
        let held = std::mem::take(&mut self.held);
        self.held_bytes = 0;
        move |last: &[u8]| {
            for bytes in held.iter().map(Vec::as_slice).chain([last]).filter(|bytes| !bytes.is_empty()) {
                before_write()?;
                let mut inner = inner.lock();
                inner.file.append(bytes)?;
                inner.hasher.update(bytes);
            }
            Ok(())
        }
    }
}

async fn on_blocking_thread<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

impl VortexWrite for HashingSink {
    async fn write_all<B: IoBuf>(&mut self, buffer: B) -> io::Result<B> {
        let length = buffer.as_slice().len();
        self.written.fetch_add(length as u64, Ordering::Relaxed);
        self.length += length as u64;
        self.held_bytes += length;
        if self.held_bytes <= HELD_BYTES {
            self.held.push(buffer.as_slice().to_vec());
            return Ok(buffer);
        }
        let write = self.after_held();
        on_blocking_thread(move || write(buffer.as_slice()).map(|()| buffer)).await
    }

    async fn flush(&mut self) -> io::Result<()> {
        let write = self.after_held();
        on_blocking_thread(move || write(&[])).await
    }

    async fn shutdown(&mut self) -> io::Result<()> {
        self.flush().await
    }
}

/// Length and SHA-256 of a file on disk. Blocks.
pub(crate) fn hash_file(path: &std::path::Path) -> io::Result<FileDigest> {
    const STRIDE: usize = 1 << 20;
    let file = LocalFile::open(path)?;
    let (bytes, mut hasher, mut buffer) = (file.bytes()?, Sha256::default(), vec![0_u8; STRIDE]);
    for start in (0..bytes).step_by(STRIDE) {
        let piece = &mut buffer[..(bytes - start).min(STRIDE as u64) as usize];
        file.read_exact_at(piece, start)?;
        hasher.update(piece);
    }
    Ok(FileDigest { bytes, sha256: hasher.finish() })
}
