//! What heartbeats say in one session: everything first, then what changed. Pure.
use std::collections::BTreeMap;

use ancho_proto::v1::{self as proto, session_up::Body as Up};

/// See the module.
#[derive(Debug, Default)]
pub struct Reporter {
    sequence: u64,
    /// Epoch by partition, and the hindrances, as the leader has them.
    loaded: BTreeMap<u64, u64>,
    hindered: Vec<proto::Hindrance>,
}

impl Reporter {
    /// Whether the next heartbeat lists all partitions, changed or not.
    #[must_use]
    pub fn needs_all(&self) -> bool {
        self.sequence == 0
    }

    /// The number of the last heartbeat.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// The message for a heartbeat: always if it is `due`, otherwise only if the partitions, their epochs or the
    /// hindrances changed. Unless it [needs all](Self::needs_all), a caller who knows that the partitions are the same may
    /// leave them out and say so.
    pub fn report(&mut self, mut beat: proto::Beat, same_partitions: bool, due: bool) -> Option<Up> {
        let whole = self.needs_all();
        let (mut added, mut unloaded) = (Vec::new(), Vec::new());
        if !same_partitions {
            let loaded: BTreeMap<u64, u64> = beat.loaded.iter().map(|l| (l.partition_id, l.epoch)).collect();
            added.extend(beat.loaded.iter().filter(|l| self.loaded.get(&l.partition_id) != Some(&l.epoch)).copied());
            unloaded.extend(self.loaded.keys().filter(|id| !loaded.contains_key(*id)).copied());
            self.loaded = loaded;
        }
        let same_hindrances = beat.hindered == self.hindered;
        if !due && self.sequence > 0 && same_hindrances && added.is_empty() && unloaded.is_empty() {
            return None;
        }
        if !same_hindrances {
            self.hindered.clone_from(&beat.hindered);
        }
        self.sequence += 1;
        beat.sequence = self.sequence;
        if whole {
            return Some(Up::Beat(beat));
        }
        beat.loaded = added;
        if same_hindrances {
            beat.hindered.clear();
        }
        Some(Up::BeatChanges(proto::BeatChanges { beat: Some(beat), unloaded, same_hindrances }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn serving(ids: std::ops::Range<u64>) -> proto::Beat {
        let loaded = ids.map(|partition_id| proto::Loaded { partition_id, epoch: 1, version: 0 }).collect();
        proto::Beat { loaded, ..Default::default() }
    }

    #[test]
    fn only_the_first_heartbeat_is_whole() {
        let mut reporter = Reporter::default();
        let sent = reporter.report(serving(0..1000), false, true);
        assert!(matches!(sent, Some(Up::Beat(beat)) if beat.loaded.len() == 1000));
        assert_eq!(reporter.report(serving(0..1000), false, false), None);
        let changes = |sequence, added, unloaded| {
            let beat = Some(proto::Beat { sequence, ..serving(added) });
            Some(Up::BeatChanges(proto::BeatChanges { beat, unloaded, same_hindrances: true }))
        };
        assert_eq!(reporter.report(serving(0..0), true, true), changes(2, 0..0, vec![]));
        assert_eq!(reporter.report(serving(1..1001), false, false), changes(3, 1000..1001, vec![0]));
    }
}
