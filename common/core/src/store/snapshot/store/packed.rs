//! Reads the parts and the indexes of [packs](crate::store::snapshot::pack).
use std::ops::Range;

use bytes::Bytes;

use super::{Listed, SnapshotStore};
use crate::{
    runtime::error::{Error, ErrorKind, Result},
    store::snapshot::pack::PackIndex,
};

/// Enough for the index of most packs.
const INDEX_BYTES: u64 = 4096;

impl SnapshotStore {
    pub(super) async fn read_packed(&self, pack: &str, part: Range<u64>) -> Result<Bytes> {
        let end = part.end;
        let error = match self.read_range(pack, part).await {
            Err(error) if error.kind != ErrorKind::NotFound => error,
            read => return read,
        };
        // Each store has words of its own for a range beyond the end.
        Err(match self.look(pack).await {
            Ok(Some(found)) if found.bytes < end => {
                Error::corrupt(format!("{}: {pack} has only {} bytes", self.place, found.bytes))
            }
            _ => error,
        })
    }

    /// The index of a pack that was listed.
    ///
    /// # Errors
    /// Those of [`read`](Self::read) and of [`PackIndex::decode`].
    pub async fn pack_index(&self, pack: &Listed) -> Result<PackIndex> {
        let last = |bytes: u64| pack.bytes.saturating_sub(bytes)..pack.bytes;
        let mut end = Bytes::new();
        if pack.bytes > 0 {
            end = self.read_range(&pack.key, last(INDEX_BYTES)).await?;
        }
        if let Some(length) = PackIndex::length(&end).filter(|length| *length > end.len()) {
            end = self.read_range(&pack.key, last(length as u64)).await?;
        }
        PackIndex::decode(&pack.key, &end)
    }
}
