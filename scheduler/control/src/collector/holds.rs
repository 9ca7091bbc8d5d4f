//! Which data files executors hold, or may hold without having said so. Pure.
use std::collections::{BTreeMap, HashSet};

use ancho_core::{
    cold_tier::ColdUsage,
    error::{Error, Result},
    ids::{ExecutorId, PartitionId},
    snapshot::names,
};

use crate::state::ClusterState;

pub(super) const DATA: &str = ".vortex";
pub(super) const SIDECAR: &str = ".meta";

/// What follows from one question to all executors.
#[derive(Debug, Default)]
pub struct Holds {
    /// Without extensions.
    pub keys: HashSet<String>,
    /// An executor is up and did not answer. It may have a reader of any file.
    pub unanswered: Option<Error>,
    /// Those that the answers may not cover.
    partitions: HashSet<PartitionId>,
    /// The folders of snapshots that such a partition may read, or that were published to meanwhile.
    snapshots: HashSet<String>,
}

impl Holds {
    /// The states are from before and after the question.
    pub(super) fn new(
        answers: BTreeMap<ExecutorId, Result<ColdUsage>>,
        before: &ClusterState,
        after: &ClusterState,
    ) -> Self {
        let (mut holds, mut answered) = (Self::default(), HashSet::new());
        for executor in after.live_executors() {
            let error = match answers.get(&executor.id) {
                Some(Ok(_)) => continue,
                Some(Err(error)) => error.clone(),
                None => Error::unavailable("it has only just come up"),
            };
            holds.unanswered =
                Some(error.context(&format!("executor {} did not say which files it uses", executor.id)));
        }
        for (executor, answer) in answers {
            let Ok(usage) = answer else { continue };
            holds.keys.extend(usage.keys);
            holds.partitions.extend(usage.unknown);
            answered.insert(executor);
        }
        // After `UNDROP`, an owner that was down serves the copy that it still has.
        for table in after.tables.values().chain(after.dropped_tables().map(|dropped| &dropped.table)) {
            let (former, lease) = (before.live_or_dropped(table.id), after.snapshots.leases.get(&table.id));
            // A publisher may upload a file again under the key that it had.
            let mut is_busy =
                lease.is_some_and(|lease| lease.holder.is_some()) || lease != before.snapshots.leases.get(&table.id);
            for now in table.partitions.values() {
                // The answers are not simultaneous, so they can miss a partition that changes hands.
                let then = former.and_then(|table| table.partitions.get(&now.id));
                let is_covered = then.is_some_and(|then| then.epoch == now.epoch)
                    && !before.moves.contains_key(&now.id)
                    && !after.moves.contains_key(&now.id)
                    && now.owners.iter().chain(&now.eligible).all(|owner| answered.contains(owner));
                if !is_covered {
                    holds.partitions.insert(now.id);
                }
                is_busy |= holds.partitions.contains(&now.id);
            }
            if is_busy {
                // It may have had another name.
                let published = after.snapshots.published.get(&table.id).into_iter().flatten();
                holds.snapshots.extend(published.map(|snapshot| snapshot.folder.clone()));
                holds.snapshots.insert(names::dataset_folder(&table.name.to_string()));
            }
        }
        holds
    }

    /// Whether an object must stay. Only data files and their sidecars are held.
    pub fn keep(&self, key: &str) -> bool {
        let Some(stem) = stem(key) else { return false };
        // Journals and cold tiers have a folder for each partition, and snapshots one for each table.
        let parent = stem.rsplit_once('/').map_or("", |(parent, _)| parent);
        let folder = parent.strip_suffix("/files").unwrap_or(parent);
        let is_uncovered = match folder.rsplit('/').next().and_then(|name| name.parse().ok()) {
            Some(id) => self.partitions.contains(&PartitionId(id)),
            None => self.snapshots.contains(folder),
        };
        is_uncovered || self.unanswered.is_some() || self.keys.contains(stem)
    }
}

/// The key of a data file or its sidecar, as executors hold it.
pub(super) fn stem(key: &str) -> Option<&str> {
    key.strip_suffix(DATA).or_else(|| key.strip_suffix(SIDECAR))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ancho_core::cold_tier;

    use super::*;
    use crate::state::{
        Liveness, Partition,
        testing::{Cluster, id, new_table},
    };

    #[test]
    fn a_partition_that_the_answers_do_not_cover_keeps_only_its_own_data_files() {
        let mut cluster = Cluster::with_executors(&["a", "b"]);
        let table = cluster.create(new_table("t", 2, &["a"]));
        let [first, second] = [0, 1].map(|number| cluster.partition(table, number).id);
        let mut before = cluster.0;
        before.executors.get_mut(&id("b")).unwrap().liveness = Liveness::Down;
        let keys = [
            format!("{}/files/f.vortex", names::journal("c", first)),
            format!("{}/{first}/f.meta", cold_tier::folder("c", table)),
            "v1/dataset=t/files/f.vortex".to_owned(),
            format!("{}/writes/w.json", names::journal("c", first)),
            format!("{}/files/f.vortex", names::journal("c", second)),
            "v1/dataset=u/files/f.vortex".to_owned(),
        ];
        let kept = |change: fn(&mut Partition)| {
            let mut after = before.clone();
            change(Arc::make_mut(after.tables.get_mut(&table).unwrap()).partitions.get_mut(&first).unwrap());
            let holds = Holds::new([(id("a"), Ok(ColdUsage::default()))].into(), &before, &after);
            keys.iter().filter(|key| holds.keep(key)).cloned().collect::<Vec<_>>()
        };
        assert!(kept(|_| {}).is_empty());
        assert_eq!(kept(|partition| partition.epoch += 1), keys[..3]);
        assert_eq!(kept(|partition| partition.owners.push(id("b"))), keys[..3]);
        assert_eq!(kept(|partition| partition.eligible.push(id("b"))), keys[..3]);
    }
}
