//! The apply loop of the datasets whose source transactions can span each other.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ancho_control::state::{ClusterState, PositionUpdate, streams::Copies};
use ancho_core::{error::Result, spec::Writes};
use futures::{FutureExt, future::join_all};
use tokio::{
    sync::{Semaphore, watch},
    time::{Instant, sleep, timeout},
};

use super::{
    Fault, Streamed,
    backlog::Batch,
    echoes::as_conflict,
    horizon::{Outage, Standing, drop_late, horizon, lacks_copy, target},
    log::Log,
    member::Member,
    reader::Readers,
    stage::{PIECE_BYTES, stage_on},
    status, subscription,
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
/// In a large group that happens less often, so that the entries' rate in bytes stays bounded.
const IDLE_INTERVAL_PER_TABLE: Duration = Duration::from_millis(50);
/// The most tables that are staged at once.
const STAGED_AT_ONCE: usize = 64;
/// The shortest and the longest time between two rounds.
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// A round counts as waiting for another dataset for at most this long.
const LONG_COMMIT: Duration = Duration::from_secs(5);

struct Group {
    engine: Arc<StatementContext>,
    /// By table ID.
    members: Vec<Member>,
    readers: Arc<Readers>,
    next_commit: Instant,
    next_idle_move: Instant,
    last_round: Instant,
    outage: Outage,
    /// As of the last round: see [`lacks_copy`].
    lacks_copy: bool,
    /// A member has fallen out of step, and the status does not say so yet.
    must_report: bool,
}

/// Follows the tables that `datasets` lists by ID, for as long as it is polled.
pub(super) async fn run(engine: Arc<StatementContext>, mut datasets: watch::Receiver<Vec<Arc<Streamed>>>) {
    let now = Instant::now();
    let mut group = Group {
        engine,
        members: Vec::new(),
        readers: Arc::default(),
        next_commit: now,
        next_idle_move: now,
        last_round: now,
        outage: Outage::default(),
        lacks_copy: false,
        must_report: false,
    };
    datasets.mark_changed();
    loop {
        if datasets.has_changed().unwrap_or(false) {
            let listed = datasets.borrow_and_update().clone();
            group.follow(listed);
        }
        if Instant::now() >= group.next_commit || group.members.iter().any(Member::is_urgent) {
            Box::pin(group.round()).await;
        }
        sleep(SHORTEST_PAUSE).await;
        if Instant::now() >= group.next_commit {
            let _ = timeout(LONGEST_PAUSE, group.readers.news.notified()).await;
        }
    }
}

impl Group {
    fn follow(&mut self, datasets: Vec<Arc<Streamed>>) {
        let state = self.engine.node().state();
        let mut logs: BTreeMap<_, _> = self.members.iter().map(|m| (m.log.name.clone(), Arc::clone(&m.log))).collect();
        let mut former: BTreeMap<_, _> = self.members.drain(..).map(|member| (member.dataset.table, member)).collect();
        for dataset in datasets {
            let Some(table) = state.tables.get(&dataset.table) else { continue };
            let known = former.remove(&table.id).filter(|member| Arc::ptr_eq(&member.dataset, &dataset));
            self.members.push(known.unwrap_or_else(|| {
                let name = dataset.source.log(&subscription::name(&state.cluster_id, table.id));
                let log = logs.entry(name.clone()).or_insert_with(|| Arc::new(Log::open(&self.engine, name, &dataset)));
                Member::new(Arc::clone(&self.engine), dataset, Arc::clone(log), (&state, table))
            }));
        }
        for member in &self.members {
            *member.log.prober.lock() = Arc::clone(&member.dataset);
        }
    }

    async fn round(&mut self) {
        // An old state is safe: the commit checks the positions.
        let mut state = self.engine.node().state();
        if !self.members.iter().all(|member| member.agrees_with(&state)) {
            let Ok(newest) = self.engine.node().linearizable().await else { return };
            state = newest;
            self.members.retain(|member| state.tables.contains_key(&member.dataset.table));
        }
        for member in &mut self.members {
            member.prepare(&state, &self.readers, self.lacks_copy).await;
            member.report();
        }
        // What a stream delivered before it ended still gets its chance.
        let ended: Vec<bool> = self.members.iter().map(Member::has_ended).collect();
        let standings = self.standings();
        // The status tells before a read can.
        self.must_report = self.must_report && !Box::pin(status::report(&self.engine)).await;
        let has_committed = !self.must_report && self.commit_what_is_due(&standings, &ended).await;
        let target = target(&standings);
        if let Some(target) = target {
            self.hold(&standings, target).await;
        }
        let is_held_up = standings.iter().any(|standing| standing.in_step && !standing.works);
        for ((member, ended), standing) in self.members.iter_mut().zip(ended).zip(standings) {
            if ended {
                member.disconnect().await;
            }
            if has_committed {
                member.report();
            }
            member.check_limits((is_held_up && standing.works) || (target.is_some() && standing.ready)).await;
        }
    }

    /// Keeps the members reading up to `target`. Stops waiting for copies if the source's log or the disk would fill up.
    async fn hold(&mut self, standings: &[Standing], target: u64) {
        let mut has_room = true;
        for member in &mut self.members {
            has_room &= member.make_room(target).await;
        }
        let bytes: u64 = self.members.iter().map(Member::coalesced_bytes).sum();
        if has_room && !self.members.iter().any(|member| member.is_over_limit(bytes)) {
            return;
        }
        for (member, standing) in self.members.iter_mut().zip(standings) {
            if standing.is_awaited {
                member.fall_out_of_step();
                self.must_report = true;
            }
        }
    }

    /// Where the members stand, once those that are late have fallen out of step.
    fn standings(&mut self) -> Vec<Standing> {
        let now = Instant::now();
        let stalled = now.duration_since(std::mem::replace(&mut self.last_round, now)).saturating_sub(LONG_COMMIT);
        for member in self.members.iter_mut().filter(|_| !stalled.is_zero()) {
            (member.excused_until, member.busy_until) = (now.min(member.excused_until + stalled), now);
        }
        let index_of = |table| self.members.binary_search_by_key(&table, |member| member.dataset.table).ok();
        let standing =
            |member: &Member| Standing { replaces: member.replaces.and_then(index_of), ..member.standing(now) };
        let mut standings: Vec<Standing> = self.members.iter().map(standing).collect();
        let any_works = standings.iter().any(|standing| standing.works);
        self.lacks_copy = lacks_copy(&standings);
        let is_excused = self.outage.excuses(&standings) || self.lacks_copy;
        let mut replaced = BTreeSet::new();
        for (member, standing) in self.members.iter_mut().zip(&mut standings) {
            // Only one copy can take a table's place.
            standing.works = standing.works && member.replaces.is_none_or(|former| replaced.insert(former));
            if is_excused {
                (member.busy_until, standing.overdue) = (now, 0);
            }
            if standing.works || !any_works || (is_excused && !standing.is_broken) {
                member.excused_until = now;
            }
            standing.away = now.saturating_duration_since(member.excused_until);
        }
        drop_late(&mut standings);
        for (member, standing) in self.members.iter_mut().zip(&standings) {
            if member.in_step && !standing.in_step {
                member.fall_out_of_step();
                self.must_report = true;
            }
        }
        standings
    }

    /// Says whether there was anything.
    async fn commit_what_is_due(&mut self, standings: &[Standing], ended: &[bool]) -> bool {
        let (started, horizon) = (Instant::now(), horizon(standings));
        let moves_idle = started >= self.next_idle_move;
        if moves_idle {
            self.next_idle_move = started + IDLE_INTERVAL.max(IDLE_INTERVAL_PER_TABLE * self.members.len() as u32);
        }
        let is_held = standings.iter().any(|standing| standing.is_awaited);
        let (mut together, mut apart, mut failed) = (Vec::new(), Vec::new(), Vec::new());
        for (index, (member, standing)) in self.members.iter().zip(standings).enumerate() {
            let joins = horizon.joining.contains(&index);
            let order = if member.in_step || joins {
                horizon.together
            } else if is_held && member.is_hidden && !standing.works {
                // A copy that has failed joins only after a commit of its own, and the others will not move before.
                u64::MAX
            } else {
                horizon.apart
            };
            let batch = standing.ready.then(|| member.batch(order, moves_idle || ended[index])).flatten();
            match batch.or_else(|| joins.then(|| member.unchanged()).flatten()) {
                Some(batch) if member.in_step || joins => together.push((index, batch)),
                Some(batch) if standing.works => apart.push((index, batch)),
                Some(batch) => failed.push((index, batch)),
                None => {}
            }
        }
        if together.iter().chain(&apart).chain(&failed).any(|(_, batch)| !batch.is_empty()) {
            self.next_commit = started + COMMIT_INTERVAL;
        }
        let has_work = together.len() + apart.len() + failed.len() > 0;
        self.commit(together, &horizon.joining).await;
        self.commit(apart, &[]).await;
        for batch in failed {
            self.commit(vec![batch], &[]).await;
        }
        has_work
    }

    /// Commits the batches of these members in one transaction, after which those that are `joining` are in step.
    async fn commit(&mut self, batches: Vec<(usize, Batch)>, joining: &[usize]) {
        if batches.is_empty() {
            return;
        }
        let (started, mut copies) = (Instant::now(), Copies::default());
        for (index, _) in batches.iter().filter(|(index, _)| self.members[*index].is_hidden) {
            let list = if joining.contains(index) { &mut copies.shown } else { &mut copies.hidden };
            list.push(self.members[*index].dataset.table);
        }
        let reserved = Box::pin(self.reserve(&batches)).await;
        let reads = reserved.as_ref().map(|_| Arc::new(Reads::new(Arc::default(), true)));
        let transaction = StreamTransaction::new(&self.engine.writer().with_reads(reads).with_copies(copies));
        let Ok(state) = self.engine.inside(transaction.transaction()).state().await else { return };
        // Another position may come with other columns.
        if !self.agree(&batches, &state) {
            return;
        }
        let mut faults = self.stage_all(&transaction, &state, &batches).await;
        let mut positions = Vec::new();
        if faults.is_empty() {
            match self.commit_staged(transaction, &batches).await.map_err(as_conflict) {
                Ok(stored) => positions = stored,
                // A table was dropped or altered meanwhile, which is no failure of the others.
                Err(_) if !self.agree(&batches, &self.engine.node().state()) => {}
                Err(error) => faults.extend(batches.iter().map(|(index, _)| (*index, Fault::Failed(error.clone())))),
            }
        }
        drop(reserved);
        for (index, fault) in faults {
            self.members[index].fail(fault).await;
        }
        if !positions.is_empty() && started.elapsed() > LONG_COMMIT {
            self.members.iter_mut().for_each(|member| member.excused_until = Instant::now());
        }
        for ((index, batch), position) in batches.into_iter().zip(positions) {
            let member = &mut self.members[index];
            if joining.contains(&index) {
                (member.in_step, member.is_hidden, member.replaces) = (true, false, None);
            }
            member.committed(batch, position.token).await;
        }
    }

    fn agree(&self, batches: &[(usize, Batch)], state: &ClusterState) -> bool {
        batches.iter().all(|(index, _)| self.members[*index].agrees_with(state))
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

    async fn stage_all(
        &self,
        transaction: &StreamTransaction,
        state: &ClusterState,
        batches: &[(usize, Batch)],
    ) -> Vec<(usize, Fault)> {
        // All batches together have one piece in memory.
        let memory = Semaphore::new(PIECE_BYTES);
        let mut staging = Vec::new();
        for (index, batch) in batches {
            let (engine, memory, table) = (&self.engine, &memory, self.members[*index].dataset.table);
            let share = batch.merge_bytes().clamp(PIECE_BYTES / STAGED_AT_ONCE, PIECE_BYTES);
            staging.push(async move {
                let _share = memory.acquire_many(share as u32).await;
                let staged = stage_on(engine, transaction, (state, table), batch).boxed().await;
                staged.err().map(|fault| (*index, fault.of_changes()))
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
