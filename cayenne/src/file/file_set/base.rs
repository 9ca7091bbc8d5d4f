//! Decides whether a derived file [shares a base](crate::format::local_file) with its former file, and hashes that base once.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use super::derived::{COPIED_BYTES, Derivation};
use crate::descriptors::directory_lock::FileIdentity;
use crate::error::Result;
use crate::file::context::FileContext;
use crate::format::hash::{FileHasher, HashState};
use crate::format::local_file::{LocalFile, MIN_BASE_BYTES};
use crate::format::splice::StoredColumns;

/// At most one in so many bytes of a base is unused. That bounds what copies carry in vain, and the length of a suffix.
pub(crate) const UNUSED_ONE_IN: u64 = 4;
/// How long an update's check of a base stands. Another one so soon would only read the page cache that it has filled.
const CHECK_STANDS: Duration = Duration::from_secs(60);

/// What this process knows of a base. The files that share it pass it on.
#[derive(Debug)]
pub(crate) struct KnownBase {
    /// The hash after it.
    state: HashState,
    /// The last time that an update compared it with its checksums.
    check: Option<Check>,
}

#[derive(Debug)]
struct Check {
    at: Instant,
    file: FileIdentity,
    modified: SystemTime,
}

impl KnownBase {
    pub(crate) fn written(state: HashState) -> Self {
        Self { state, check: None }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.state.bytes()
    }
}

impl Check {
    fn begin(path: &Path) -> Option<Self> {
        let metadata = std::fs::metadata(path).ok()?;
        Some(Self { at: Instant::now(), file: FileIdentity::of(&metadata), modified: metadata.modified().ok()? })
    }

    fn stands_for(&self, next: &Self) -> bool {
        (self.file, self.modified) == (next.file, next.modified) && next.at.duration_since(self.at) < CHECK_STANDS
    }
}

/// The first bytes of a derived file, which are on disk already.
pub(super) struct Base {
    pub(super) path: PathBuf,
    /// It has seen them.
    pub(super) hasher: FileHasher,
    pub(super) known: Arc<KnownBase>,
}

impl Base {
    /// `None` if the `stored` columns are to be copied.
    pub(super) async fn of(context: &FileContext, from: &Derivation, stored: &StoredColumns) -> Result<Option<Self>> {
        // If the file cannot be opened, copying says why.
        let Ok((path, bytes)) = LocalFile::open(&from.former.path).and_then(LocalFile::into_base) else {
            return Ok(None);
        };
        let unused = bytes.saturating_sub(stored.bytes_before(bytes));
        if !from.may_share || bytes < MIN_BASE_BYTES || unused * UNUSED_ONE_IN > bytes {
            return Ok(None);
        }
        let check = Check::begin(&path);
        let hasher = match resumed(from, bytes) {
            Some((hasher, known)) => {
                let stands = known.check.as_ref().zip(check.as_ref()).is_some_and(|(last, next)| last.stands_for(next));
                if stands && !from.knows_damage {
                    return Ok(Some(Self { path, hasher, known }));
                }
                // Only a copy of the same file repairs damage, and the new file has none yet.
                for range in ranges(bytes) {
                    (from.read)(range).await?;
                }
                hasher
            }
            None => hash(context, from, bytes).await?,
        };
        let known = Arc::new(KnownBase { state: hasher.state().clone(), check });
        *from.former.base.lock() = Some(Arc::clone(&known));
        Ok(Some(Self { path, hasher, known }))
    }
}

/// Without reading, if this process has written or hashed the first `bytes` of the former file.
fn resumed(from: &Derivation, bytes: u64) -> Option<(FileHasher, Arc<KnownBase>)> {
    let known = from.former.base.lock().clone().filter(|known| known.bytes() == bytes)?;
    // The lock is held while a reader hashes the file.
    let sums = from.former.sums.try_lock()?.clone()?;
    let hasher = known.state.resume(&sums)?;
    Some((hasher, known))
}

fn ranges(bytes: u64) -> impl Iterator<Item = Range<u64>> {
    (0..bytes).step_by(COPIED_BYTES as usize).map(move |start| start..bytes.min(start + COPIED_BYTES))
}

async fn hash(context: &FileContext, from: &Derivation, bytes: u64) -> Result<FileHasher> {
    let mut hasher = FileHasher::default();
    for range in ranges(bytes) {
        let piece = (from.read)(range).await?;
        let hashing = tokio::task::spawn_blocking(move || {
            hasher.update(&piece);
            hasher
        });
        hasher = hashing.await.map_err(|error| context.died("hashing a data file", error))?;
    }
    Ok(hasher)
}
