//! What a listing of all journals tells of each, in memory that does not grow with their objects. Pure.
use std::{
    collections::HashMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
    time::Duration,
};

use ancho_common::{
    ids::{PartitionId, TableId},
    snapshot::{head::before, names, store::Listed},
};
use ancho_control::state::{ClusterState, Journal};

use super::known_tables;
use crate::snapshot::history::Segment;

/// The folders of the journals in one store.
pub(super) struct Survey {
    root: String,
    /// An object is old if it was written at this time or before.
    pub(super) old_ms: u64,
    pub(super) folders: HashMap<String, Folder>,
    /// Old objects that are in no folder, as a crash leaves one.
    pub(super) strays: Vec<String>,
}

/// The folder of one partition.
#[derive(Default)]
pub(super) struct Folder {
    /// `None` if the partition is gone.
    pub(super) owner: Option<Owner>,
    pub(super) history: History,
    /// Without the segments of an owner.
    pub(super) old: OldObjects,
}

/// A partition that the cluster state knows.
pub(super) struct Owner {
    pub(super) table: TableId,
    pub(super) partition: PartitionId,
    pub(super) journals: Vec<Arc<Journal>>,
}

/// The segments in a folder.
#[derive(Default)]
pub(super) struct History {
    /// Versions that were superseded by this time have expired. `None` for a table without a history.
    pub(super) horizon_ms: Option<u64>,
    pub(super) oldest_kept: Option<Segment>,
    pub(super) newest_expired: Option<Segment>,
}

/// A digest of objects, whatever their order.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct OldObjects {
    /// When the oldest was written.
    pub(super) since_ms: Option<u64>,
    keys: u64,
}

impl Survey {
    pub(super) fn new(state: &ClusterState, now_ms: u64, grace: Duration) -> Self {
        let mut folders: HashMap<String, Folder> = HashMap::new();
        // At whatever location: two spellings may be one place.
        for table in known_tables(state) {
            let horizon_ms = state.live_or_dropped(table.id).map(|table| before(now_ms, state.undo_retention(table)));
            for partition in table.partitions.values() {
                let folder = folders.entry(names::journal(&state.cluster_id, partition.id)).or_default();
                let owner = folder.owner.get_or_insert_with(|| {
                    folder.history.horizon_ms = horizon_ms;
                    Owner { table: table.id, partition: partition.id, journals: Vec::new() }
                });
                let journal = partition.journal.clone().filter(|journal| !owner.journals.contains(journal));
                owner.journals.extend(journal);
            }
        }
        Self { root: names::journals(&state.cluster_id), old_ms: before(now_ms, grace), folders, strays: Vec::new() }
    }

    pub(super) fn add(&mut self, object: Listed) {
        let is_old = object.modified_ms <= self.old_ms;
        let Some(end) = object.key.match_indices('/').map(|(at, _)| at).find(|at| *at > self.root.len()) else {
            return self.strays.extend(is_old.then_some(object.key));
        };
        let folder = self.folders.entry(object.key[..end].to_owned()).or_default();
        match Segment::parse(&object.key).filter(|_| folder.owner.is_some()) {
            Some((_, segment)) => folder.history.add(segment),
            None if is_old => folder.old.add(&object),
            None => {}
        }
    }
}

impl History {
    fn add(&mut self, segment: Segment) {
        if self.horizon_ms.is_some_and(|horizon_ms| segment.until.at_ms <= horizon_ms) {
            self.newest_expired = self.newest_expired.take().max(Some(segment));
        } else if self.oldest_kept.as_ref().is_none_or(|oldest| segment < *oldest) {
            self.oldest_kept = Some(segment);
        }
    }

    /// One that follows a kept segment, or was written since the listing, stays whatever its time: the history must have no gap.
    pub(super) fn is_expired(&self, segment: &Segment) -> bool {
        self.newest_expired.as_ref().is_some_and(|newest| segment <= newest)
            && self.oldest_kept.as_ref().is_none_or(|oldest| segment < oldest)
    }
}

impl OldObjects {
    pub(super) fn add(&mut self, object: &Listed) {
        self.since_ms = Some(self.since_ms.map_or(object.modified_ms, |since_ms| since_ms.min(object.modified_ms)));
        self.keys = self.keys.wrapping_add(hash(&object.key));
    }

    /// Changes when one of the objects may have become unused: until its next checkpoint a journal only grows. A collision
    /// only delays a removal.
    pub(super) fn fingerprint(&self, journals: &[Arc<Journal>], needed_from_ms: u64) -> u64 {
        let checkpoints = journals.iter().map(|journal| {
            (&journal.checkpoint.manifest.key, journal.former.as_ref().map(|former| &former.0.manifest.key))
        });
        hash((checkpoints.collect::<Vec<_>>(), needed_from_ms, self.keys))
    }
}

fn hash(value: impl std::hash::Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(version: u64, at_ms: u64) -> Segment {
        Segment::parse(&format!("j/history/{version}_{at_ms}.json")).unwrap().1
    }

    #[test]
    fn only_the_first_segments_expire_in_whatever_order_they_are_listed() {
        // The clock went back between the last two.
        let mut segments = [segment(1, 90), segment(2, 100), segment(3, 110), segment(4, 120), segment(5, 95)];
        for _ in 0..segments.len() {
            segments.rotate_left(1);
            let mut history = History { horizon_ms: Some(100), ..History::default() };
            for segment in &segments {
                history.add(segment.clone());
            }
            assert_eq!(history.oldest_kept, Some(segment(3, 110)));
            assert!(segments.iter().all(|segment| history.is_expired(segment) == (segment.until.version < 3)));
        }
        let mut history = History { horizon_ms: Some(100), ..History::default() };
        history.add(segment(1, 90));
        assert!(history.is_expired(&segment(1, 90)) && !history.is_expired(&segment(3, 95)), "it was not listed");
    }

    #[test]
    fn old_objects_are_told_by_their_folder_and_not_by_their_order() {
        let mut state = ClusterState::default();
        state.cluster_id = "c".into();
        let mut objects =
            [("1/files/a", 7), ("1/history/1_1.json", 5), ("1/writes/b", 11), ("10/files/a", 10), ("clock", 1)];
        let mut digests = Vec::new();
        for _ in 0..2 {
            objects.reverse();
            let mut survey = Survey::new(&state, 30, Duration::from_millis(20));
            for (key, modified_ms) in objects {
                survey.add(Listed { key: format!("v1/journals/c/{key}"), bytes: 1, modified_ms });
            }
            assert_eq!(survey.strays, ["v1/journals/c/clock"]);
            let [one, ten] = ["1", "10"].map(|name| survey.folders[&format!("v1/journals/c/{name}")].old);
            assert_eq!((one.since_ms, ten.since_ms), (Some(5), Some(10)));
            digests.push(one);
        }
        assert_eq!(digests[0], digests[1]);
    }
}
