//! Spreads the groups of streamed datasets over the schedulers.
use std::{collections::BTreeMap, time::Duration};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::Command,
};
use ancho_core::duty::Wakeups;
use tokio::time::Instant;

use super::{
    LOOK_EVERY,
    definitions::{Definitions, GroupKey},
};
use crate::peers::Peers;

const PROBE_EVERY: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// A scheduler that has not answered for so long loses its groups.
const SILENCE: Duration = Duration::from_secs(5);

/// The leader's duty.
pub(crate) async fn run(node: RaftNode, peers: Peers) {
    let (mut wakeups, mut definitions) = (Wakeups::new(node.watch(), LOOK_EVERY), Definitions::default());
    let (mut heard, mut next_probe) = (BTreeMap::<u64, Instant>::new(), Instant::now());
    loop {
        let state = wakeups.next().await;
        definitions.read(&state);
        if !definitions.is_empty() {
            if Instant::now() >= next_probe {
                let serving = peers.serving(PROBE_TIMEOUT).await;
                heard.extend(serving.into_keys().map(|id| (id, Instant::now())));
                heard.retain(|_, at| at.elapsed() < SILENCE);
                next_probe = Instant::now() + PROBE_EVERY;
            }
            wakeups.at(next_probe);
        }
        // The leader comes first, since its commits need no forwarding.
        let live: Vec<u64> = [node.node_id()].into_iter().chain(heard.keys().copied()).collect();
        let schedulers = assign(&groups_of(&definitions), state.stream_schedulers(), &live);
        if schedulers != *state.stream_schedulers() {
            tracing::debug!(?schedulers, "assigning change streams");
            if let Err(error) = Box::pin(propose(&node, Command::AssignStreams { schedulers })).await {
                tracing::warn!(%error, "change streams could not be assigned");
                wakeups.at(Instant::now() + PROBE_EVERY);
            }
        }
    }
}

fn groups_of(definitions: &Definitions) -> Vec<Vec<&str>> {
    let mut groups: BTreeMap<&GroupKey, Vec<&str>> = BTreeMap::new();
    // A new copy from another source takes the name to its group.
    let newest: BTreeMap<&str, &GroupKey> =
        definitions.iter().map(|(key, dataset)| (dataset.spec.name.as_str(), key)).collect();
    for (name, key) in newest {
        groups.entry(key).or_default().push(name);
    }
    groups.into_values().collect()
}

/// The scheduler of each dataset. Schedulers differ by at most one group, and as few groups as possible move.
fn assign(groups: &[Vec<&str>], current: &BTreeMap<String, u64>, live: &[u64]) -> BTreeMap<String, u64> {
    let (mut held, mut free) = (vec![Vec::new(); live.len()], Vec::new());
    for group in groups {
        match group.iter().find_map(|name| live.iter().position(|id| current.get(*name) == Some(id))) {
            Some(scheduler) => held[scheduler].push(group),
            None => free.push(group),
        }
    }
    while let Some(least) = (0..live.len()).min_by_key(|scheduler| held[*scheduler].len()) {
        let even = held[least].len() + 1;
        let busiest = held.iter_mut().max_by_key(|groups| groups.len()).filter(|groups| groups.len() > even);
        let Some(group) = free.pop().or_else(|| busiest?.pop()) else { break };
        held[least].push(group);
    }
    let mut schedulers = BTreeMap::new();
    for (id, groups) in live.iter().zip(held) {
        schedulers.extend(groups.into_iter().flatten().map(|name| ((*name).to_owned(), *id)));
    }
    schedulers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_stay_whole_and_even_and_move_only_when_they_must() {
        let mut groups = ["a", "b", "c", "d", "e", "f"].map(|name| vec![name]);
        let mut current = BTreeMap::new();
        for (live, shares, moves) in [
            (vec![1], [6, 0, 0], 6),
            (vec![1, 2, 3], [2, 2, 2], 4),
            (vec![3, 1, 2], [2, 2, 2], 0),
            (vec![3, 2], [0, 3, 3], 2),
            (vec![3, 1, 2], [2, 2, 2], 2),
        ] {
            let next = assign(&groups, &current, &live);
            assert_eq!([1, 2, 3].map(|id| next.values().filter(|own| **own == id).count()), shares, "{live:?}");
            assert_eq!(next.iter().filter(|(name, id)| current.get(*name) != Some(*id)).count(), moves, "{live:?}");
            current = next;
        }
        groups[4].insert(0, "new");
        let mut next = assign(&groups, &current, &[1, 2, 3]);
        assert_eq!((next.remove("new"), &next), (Some(current["e"]), &current));
        assert!(assign(&[], &current, &[1]).is_empty());
    }
}
