//! The lifetime of temporary schemas.
//!
//! A session's scheduler drops its schema when the session ends, and renews its lease until then. The leader drops the
//! schemas of a scheduler that has stopped renewing.
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ClusterState, Command, ObjectChange, TEMPORARY_SCHEMA},
};
use ancho_core::{duty::Wakeups, ids::TableId};
use ancho_frontend::session::Session;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

const TICK: Duration = Duration::from_millis(500);
const RENEWAL: Duration = Duration::from_secs(15);
const EXPIRY: Duration = Duration::from_secs(60);

/// What `ON COMMIT` says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AtCommit {
    DeleteRows,
    Drop,
}

/// A table with `ON COMMIT`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CommitAction {
    pub(crate) action: AtCommit,
    /// It failed after the last commit, so the table has rows that no statement may see.
    pub(crate) is_overdue: bool,
}

/// The temporary schemas of this scheduler's sessions.
#[derive(Debug, Default)]
pub(crate) struct TemporarySchemas {
    /// Admins see the names of schemas, which must not reveal the IDs of sessions.
    keys: RandomState,
    /// By name, with the end of the session.
    live: Mutex<HashMap<String, CancellationToken>>,
    /// The tables with `ON COMMIT` in each of them.
    at_commit: Mutex<HashMap<String, BTreeMap<TableId, CommitAction>>>,
}

impl TemporarySchemas {
    /// What the session's schema is or would be called.
    pub(crate) fn name(&self, session: &Session) -> String {
        format!("{TEMPORARY_SCHEMA}_{:016x}", self.keys.hash_one(session.id()))
    }

    /// The session's schema, if it has one.
    pub(crate) fn of(&self, session: &Session) -> Option<String> {
        let live = self.live.lock();
        (!live.is_empty()).then(|| self.name(session)).filter(|name| live.contains_key(name))
    }

    /// Keeps the session's schema until the session ends. To be called before the schema is created.
    pub(crate) fn keep(&self, session: &Session) -> String {
        let (name, ended) = (self.name(session), session.ended());
        self.live.lock().insert(name.clone(), ended);
        name
    }

    /// Keeps the schema of a transaction's new tables in the same way.
    pub(crate) fn keep_until(&self, name: String, ended: CancellationToken) {
        self.live.lock().insert(name, ended);
    }

    pub(crate) fn at_commit(&self, session: &Session, table: TableId, action: CommitAction) {
        self.at_commit.lock().entry(self.name(session)).or_default().insert(table, action);
    }

    /// The session's tables with `ON COMMIT`, if it has some. Those that no longer exist are forgotten.
    pub(crate) fn commit_actions(&self, session: &Session, node: &RaftNode) -> Option<BTreeMap<TableId, CommitAction>> {
        let mut all = self.at_commit.lock();
        if all.is_empty() {
            return None;
        }
        let (own, state) = (all.get_mut(&self.name(session))?, node.state());
        own.retain(|table, _| state.tables.contains_key(table));
        Some(own.clone()).filter(|own| !own.is_empty())
    }

    fn live(&self) -> BTreeSet<String> {
        let mut live = self.live.lock();
        live.retain(|_, ended| !ended.is_cancelled());
        self.at_commit.lock().retain(|name, _| live.contains_key(name));
        live.keys().cloned().collect()
    }
}

/// Renews the schemas of this scheduler's sessions, and drops those of sessions that have ended.
pub(crate) async fn renew(node: RaftNode, schemas: Arc<TemporarySchemas>) {
    let (mut wakeups, mut renewed) = (Wakeups::new(node.watch(), TICK), None);
    loop {
        // The state first: a schema is kept before it is created.
        let (state, scheduler, now) = (wakeups.next().await, node.node_id(), Instant::now());
        let live = schemas.live();
        let own = state.temporary_schemas().filter(|(_, lease)| lease.scheduler == scheduler);
        let (kept, ended): (Vec<_>, Vec<_>) = own.map(|(name, _)| name.to_owned()).partition(|n| live.contains(n));
        wakeups.again_if(!live.is_empty() || !ended.is_empty());
        drop_schemas(&node, ended).await;
        let is_due = now.duration_since(*renewed.get_or_insert(now)) >= RENEWAL;
        if kept.is_empty() || (is_due && change(&node, ObjectChange::RenewTemporarySchemas { scheduler }).await) {
            renewed = None;
        }
    }
}

