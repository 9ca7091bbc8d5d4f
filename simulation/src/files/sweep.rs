//! The leader runs the product's [`Sweep`] without a grace period. The future is polled by hand, and each of its requests is
//! answered after a simulated delay.
use std::{
    collections::{BTreeSet, HashSet},
    sync::{Arc, Mutex, mpsc},
    time::Duration,
};

use ancho_control::{
    collector::{ClusterView, Report, Roots, Sweep},
    state::{ClusterState, Executor, Liveness},
};
use ancho_core::{
    cold_tier::ColdUsage,
    error::{Error, Result},
    ids::{ExecutorId, PartitionId},
    snapshot::{SnapshotStore, store::Listed},
};
use async_trait::async_trait;
use futures::{FutureExt, StreamExt, channel::oneshot, future::BoxFuture, stream};
use rand::RngExt;

use super::{Env, File, Files, Leader, folder_of, key_of};
use crate::{clock::Time, fence::Fence};

type Reply<T> = oneshot::Sender<Result<T>>;

enum Request {
    State(Reply<Arc<ClusterState>>),
    Usage(Box<Executor>, Reply<ColdUsage>),
    /// The roots of a state, and the listing.
    Objects(Arc<ClusterState>, Reply<(Roots, Vec<Listed>)>),
    Delete(Reply<()>),
}

struct Cluster(mpsc::Sender<Request>);

impl Cluster {
    fn request<T: Send + 'static>(&self, request: impl FnOnce(Reply<T>) -> Request) -> BoxFuture<'static, Result<T>> {
        let (reply, answer) = oneshot::channel();
        // A request that is dropped fails.
        let _ = self.0.send(request(reply));
        answer.map(|answer| answer.unwrap_or_else(|_| Err(Error::unavailable("no answer")))).boxed()
    }
}

#[async_trait]
impl ClusterView for Cluster {
    async fn state(&self) -> Result<Arc<ClusterState>> {
        self.request(Request::State).await
    }

    async fn usage(&self, executor: &Executor, _folders: &[String]) -> Result<ColdUsage> {
        let executor = Box::new(executor.clone());
        self.request(move |reply| Request::Usage(executor, reply)).await
    }

    async fn check_before_cleanup(&self) -> Result<()> {
        self.request(Request::Delete).await
    }
}

async fn run(cluster: Cluster, store: SnapshotStore, folders: Vec<String>) -> Result<Report> {
    let sweep = Sweep::begin(&cluster, &store, &folders).await?;
    let state = Arc::clone(&sweep.state);
    let (roots, listed) = cluster.request(move |reply| Request::Objects(state, reply)).await?;
    let listed: Vec<Result<Listed>> = listed.into_iter().map(Ok).collect();
    sweep.collect(stream::iter(listed).boxed(), &roots).await?;
    sweep.finish().await
}

pub(super) struct RunningSweep {
    leader: Leader,
    /// Locked only so that a world stays `Sync`.
    task: Mutex<(BoxFuture<'static, Result<Report>>, mpsc::Receiver<Request>)>,
    /// Each with the time of its answer.
    requests: Vec<(Time, Request)>,
    partitions: BTreeSet<PartitionId>,
    began_ms: u64,
    /// Some of its requests take seconds.
    is_slow: bool,
    /// How often it has read the state.
    reads: u32,
    /// The files of the checkpoints that waited for their commits at the last read. In the product, the grace period keeps these.
    uncommitted: Vec<File>,
}

impl Files {
    pub(super) fn sweep(&mut self, leader: Option<Leader>, schedulers: &[(u64, bool)], env: &mut Env<'_>) {
        let is_idle = |leader: &Leader| self.sweeps.iter().all(|sweep| sweep.leader != *leader);
        if let Some(leader) = leader.filter(is_idle)
            && self.rng.random_ratio(1, 6)
            && !self.objects.is_empty()
        {
            self.begin_sweep(leader, env);
        }
        for mut sweep in std::mem::take(&mut self.sweeps) {
            let (start, is_paused) = schedulers[sweep.leader.index];
            if start != sweep.leader.start {
                continue;
            }
            let leads = leader == Some(sweep.leader);
            match if is_paused { None } else { self.advance(&mut sweep, leads, env) } {
                None => self.sweeps.push(sweep),
                Some(Ok(report)) => self.swept(&report, env),
                Some(Err(_)) => {}
            }
        }
    }

    fn begin_sweep(&mut self, leader: Leader, env: &mut Env<'_>) {
        let partitions: BTreeSet<PartitionId> = self.objects.keys().map(|(id, _)| *id).collect();
        let (sender, receiver) = mpsc::channel();
        let future = run(Cluster(sender), self.store.clone(), partitions.iter().copied().map(folder_of).collect());
        env.trace(|| format!("Scheduler({}) begins a sweep", leader.index));
        self.sweeps.push(RunningSweep {
            leader,
            task: Mutex::new((future.boxed(), receiver)),
            requests: Vec::new(),
            partitions,
            began_ms: env.now_ms(),
            is_slow: self.rng.random_ratio(1, 3),
            reads: 0,
            uncommitted: Vec::new(),
        });
    }

