//! On a full disk, superseded versions go before their retention ends, so that deleting rows frees space. So do those
//! whose remote files `PURGE HISTORY` is to delete.
use std::{
    collections::HashSet,
    fs::File,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use ancho_core::{
    disk::{Disk, occupy},
    error::Result,
    ids::PartitionId,
    node_calls::{NodeCalls, decode},
    snapshot::{RELEASE_FILES_CALL, names},
};
use bytes::Bytes;
use tracing::warn;
use uuid::Uuid;

use super::PartitionHost;
use crate::storage::from_storage;

/// Enough for a statement that is being planned to pin its version.
const SHORTEST_RETENTION: Duration = Duration::from_secs(10);
/// Twice the log of a metastore at its checkpoint.
const BALLAST_BYTES: u64 = 8 << 20;
/// The ballast is at most this part of the reserve, and of the free space.
const BALLAST_SHARE: u64 = 4;

/// Disk space for the commit of an expiry, which comes before any file is removed. Another program can take the reserve, but
/// not this.
#[derive(Default)]
pub(crate) struct Ballast(Option<File>);

impl Ballast {
    /// Occupies the space in `dir`, unless it has it already or the disk cannot spare it.
    pub(crate) async fn renew(&mut self, dir: &Path, disk: Disk) {
        let bytes = BALLAST_BYTES.min(disk.reserve_bytes / BALLAST_SHARE);
        if self.0.is_some() || bytes == 0 || bytes > disk.free_bytes / BALLAST_SHARE {
            return;
        }
        let path = dir.join("reserve");
        match tokio::task::spawn_blocking(move || occupy(&path, bytes)).await.unwrap_or_else(|e| Err(e.into())) {
            Ok(file) => self.0 = Some(file),
            Err(error) => warn!(%error, "cannot reserve disk space for removing superseded versions"),
        }
    }

    /// Gives the space back if its lack caused the error. Answers whether another attempt is worthwhile.
    fn release_for(&mut self, error: &cayenne::Error) -> bool {
        error.is_disk_full() && self.0.take().is_some()
    }
}

impl PartitionHost {
    /// Removes the files of superseded versions that nobody has pinned.
    pub(crate) async fn reclaim_space(&self, ballast: &mut Ballast) {
        let early = self.early_expiry();
        let mut bytes = 0_u64;
        for slot in self.all_slots() {
            if slot.assignment().is_some()
                && let Ok(partition) = slot.partition()
            {
                let mut collected = partition.collect_garbage(early).await;
                if collected.as_ref().is_err_and(|error| ballast.release_for(error)) {
                    collected = partition.collect_garbage(early).await;
                }
                match collected {
                    Ok(removed) => bytes += removed.bytes,
                    Err(error) => warn!(place = %slot.place(), %error, "cannot remove superseded versions"),
                }
            }
        }
        if bytes > 0 {
            warn!(bytes, "the disk was full, so superseded versions were removed early");
        }
    }

    /// Answers [`RELEASE_FILES_CALL`]. `unpin` drops the plans of finished queries.
    pub(crate) fn serve_releases<F>(self: &Arc<Self>, calls: &NodeCalls, unpin: impl Fn() -> F + Send + Sync + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let host = Arc::clone(self);
        calls.serve(RELEASE_FILES_CALL, move |body| {
            let (host, unpinned) = (Arc::clone(&host), unpin());
            Box::pin(async move {
                let (id, keys): (PartitionId, Vec<String>) = decode(&body)?;
                unpinned.await;
                host.release_files(id, HashSet::from_iter(keys)).await.map(|()| Bytes::new())
            })
        });
    }

    async fn release_files(&self, id: PartitionId, keys: HashSet<String>) -> Result<()> {
        let journal = names::journal(&self.cluster.id().unwrap_or_default(), id);
        let is_purged = |file: Uuid| keys.contains(&names::file(&journal, file));
        if let Some(member) = self.member.get() {
            member.release_purged(id, &is_purged);
        }
        let assigned = self.slot(id).filter(|slot| slot.assignment().is_some());
        let Some(partition) = assigned.and_then(|slot| slot.partition().ok()) else { return Ok(()) };
        if partition.held_objects().into_iter().any(|(file, _)| is_purged(file)) {
            let collected = partition.collect_garbage(self.early_expiry()).await;
            collected.map_err(|error| from_storage("removing purged versions", error))?;
        }
        Ok(())
    }

    /// The time at which to collect garbage, so that versions stay only for [`SHORTEST_RETENTION`].
    fn early_expiry(&self) -> SystemTime {
        SystemTime::now() + self.options.partitions.retention.grace.saturating_sub(SHORTEST_RETENTION)
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[tokio::test]
    async fn the_ballast_is_released_only_for_a_full_disk_and_taken_again_when_there_is_room() {
        let (dir, mut ballast) = (tempfile::tempdir().unwrap(), Ballast::default());
        let disk = |free_bytes: u64| Disk { total_bytes: 1 << 20, free_bytes, reserve_bytes: 16 << 10 };
        let error = |kind: io::ErrorKind| cayenne::Error::Io { action: "write", path: "f".into(), source: kind.into() };
        let full = error(io::ErrorKind::StorageFull);
        for _ in 0..2 {
            ballast.renew(dir.path(), disk(8 << 10)).await;
            assert!(!ballast.release_for(&full));
            ballast.renew(dir.path(), disk(16 << 10)).await;
            assert_eq!(ballast.0.as_ref().unwrap().metadata().unwrap().len(), 4 << 10);
            assert!(!ballast.release_for(&error(io::ErrorKind::PermissionDenied)));
            assert!(ballast.release_for(&full));
        }
    }
}
