//! Tells the leader which objects of cold tiers, journals and snapshots this executor may still read.
use std::{collections::BTreeSet, fs, sync::Arc};

use ancho_core::{
    cold_tier::{ColdUsage, USAGE_CALL, parse_key},
    error::{Error, Result},
    ids::PartitionId,
    node_calls::{NodeCalls, decode, encode},
    snapshot::names,
};
use tokio_util::task::TaskTracker;

use crate::host::{PartitionHost, slot::Store};

impl PartitionHost {
    /// Answers [`USAGE_CALL`]. `tasks` tracks the running tasks of queries.
    pub(crate) fn serve_cold_usage(self: &Arc<Self>, calls: &NodeCalls, tasks: TaskTracker) {
        let host = Arc::clone(self);
        calls.serve(USAGE_CALL, move |body| {
            let (host, is_idle) = (Arc::clone(&host), tasks.is_empty());
            Box::pin(async move {
                let folders: Vec<String> = decode(&body)?;
                let listing = tokio::task::spawn_blocking(move || host.cold_usage(&folders, is_idle));
                encode(&listing.await.map_err(|e| Error::internal(format!("listing cold files: {e}")))??)
            })
        });
    }

    /// Blocks.
    fn cold_usage(&self, folders: &[String], is_idle: bool) -> Result<ColdUsage> {
        let journals = format!("{}/", names::journals(&self.cluster.id().unwrap_or_default()));
        let only_journals = folders.iter().all(|folder| folder.starts_with(&journals));
        // Before and after, for a partition that is opened or closed meanwhile.
        let mut unknown = self.unopened(only_journals, is_idle)?;
        let mut keys = BTreeSet::new();
        for folder in folders {
            // The worker frees its last finished plan only with the next query, so that plan may hold a removed partition.
            let is_removed =
                |key: &String| parse_key(folder, &format!("{key}.meta")).is_some_and(|(id, _)| self.slot(id).is_none());
            let held = cayenne::cold_keys_in_use(&format!("{folder}/"));
            keys.extend(held.into_iter().filter(|key| !(is_idle && is_removed(key))));
        }
        keys.extend(self.stored_files_in_use(folders, is_idle));
        unknown.extend(self.unopened(only_journals, is_idle)?);
        Ok(ColdUsage { keys, unknown })
    }

    /// The remote files of all versions, and in a partition's journal also those that it or a copy of it may leave there.
    fn stored_files_in_use(&self, folders: &[String], is_idle: bool) -> Vec<String> {
        let (asked, mut keys): (BTreeSet<&String>, _) = (folders.iter().collect(), Vec::new());
        let cluster = self.cluster.id().unwrap_or_default();
        // One that is not assigned gets no new reader.
        for slot in self.all_slots().into_iter().filter(|slot| !is_idle || slot.unassigned_since().is_none()) {
            let Ok(partition) = slot.partition() else { continue };
            let journal = names::journal(&cluster, slot.id);
            // Before the remote ones: a file may be evicted and superseded in between. Nothing is evicted or copied from a
            // partition that has left.
            let is_evicting = slot.epoch().is_some() && asked.contains(&journal);
            let evictable = if is_evicting { partition.evictable_files() } else { Vec::new() };
            keys.extend(evictable.into_iter().map(|file| format!("{}/{file}", names::files(&journal))));
            let remote = partition.held_objects().into_iter().filter(|(_, at)| asked.contains(&at.folder));
            keys.extend(remote.map(|(file, at)| format!("{}/{file}", names::files(&at.folder))));
        }
        let cached = self.cached_files_in_stores().into_iter().filter(|(_, at)| asked.contains(&at.folder));
        keys.extend(cached.map(|(file, at)| format!("{}/{file}", names::files(&at.folder))));
        keys
    }

    /// The partitions whose files are not known here: copies, those that cannot be opened, and those set aside with cold files.
    /// One that is not assigned needs a journal only for its running queries.
    fn unopened(&self, only_journals: bool, is_idle: bool) -> Result<BTreeSet<PartitionId>> {
        // Before its first assignments it does not know what it lacks, and once it stops it closes everything.
        if self.applied.lock().is_none() {
            return Err(Error::unavailable(format!("executor {} has no assignments yet", self.executor_id)));
        }
        let unreadable = |e: std::io::Error| Error::unavailable(format!("listing partitions: {e}"));
        let mut found = BTreeSet::from_iter(self.copies.on_disk().map_err(unreadable)?);
        let closed = self.all_slots().into_iter().filter(|slot| !matches!(slot.store(), Store::Open(_)));
        let needed = closed.filter(|slot| !(only_journals && is_idle && slot.unassigned_since().is_some()));
        found.extend(needed.map(|slot| slot.id));
        for entry in fs::read_dir(&self.aside).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            let id = entry.file_name().to_str().and_then(|name| name.split_once('-')?.0.parse().ok());
            found.extend(id.filter(|_| !only_journals && cayenne::has_cold_files(&entry.path())).map(PartitionId));
        }
        self.check_lease().map(|()| found)
    }
}
