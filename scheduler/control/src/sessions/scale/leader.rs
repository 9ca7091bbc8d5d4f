//! A leader without I/O, and executors that serve at once whatever they are assigned.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    durability::REPLICAS,
    error::{Error, Result},
    ids::{ExecutorId, RequestId, TableId, WriteId},
    release::{ExecutorRelease, Release},
};
use ancho_proto::v1::{self, session_down::Body as Down, session_up::Body as Up};
use prost::Message;
use uuid::Uuid;

use super::{Cost, Size, timed};
use crate::{
    placement::{self, PlacementPolicy},
    sessions::{
        claims::{Claims, Correction},
        fanout::{Fanout, Inbox},
        feed::{Due, Feed},
        relevance,
    },
    state::{
        ClusterState, ColumnSummary, Command, Partition, Protection, Request, StagedPart,
        testing::{new_table, write},
    },
};

const INCARNATION: &str = "00000000-0000-4000-8000-000000000001";
/// Rounds of placement after which a failover counts as endless.
const MOST_ROUNDS: usize = 1_000;

/// Both ends of a session.
struct Link {
    claims: Claims,
    feed: Feed,
    inbox: Arc<Inbox>,
    /// Of the executor's last heartbeat.
    sequence: u64,
}

impl Link {
    fn look(&mut self, fanout: &Fanout) {
        let (state, changed) = fanout.take(&self.inbox);
        if self.feed.observe_changed(&state, changed) {
            self.claims.reconsider();
        }
    }

    /// The executor says what it serves now. Answers the bytes of that.
    fn beat(&mut self, loaded: Vec<v1::Loaded>, unloaded: Vec<u64>) -> Result<usize> {
        self.sequence += 1;
        let (disk_used_bytes, disk_free_bytes) = (1 << 40, 1 << 40);
        let beat = v1::Beat { sequence: self.sequence, loaded, disk_used_bytes, disk_free_bytes, ..Default::default() };
        let changes = v1::BeatChanges { beat: Some(beat), unloaded, same_hindrances: true };
        if !self.claims.take_changes(&changes) {
            return Err(Error::internal("a heartbeat was not taken"));
        }
        Ok(v1::SessionUp { body: Some(Up::BeatChanges(changes)) }.encoded_len())
    }

    /// Sends what is due, and has the executor report what came or went. Answers the bytes of the assignments.
    fn tell(&mut self, cost: &mut Cost) -> Result<usize> {
        let (mut bytes, only_versions) = (0, self.feed.due() == Due::Versions);
        for message in self.feed.messages() {
            cost.messages += 1;
            cost.largest_message_bytes = cost.largest_message_bytes.max(message.encoded_len());
            let Down::AssignmentChanges(changes) = message else { continue };
            bytes += changes.encoded_len();
            if !only_versions {
                let assigned = changes.partitions.iter().filter_map(|change| change.assignment.as_ref());
                let loaded = assigned.map(|a| v1::Loaded { partition_id: a.partition_id, epoch: a.epoch, version: 0 });
                self.beat(loaded.collect(), changes.removed_partitions)?;
            }
        }
        Ok(bytes)
    }
}

#[derive(Default)]
pub(super) struct Leader {
    state: Arc<ClusterState>,
    executors: usize,
    fanout: Fanout,
    links: BTreeMap<ExecutorId, Link>,
    /// The sessions that have something to do.
    awake: BTreeSet<ExecutorId>,
    cost: Cost,
}

impl Leader {
    /// A cluster without tables and sessions.
    pub(super) fn with_executors(executors: usize) -> Result<Self> {
        let mut leader = Self { executors, ..Self::default() };
        leader.apply(Command::InitCluster { cluster_id: "scale".into() })?;
        leader.apply(Command::RaiseClusterVersion { to: Release::BUILT.cluster_versions.max })?;
        for number in 0..executors {
            leader.apply(Claims::new(hello(number)).registration())?;
        }
        Ok(leader)
    }

