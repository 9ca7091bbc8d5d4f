//! The roots of journals, and which of their folders are worth a sweep.
use std::{
    collections::HashMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
    time::Duration,
};

use ancho_control::state::{ClusterState, Journal, undo::Stamp};
use ancho_core::{
    error::{Error, Result},
    ids::{PartitionId, TableId},
    snapshot::{SnapshotStore, head::before, names, store::Listed},
};
use futures::{StreamExt, TryStreamExt, stream, stream::BoxStream};
use parking_lot::Mutex;

use super::{Stores, known_tables, named_objects};
use crate::{
    collector::{ClusterView, MAX_FOLDERS, Roots, Sweep, is_below},
    snapshot::{history::Segment, metrics},
};

/// Folders that are swept at a time. Each adds about 2 MB of resident memory: a page of its listing, a batch of
/// deletes, and the buffers of their requests.
const AT_ONCE: usize = 3;
/// The objects in a page of a listing.
const PAGE: usize = 1000;
/// An unchanged journal is swept this often, for the uploads of writes that failed.
pub(super) const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

/// The journals of a location that were swept to the end, each with its fingerprint of that time, and the time at which it
/// needs another sweep even if that stays the same.
pub(super) type Swept = HashMap<PartitionId, (u64, u64)>;

/// A partition that the cluster state knows.
struct Owner {
    table: TableId,
    /// `None` for a table of which only a backup is left.
    retention: Option<Duration>,
    journals: Vec<Arc<Journal>>,
}

/// One clean-up of the journals in a store.
pub(super) struct Round<'a> {
    pub(super) cluster: &'a dyn ClusterView,
    pub(super) store: &'a SnapshotStore,
    /// For the manifests, which may be at another location.
    pub(super) stores: Mutex<Stores>,
    pub(super) grace: Duration,
}

