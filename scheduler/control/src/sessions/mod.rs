//! Sessions of executors: who is alive, upwards; what to hold, downwards.
//!
//! ```text
//!   executor                         leader
//!     Hello ───────────────────────►  RegisterExecutor through the log
//!         ◄──────────────────────── Welcome (length of the session), Assignments
//!     Beat (what is loaded) ───────►  renewed; what changed goes through the log
//!         ◄──────────────────────── Ack, once a majority confirms that this is still the leader
//!         ◄──────────────────────── what changes in them
//!     … silence …                     ExecutorDown through the log, a session's length and a margin later
//! ```
//!
//! Only the leader keeps sessions; a follower names the leader and hangs up. A session belongs to one term: when the
//! leader loses its office, all its sessions end and the executors turn to the next leader, which waits a full session
//! before it gives anyone up. An acknowledgement lets an executor serve on, so it is given only by a leader that a
//! majority confirms after the beat arrived: a leader that is cut off cannot keep executors serving.
//!
//! [`SessionManager::start`] also starts the background duties: the leader marks silent executors down, places
//! partitions that have no owner ([`crate::placement`]), moves others and gives up loads of tables that nobody carries on,
//! every scheduler checks its state's invariants.
//!
//! What is decided here stands in modules without clock and I/O, which the simulation of the control plane runs, too:
//! [`ledger`], [`claims`], [`assignments`], [`feed`], [`loads`], [`moving`], [`absence`]. [`scale`] drives them at
//! the size of a large cluster.
pub mod absence;
pub mod assignments;
mod background;
pub mod claims;
pub mod fanout;
pub mod feed;
pub mod ledger;
pub mod loads;
pub mod moving;
mod recovery;
mod relevance;
pub mod scale;
mod session;
pub mod stored;
mod suspicions;
mod wait;

#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use ancho_core::{duty::Supervisor, ids::RequestId};
use ancho_macros::async_trait;
use ancho_proto::v1::SessionUp;
use futures::{Stream, StreamExt};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Response, Status, Streaming};

use self::{
    fanout::Fanout,
    ledger::Ledger,
    moving::{Copies, MovingOptions},
    session::Session,
};
use crate::{
    placement::{PlacementPolicy, failover::Quarantine},
    raft::{RaftNode, SessionHandler, SessionStream},
    state::{Command, Request},
};

pub use self::wait::{WaitError, hindrance, loading_primary, unserved, wait_loaded, wait_served, wait_until};

/// Settings of the sessions.
#[derive(Debug, Clone)]
pub struct SessionOptions {
    /// How long an executor may serve after the last acknowledged beat was sent.
    pub ttl: Duration,
    /// How much longer than `ttl` the leader waits before it gives an executor up: for clocks of different speed.
    pub margin: Duration,
    /// Internal services of all schedulers, told to executors.
    pub scheduler_urls: Vec<String>,
    /// How long the state must be still before partitions are placed; bundles the changes of one moment.
    pub placement_debounce: Duration,
    /// How long an executor must be down before its partitions are given to others where a snapshot has their rows.
    pub failover_after: Duration,
    /// The same for one that was stopped in order.
    pub restart_grace: Duration,
    /// Limits of placement.
    pub placement: PlacementPolicy,
    /// Limits of moves.
    pub moving: MovingOptions,
    /// How long an executor must have been there, and nothing else be moving, before it gets its share.
    pub settle: Duration,
    /// How long a load of a table may go without a renewal before the leader gives it up.
    pub load_patience: Duration,
}

impl Default for SessionOptions {
    fn default() -> Self {
        Self {
            // With the margin and a sweep, a death is known within ten seconds.
            ttl: crate::raft::RaftOptions::EXECUTOR_LEASE,
            margin: Duration::from_millis(1500),
            scheduler_urls: Vec::new(),
            placement_debounce: Duration::from_millis(200),
            failover_after: Duration::ZERO,
            restart_grace: Duration::from_secs(60),
            placement: PlacementPolicy::default(),
            moving: MovingOptions::default(),
            settle: Duration::from_secs(1),
            load_patience: Duration::from_secs(30),
        }
    }
}

