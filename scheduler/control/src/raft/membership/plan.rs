//! The next step of a membership change, or why there is none: pure decisions.
use std::collections::BTreeMap;

use ancho_core::error::{Error, Result};

use crate::raft::types::Node;

/// Most voters and learners together: five, and room for adding before removing.
const MAX_MEMBERS: usize = 7;

/// A member as the leader sees it.
#[derive(Debug, Clone)]
pub(super) struct Seen {
    pub(super) stored: Node,
    /// Where the leader reaches it.
    pub(super) url: String,
    pub(super) voter: bool,
    /// It answers, and supports the cluster version.
    pub(super) up: bool,
}

/// What an operator asked for.
#[derive(Debug, Clone)]
pub(super) enum Goal {
    /// This directory is a voter at this URL. `joining`: it waits to be added to this cluster.
    Voter { id: u64, node: Node, joining: bool },
    /// No member has this number.
    Absent(u64),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    Done,
    /// Adds a learner, or changes a member's URL.
    Set(u64, Node),
    /// Makes a learner a voter, once it has caught up.
    Promote(u64),
    RemoveVoter(u64),
    RemoveLearner(u64),
    /// The leader is to be removed, which its successor does.
    TransferLeadership,
}

pub(super) fn next_step(members: &BTreeMap<u64, Seen>, leader: u64, goal: &Goal) -> Result<Step> {
    let (id, node, joining) = match goal {
        Goal::Absent(id) => return remove(members, leader, *id),
        Goal::Voter { id, node, joining } => (*id, node, *joining),
    };
    let url = &node.url;
    if let Some((other, _)) = members.iter().find(|(other, seen)| **other != id && seen.url == *url) {
        return Err(Error::conflict(format!(
            "{url} is the address of scheduler {other}, but scheduler {id} answers there; first remove scheduler \
             {other}, or add it at its new address"
        )));
    }
    match members.get(&id) {
        Some(seen) if seen.stored == *node && seen.url == *url => {
            Ok(if seen.voter { Step::Done } else { Step::Promote(id) })
        }
        Some(seen) if seen.stored.incarnation == node.incarnation => Ok(Step::Set(id, node.clone())),
        _ if !joining => Err(Error::conflict(format!(
            "the scheduler at {url} is not waiting to join this cluster; start it with an empty data directory and \
             with --join naming a member that is up"
        ))),
        // Another directory answers at the member's address, so the member's own is gone.
        Some(seen) if seen.url == *url => remove(members, leader, id),
        Some(seen) => Err(Error::conflict(format!(
            "the cluster already has a scheduler {id}, at {}; give the new one another --node-id, or first run \
             `ancho cluster remove-scheduler {id}`",
            seen.url
        ))),
        None if id == 0 => Err(Error::invalid("schedulers are numbered from 1; give the new one another --node-id")),
        None if members.len() >= MAX_MEMBERS => {
            Err(Error::conflict(format!("a cluster has at most {MAX_MEMBERS} schedulers; remove one first")))
        }
        None => Ok(Step::Set(id, node.clone())),
    }
}

fn remove(members: &BTreeMap<u64, Seen>, leader: u64, id: u64) -> Result<Step> {
    match members.get(&id) {
        None => return Ok(Step::Done),
        Some(seen) if !seen.voter => return Ok(Step::RemoveLearner(id)),
        Some(_) => {}
    }
    let rest: Vec<u64> = members.iter().filter(|(other, seen)| **other != id && seen.voter).map(|(n, _)| *n).collect();
    let down: Vec<u64> = rest.iter().copied().filter(|other| !members[other].up).collect();
    if rest.is_empty() {
        return Err(Error::conflict(format!("scheduler {id} is the only voter; add another one first")));
    }
    if 2 * down.len() >= rest.len() {
        return Err(Error::conflict(format!(
            "without scheduler {id} the cluster would lose its quorum: of the voters {rest:?}, {down:?} do not answer; \
             start or remove those first"
        )));
    }
    Ok(if id == leader { Step::TransferLeadership } else { Step::RemoveVoter(id) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(host: u64, incarnation: &str) -> Node {
        Node { url: format!("http://n{host}"), incarnation: incarnation.into() }
    }

    /// One letter per member: `v` is a voter, `d` a voter that is down, `l` a learner. Node 1 leads.
    fn step(members: &str, goal: &Goal) -> Result<Step> {
        let seen = |(id, kind): (u64, char)| {
            let stored = node(id, "old");
            (id, Seen { url: stored.url.clone(), stored, voter: kind != 'l', up: kind != 'd' })
        };
        next_step(&(1..).zip(members.chars()).map(seen).collect(), 1, goal)
    }

    fn voter(id: u64, host: u64, incarnation: &str) -> Goal {
        Goal::Voter { id, node: node(host, incarnation), joining: incarnation == "new" }
    }

    #[test]
    fn each_goal_has_its_next_step() {
        for (members, goal, expected) in [
            ("v", voter(2, 2, "new"), Step::Set(2, node(2, "new"))),
            ("vl", voter(2, 2, "old"), Step::Promote(2)),
            ("vv", voter(2, 2, "old"), Step::Done),
            ("vvd", voter(3, 9, "old"), Step::Set(3, node(9, "old"))),
            ("vvd", voter(3, 3, "new"), Step::RemoveVoter(3)),
            ("vvd", Goal::Absent(3), Step::RemoveVoter(3)),
            ("vl", Goal::Absent(2), Step::RemoveLearner(2)),
            ("vvv", Goal::Absent(1), Step::TransferLeadership),
            ("vvv", Goal::Absent(4), Step::Done),
        ] {
            assert_eq!(step(members, &goal), Ok(expected), "{members} {goal:?}");
        }
    }

    #[test]
    fn unsafe_and_mistaken_changes_are_refused() {
        for (members, goal, reason) in [
            ("vvd", Goal::Absent(2), "lose its quorum"),
            ("vvd", Goal::Absent(1), "lose its quorum"),
            ("vvvdd", Goal::Absent(3), "lose its quorum"),
            ("vl", Goal::Absent(1), "only voter"),
            ("vvv", voter(4, 4, "of another cluster"), "not waiting to join"),
            ("vvd", voter(3, 4, "new"), "already has a scheduler 3"),
            ("vvd", voter(4, 3, "new"), "address of scheduler 3"),
            ("v", voter(0, 2, "new"), "numbered from 1"),
            ("vvvvvvv", voter(8, 8, "new"), "at most 7"),
        ] {
            let error = step(members, &goal).expect_err(reason);
            assert!(error.message.contains(reason), "{error}");
        }
    }
}