impl Round<'_> {
    /// As [`clean`](super::clean), for the journals that have changed or are due.
    pub(super) async fn run(&self, swept: &mut Swept) -> Result<usize> {
        let state = self.cluster.state().await?;
        let root = names::journals(&state.cluster_id);
        let (folders, mut strays) = self.store.children(&root).await?;
        if folders.is_empty() && strays.is_empty() {
            // Reading the clock would write to it.
            return Ok(0);
        }
        let now_ms = self.store.now_ms(&root).await?;
        let mut due = due(&state, &folders, now_ms, swept);
        due.sort_unstable();
        metrics::journals_to_clean(due.len());
        // A crash leaves one.
        strays.retain(|object| object.modified_ms <= before(now_ms, self.grace));
        let (mut removed, mut failures) = (strays.len(), Vec::new());
        for ids in due.chunks(MAX_FOLDERS) {
            match Box::pin(self.sweep(&state.cluster_id, ids, now_ms, swept, &mut failures)).await {
                Ok(objects) => removed += objects,
                Err(error) => failures.push(error),
            }
        }
        let strays: Vec<String> = strays.into_iter().map(|object| object.key).collect();
        failures.extend(self.store.remove_all(&strays).await.err());
        let count = failures.len();
        failures
            .into_iter()
            .next()
            .map_or(Ok(removed), |error| Err(error.context(&format!("the first of {count} failures"))))
    }

    /// `ids` are sorted. A journal that fails holds up no other.
    async fn sweep(
        &self,
        cluster_id: &str,
        ids: &[PartitionId],
        now_ms: u64,
        swept: &mut Swept,
        failures: &mut Vec<Error>,
    ) -> Result<usize> {
        let folders: Vec<String> = ids.iter().map(|id| names::journal(cluster_id, *id)).collect();
        let sweep = Sweep::begin(self.cluster, self.store, &folders).await?;
        let state = Arc::clone(&sweep.state);
        let (owners, mut work) = (owners(&state, |id| ids.binary_search(&id).is_ok()), Vec::new());
        for (id, folder) in ids.iter().zip(&folders) {
            let (sweep, owner) = (&sweep, owners.get(id));
            work.push(async move { (*id, folder.clone(), self.collect(sweep, folder, *id, owner, now_ms).await) });
        }
        let outcomes: Vec<_> = stream::iter(work).buffer_unordered(AT_ONCE).collect().await;
        let report = sweep.finish().await?;
        metrics::journal_objects_deleted(report.objects);
        for (id, folder, outcome) in outcomes {
            match outcome {
                Ok(_) if report.unfinished.contains(&folder) => {}
                Ok(due_ms) => {
                    swept.insert(id, (fingerprint(&state, id, owners.get(&id)), due_ms.min(after(now_ms, WEEK))));
                    metrics::journal_cleaned();
                }
                Err(error) => failures.push(error),
            }
        }
        failures.extend(report.unanswered);
        Ok(report.objects)
    }

    /// Returns when more of the journal may become unused.
    async fn collect(
        &self,
        sweep: &Sweep<'_>,
        folder: &str,
        id: PartitionId,
        owner: Option<&Owner>,
        now_ms: u64,
    ) -> Result<u64> {
        let mut roots = Roots::none(before(now_ms, self.grace));
        let Some(owner) = owner else {
            return Ok(after(sweep.collect(self.store.objects(folder), &roots).await?, self.grace));
        };
        // One request lists a small journal. A large one is streamed part by part, since its history decides on the rest.
        let page: Vec<Listed> = self.store.objects(folder).take(PAGE).try_collect().await?;
        let whole = Some(page).filter(|page| page.len() < PAGE);
        let [history, parts @ ..] =
            ["history", "checkpoints", "writes", "files"].map(|part| format!("{folder}/{part}"));

        let (mut segments, mut unfinished) = (Vec::new(), Vec::new());
        let mut objects = self.list(whole.as_deref(), &history);
        while let Some(object) = objects.try_next().await? {
            match Segment::parse(&object.key) {
                Some((_, segment)) => segments.push(segment.until),
                None => unfinished.push(Ok(object)),
            }
        }
        let (expired, oldest) = split(&mut segments, owner.retention.map(|retention| before(now_ms, retention)));
        // First, so that no reader is led to objects that are gone.
        for some in expired.chunks(PAGE) {
            let listed = |until: &Stamp| Listed { key: Segment::at(folder, *until).key, bytes: 0, modified_ms: 0 };
            let some: Vec<Listed> = some.iter().map(listed).collect();
            Box::pin(sweep.delete(&some)).await?;
        }

        let is_old = |object: &Listed| object.modified_ms <= roots.old_ms && !is_below(&history, &object.key);
        if whole.as_ref().is_none_or(|objects| objects.iter().any(is_old)) {
            let oldest = oldest.map(|until| Segment::at(folder, until));
            Box::pin(self.read_roots(&sweep.state, folder, (id, owner), oldest, &mut roots)).await?;
        }
        let mut spared_ms = sweep.collect(stream::iter(unfinished).boxed(), &roots).await?;
        for part in &parts {
            spared_ms = spared_ms.min(sweep.collect(self.list(whole.as_deref(), part), &roots).await?);
        }
        let expires_ms = oldest.zip(owner.retention).map_or(u64::MAX, |(until, time)| after(until.at_ms, time));
        Ok(expires_ms.min(after(spared_ms, self.grace)))
    }

    /// The objects of a part of a journal, from its `whole` listing if there is one.
    fn list<'a>(&'a self, whole: Option<&[Listed]>, part: &'a str) -> BoxStream<'a, Result<Listed>> {
        let Some(whole) = whole else { return self.store.objects(part) };
        let own: Vec<Result<Listed>> = whole.iter().filter(|o| is_below(part, &o.key)).cloned().map(Ok).collect();
        stream::iter(own).boxed()
    }

    /// What the present journals name, and the oldest version that is kept. Later versions name only that, or younger objects.
    async fn read_roots(
        &self,
        state: &ClusterState,
        folder: &str,
        (id, owner): (PartitionId, &Owner),
        oldest: Option<Segment>,
        roots: &mut Roots,
    ) -> Result<()> {
        let mut journals = owner.journals.clone();
        if let Some(location) = state.history_location(owner.table, id).filter(|_| owner.retention.is_some()) {
            let oldest = match oldest {
                Some(segment) => segment.read(self.store).await?.into_iter().next(),
                None => state.queued_history(id).first().cloned(),
            };
            if let Some(run) = oldest {
                journals.extend(run.journal(&location, None).map(Arc::new));
                roots.needed_from_ms = before(run.until().at_ms, self.grace);
            }
        }
        for journal in &journals {
            let store = self.stores.lock().open(&journal.location)?;
            roots.named.extend(named_objects(&store, folder, journal).await?);
        }
        Ok(())
    }
}

