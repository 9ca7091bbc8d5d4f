//! Settings of a node of the group.
use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use super::error::{Error, Result};

/// How a scheduler takes part in its group.
#[derive(Debug, Clone)]
pub struct RaftOptions {
    /// This node's number. Without one it is the number stored in the directory, or that of the peer whose URL is
    /// `advertise_url`, or that of the only peer.
    pub node_id: Option<u64>,
    /// URL at which the other schedulers reach this one's internal service.
    pub advertise_url: String,
    /// All members by number, this node included: 1, 3 or 5 of them. A formed group goes by its own member list; a URL
    /// given here then only says where to find a member, until the next membership change.
    pub peers: BTreeMap<u64, String>,
    /// Holds `raft.db`; made if missing.
    pub data_dir: PathBuf,
    /// Time between two signs of life of a leader.
    pub heartbeat: Duration,
    /// Range from which a follower draws how long it waits for a leader, on top of the leader's lease.
    pub election_timeout: (Duration, Duration),
    /// Log entries between two checks whether the log outweighs the last snapshot; the log behind a snapshot is dropped.
    pub snapshot_every: u64,
    /// The operator agrees that a cluster with an object store is raised from version 1, 2 or 3.
    pub may_raise_with_store: bool,
    /// How long an executor may serve without a leader. That raise waits so long for those that did not stop in order.
    pub executor_lease: Duration,
}

impl RaftOptions {
    /// The default of [`Self::executor_lease`].
    pub const EXECUTOR_LEASE: Duration = Duration::from_secs(8);
    /// The default. The leader's lease is as long as the maximum, so an election begins after 1.3 to 1.6 s of silence.
    pub const ELECTION_TIMEOUT: (Duration, Duration) = (Duration::from_millis(500), Duration::from_millis(800));

    /// A group of one, with default timing.
    pub fn single(advertise_url: impl Into<String>, data_dir: impl Into<PathBuf>) -> Self {
        let advertise_url = advertise_url.into();
        Self {
            node_id: None,
            peers: BTreeMap::from([(1, advertise_url.clone())]),
            advertise_url,
            data_dir: data_dir.into(),
            heartbeat: Duration::from_millis(250),
            election_timeout: Self::ELECTION_TIMEOUT,
            snapshot_every: 5000,
            may_raise_with_store: false,
            executor_lease: Self::EXECUTOR_LEASE,
        }
    }

    /// A member of a group, with default timing.
    pub fn member(
        node_id: u64,
        advertise_url: impl Into<String>,
        peers: BTreeMap<u64, String>,
        data_dir: impl Into<PathBuf>,
    ) -> Self {
        Self { node_id: Some(node_id), peers, ..Self::single(advertise_url, data_dir) }
    }

    /// The number of this node, given the one stored in its directory.
    ///
    /// # Errors
    /// The settings contradict each other, or the directory.
    pub(super) fn resolve_node_id(&self, stored: Option<u64>, joining: bool) -> Result<u64> {
        if joining && self.node_id.or(stored).is_none() {
            return Err(Error::Config("a scheduler that joins needs a number: give --node-id".into()));
        }
        let by_url = || self.peers.iter().find(|(_, url)| **url == self.advertise_url).map(|(id, _)| *id);
        let only = || (self.peers.len() == 1).then(|| self.peers.keys().next().copied()).flatten();
        let node_id = match (self.node_id, stored) {
            (Some(configured), Some(stored)) if configured != stored => {
                return Err(Error::NodeId { path: self.data_dir.clone(), stored, configured });
            }
            (Some(id), _) | (None, Some(id)) => id,
            (None, None) => by_url().or_else(only).ok_or_else(|| {
                Error::Config(format!(
                    "no peer has the advertised URL {}: set the node id, or list this node among the peers",
                    self.advertise_url
                ))
            })?,
        };
        if stored.is_none() && !joining {
            self.check_first_peers(node_id)?;
        }
        Ok(node_id)
    }

    /// Checks that the peers can form a new group with node `node_id`.
    pub(super) fn check_first_peers(&self, node_id: u64) -> Result<()> {
        if !matches!(self.peers.len(), 1 | 3 | 5) {
            let listed = self.peers.len();
            return Err(Error::Config(format!("{listed} scheduler peers are listed: a group has 1, 3 or 5 members")));
        }
        if !self.peers.contains_key(&node_id) {
            let ids: Vec<_> = self.peers.keys().collect();
            return Err(Error::Config(format!("node {node_id} is not among the scheduler peers {ids:?}: list it")));
        }
        Ok(())
    }

    /// The configured URLs. Without `--peers` they hold only this node, perhaps under a default number.
    pub(super) fn configured(&self, node_id: u64) -> BTreeMap<u64, String> {
        if self.peers.values().eq([&self.advertise_url]) {
            return BTreeMap::from([(node_id, self.advertise_url.clone())]);
        }
        self.peers.clone()
    }

    pub(super) fn raft_config(&self) -> Result<openraft::Config> {
        let millis = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
        openraft::Config {
            cluster_name: "ancho".into(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election_timeout.0),
            election_timeout_max: millis(self.election_timeout.1),
            // Sending and installing a whole snapshot.
            install_snapshot_timeout: 60_000,
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            // A follower that was away for a short while catches up from the log.
            max_in_snapshot_log_to_keep: self.snapshot_every.min(1000),
            replication_lag_threshold: self.snapshot_every.saturating_mul(2),
            // A restarted leader is elected anew: its state may be behind what it once served, and only a blank
            // entry of a new term proves that it has caught up.
            enable_leader_restore: Some(false),
            // A member that was cut off does not raise its term, so it deposes no leader when it returns.
            enable_pre_vote: Some(true),
            // Turned on once the log names this directory as a member.
            enable_elect: false,
            // A member that runs on an older copy of its directory gets the missing entries again.
            allow_log_reversion: Some(true),
            ..openraft::Config::default()
        }
        .validate()
        .map_err(|e| Error::Config(format!("consensus timing: {e}")))
    }
}
