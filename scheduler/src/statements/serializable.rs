//! Runs a statement that writes outside a transaction as a transaction of its own, until it commits.
//!
//! It is optimistic at first. Once conflicts have cost it enough, it reserves its tables before it runs again.
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::state::ClusterState;
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::TableId,
};
use ancho_frontend::{caller::Caller, session::Isolation};
use ancho_planner::{attempt::Attempt, refusal::PlanResult};
use parking_lot::Mutex;

use crate::{
    context::StatementContext,
    retry::Backoff,
    write::{
        draws::Draws,
        serializable::{MAX_LOST_WORK, Reads, Reserved},
        transaction::Transaction,
    },
};

/// After so many runs whose reads were outdated, a statement reserves its tables if they are free.
const RUNS_UNRESERVED: usize = 2;
/// A reserved run can still lose: to a commit that was under way, to compaction, to DDL or to a move.
const RESERVED_RUNS: usize = 4;

/// What a statement does after a lost run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    Run,
    ReserveIfFree,
    Reserve,
    Fail,
}

/// The runs that a statement has lost.
#[derive(Debug, Default)]
struct Losses {
    /// Those whose reads were outdated.
    outdated: usize,
    /// Their time, without waits for other writers.
    work: Duration,
    reserved_runs: usize,
}

impl Losses {
    /// However long its runs take, a statement that can reserve fails only after reserving has not helped.
    fn decide(&mut self, can_reserve: bool, is_overdue: bool) -> Next {
        if is_overdue && (!can_reserve || self.reserved_runs >= RESERVED_RUNS) {
            Next::Fail
        } else if can_reserve && (is_overdue || self.work >= MAX_LOST_WORK) {
            self.reserved_runs += 1;
            Next::Reserve
        } else if can_reserve && self.outdated >= RUNS_UNRESERVED {
            Next::ReserveIfFree
        } else {
            Next::Run
        }
    }
}

impl StatementContext {
    /// As [`write_attempts`](Self::write_attempts), at the session's isolation level, and without starving.
    pub(crate) async fn statement_attempts<T, F, Fut>(&self, caller: &Caller, work: F) -> Result<T>
    where
        F: Fn(Arc<ClusterState>, Attempt) -> Fut,
        Fut: Future<Output = PlanResult<T>>,
    {
        let draws = Arc::new(self.declined_draws.as_deref().map(Draws::take).unwrap_or_default());
        // A transaction validates its reads when it commits.
        if self.transaction().is_some() {
            return Box::pin(self.attempts(|state, attempt| work(state, draws.lend(attempt)))).await;
        }
        let is_serializable = self.default_isolation() == Isolation::Serializable;
        let (mut losses, mut backoff) = (Losses::default(), Backoff::new(self.partition_wait()));
        let mut reserved: Option<Reserved> = None;
        loop {
            let (started, is_reserved) = (Instant::now(), reserved.is_some());
            let last = Mutex::new(Arc::<Reads>::default());
            let reserving = is_reserved.then(|| Box::new(self.under_reservation()));
            let run = reserving.as_deref().unwrap_or(self).attempts(|state, attempt| {
                let reads = Arc::new(Reads::new(Arc::default(), is_reserved));
                *last.lock() = Arc::clone(&reads);
                let attempt = if is_serializable { attempt.with_extension(Arc::clone(&reads.set)) } else { attempt };
                work(state, draws.lend(attempt).with_extension(reads))
            });
            let error = match Box::pin(run).await {
                Ok(value) => {
                    self.warn_of_dropped(&last.lock());
                    return Ok(value);
                }
                Err(error) => error,
            };
            let reads = Arc::clone(&*last.lock());
            let is_unverified = error.kind == ErrorKind::Unavailable && reads.is_outdated();
            if error.kind != ErrorKind::Conflict && !is_unverified {
                return Err(error);
            }
            tracing::debug!(%error, "a statement has lost a run");
            let took = started.elapsed().saturating_sub(reads.waited());
            losses.work += took;
            losses.outdated += usize::from(reads.is_outdated());
            let tables = self.contended(&reads);
            // Keeping it leaves no gap in which another commit could get under way.
            reserved = reserved.filter(|held| held.covers(&tables, took));
            match losses.decide(!tables.is_empty(), backoff.is_overdue()) {
                Next::Fail => return Err(with_advice(error, &reads)),
                Next::Reserve if reserved.is_none() => {
                    let _aside = caller.step_aside();
                    let waiting = async { Ok::<_, Error>(Reserved::acquire(self.node(), tables, took).await) };
                    reserved = caller.unless_gone(Box::pin(waiting)).await?;
                }
                Next::ReserveIfFree if reserved.is_none() => {
                    backoff.pause().await;
                    reserved = Box::pin(Reserved::take(self.node(), tables, took)).await;
                }
                _ => backoff.pause().await,
            }
        }
    }