/// The leader's duty. Leases count from the start of its term, since nobody could renew without a leader.
pub(crate) async fn expire(node: RaftNode) {
    let (mut wakeups, mut leases) = (Wakeups::new(node.watch(), TICK), Leases::default());
    loop {
        let state = wakeups.next().await;
        let expired = Vec::from_iter(leases.expired(&state, node.node_id(), Instant::now()));
        wakeups.again_if(!leases.0.is_empty() || !expired.is_empty());
        drop_schemas(&node, expired).await;
    }
}

async fn drop_schemas(node: &RaftNode, names: Vec<String>) {
    if !names.is_empty() {
        change(node, ObjectChange::DropSchemas { names, if_exists: true, cascade: true }).await;
    }
}

async fn change(node: &RaftNode, change: ObjectChange) -> bool {
    let proposed = Box::pin(propose(node, Command::ChangeObjects(Box::new(change)))).await;
    proposed.inspect_err(|error| tracing::debug!(%error, "temporary schemas could not be renewed or dropped")).is_ok()
}

/// The renewals that the leader has seen of each schema, and since when.
#[derive(Debug, Default)]
struct Leases(HashMap<String, (u64, Instant)>);

impl Leases {
    /// The schemas of other schedulers that are no longer renewed, and those that a restore left only tables of.
    fn expired(&mut self, state: &ClusterState, leader: u64, now: Instant) -> BTreeSet<String> {
        let others = state.temporary_schemas().filter(|(_, lease)| lease.scheduler != leader);
        let seen = others.map(|(name, lease)| {
            let unchanged = self.0.get(name).copied().filter(|(renewals, _)| *renewals == lease.renewals);
            (name.to_owned(), unchanged.unwrap_or((lease.renewals, now)))
        });
        self.0 = seen.collect();
        let expired = self.0.iter().filter(|(_, (_, since))| now.duration_since(*since) >= EXPIRY);
        let names = state.tables.values().map(|table| &table.name);
        let orphans = names.filter(|name| name.is_temporary() && !state.has_schema(&name.schema));
        expired.map(|(name, _)| name).chain(orphans.map(|name| &name.schema)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use ancho_control::state::testing::Cluster;

    use super::*;

    #[test]
    fn only_the_schemas_of_a_silent_scheduler_expire() {
        let (mut cluster, mut leases, start) = (Cluster::default(), Leases::default(), Instant::now());
        for scheduler in 1..=3 {
            let create = ObjectChange::CreateTemporarySchema { name: format!("pg_temp_{scheduler}"), scheduler };
            cluster.ok(Command::ChangeObjects(Box::new(create)));
        }
        assert!(leases.expired(&cluster.0, 1, start).is_empty());
        cluster.ok(Command::ChangeObjects(Box::new(ObjectChange::RenewTemporarySchemas { scheduler: 2 })));
        assert!(leases.expired(&cluster.0, 1, start + RENEWAL).is_empty());
        assert_eq!(Vec::from_iter(leases.expired(&cluster.0, 1, start + EXPIRY)), ["pg_temp_3"]);
    }

    #[test]
    fn each_session_has_its_own_schema_once_it_is_kept() {
        let (schemas, one, other) = (TemporarySchemas::default(), Session::default(), Session::default());
        let name = schemas.keep(&one);
        assert_eq!((schemas.of(&one), schemas.of(&other)), (Some(name.clone()), None));
        assert!(name != schemas.name(&other) && !name.contains(one.id()));
    }
}