    /// The state of a cluster of this size, without sessions.
    pub(super) fn build(size: Size) -> Result<Self> {
        let mut leader = Self::with_executors(size.executors)?;
        for first in (0..size.partitions).step_by(size.partitions_per_table) {
            let buckets = size.partitions_per_table.min(size.partitions - first);
            leader.apply(creation(&format!("t{first}"), buckets, size.replicas))?;
        }
        let tables: Vec<TableId> = leader.state.tables.keys().copied().collect();
        for table in tables {
            for _ in 0..size.commits {
                let parts = leader.state.tables[&table].partitions.values().filter_map(staged).collect();
                leader.apply(write(table, WriteId::new(), parts))?;
            }
        }
        Ok(leader)
    }

    /// Every executor gets its assignments and reports them. Answers the bytes of the largest.
    pub(super) fn open_sessions(&mut self) -> Result<usize> {
        let mut largest = 0;
        for hello in (0..self.executors).map(hello) {
            let id = ExecutorId(hello.executor_id.clone());
            let inbox = self.fanout.subscribe(&id);
            let mut link = Link { feed: Feed::new(&hello), claims: Claims::new(hello), inbox, sequence: 0 };
            link.claims.take(v1::Beat::default());
            link.look(&self.fanout);
            largest = largest.max(link.tell(&mut self.cost)?);
            self.awake.insert(id.clone());
            self.links.insert(id, link);
        }
        self.settle()?;
        Ok(largest)
    }

    /// What some work costs.
    pub(super) fn measure(&mut self, work: impl FnOnce(&mut Self) -> Result<()>) -> Result<Cost> {
        self.cost = Cost::default();
        let (outcome, time) = timed(|| work(self));
        outcome.map(|()| Cost { time, ..self.cost })
    }

    pub(super) fn state(&self) -> &ClusterState {
        &self.state
    }

    pub(super) fn state_json_bytes(&self) -> usize {
        serde_json::to_vec(&*self.state).map_or(0, |json| json.len())
    }

    /// Answers its bytes.
    pub(super) fn idle_heartbeat(&mut self) -> Result<usize> {
        let link = self.links.values_mut().next().ok_or_else(|| Error::internal("there is no session"))?;
        let bytes = link.beat(Vec::new(), Vec::new())?;
        link.look(&self.fanout);
        match link.claims.check(&self.state) {
            Correction::None => Ok(bytes),
            other => Err(Error::internal(format!("an idle heartbeat calls for {other:?}"))),
        }
    }

    /// Commits to one partition, and does what the sessions and the duty of placement do after that.
    pub(super) fn commit_one(&mut self, number: usize) -> Result<()> {
        let former = Arc::clone(&self.state);
        let Some(table) = former.tables.values().next() else { return Ok(()) };
        let parts = table.partitions.values().nth(number % table.partitions.len()).and_then(staged);
        self.apply(write(table.id, WriteId::new(), parts.into_iter().collect()))?;
        self.settle()?;
        if relevance::layout_differs(&former, &self.state) {
            self.place(&PlacementPolicy::default())?;
        }
        Ok(())
    }

    /// Chooses the owners of a new table, without creating it. Answers how many partitions got all of theirs.
    pub(super) fn place_new(&self, buckets: usize, replicas: usize) -> usize {
        let mut request = request(creation("new", buckets, replicas));
        placement::stamp(&self.state, &mut request, 1);
        let Command::CreateTable(table) = request.command else { return 0 };
        table.partitions.iter().filter(|partition| partition.owners.len() == replicas).count()
    }

    /// Plans the moves for one more executor, without beginning them. Answers how many there are.
    pub(super) fn plan_for_newcomer(&self) -> Result<usize> {
        let mut state = ClusterState::clone(&self.state);
        state.apply(request(Claims::new(hello(self.executors)).registration())).outcome?;
        Ok(placement::moves::due(&state, &PlacementPolicy::default()).moves.len())
    }

    pub(super) fn lose_an_executor(&mut self) -> Result<()> {
        let lost = self.links.pop_first().ok_or_else(|| Error::internal("there is no session"))?.1.claims;
        self.apply(lost.farewell(true))?;
        self.place(&PlacementPolicy { given_up: BTreeSet::from([lost.id]), ..PlacementPolicy::default() })
    }

