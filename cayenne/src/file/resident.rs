//! Data files of a partition that lives in memory ([`PartitionOptions::in_memory`](crate::PartitionOptions::in_memory)).
//!
//! They are encoded as on disk, so scans, keys, deletes and compaction know no difference. Their bytes count against the partition's
//! bound and against the pool from the moment they are written until the last reader has let go.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, io};

use bytes::Bytes;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use parking_lot::Mutex;

use crate::error::{Error, Place, Result};
use crate::file::context::FileContext;
use crate::format::sink::Medium;

/// The bytes of a data file.
pub(crate) struct Resident {
    pub(crate) bytes: Bytes,
    _charge: Charge,
}

impl Resident {
    pub(crate) fn new(bytes: Vec<u8>, charge: Charge) -> Arc<Self> {
        Arc::new(Self { bytes: bytes.into_boxed_slice().into(), _charge: charge })
    }
}

impl fmt::Debug for Resident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Resident({} bytes)", self.bytes.len())
    }
}

/// Bytes that are counted until it is dropped.
#[derive(Default)]
pub(crate) struct Charge {
    /// Of all files of the partition.
    total: Arc<AtomicU64>,
    own: u64,
    memory: Option<MemoryReservation>,
}

impl Charge {
    pub(crate) fn new(total: &Arc<AtomicU64>, pool: Option<&Arc<dyn MemoryPool>>) -> Self {
        let memory = pool.map(|pool| MemoryConsumer::new("table in memory").register(pool));
        Self { total: Arc::clone(total), own: 0, memory }
    }

    /// Counts more, unless the total would pass `limit` or the pool has no room.
    pub(crate) fn grow(&mut self, place: &Arc<Place>, bytes: usize, limit: u64) -> Result<()> {
        let (more, place) = (bytes as u64, Arc::clone(place));
        let grown = |total: u64| total.checked_add(more).filter(|total| *total <= limit);
        if self.total.try_update(Ordering::SeqCst, Ordering::SeqCst, grown).is_err() {
            return Err(Error::MemoryBound { place, limit });
        }
        if let Some(Err(source)) = self.memory.as_ref().map(|memory| memory.try_grow(bytes)) {
            self.total.fetch_sub(more, Ordering::SeqCst);
            return Err(Error::OutOfMemory { place, bytes, source: Box::new(source) });
        }
        self.own += more;
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.total.fetch_sub(self.own, Ordering::SeqCst);
    }
}

/// Frees the memory of versions that nobody reads. Blocks.
pub(crate) type Reclaim = Arc<dyn Fn() -> Result<()> + Send + Sync>;

/// A data file that is being written. Clones are the same file.
#[derive(Clone)]
pub(crate) struct ResidentWriter {
    context: Arc<FileContext>,
    reclaim: Reclaim,
    /// It takes the place of other files, and may pass the bound until they go: else a full table would never get rid of deleted rows.
    rewrites: bool,
    content: Arc<Mutex<Content>>,
}

#[derive(Default)]
struct Content {
    bytes: Vec<u8>,
    charge: Charge,
    refusal: Option<Error>,
}

impl ResidentWriter {
    pub(crate) fn new(context: &Arc<FileContext>, reclaim: &Reclaim, rewrites: bool) -> Self {
        let charge = Charge::new(&context.resident_bytes, context.options.memory_pool.as_ref());
        Self {
            context: Arc::clone(context),
            reclaim: Arc::clone(reclaim),
            rewrites,
            content: Arc::new(Mutex::new(Content { charge, ..Content::default() })),
        }
    }

    /// Why bytes were not taken, which the encoder hands on as text only.
    pub(crate) fn refusal(&self) -> Option<Error> {
        self.content.lock().refusal.take()
    }

    pub(crate) fn finish(&self) -> Arc<Resident> {
        let Content { bytes, charge, .. } = std::mem::take(&mut *self.content.lock());
        Resident::new(bytes, charge)
    }

    fn make_room(&self, charge: &mut Charge, bytes: usize) -> Result<()> {
        let (place, limit) = (&self.context.place, self.context.tuning().memory_bound.unwrap_or(u64::MAX));
        charge.grow(place, bytes, limit).or_else(|_| {
            // New rows come before former versions that nobody reads.
            (self.reclaim)()?;
            charge.grow(place, bytes, if self.rewrites { u64::MAX } else { limit })
        })
    }
}

impl Medium for ResidentWriter {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut content = self.content.lock();
        if let Err(refusal) = self.make_room(&mut content.charge, bytes.len()) {
            *content = Content { refusal: Some(refusal), ..Content::default() };
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        content.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
