//! Runs a statement that writes outside a transaction as a serializable transaction of its own.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_common::{
    error::{ErrorKind, Result},
    release::ClusterVersion,
};
use ancho_control::state::ClusterState;
use ancho_frontend::session::Isolation;
use ancho_planner::{attempt::Attempt, refusal::PlanResult};
use parking_lot::Mutex;

use crate::{
    context::QueryEngine,
    retry::until_alone,
    write::serializable::{Reads, Reserved},
};

/// After so many runs whose reads were outdated, a statement reserves the tables that it reads.
const RUNS_UNRESERVED: usize = 2;
/// A statement that takes this long does so after one.
const SLOW_RUN: Duration = Duration::from_secs(1);
/// Bounds of the time after which a run is too slow to be repeated.
const EARLIEST_WAIVER: Duration = Duration::from_secs(5);
const LATEST_WAIVER: Duration = Duration::from_secs(30);

/// What the earlier runs of a statement leave to the next.
#[derive(Default)]
struct Runs {
    outdated: usize,
    /// The reads of the last attempt, and how long that run took.
    reads: Arc<Reads>,
    took: Duration,
    reserved: Option<Reserved>,
    /// Runs under that reservation.
    reserved_runs: usize,
}

impl QueryEngine {
    /// As [`write_attempts`](Self::write_attempts), at the session's isolation level.
    pub(crate) async fn statement_attempts<T, F, Fut>(&self, work: F) -> Result<T>
    where
        F: Fn(Arc<ClusterState>, Attempt) -> Fut,
        Fut: Future<Output = PlanResult<T>>,
    {
        // A transaction validates its reads when it commits.
        if self.transaction().is_some() || self.default_isolation() == Isolation::Snapshot {
            return Box::pin(self.write_attempts(&work)).await;
        }
        self.require_serializable().await?;
        let runs = Mutex::new(Runs::default());
        let outcome = Box::pin(until_alone(self.partition_wait(), || self.run_once(&runs, &work))).await;
        let is_outdated = runs.lock().reads.is_outdated();
        outcome.map_err(|mut error| {
            if is_outdated && error.kind == ErrorKind::Conflict {
                error.message.push_str(
                    "; if the statement need not be serializable, SET default_transaction_isolation = 'snapshot'",
                );
            }
            error
        })
    }

    /// Refuses serializable writes below cluster version 2.
    pub(super) async fn require_serializable(&self) -> Result<()> {
        if self.node().state().cluster_version() >= ClusterVersion::V2 {
            return Ok(());
        }
        self.node().linearizable().await?.require(ClusterVersion::V2, "serializable isolation")
    }

    /// When a run that begins now falls back to snapshot isolation, as before cluster version 2. Otherwise it would hold
    /// writers up for long, or never commit beside them. A session that has chosen its level keeps it.
    fn waiver(&self) -> Option<Instant> {
        let after = (self.partition_wait() / 2).clamp(EARLIEST_WAIVER, LATEST_WAIVER);
        self.request.settings.isolation.is_none().then(|| Instant::now() + after)
    }

    async fn run_once<T, F, Fut>(&self, runs: &Mutex<Runs>, work: &F) -> Result<T>
    where
        F: Fn(Arc<ClusterState>, Attempt) -> Fut,
        Fut: Future<Output = PlanResult<T>>,
    {
        let wanted = {
            let runs = runs.lock();
            let unreserved = if runs.took >= SLOW_RUN { 1 } else { RUNS_UNRESERVED };
            (runs.outdated >= unreserved && runs.reserved.is_none()).then(|| (runs.reads.set.table_ids(), runs.took))
        };
        if let Some((tables, took)) = wanted {
            let reserved = Box::pin(Reserved::take(self.node(), tables, took)).await;
            runs.lock().reserved = reserved;
        }
        let started = Instant::now();
        let attempts = self.attempts(|state, attempt| {
            let is_reserved = runs.lock().reserved.is_some();
            let reads = Arc::new(Reads::new(Arc::default(), is_reserved).waived_from(self.waiver()));
            runs.lock().reads = Arc::clone(&reads);
            work(state, attempt.with_extension(Arc::clone(&reads.set)).with_extension(reads))
        });
        let outcome = attempts.await;
        runs.lock().note_end(started.elapsed());
        outcome
    }
}

impl Runs {
    fn note_end(&mut self, took: Duration) {
        self.took = took;
        self.outdated += usize::from(self.reads.is_outdated());
        self.reserved_runs += usize::from(self.reserved.is_some());
        // It lasts for three runs. Then the writers that waited get their turn.
        if self.reserved_runs >= 3 {
            (self.reserved, self.reserved_runs, self.outdated) = (None, 0, 0);
        }
    }
}
