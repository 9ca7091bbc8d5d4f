//! Where the rows of primary keys are in a pinned version, which need not be the newest.

use std::time::Duration;

use arrow::array::ArrayRef;
use arrow::buffer::NullBuffer;

use super::effort::{Effort, Stop};
use crate::keys::encoder::{Key, Keys};
use crate::keys::index::KeyIndex;
use crate::keys::position::Position;
use crate::partition::keyed::{Indexed, Keyed};
use crate::partition::pin::PinnedVersion;

/// A get has the index take in so many rows at most. Beyond that a scan answers sooner.
const MAX_ROWS_TO_INDEX: u64 = 1 << 18;
/// How long a get waits for a commit that is updating the index.
const COMMIT_WAIT: Duration = Duration::from_millis(100);

/// The visible rows of keys, each with the number of its key. The keys are given in the order of the key's columns. Files
/// are numbered as in the version.
pub(super) async fn positions(
    pin: &PinnedVersion,
    keyed: &Keyed,
    columns: &[ArrayRef],
    effort: Effort,
) -> Result<Vec<(Position, usize)>, Stop> {
    let keys = keyed.encoder.encode(columns)?;
    let nulls = columns
        .iter()
        .fold(None, |all: Option<NullBuffer>, column| NullBuffer::union(all.as_ref(), column.logical_nulls().as_ref()));
    match keyed.try_with_index(|indexed| locate_all(pin, indexed, &keys, nulls.as_ref())) {
        None | Some(Err(Stop::NeedsRead)) => effort.may_read()?,
        Some(found) => return found,
    }
    catch_up(pin, keyed).await?;
    keyed.with_index(|indexed| locate_all(pin, indexed, &keys, nulls.as_ref())).map_err(|_| Stop::Declined)
}

fn locate_all(
    pin: &PinnedVersion,
    indexed: &Indexed,
    keys: &Keys,
    nulls: Option<&NullBuffer>,
) -> Result<Vec<(Position, usize)>, Stop> {
    let index = &indexed.index;
    if !index.is_exact() {
        return Err(Stop::Declined);
    }
    let mut found = Vec::with_capacity(keys.len());
    let mut absent = Vec::new();
    for number in (0..keys.len()).filter(|number| nulls.is_none_or(|nulls| nulls.is_valid(*number))) {
        // A key has one visible row, so one that is found is right. That there is none takes an index that knows all rows.
        match locate(pin, index, keys.get(number)) {
            Some(at) => found.push((at, number)),
            None if index.knows(pin.generation()) => absent.push(keys.get(number)),
            None => return Err(Stop::NeedsRead),
        }
    }
    if !absent.is_empty() && !indexed.cold_candidates(pin, absent.into_iter()).is_empty() {
        return Err(Stop::Declined);
    }
    Ok(found)
}

fn locate(pin: &PinnedVersion, index: &KeyIndex, key: Key<'_>) -> Option<Position> {
    let at = index.position_in(pin.generation(), key)?;
    let id = index.file(at.file);
    let file = pin.files().iter().position(|entry| entry.file.id == id)?;
    let deleted = pin.files()[file].deleted.as_ref();
    let is_visible = deleted.is_none_or(|deleted| !deleted.positions().contains(u64::from(at.row)));
    is_visible.then_some(Position { file: file as u32, row: at.row })
}

/// Has the index know the newest version, if that is little work.
async fn catch_up(pin: &PinnedVersion, keyed: &Keyed) -> Result<(), Stop> {
    let partition = pin.partition();
    let newest = partition.pin(None)?;
    let unknown: u64 = keyed.with_index(|indexed| {
        newest.files().iter().filter(|entry| !indexed.covered.contains(&entry.file.id)).map(|entry| entry.rows()).sum()
    });
    if unknown > MAX_ROWS_TO_INDEX {
        return Err(Stop::Declined);
    }
    let guard = tokio::time::timeout(COMMIT_WAIT, keyed.begin_commit()).await.map_err(|_| Stop::Declined)?;
    let newest = partition.pin(None)?;
    if !keyed.with_index(|indexed| indexed.is_of(&newest)) {
        Box::pin(keyed.cover(&newest, &guard)).await?;
    }
    Ok(())
}