    /// Makes a transaction with `FOR UPDATE` or its kin validate its reads, since nothing is locked.
    /// It goes by the text, so that it also holds for cached plans.
    pub(crate) fn note_row_locks(&self, sql: &str) -> Result<()> {
        let is_weaker = |own: &&Arc<Transaction>| own.isolation(self.default_isolation()) != Isolation::Serializable;
        let Some(transaction) = self.transaction().filter(is_weaker) else { return Ok(()) };
        // Of each open parenthesis: whether `FOR` precedes a length in it.
        let (mut takes_length, mut follows_name, mut follows_for) = (Vec::new(), false, false);
        for token in ancho_core::sql_text::significant(sql) {
            if follows_for && ["update", "share", "no", "key"].iter().any(|word| token.is(word)) {
                transaction.lock_rows();
                break;
            }
            if token.is("(") {
                takes_length.push(follows_name);
            } else if token.is(")") {
                takes_length.pop();
            }
            follows_name = ["substring", "substr", "overlay"].iter().any(|name| token.is(name));
            follows_for = token.is("for") && takes_length.last() != Some(&true);
        }
        Ok(())
    }

    fn warn_of_dropped(&self, reads: &Reads) {
        for table in reads.dropped() {
            self.request.notices.warn(format!(
                "table {table} was dropped while the statement ran; its rows were used as they were at the start"
            ));
        }
    }

    /// The tables to reserve for another run. None for a write-through, which would hold up the stream that it waits for.
    fn contended(&self, reads: &Reads) -> BTreeSet<TableId> {
        let state = self.node().state();
        let Some(target) = reads.target() else { return BTreeSet::new() };
        // The writers that waited for a table that is being replaced would find it gone.
        let replaced = state.tables.get(&target).and_then(|table| table.load?.replaces);
        reads.set.table_ids_in(&state).into_iter().chain([target]).filter(|table| Some(*table) != replaced).collect()
    }
}

fn with_advice(mut error: Error, reads: &Reads) -> Error {
    if reads.is_outdated() {
        let advice = "; if the statement need not be serializable, SET default_transaction_isolation = 'snapshot'";
        error.message.push_str(advice);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_reserves_before_it_fails() {
        assert_eq!(Losses::default().decide(true, false), Next::Run);
        assert_eq!(Losses { outdated: 2, ..Losses::default() }.decide(true, false), Next::ReserveIfFree);
        assert_eq!(Losses::default().decide(true, true), Next::Reserve);

        let mut slow = Losses { work: Duration::from_secs(3600), ..Losses::default() };
        assert_eq!((slow.decide(false, false), slow.decide(false, true)), (Next::Run, Next::Fail));
        for _ in 0..RESERVED_RUNS {
            assert_eq!(slow.decide(true, true), Next::Reserve);
        }
        assert_eq!((slow.decide(true, false), slow.decide(true, true)), (Next::Reserve, Next::Fail));
    }
}