    pub(super) fn unserved(&self) -> usize {
        let partitions = self.state.tables.values().flat_map(|table| table.partitions.values());
        partitions.filter(|partition| self.state.serving_primary(partition).is_none()).count()
    }

    fn place(&mut self, policy: &PlacementPolicy) -> Result<()> {
        for _ in 0..MOST_ROUNDS {
            self.settle()?;
            let Some(command) = placement::next(&self.state, policy, &Default::default()) else { return Ok(()) };
            self.apply(command)?;
        }
        Err(Error::internal("placement does not come to an end"))
    }

    /// Applies an entry while the former state is still shared, and shows the new one to the sessions that it concerns.
    pub(super) fn apply(&mut self, command: Command) -> Result<()> {
        let mut request = request(command);
        placement::stamp(&self.state, &mut request, 1);
        let bytes = serde_json::to_vec(&request).map_or(0, |json| json.len());
        self.cost.entries += 1;
        self.cost.largest_entry_bytes = self.cost.largest_entry_bytes.max(bytes);
        let mut state = ClusterState::clone(&self.state);
        state.apply(request).outcome?;
        self.state = Arc::new(state);
        for executor in self.fanout.advance(Arc::clone(&self.state)) {
            let Some(link) = self.links.get_mut(&executor) else { continue };
            let before = link.feed.examined();
            link.look(&self.fanout);
            self.cost.woken += 1;
            self.awake.insert(executor);
            self.cost.examined += link.feed.examined() - before;
        }
        Ok(())
    }

    /// Goes on until the executors know their assignments and the state their reports.
    pub(super) fn settle(&mut self) -> Result<()> {
        for _ in 0..MOST_ROUNDS {
            let mut corrections = Vec::new();
            for executor in std::mem::take(&mut self.awake) {
                let Some(link) = self.links.get_mut(&executor) else { continue };
                if link.feed.due() != Due::Nothing {
                    link.tell(&mut self.cost)?;
                }
                if let Correction::Write(command) = link.claims.check(&self.state) {
                    corrections.push(*command);
                    self.awake.insert(executor);
                }
            }
            if corrections.is_empty() {
                return Ok(());
            }
            for command in corrections {
                self.apply(command)?;
            }
        }
        Err(Error::internal("the reports of executors do not come to an end"))
    }
}

pub(super) fn request(command: Command) -> Request {
    Request { id: RequestId::new(), now_ms: 1_700_000_000_000, command }
}

pub(super) fn hello(number: usize) -> v1::Hello {
    v1::Hello {
        executor_id: Uuid::from_u128((number as u128 + 1) << 96).to_string(),
        incarnation: INCARNATION.into(),
        url: format!("http://executor-{number}:50061"),
        version: ExecutorRelease::current().to_string(),
        ..Default::default()
    }
}

fn creation(name: &str, buckets: usize, replicas: usize) -> Command {
    let mut table = new_table(name, u32::try_from(buckets).unwrap_or(u32::MAX), &[]);
    table.params.insert(REPLICAS.to_owned(), replicas.to_string());
    Command::CreateTable(Box::new(table))
}

/// A few rows that all owners have prepared.
pub(super) fn staged(partition: &Partition) -> Option<StagedPart> {
    let (primary, followers) = partition.owners.split_first()?;
    let followers = followers.iter().map(|id| (id.clone(), INCARNATION.to_owned())).collect();
    let column = |min: &str, max: &str| ColumnSummary { nulls: Some(0), min: Some(min.into()), max: Some(max.into()) };
    Some(StagedPart {
        protection: Protection { followers, uploaded: None },
        partition: partition.id,
        epoch: partition.epoch,
        executor: primary.clone(),
        incarnation: INCARNATION.into(),
        rows: 5,
        bytes: 50,
        columns: vec![column("1", "5"), column("a", "b")],
        deleted: 0,
        base: None,
    })
}
