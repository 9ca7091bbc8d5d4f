//! Which objects of a cold tier nobody uses. Pure.
use std::collections::BTreeSet;

use ancho_common::{
    cold_tier::{ColdUsage, parse_key},
    ids::{ExecutorId, PartitionId, TableId},
};
use ancho_control::state::{ClusterState, Partition};

/// What the executors said, together.
#[derive(Debug, Default)]
pub(super) struct Answers {
    pub(super) executors: BTreeSet<ExecutorId>,
    pub(super) usage: ColdUsage,
}

/// An object of a cold file.
pub(super) struct Object<'a> {
    key: &'a str,
    partition: PartitionId,
    /// The key as executors hold it.
    stem: &'a str,
}

/// The objects of cold files among these keys. Anything else in the folders is left alone.
pub(super) fn objects<'a>(folders: &[String], keys: &'a [String]) -> Vec<Object<'a>> {
    let object = |key: &'a String| {
        let (partition, stem) = folders.iter().find_map(|folder| parse_key(folder, key))?;
        Some(Object { key, partition, stem })
    };
    keys.iter().filter_map(object).collect()
}

/// The keys of the unused objects. The states are from before and after the executors were asked.
pub(super) fn among(
    objects: &[Object<'_>],
    answers: &Answers,
    table: TableId,
    before: &ClusterState,
    after: &ClusterState,
) -> BTreeSet<String> {
    // The answers are not simultaneous, so they can miss a partition that changes hands.
    let is_fully_known = |id: PartitionId| match partition(after, table, id) {
        None => true,
        Some(now) => {
            partition(before, table, id).is_some_and(|then| then.epoch == now.epoch)
                && !before.moves.contains_key(&id)
                && !after.moves.contains_key(&id)
                && now.owners.iter().chain(&now.eligible).all(|owner| answers.executors.contains(owner))
        }
    };
    let is_unused = |object: &&Object<'_>| {
        !answers.usage.keys.contains(object.stem)
            && !answers.usage.unknown.contains(&object.partition)
            && is_fully_known(object.partition)
    };
    objects.iter().filter(is_unused).map(|object| object.key.to_owned()).collect()
}

/// Also of a dropped table: after `UNDROP`, an owner that was down serves the copy that it still has.
fn partition(state: &ClusterState, table: TableId, id: PartitionId) -> Option<&Partition> {
    let own = state.live_or_dropped(table).and_then(|table| table.partitions.get(&id));
    // A former layout has its cold files in the directory of its table.
    own.or_else(|| Some(state.find_partition(id)?.1))
}
