//! Decides whether a derived file [shares a base](crate::format::local_file) with its former file, and hashes that base once.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use super::derived::{COPIED_BYTES, Derivation};
use crate::error::Result;
use crate::file::context::FileContext;
use crate::format::hash::FileHasher;
use crate::format::local_file::{LocalFile, MIN_BASE_BYTES};
use crate::format::splice::StoredColumns;

/// At most one in so many bytes of a base is unused. That bounds what copies carry in vain, and the length of a suffix.
pub(crate) const UNUSED_ONE_IN: u64 = 4;

/// The first bytes of a derived file, which are on disk already.
pub(super) struct Base {
    pub(super) path: PathBuf,
    /// It has seen them.
    pub(super) hasher: FileHasher,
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
        let hasher = match resumed(from, bytes) {
            Some(hasher) => {
                // Only a copy of the same file repairs damage, and the new file has none yet.
                for range in ranges(bytes) {
                    (from.read)(range).await?;
                }
                hasher
            }
            None => hash(context, from, bytes).await?,
        };
        Ok(Some(Self { path, hasher }))
    }
}

/// Without reading, if this process has written or hashed the first `bytes` of the former file.
fn resumed(from: &Derivation, bytes: u64) -> Option<FileHasher> {
    let state = from.former.base.lock().clone().filter(|state| state.bytes() == bytes)?;
    // The lock is held while a reader hashes the file.
    let sums = from.former.sums.try_lock()?.clone()?;
    state.resume(&sums)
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
    *from.former.base.lock() = Some(Arc::new(hasher.state().clone()));
    Ok(hasher)
}
