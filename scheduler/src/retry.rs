//! Trying again: a statement whose partition has no serving owner waits for one, as long as nothing was sent or changed.
use std::{future::Future, sync::Arc, time::Duration};

use ancho_control::{raft::RaftNode, state::ClusterState};
use ancho_core::error::{Condition, Error, ErrorKind, Result};
use ancho_planner::{catalog::past::Refusal, options::PlanOptions, refusal::PlanResult};
use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use futures::FutureExt;
use tokio::time::Instant;

use crate::rerun::Reruns;

/// Pause before the next try, unless the state changes first.
const PAUSE: Duration = Duration::from_millis(250);

/// The least time that a rerouted statement gives the new owners to serve.
const NEW_OWNERS: Duration = Duration::from_secs(5);

/// Losses that a result or an ingestion survives once it has begun. Each repeats its work.
pub(crate) const MAX_RESUMPTIONS: usize = 5;

/// What the failures of a statement's earlier attempts change for the next.
#[derive(Clone, Copy, Default)]
pub(crate) struct Retry {
    pub(crate) options: PlanOptions,
    stale_routes: usize,
}

impl Retry {
    /// Set if the next attempt should read former versions from the object store. The cluster state does not tell that
    /// an owner has lost them, by restoring a partition or by freeing a full disk. A single refusal is usual during a move.
    pub(crate) fn refusal(self) -> Option<Refusal> {
        (self.stale_routes > 1).then_some(Refusal { is_final: self.stale_routes > 12, newest: None })
    }
}

/// Runs `attempt` on the newest state, again and again while it fails for a reason that passes: an owner that is down,
/// a partition that is being loaded, a route that is out of date. A plan that is refused is made again as the refusal
/// says. With `reruns`, it also runs again if other queries held the memory.
///
/// # Errors
/// What the last attempt raised; `Unavailable` at once where no majority of schedulers is reached.
pub(crate) async fn until_served<T, F, Fut>(
    node: &RaftNode,
    wait: Duration,
    mut reruns: Option<Reruns>,
    mut attempt: F,
) -> Result<T>
where
    F: FnMut(Arc<ClusterState>, Retry) -> Fut,
    Fut: Future<Output = PlanResult<T>>,
{
    let mut deadline = Instant::now() + wait;
    let mut retry = Retry::default();
    let mut changes = node.watch();
    loop {
        let state = node.linearizable().await?;
        changes.borrow_and_update();
        let failure = match attempt(state, retry).await {
            Ok(value) => return Ok(value),
            Err(failure) => failure,
        };
        if let Some(next) = failure.replan.and_then(|replan| replan.next(retry.options)) {
            retry.options = next;
            continue;
        }
        let error = failure.error;
        if let Some(reruns) = &mut reruns
            && reruns.wait_after(&error).boxed().await?
        {
            deadline = Instant::now() + wait;
            continue;
        }
        // However long a statement has run, a move or a relayout does not fail it.
        let is_rerouted = error.kind == ErrorKind::StaleRoute && retry.stale_routes == 0;
        if !passes(&error) || (Instant::now() >= deadline && !is_rerouted) {
            return Err(surface(error));
        }
        if is_rerouted {
            deadline = deadline.max(Instant::now() + wait.min(NEW_OWNERS));
        }
        tracing::debug!(%error, "trying a statement again");
        retry.stale_routes += usize::from(error.kind == ErrorKind::StaleRoute);
        // A replica has no version from before it was copied; the primary is mostly the oldest.
        retry.options.any_replica &= retry.stale_routes == 0;
        // A changed state is tried at once, but not in a hot loop.
        tokio::time::sleep(Duration::from_millis(20)).await;
        let _ = tokio::time::timeout(PAUSE, changes.changed()).await;
    }
}

/// First pause after a conflict; it doubles.
const FIRST_PAUSE: Duration = Duration::from_millis(8);
/// Longest pause after a conflict.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// The pauses between the runs of a statement that meets conflicts.
pub(crate) struct Backoff {
    wait: Duration,
    first_conflict: Option<Instant>,
    pauses: ExponentialBackoff,
}

impl Backoff {
    pub(crate) fn new(wait: Duration) -> Self {
        let pauses = ExponentialBuilder::new().with_min_delay(FIRST_PAUSE).with_max_delay(LONGEST_PAUSE);
        Self { wait, first_conflict: None, pauses: pauses.without_max_times().build() }
    }

    /// To be asked after each conflict. The time counts from the first: that run may have waited for another writer.
    pub(crate) fn is_overdue(&mut self) -> bool {
        self.first_conflict.get_or_insert_with(Instant::now).elapsed() >= self.wait
    }

    pub(crate) async fn pause(&mut self) {
        // Full jitter, so that writers that met do not meet again: backon's own only lengthens a delay.
        let pause = self.pauses.next().unwrap_or(LONGEST_PAUSE).mul_f64(rand::random::<f64>());
        tokio::time::sleep(pause).await;
    }
}

/// Runs a statement from its start again while other writes come between, for at most `wait` after its first conflict: a
/// conflict means that it changed nothing.
///
/// # Errors
/// What the last run raised.
pub async fn until_alone<T, F, Fut>(wait: Duration, mut statement: F) -> Result<T>
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<T>>,
{
    let mut backoff = Backoff::new(wait);
    loop {
        let error = match statement().await {
            Err(error) if error.kind == ErrorKind::Conflict && !backoff.is_overdue() => error,
            other => return other,
        };
        tracing::debug!(%error, "running a statement again");
        backoff.pause().await;
    }
}

/// The cluster recovers by itself within moments; a source may not.
pub(crate) fn passes(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::Unavailable | ErrorKind::StaleRoute)
        && !error.has_condition(Condition::SourceUnavailable)
}

/// The error of a loss, with the reason why the statement did not survive it.
pub(crate) fn not_resumed(loss: &Error, cause: &Error) -> Error {
    let mut error = loss.clone();
    error.message = format!("{}; the statement could not be resumed: {}", loss.message, cause.message);
    error
}

/// What a client sees: an outdated route is nothing it knows of, and a lack of memory has one SQLSTATE.
#[must_use]
pub fn surface(error: Error) -> Error {
    match error.kind {
        ErrorKind::StaleRoute => Error::unavailable(error.message),
        _ if error.has_condition(Condition::MemoryContention) => error.without_condition(),
        _ => error,
    }
}