    /// Answers the requests that are due. Returns the sweep's outcome once it has one.
    fn advance(&mut self, sweep: &mut RunningSweep, leads: bool, env: &mut Env<'_>) -> Option<Result<Report>> {
        let (due, later): (Vec<_>, Vec<_>) = sweep.requests.drain(..).partition(|(at, _)| *at <= env.now);
        sweep.requests = later;
        if due.is_empty() && !sweep.requests.is_empty() {
            return None;
        }
        for (_, request) in due {
            self.answer(sweep, request, leads, env);
        }
        let (future, receiver) = sweep.task.get_mut().expect("never locked");
        let outcome = future.as_mut().now_or_never();
        for request in receiver.try_iter() {
            let most_ms = if sweep.is_slow && self.rng.random_bool(0.4) { 2_500 } else { 60 };
            sweep.requests.push((env.now + Duration::from_millis(self.rng.random_range(0..most_ms)), request));
        }
        outcome
    }

    fn answer(&mut self, sweep: &mut RunningSweep, request: Request, leads: bool, env: &mut Env<'_>) {
        let scheduler = sweep.leader.index;
        match request {
            Request::State(reply) if leads => {
                sweep.reads += 1;
                sweep.uncommitted = self.uncommitted_files(env);
                env.trace(|| format!("Scheduler({scheduler}) reads the state for its sweep"));
                let _ = reply.send(Ok(visible_state(env)));
            }
            Request::Usage(executor, reply) => {
                let question = if sweep.reads == 1 { Fence::FirstQuestion } else { Fence::SecondQuestion };
                let usage = self.usage(scheduler, &executor, question, env);
                env.trace(|| format!("{} answers the {question:?} of Scheduler({scheduler}): {usage:?}", executor.id));
                let _ = reply.send(usage);
            }
            Request::Objects(state, reply) if self.store_answers(env) => {
                let mut roots = Roots::none(sweep.began_ms.saturating_sub(1));
                let named = if env.keeps(Fence::JournalFiles) { self.named_in(&state) } else { Vec::new() };
                let stored = named.iter().chain(&sweep.uncommitted);
                roots
                    .named
                    .extend(stored.map(|file| self.objects.get(file).map_or_else(|| key_of(*file), |o| o.key.clone())));
                let listed = self.objects.iter().filter(|((id, _), _)| sweep.partitions.contains(id));
                let _ = reply.send(Ok((roots, listed.map(|(_, object)| object.clone()).collect())));
            }
            Request::Delete(reply) if self.store_answers(env) => {
                let _ = reply.send(Ok(()));
            }
            Request::State(_) | Request::Objects(..) | Request::Delete(_) => {}
        }
    }

    fn uncommitted_files(&mut self, env: &Env<'_>) -> Vec<File> {
        self.uncommitted.retain(|(executor, id, write, _)| {
            env.hosts[*executor].disk.partitions.get(id).is_some_and(|disk| disk.staged.contains_key(write))
        });
        let mut files = Vec::new();
        for (_, id, _, checkpoint) in &self.uncommitted {
            files.extend(self.checkpoints[checkpoint].files.iter().map(|file| (*id, *file)));
        }
        files
    }

    /// A sweep has one batch, so it has deleted in its last poll.
    fn swept(&mut self, report: &Report, env: &mut Env<'_>) {
        if !report.unfinished.is_empty() {
            env.oracle.reach("held file");
        }
        if report.objects == 0 {
            return;
        }
        let left = self.store.list("v1").now_or_never().and_then(Result::ok).expect("the store is in memory");
        let left: HashSet<String> = left.into_iter().map(|object| object.key).collect();
        self.objects.retain(|(id, file), object| {
            let stays = left.contains(&object.key);
            if !stays {
                env.oracle.reach("swept file");
                env.trace(|| format!("a sweep deletes {file} of partition {id}"));
            }
            stays
        });
        self.check_all(env);
    }
}

/// The newest state. Without the hold `AbsentOwner`, it lacks the owners that are down.
fn visible_state(env: &Env<'_>) -> Arc<ClusterState> {
    let mut state = Arc::clone(&env.state);
    if env.keeps(Fence::AbsentOwner) {
        return state;
    }
    let is_up = |id: &ExecutorId| env.state.executors.get(id).is_some_and(|e| e.liveness == Liveness::Up);
    for table in env.state.tables.values() {
        let Some(changed) = Arc::make_mut(&mut state).tables.get_mut(&table.id) else { continue };
        let partitions = &mut Arc::make_mut(changed).partitions;
        for mut partition in table.partitions.values().cloned() {
            partition.owners.retain(is_up);
            partition.eligible.retain(is_up);
            partitions.insert(partition.id, partition);
        }
    }
    state
}
