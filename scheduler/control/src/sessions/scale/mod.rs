//! Measures the control plane at the size of a large cluster, in one thread: the real state machine, placement and the
//! leader's side of sessions, with simulated executors. There is no network, log or disk.
mod leader;
#[cfg(test)]
mod tests;
pub mod warehouse;

use std::time::{Duration, Instant};

use ancho_core::{
    error::{Error, Result},
    machine::resident_bytes,
};
use serde::Serialize;

use self::leader::Leader;

/// Commits and heartbeats over which times are averaged.
const SAMPLES: u32 = 50;

/// How large the cluster is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Size {
    /// At least two.
    pub executors: usize,
    /// In all tables.
    pub partitions: usize,
    /// Buckets of each table.
    pub partitions_per_table: usize,
    /// Owners of each partition.
    pub replicas: usize,
    /// Commits that each partition has had.
    pub commits: usize,
}

impl Size {
    /// The largest cluster that the manual speaks of.
    pub const FULL: Self =
        Self { executors: 200, partitions: 100_000, partitions_per_table: 1_000, replicas: 2, commits: 2 };
    /// One to compare it with.
    pub const SMALL: Self = Self { executors: 4, partitions: 200, partitions_per_table: 100, replicas: 2, commits: 2 };
}

/// What was measured.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// Of this cluster.
    pub size: Size,
    /// Growth of the process's resident memory while the state was built; `None` where the system does not tell.
    pub state_memory_bytes: Option<u64>,
    /// Its further growth by the leader's sessions and the executors' reports.
    pub sessions_memory_bytes: Option<u64>,
    /// The state as a Raft snapshot stores it.
    pub state_json_bytes: usize,
    /// All assignments of the executor that has the most.
    pub whole_assignment_bytes: usize,
    /// A heartbeat of an executor on which nothing changed.
    pub heartbeat_bytes: usize,
    /// The leader's time for it.
    pub heartbeat_time: Duration,
    /// One commit to one partition, on average.
    pub commit: Cost,
    /// From marking one executor down until its partitions are served and new replicas are ordered.
    pub failover: Cost,
    /// Partitions that nobody serves after that.
    pub unserved: usize,
    /// New partitions that were placed at once: a tenth of all.
    pub placed: usize,
    /// The time for choosing their owners.
    pub placement_time: Duration,
    /// Moves that give a new executor its share.
    pub rebalance_moves: usize,
    /// The time for planning them.
    pub rebalance_time: Duration,
}

/// What an event costs the leader.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Cost {
    /// For applying its entries, and for all sessions and placement.
    pub time: Duration,
    /// Raft entries.
    pub entries: usize,
    /// The largest of them, as JSON.
    pub largest_entry_bytes: usize,
    /// Messages to executors.
    pub messages: usize,
    /// The largest of them.
    pub largest_message_bytes: usize,
    /// Assignments that sessions compared with what their executors know.
    pub examined: u64,
    /// Sessions that looked at an entry.
    pub woken: usize,
}

impl Report {
    /// Each figure with its label, for people.
    #[must_use]
    pub fn rows(&self) -> Vec<(&'static str, String)> {
        let bytes = |bytes: usize| format!("{bytes} B");
        let memory = |bytes: Option<u64>| bytes.map_or("unknown".to_owned(), |b| format!("{:.1} MB", b as f64 / 1e6));
        let time = |time: Duration| format!("{time:.1?}");
        vec![
            ("executors", self.size.executors.to_string()),
            ("partitions", self.size.partitions.to_string()),
            ("state in memory", memory(self.state_memory_bytes)),
            ("sessions in memory", memory(self.sessions_memory_bytes)),
            ("state as JSON", memory(Some(self.state_json_bytes as u64))),
            ("whole assignment", bytes(self.whole_assignment_bytes)),
            ("idle heartbeat", bytes(self.heartbeat_bytes)),
            ("idle heartbeat: time", time(self.heartbeat_time)),
            ("commit: time", time(self.commit.time)),
            ("commit: assignment update", bytes(self.commit.largest_message_bytes)),
            ("commit: executors told", self.commit.messages.to_string()),
            ("failover: time", time(self.failover.time)),
            ("failover: entries", self.failover.entries.to_string()),
            ("failover: largest entry", bytes(self.failover.largest_entry_bytes)),
            ("failover: partitions not served", self.unserved.to_string()),
            ("placement: partitions", self.placed.to_string()),
            ("placement: time", time(self.placement_time)),
            ("new executor: moves", self.rebalance_moves.to_string()),
            ("new executor: planning time", time(self.rebalance_time)),
        ]
    }
}

/// Builds a cluster of a size and measures it. Blocks. Memory that an earlier run has freed makes the next one look
/// smaller, so small sizes go first.
///
/// # Errors
/// The size makes no cluster, or the state refuses a command.
pub fn run(size: Size) -> Result<Report> {
    if size.executors < size.replicas.max(2) || [size.partitions, size.partitions_per_table, size.replicas].contains(&0)
    {
        return Err(Error::invalid(
            "a cluster needs partitions, replicas, and at least two executors, one for each replica",
        ));
    }
    let at_start = resident_bytes();
    let mut leader = Leader::build(size)?;
    let with_state = resident_bytes();
    let whole_assignment_bytes = leader.open_sessions()?;
    let with_sessions = resident_bytes();
    let state_json_bytes = leader.state_json_bytes();

    let (heartbeat_bytes, heartbeat_time) = timed(|| (0..SAMPLES).try_fold(0, |_, _| leader.idle_heartbeat()));
    let all = leader.measure(|leader| (0..SAMPLES).try_for_each(|number| leader.commit_one(number as usize)))?;
    let commit = Cost {
        time: all.time / SAMPLES,
        entries: all.entries / SAMPLES as usize,
        messages: all.messages / SAMPLES as usize,
        woken: all.woken / SAMPLES as usize,
        examined: all.examined / u64::from(SAMPLES),
        ..all
    };
    let (placed, placement_time) = timed(|| leader.place_new(size.partitions.div_ceil(10), size.replicas));
    let (rebalance_moves, rebalance_time) = timed(|| leader.plan_for_newcomer());
    let failover = leader.measure(Leader::lose_an_executor)?;
    let growth = |from: Option<u64>, to: Option<u64>| Some(to?.saturating_sub(from?));
    Ok(Report {
        size,
        state_memory_bytes: growth(at_start, with_state),
        sessions_memory_bytes: growth(with_state, with_sessions),
        state_json_bytes,
        whole_assignment_bytes,
        heartbeat_bytes: heartbeat_bytes?,
        heartbeat_time: heartbeat_time / SAMPLES,
        commit,
        failover,
        unserved: leader.unserved(),
        placed,
        placement_time,
        rebalance_moves: rebalance_moves?,
        rebalance_time,
    })
}

fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let began = Instant::now();
    (work(), began.elapsed())
}
