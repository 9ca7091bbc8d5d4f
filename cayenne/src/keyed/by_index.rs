//! Which rows of a pinned version may have one of some keys, by a secondary index.

use bytes::Bytes;

use super::effort::{Effort, Stop};
use crate::cache::segments::{Key, Piece};
use crate::keys::position::Position;
use crate::lookup_index::definition::Definition;
use crate::lookup_index::run::{Place, Run};
use crate::partition::pin::PinnedVersion;
use crate::state::VisibleFile;

/// A run up to this size, and to an eighth of the cache, is kept there whole. Larger ones are searched on disk.
const MAX_CACHED_RUN: u64 = 16 << 20;
/// All rows of a file without a run are candidates, if it has no more than these.
const MAX_UNINDEXED_ROWS: u64 = 64;

/// The visible rows whose values may have one of the sorted `hashes`; declines if there are more than `max_rows`. Files are
/// numbered as in the version.
pub(super) fn candidates(
    pin: &PinnedVersion,
    definition: &Definition,
    hashes: &[u64],
    max_rows: usize,
    effort: Effort,
) -> Result<Vec<Position>, Stop> {
    let mut found = Vec::new();
    for (file, entry) in pin.files().iter().enumerate() {
        let rows = entry.file.summary.rows;
        let mut is_beyond = false;
        let add = |row: u32| {
            is_beyond |= u64::from(row) >= rows;
            let is_visible = entry.deleted.as_ref().is_none_or(|gone| !gone.positions().contains(u64::from(row)));
            if is_visible && found.len() <= max_rows {
                found.push(Position { file: file as u32, row });
            }
        };
        let searched = match pin.inner().lookup.find(entry.file.id, &definition.text) {
            Some(run) => match bytes_of(pin, entry, &run, effort)? {
                Some(bytes) => run.find_in(&bytes, hashes, add),
                None => run.find(hashes, add),
            },
            None if rows <= MAX_UNINDEXED_ROWS => {
                (0..rows as u32).for_each(add);
                Ok(())
            }
            None => return Err(Stop::Declined),
        };
        // The scan that runs instead finds a corrupt run too, and has it built again.
        if searched.is_err() || is_beyond || found.len() > max_rows {
            return Err(Stop::Declined);
        }
    }
    pin.inner().lookup.count_probe(&definition.text);
    Ok(found)
}

/// The whole run; `None` if it is to be searched on disk.
fn bytes_of(pin: &PinnedVersion, entry: &VisibleFile, run: &Run, effort: Effort) -> Result<Option<Bytes>, Stop> {
    let (path, length) = match run.place() {
        Place::Inline(bytes) => return Ok(Some(bytes.clone())),
        Place::File { path, bytes, .. } => (path, *bytes),
    };
    let (cache, key) = (pin.inner().options.cache.segments(), Key::Run(entry.file.id, run.id()));
    if length > MAX_CACHED_RUN.min(cache.limit_bytes() / 8) {
        return effort.may_read().map(|()| None);
    }
    if let Some(Piece::Run(bytes)) = cache.get(key) {
        return Ok(Some(bytes));
    }
    effort.may_read()?;
    let whole = std::fs::read(path).ok().filter(|bytes| bytes.len() as u64 == length);
    let bytes = Bytes::from(whole.ok_or(Stop::Declined)?);
    cache.put(key, Piece::Run(bytes.clone()));
    Ok(Some(bytes))
}
