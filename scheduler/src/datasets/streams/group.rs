//! The apply loop of the datasets whose source transactions can span each other.
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use ancho_common::{error::Result, spec::Writes};
use ancho_control::state::PositionUpdate;
use futures::future::join_all;
use tokio::{
    sync::{Mutex, Notify, watch},
    time::{Instant, sleep, timeout},
};

use super::{
    Fault, Streamed,
    backlog::Batch,
    echoes::as_conflict,
    horizon::{Standing, horizon},
    member::Member,
    stage::stage,
};
use crate::{
    context::StatementContext,
    write::{
        serializable::{Reads, Reserved},
        transaction::StreamTransaction,
    },
};

/// The least time from one commit to the next, unless a backlog is urgent. Each commit leaves a version on the executors.
const COMMIT_INTERVAL: Duration = Duration::from_millis(250);
/// How often positions without changes are stored, so that the source can free its log.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest and the longest time between two rounds.
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// The time of a commit that takes longer does not count as waiting for another dataset.
const LONG_COMMIT: Duration = Duration::from_secs(5);

struct Group {
    engine: Arc<StatementContext>,
    members: Vec<Member>,
    news: Arc<Notify>,
    /// The order up to which the members that are in step have last committed changes.
    horizon: u64,
    next_commit: Instant,
    next_idle_move: Instant,
}

/// Follows the datasets that `datasets` lists, for as long as it is polled.
pub(super) async fn run(engine: Arc<StatementContext>, datasets: watch::Receiver<Vec<Arc<Streamed>>>) {
    let now = Instant::now();
    let mut group =
        Group { engine, members: Vec::new(), news: Arc::default(), horizon: 0, next_commit: now, next_idle_move: now };
    loop {
        let listed = datasets.borrow().clone();
        group.follow(listed);
        Box::pin(group.round()).await;
        sleep(SHORTEST_PAUSE).await;
        if Instant::now() >= group.next_commit {
            let _ = timeout(LONGEST_PAUSE, group.news.notified()).await;
        }
    }
}

impl Group {
    fn follow(&mut self, datasets: Vec<Arc<Streamed>>) {
        self.members.retain(|member| datasets.iter().any(|dataset| Arc::ptr_eq(dataset, &member.dataset)));
        for dataset in datasets {
            if !self.members.iter().any(|member| Arc::ptr_eq(&dataset, &member.dataset)) {
                self.members.push(Member::new(Arc::clone(&self.engine), dataset, self.horizon));
            }
        }
    }

    async fn round(&mut self) {
        if Instant::now() < self.next_commit && !self.members.iter().any(Member::is_urgent) {
            self.members.iter_mut().for_each(Member::report);
            return;
        }
        // An old state is safe: the commit checks the positions.
        let mut state = self.engine.node().state();
        if !self.members.iter().all(|member| member.agrees_with(&state)) {
            let Ok(newest) = self.engine.node().linearizable().await else { return };
            state = newest;
        }
        for member in &mut self.members {
            member.prepare(&state, &self.news).await;
            member.report();
        }
        // What a stream delivered before it ended still gets its chance.
        let ended: Vec<bool> = self.members.iter().map(Member::has_ended).collect();
        self.commit_what_is_due().await;
        for (member, ended) in self.members.iter_mut().zip(ended) {
            if ended {
                member.disconnect().await;
            }
            member.report();
        }
    }

