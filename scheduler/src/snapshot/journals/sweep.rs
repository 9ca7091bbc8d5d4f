//! One clean-up of the journals in a store. It lists all of them to learn which have changed, and then lists each of those
//! again to remove what is unused. Neither listing is kept in memory.
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use ancho_common::{
    error::{Error, Result},
    ids::PartitionId,
    snapshot::{SnapshotStore, head::before, names, store::Listed},
};
use ancho_control::state::{ClusterState, Journal};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use super::{
    Stores, all_manifests, named_files,
    survey::{Folder, History, OldObjects, Owner, Survey},
};
use crate::snapshot::{history::Segment, metrics};

/// Folders that are swept at a time. Each holds a page of its listing and a batch of keys, about 1 MB.
const AT_ONCE: usize = 8;

/// The journals of a location that named all old objects of their folders, each with its fingerprint of that time.
pub(super) type Tidy = HashMap<PartitionId, u64>;

struct Sweep<'a> {
    store: &'a SnapshotStore,
    state: &'a ClusterState,
    grace: Duration,
    old_ms: u64,
    tidy: Tidy,
    stores: Mutex<Stores>,
}

/// As [`clean`](super::clean), without reading the manifests of journals that are as they were when they were found tidy.
pub(super) async fn clean_changed(
    store: &SnapshotStore,
    state: &ClusterState,
    grace: Duration,
    tidy: &mut Tidy,
) -> Result<usize> {
    let Some(Survey { old_ms, mut folders, strays, .. }) = survey(store, state, grace).await? else { return Ok(0) };
    let sweep = Sweep { store, state, grace, old_ms, tidy: std::mem::take(tidy), stores: Mutex::default() };
    folders.retain(|_, folder| folder.old.since_ms.is_some() || folder.history.newest_expired.is_some());
    metrics::journals_to_clean(folders.len());
    let mut work = Vec::new();
    for (name, folder) in folders {
        work.push(sweep.clean(name, folder));
    }
    let (mut outcomes, mut removed) = (stream::iter(work).buffer_unordered(AT_ONCE), strays.len());
    let (mut first_failure, mut failed) = (None::<Error>, 0);
    while let Some(outcome) = outcomes.next().await {
        match outcome {
            Ok((objects, now_tidy)) => {
                metrics::journal_cleaned(objects);
                removed += objects;
                tidy.extend(now_tidy);
            }
            Err(error) => {
                first_failure.get_or_insert(error);
                failed += 1;
            }
        }
    }
    let strays = store.remove_all(&strays).await.map(|()| removed);
    first_failure.map_or(strays, |error| Err(error.context(&format!("the first of {failed} journals"))))
}

/// `None` for a store without journals, which is not written to.
async fn survey(store: &SnapshotStore, state: &ClusterState, grace: Duration) -> Result<Option<Survey>> {
    let root = names::journals(&state.cluster_id);
    let mut objects = store.objects(&root);
    let Some(first) = objects.try_next().await? else { return Ok(None) };
    let mut survey = Survey::new(state, store.now_ms(&root).await?, grace);
    survey.add(first);
    while let Some(object) = objects.try_next().await? {
        survey.add(object);
    }
    Ok(Some(survey))
}

impl Sweep<'_> {
    /// Returns how many objects it has removed, and the entry for [`Tidy`].
    async fn clean(&self, name: String, folder: Folder) -> Result<(usize, Option<(PartitionId, u64)>)> {
        let Folder { owner, history, old } = folder;
        // First, so that no reader is led to objects that are gone.
        let segments = self.remove_expired(&name, &history).await?;
        let Some(since_ms) = old.since_ms else { return Ok((segments, None)) };
        // Boxed, since the futures of all folders exist at once.
        let Some(mut owner) = owner else {
            return Ok((Box::pin(self.store.remove_where(&name, |object| self.is_old(object))).await?, None));
        };
        let needed_from_ms = Box::pin(self.keep_oldest_version(&mut owner, &history)).await?;
        let mut fingerprint = old.fingerprint(&owner.journals, needed_from_ms);
        let mut removed = 0;
        if since_ms < needed_from_ms && self.tidy.get(&owner.partition) != Some(&fingerprint) {
            let left;
            (removed, left) = Box::pin(self.remove_unnamed(&name, &owner.journals, needed_from_ms)).await?;
            fingerprint = left.fingerprint(&owner.journals, needed_from_ms);
        }
        Ok((segments + removed, Some((owner.partition, fingerprint))))
    }

    fn is_old(&self, object: &Listed) -> bool {
        object.modified_ms <= self.old_ms
    }

    async fn remove_expired(&self, folder: &str, history: &History) -> Result<usize> {
        if history.newest_expired.is_none() {
            return Ok(0);
        }
        let is_expired =
            |object: &Listed| Segment::parse(&object.key).is_some_and(|(_, segment)| history.is_expired(&segment));
        Box::pin(self.store.remove_where(&format!("{folder}/history"), is_expired)).await
    }

    /// Adds the journal of the oldest version that is kept. Returns the time from which objects may be named by later ones.
    async fn keep_oldest_version(&self, owner: &mut Owner, history: &History) -> Result<u64> {
        if history.horizon_ms.is_none() {
            return Ok(u64::MAX);
        }
        let oldest = match &history.oldest_kept {
            Some(segment) => segment.read(self.store).await?.into_iter().next(),
            None => self.state.queued_history(owner.partition).first().cloned(),
        };
        let Some((run, location)) = oldest.zip(self.state.history_location(owner.table, owner.partition)) else {
            return Ok(u64::MAX);
        };
        owner.journals.extend(run.journal(&location, None).map(Arc::new));
        Ok(before(run.until().at_ms, self.grace))
    }

    /// Returns how many objects it has removed, and the old ones that are left.
    async fn remove_unnamed(
        &self,
        folder: &str,
        journals: &[Arc<Journal>],
        needed_from_ms: u64,
    ) -> Result<(usize, OldObjects)> {
        let mut named = HashSet::new();
        for journal in journals {
            let own_store = self.stores.lock().open(&journal.location)?;
            named.extend(named_files(&own_store, folder, journal).await?);
            named.extend(all_manifests(journal).into_iter().map(|manifest| manifest.key.clone()));
        }
        let mut left = OldObjects::default();
        let is_unused = |object: &Listed| {
            if !self.is_old(object) || Segment::parse(&object.key).is_some() {
                return false;
            }
            let is_needed = object.modified_ms >= needed_from_ms || named.contains(&object.key);
            if is_needed {
                left.add(object);
            }
            !is_needed
        };
        let removed = self.store.remove_where(folder, is_unused).await?;
        Ok((removed, left))
    }
}