/// Keeps the sessions of executors while this scheduler leads. Cheap to clone.
#[derive(Clone)]
pub struct SessionManager {
    inner: Arc<Inner>,
}

struct Inner {
    raft: RaftNode,
    options: SessionOptions,
    ledger: Mutex<Ledger>,
    fanout: Mutex<Fanout>,
    /// What executors said of their copies since this scheduler leads.
    copies: Mutex<Copies>,
    /// They said something new.
    copied: Notify,
    quarantine: Arc<Mutex<Quarantine>>,
    /// A suspicion was reported.
    suspected: Notify,
    /// Ends all sessions when this scheduler stops.
    stop: CancellationToken,
}

impl SessionManager {
    /// Sessions of this scheduler's part of the group. They end when `stop` is cancelled.
    #[must_use]
    pub fn new(raft: RaftNode, options: SessionOptions, stop: CancellationToken) -> Self {
        let ledger = Mutex::new(Ledger::new(options.ttl + options.margin, sweep_interval(options.ttl)));
        let (fanout, copies, copied) = (Mutex::default(), Mutex::default(), Notify::new());
        let (quarantine, suspected) = (Arc::default(), Notify::new());
        let inner = Inner { raft, options, ledger, fanout, copies, copied, quarantine, suspected, stop };
        Self { inner: Arc::new(inner) }
    }

    /// Starts the duties of the control plane.
    pub fn start(&self, duties: &Supervisor) {
        let inner = &self.inner;
        duties.always("session_updates", inner, background::wake_sessions);
        duties.always("invariants", inner, background::check_invariants);
        duties.leading("catalog", &inner.raft, RaftNode::keep_catalog);
        duties.in_term("timeline", inner, recovery::begin_timeline);
        duties.in_term("executor_leases", inner, background::mark_down);
        duties.in_term("failover", inner, suspicions::fail_over);
        duties.in_term("placement", inner, background::place);
        duties.in_term("moves", inner, background::move_partitions);
        duties.in_term("abandoned_loads", inner, background::give_up_loads);
    }

    /// Serves one session of messages from anywhere; [`SessionHandler::session`] is this for messages from the network.
    pub fn open(&self, inbound: impl Stream<Item = Result<SessionUp, Status>> + Send + 'static) -> SessionStream {
        let (outbound, receiver) = mpsc::channel(16);
        let session = Session::new(Arc::clone(&self.inner), inbound.boxed(), outbound);
        tokio::spawn(session.run());
        Box::pin(ReceiverStream::new(receiver))
    }
}

impl Inner {
    /// The fan-out at the newest state, which is read under its lock so that it never goes back.
    fn fanout(&self) -> MutexGuard<'_, Fanout> {
        let mut fanout = self.fanout.lock();
        fanout.advance(self.raft.state());
        fanout
    }

    /// The term in which this scheduler leads now, if it does.
    fn term_led(&self) -> Option<u64> {
        self.raft.leadership().borrow().term_led()
    }

    /// Writes what this scheduler decides as the leader of a term. A later leader must not carry it out: by then it may be wrong.
    async fn propose(&self, term: u64, command: Command) -> Result<(), ancho_core::error::Error> {
        self.raft.begin_timeline(term).await?;
        // The leader fills in the time when it writes the entry.
        let request = Request { id: RequestId::new(), now_ms: 0, command };
        self.raft.propose_in_term(term, request).await?.outcome?;
        Ok(())
    }
}

/// Does work that grows with the cluster off the network threads. A panic reaches the caller.
async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    match tokio::task::spawn_blocking(work).await {
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        outcome => outcome.ok(),
    }
}

/// How often lapsed sessions are looked for: a tenth of a session, so it lapses that much late at most.
#[must_use]
pub fn sweep_interval(ttl: Duration) -> Duration {
    (ttl / 10).clamp(Duration::from_millis(20), Duration::from_millis(500))
}

#[async_trait]
impl SessionHandler for SessionManager {
    async fn session(&self, inbound: Streaming<SessionUp>) -> Result<Response<SessionStream>, Status> {
        Ok(Response::new(self.open(inbound)))
    }
}
