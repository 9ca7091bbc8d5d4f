//! Passes the changes of the cluster state on to the sessions that they concern, so that a commit costs the same with
//! any number of executors. No I/O and no clock.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use ancho_core::ids::ExecutorId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    assignments::is_redefined,
    feed::{Changed, Key, outline_differs, timeline_differs},
    relevance::{moves_differ, snapshot_differs},
};
use crate::state::ClusterState;

/// What changed for one session since it last looked.
#[derive(Debug)]
pub struct Inbox {
    changed: Mutex<Changed>,
    pub(super) filled: Notify,
}

impl Inbox {
    /// Without a key, anything may have changed.
    fn add(&self, key: Option<Key>) {
        let mut changed = self.changed.lock();
        match (&mut *changed, key) {
            (Changed::Partitions(keys), Some(key)) => _ = keys.insert(key),
            _ => *changed = Changed::Anything,
        }
        self.filled.notify_one();
    }
}

/// The inboxes of all sessions.
#[derive(Debug, Default)]
pub struct Fanout {
    /// The inboxes have all changes up to this state.
    state: Arc<ClusterState>,
    /// A session that was replaced may last a moment beside its successor.
    inboxes: BTreeMap<ExecutorId, Vec<Weak<Inbox>>>,
}

impl Fanout {
    /// An inbox that is filled until it is dropped.
    pub fn subscribe(&mut self, executor: &ExecutorId) -> Arc<Inbox> {
        let inbox = Arc::new(Inbox { changed: Mutex::new(Changed::Anything), filled: Notify::new() });
        self.inboxes.entry(executor.clone()).or_default().push(Arc::downgrade(&inbox));
        inbox
    }

    /// Passes on what changed up to a newer state. Returns the executors that it concerns.
    pub fn advance(&mut self, state: Arc<ClusterState>) -> BTreeSet<ExecutorId> {
        let former = std::mem::replace(&mut self.state, state);
        if Arc::ptr_eq(&former, &self.state) || self.inboxes.is_empty() {
            return BTreeSet::new();
        }
        let fill = |executor: &ExecutorId, inboxes: &BTreeMap<_, Vec<Weak<Inbox>>>, key: Option<Key>| {
            for inbox in inboxes.get(executor).into_iter().flatten().filter_map(Weak::upgrade) {
                inbox.add(key);
            }
        };
        if let Some(changes) = changed_partitions(&former, &self.state) {
            for (executor, key) in &changes {
                fill(executor, &self.inboxes, Some(*key));
            }
            return changes.into_iter().map(|(executor, _)| executor.clone()).collect();
        }
        self.inboxes.retain(|_, inboxes| {
            inboxes.retain(|inbox| inbox.strong_count() > 0);
            !inboxes.is_empty()
        });
        for executor in self.inboxes.keys() {
            fill(executor, &self.inboxes, None);
        }
        self.inboxes.keys().cloned().collect()
    }

    /// Empties an inbox. Returns the state up to which it had the changes, and those.
    pub fn take(&self, inbox: &Inbox) -> (Arc<ClusterState>, Changed) {
        let changed = std::mem::replace(&mut *inbox.changed.lock(), Changed::Partitions(BTreeSet::new()));
        (Arc::clone(&self.state), changed)
    }
}

/// The partitions that changed, with each executor that has or had a duty for them. `None` if the change may concern
/// others too.
fn changed_partitions<'a>(former: &'a ClusterState, state: &'a ClusterState) -> Option<Vec<(&'a ExecutorId, Key)>> {
    let tables = state.tables_changed_since(former);
    // An entry that changes no table may have changed the schedulers, which are not in the state.
    if tables.is_empty()
        || timeline_differs(former, state)
        || former.cluster_version() != state.cluster_version()
        || moves_differ(former, state)
        || state.tables.keys().any(|table| snapshot_differs(former, state, *table))
    {
        return None;
    }
    let mut found = Vec::new();
    for table in tables {
        let (before, after) = table.before.zip(table.after)?;
        if is_redefined((former, before.as_ref()), (state, after.as_ref())) || outline_differs(before, after) {
            return None;
        }
        for (id, before, after) in table.partitions() {
            let holders = before.into_iter().chain(after).flat_map(|p| p.owners.iter().chain(&p.eligible));
            let movers = state.moves.get(id).into_iter().flat_map(|known| [&known.from, &known.to]);
            found.extend(holders.chain(movers).map(|executor| (executor, (table.id, *id))));
        }
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use ancho_core::{ids::WriteId, release::ExecutorRelease};
    use ancho_proto::v1;

    use super::*;
    use crate::{
        placement::{self, PlacementPolicy},
        sessions::feed::Feed,
        state::{
            Command, MoveAction, MoveStep, TableName,
            testing::{Cluster, id, new_table, write},
        },
    };

    #[test]
    fn a_commit_wakes_only_its_parties_and_they_are_told_what_a_full_comparison_finds() {
        let mut cluster = Cluster::with_executors(&["a", "b", "c"]);
        let table = cluster.create(new_table("t", 6, &["a", "b"]));
        let mut fanout = Fanout::default();
        let mut sessions = ["a", "b", "c"].map(|name| {
            let version = ExecutorRelease::current().to_string();
            let hello = v1::Hello { executor_id: name.into(), version, ..Default::default() };
            (fanout.subscribe(&id(name)), Feed::new(&hello), Feed::new(&hello))
        });
        let mut woken = |cluster: &Cluster| {
            let woken = fanout.advance(Arc::new(cluster.0.clone()));
            for (inbox, feed, compared) in &mut sessions {
                let (state, changed) = fanout.take(inbox);
                assert_eq!(feed.observe_changed(&state, changed), compared.observe(&state));
                assert_eq!((feed.due(), feed.messages()), (compared.due(), compared.messages()));
            }
            woken.into_iter().map(|executor| executor.0).collect::<String>()
        };
        assert_eq!(woken(&cluster), "abc");
        for (number, owner) in ["a", "b", "a", "b", "a", "b"].into_iter().enumerate() {
            cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, number, 1 << 24)]));
            assert_eq!(woken(&cluster), owner);
        }

        cluster.load_all();
        assert_eq!(woken(&cluster), "abc");
        cluster.ok(placement::moves::due(&cluster.0, &PlacementPolicy::default()).into_command());
        let (partition, known) = cluster.0.moves.iter().next().map(|(id, known)| (*id, known.clone())).unwrap();
        let step = MoveStep { partition, epoch: known.epoch, action: MoveAction::Copy };
        cluster.ok(Command::AdvanceMoves { steps: vec![step] });
        assert_eq!(woken(&cluster), "abc");
        let number = (0..6).find(|number| cluster.partition(table, *number).id == partition).unwrap();
        cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, number, 5)]));
        assert_eq!(woken(&cluster), format!("{}c", known.from.0));

        cluster.ok(Command::RenameTable { name: TableName::public("t"), to: TableName::public("u"), if_exists: false });
        assert_eq!(woken(&cluster), "abc");
        cluster.ok(Command::DropTable { name: TableName::public("u"), if_exists: false });
        assert_eq!(woken(&cluster), "abc");
    }
}