    async fn commit_what_is_due(&mut self) {
        let started = Instant::now();
        let mut standings: Vec<Standing> = self.members.iter().map(|member| member.standing(started)).collect();
        let horizon = horizon(&mut standings, self.horizon).unwrap_or(0);
        let moves_idle = started >= self.next_idle_move;
        if moves_idle {
            self.next_idle_move = started + IDLE_INTERVAL;
        }
        let (mut together, mut alone) = (Vec::new(), Vec::new());
        for (index, (member, standing)) in self.members.iter_mut().zip(&standings).enumerate() {
            if member.in_step != standing.in_step {
                member.in_step = standing.in_step;
                let what =
                    if member.in_step { "with the others of its source again" } else { "alone until it catches up" };
                tracing::info!(dataset = member.dataset.spec.name, "the dataset commits {what}");
            }
            let batch = member.batch(if member.in_step { horizon } else { u64::MAX });
            match batch.filter(|batch| standing.ready && (moves_idle || !batch.is_empty())) {
                Some(batch) if member.in_step || batch.is_empty() => together.push((index, batch)),
                Some(batch) => alone.push((index, batch)),
                None => {}
            }
        }
        let has_changes = together.iter().any(|(_, batch)| !batch.is_empty());
        if has_changes || !alone.is_empty() {
            self.next_commit = started + COMMIT_INTERVAL;
        }
        if !together.is_empty() && self.commit(together).await && has_changes {
            self.horizon = self.horizon.max(horizon);
        }
        for batch in alone {
            self.commit(vec![batch]).await;
        }
    }

    /// Commits the batches of these members in one transaction, and says whether that is known to have worked.
    async fn commit(&mut self, batches: Vec<(usize, Batch)>) -> bool {
        let started = Instant::now();
        let reserved = Box::pin(self.reserve(&batches)).await;
        let reads = reserved.as_ref().map(|_| Arc::new(Reads::new(Arc::default(), true)));
        let transaction = StreamTransaction::new(&self.engine.writer().with_reads(reads));
        let faults = self.stage_all(&transaction, &batches).await;
        if !faults.is_empty() {
            drop(transaction);
            for (index, fault) in faults {
                self.members[index].fail(fault).await;
            }
            return false;
        }
        let committed = self.commit_staged(transaction, &batches).await.map_err(as_conflict);
        drop(reserved);
        let positions = match committed {
            Ok(positions) => positions,
            Err(error) => {
                for (index, _) in batches {
                    self.members[index].fail(Fault::Failed(error.clone())).await;
                }
                return false;
            }
        };
        for ((index, batch), position) in batches.into_iter().zip(positions) {
            self.members[index].committed(batch, position.token).await;
        }
        if started.elapsed() > LONG_COMMIT {
            self.members.iter_mut().for_each(|member| member.busy_until = Instant::now());
        }
        true
    }

    /// Has statements wait while a dataset with write-back tries again, since they may have caused its failure.
    async fn reserve(&self, batches: &[(usize, Batch)]) -> Option<Reserved> {
        let members = batches.iter().map(|(index, _)| &self.members[*index]);
        let losers = members.filter(|member| member.failures() > 0 && member.dataset.spec.writes() == Writes::Back);
        let tables: BTreeSet<_> = losers.map(|member| member.dataset.table).collect();
        if tables.is_empty() {
            return None;
        }
        Reserved::take(self.engine.node(), tables, COMMIT_INTERVAL).await
    }

    async fn stage_all(&self, transaction: &StreamTransaction, batches: &[(usize, Batch)]) -> Vec<(usize, Fault)> {
        // Large batches take turns, so that only one piece of them is in memory.
        let turn = Mutex::new(());
        let mut staging = Vec::new();
        for (index, batch) in batches {
            let (engine, turn, table) = (&self.engine, &turn, self.members[*index].dataset.table);
            staging.push(async move {
                let _turn = if batch.is_large() { Some(turn.lock().await) } else { None };
                stage(engine, transaction, table, batch).await.err().map(|fault| (*index, fault))
            });
        }
        join_all(staging).await.into_iter().flatten().collect()
    }

    async fn commit_staged(
        &self,
        transaction: StreamTransaction,
        batches: &[(usize, Batch)],
    ) -> Result<Vec<PositionUpdate>> {
        let mut positions = Vec::with_capacity(batches.len());
        for (index, batch) in batches {
            positions.push(self.members[*index].position_after(batch)?);
        }
        Box::pin(transaction.commit(positions.clone())).await?;
        Ok(positions)
    }
}