/// The partitions among `folders` that need a sweep; `swept` keeps the others. A folder that is no partition's is left alone.
fn due(state: &ClusterState, folders: &[String], now_ms: u64, swept: &mut Swept) -> Vec<PartitionId> {
    let (owners, former) = (owners(state, |_| true), std::mem::take(swept));
    let mut due = Vec::new();
    for id in folders.iter().filter_map(|name| name.parse().ok()).map(PartitionId) {
        match former.get(&id) {
            Some(&(seen, due_ms)) if now_ms < due_ms && seen == fingerprint(state, id, owners.get(&id)) => {
                swept.insert(id, (seen, due_ms));
            }
            _ => due.push(id),
        }
    }
    due
}

/// With their journals at whatever location: two spellings may be one place.
fn owners(state: &ClusterState, is_wanted: impl Fn(PartitionId) -> bool) -> HashMap<PartitionId, Owner> {
    let mut owners: HashMap<PartitionId, Owner> = HashMap::new();
    for table in known_tables(state) {
        for partition in table.partitions.values().filter(|partition| is_wanted(partition.id)) {
            let owner = owners.entry(partition.id).or_insert_with(|| Owner {
                table: table.id,
                retention: state.live_or_dropped(table.id).map(|table| state.undo_retention(table)),
                journals: Vec::new(),
            });
            let journal = partition.journal.clone().filter(|journal| !owner.journals.contains(journal));
            owner.journals.extend(journal);
        }
    }
    owners
}

/// Changes with the roots of a journal. A collision only delays a sweep.
fn fingerprint(state: &ClusterState, id: PartitionId, owner: Option<&Owner>) -> u64 {
    let journals = owner.into_iter().flat_map(|owner| &owner.journals);
    let ends: Vec<_> = journals.map(|j| (&j.checkpoint.manifest.key, j.entries.len(), j.first_version())).collect();
    let queued = state.queued_history(id).first().map(|run| run.until().version);
    BuildHasherDefault::<DefaultHasher>::new().hash_one((ends, queued, owner.map(|owner| owner.retention)))
}

/// The segments that have expired, and the oldest that is kept. One that follows it stays whatever its time: the history must
/// have no gap.
fn split(segments: &mut [Stamp], horizon_ms: Option<u64>) -> (&[Stamp], Option<Stamp>) {
    segments.sort_unstable();
    let expired = segments.iter().take_while(|until| horizon_ms.is_some_and(|ms| until.at_ms <= ms)).count();
    (&segments[..expired], segments.get(expired).copied())
}

pub(super) fn after(at_ms: u64, time: Duration) -> u64 {
    at_ms.saturating_add(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_segments_expire_in_whatever_order_they_are_listed() {
        // The clock went back between the last two.
        let sorted = [(1, 90), (2, 100), (3, 110), (4, 120), (5, 95)].map(|(version, at_ms)| Stamp { version, at_ms });
        for turn in 0..sorted.len() {
            let mut segments = sorted;
            segments.rotate_left(turn);
            assert_eq!(split(&mut segments, Some(100)), (&sorted[..2], Some(sorted[2])));
            assert_eq!(split(&mut segments, None), (&sorted[..0], Some(sorted[0])));
        }
    }
}
