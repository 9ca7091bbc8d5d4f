//! Compaction in the background: one runner for all partitions of a process, on threads and memory of its own.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{AbortHandle, Abortable};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::pass::CompactionReport;
use super::resources::CompactionResources;
use super::schedule::{Entry, Rest, Schedule};
use crate::error::{Error, Result};
use crate::partition::{Inner, Partition};

/// For each partition that the runner has, looks may come so much later, so that it wakes once for many …
const SLACK_PER_PARTITION: Duration = Duration::from_micros(200);
/// … up to so many partitions.
const MOST_SLACK: u32 = 5_000;
/// How long the threads of a dropped runner wait for their tasks. Some, such as idle connections, never end.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// What a runner may use.
#[derive(Debug, Clone)]
pub struct CompactionRunnerOptions {
    /// Threads, at least one; as many partitions are compacted at once.
    pub threads: usize,
    /// Memory for sorting.
    pub memory_bytes: usize,
    /// Where sorting spills to; `None` for the system's temporary directory.
    pub spill_directory: Option<PathBuf>,
}

impl Default for CompactionRunnerOptions {
    fn default() -> Self {
        Self { threads: 1, memory_bytes: 256 << 20, spill_directory: None }
    }
}

/// What a runner has done since it was started.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CompactionStats {
    /// Looks at a partition.
    pub runs: u64,
    /// Looks that ended with an error.
    pub failures: u64,
    /// What the others did.
    pub done: CompactionReport,
}

/// Looks after partitions until it is dropped: each at the [`interval`](crate::CompactionOptions::interval) of its own, and
/// soon after it was written to. It does not keep them open.
pub struct CompactionRunner {
    shared: Arc<Shared>,
    runtime: Option<Runtime>,
    rush: Option<Runtime>,
}

struct Shared {
    resources: CompactionResources,
    /// For partitions whose files pile up. A thread that has lowered its priority cannot raise it again.
    rush: Handle,
    /// One for each thread.
    turns: Arc<Semaphore>,
    schedule: Mutex<Schedule>,
    stats: Mutex<CompactionStats>,
    /// Something is due earlier than was known.
    earlier: Notify,
    /// The runner was dropped.
    stopped: CancellationToken,
}

impl CompactionRunner {
    /// Starts the threads.
    ///
    /// # Errors
    /// [`Error::Io`] when the system gives no threads, DataFusion's when it cannot use the spill directory.
    pub fn start(options: CompactionRunnerOptions) -> Result<Self> {
        Self::start_with_thread_hook(options, || {})
    }

    /// As [`start`](Self::start). Each thread first calls `on_thread_start`, except those for partitions
    /// whose files pile up.
    pub fn start_with_thread_hook(options: CompactionRunnerOptions, on_thread_start: fn()) -> Result<Self> {
        let threads = options.threads.max(1);
        // First: what can fail must not leave a runtime behind, which cannot be dropped everywhere.
        let resources = CompactionResources::new(options.memory_bytes, options.spill_directory)?;
        let runtime = start_threads("compaction-worker", threads, on_thread_start)?;
        let rush = match start_threads("compaction-rush", threads, || {}) {
            Ok(rush) => rush,
            Err(error) => {
                runtime.shutdown_background();
                return Err(error);
            }
        };
        let shared = Arc::new(Shared {
            resources,
            rush: rush.handle().clone(),
            turns: Arc::new(Semaphore::new(threads)),
            schedule: Mutex::default(),
            stats: Mutex::default(),
            earlier: Notify::new(),
            stopped: CancellationToken::new(),
        });
        runtime.spawn(shared.stopped.clone().run_until_cancelled_owned(look_after(Arc::clone(&shared))));
        Ok(Self { shared, runtime: Some(runtime), rush: Some(rush) })
    }

    /// Looks after a partition until it is closed or removed; the first time after its interval. Its options are asked anew,
    /// so this is also to be called when they have changed.
    pub fn add(&self, partition: &Partition) {
        {
            let mut schedule = self.shared.schedule.lock();
            schedule.forget_closed();
            // An entry's weak pointer keeps its key from being used for another partition.
            schedule.entries.entry(key(&partition.inner)).or_insert_with(|| Entry::new(partition));
        }
        self.shared.update(key(&partition.inner), |_| {});
    }

    /// Leaves a partition alone. A pass over it is broken off and leaves nothing behind, unless
    /// its commit has begun: that runs to its end. No other begins.
    pub async fn remove(&self, partition: &Partition) {
        let Some(entry) = self.shared.schedule.lock().remove(key(&partition.inner)) else { return };
        if let Some(running) = entry.running {
            running.abort();
        }
        drop(entry.busy.lock().await);
    }

    /// A write was published, or something is missing: the partition is looked at soon.
    pub fn written(&self, partition: &Partition) {
        self.shared.update(key(&partition.inner), |entry| entry.written = true);
    }

    /// Rewrites all files of a partition now, on the threads and with the memory of this runner, after the pass that may be
    /// under way.
    ///
    /// # Errors
    /// As [`Partition::compact_all`].
    pub async fn compact_all(&self, partition: &Partition) -> Result<CompactionReport> {
        let Some(runtime) = &self.runtime else { return Ok(CompactionReport::default()) };
        let busy = {
            let schedule = self.shared.schedule.lock();
            schedule.entries.get(&key(&partition.inner)).map(|entry| Arc::clone(&entry.busy)).unwrap_or_default()
        };
        let (shared, partition) = (Arc::clone(&self.shared), partition.clone());
        let inner = Arc::clone(&partition.inner);
        let pass = runtime.spawn(async move {
            let _busy = busy.lock_owned().await;
            // Never closed.
            let _turn = shared.turns.acquire().await;
            let result = shared.stopped.run_until_cancelled(Box::pin(partition.compact_all(&shared.resources))).await;
            let result = result.unwrap_or_else(|| Ok(CompactionReport::default()));
            shared.count(&result);
            result
        });
        pass.await.map_err(|error| inner.died("compaction", error))?
    }

    /// Runs other background work on the threads of this runner, with its memory. It takes no turn, so it may wait for
    /// the network without delaying compaction. Dropping the handle cancels it.
    pub fn spawn<F>(&self, work: impl FnOnce(CompactionResources) -> F) -> Option<AbortOnDropHandle<F::Output>>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        Some(AbortOnDropHandle::new(self.runtime.as_ref()?.spawn(work(self.shared.resources.clone()))))
    }

    /// What has been done so far.
    pub fn stats(&self) -> CompactionStats {
        self.shared.stats.lock().clone()
    }

    /// Memory and disk space of this runner.
    pub fn resources(&self) -> &CompactionResources {
        &self.shared.resources
    }
}

impl Drop for CompactionRunner {
    fn drop(&mut self) {
        self.shared.stopped.cancel();
        for runtime in [self.runtime.take(), self.rush.take()].into_iter().flatten() {
            // Not waiting: this may run on a thread that must not block.
            let handle = runtime.handle().clone();
            handle.spawn(shut_down_when_idle(runtime));
        }
    }
}

impl fmt::Debug for CompactionRunner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CompactionRunner")
            .field("partitions", &self.shared.schedule.lock().entries.len())
            .field("resources", &self.shared.resources)
            .finish()
    }
}

impl Shared {
    fn count(&self, result: &Result<CompactionReport>) {
        let mut stats = self.stats.lock();
        stats.runs += 1;
        match result {
            Ok(report) => stats.done.add(report),
            Err(_) => stats.failures += 1,
        }
    }

    fn update(&self, key: usize, change: impl FnOnce(&mut Entry)) {
        if self.schedule.lock().update(key, change) {
            self.earlier.notify_one();
        }
    }

    /// Takes what is due and not at rest, and says when to ask again.
    fn take_due(&self) -> (Vec<usize>, Option<Instant>) {
        let now = Instant::now();
        let mut due = Vec::new();
        loop {
            // Locked for one entry at a time: commits wait for this lock.
            let mut schedule = self.schedule.lock();
            let Some(&(at, key)) = schedule.queue.first() else { return (due, None) };
            if at > now {
                let partitions = u32::try_from(schedule.entries.len()).unwrap_or(u32::MAX).min(MOST_SLACK);
                return (due, Some(at.max(now + SLACK_PER_PARTITION * partitions)));
            }
            schedule.update(key, |entry| {
                if entry.is_at_rest() {
                    entry.looked = Instant::now();
                } else {
                    entry.queued = true;
                    due.push(key);
                }
            });
        }
    }
}

fn start_threads(name: &str, threads: usize, on_thread_start: fn()) -> Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(threads)
        // Encoding and syncing run on these; each partition keeps a few busy at most.
        .max_blocking_threads(threads * 4)
        .thread_name(name)
        .on_thread_start(on_thread_start)
        .enable_all()
        .build()
        .map_err(|source| Error::io("start threads for", "compaction", source))
}

/// Runs on the runtime itself. The tasks of a cancelled pass end a moment after it, and one of Vortex panics if the
/// runtime drops or refuses a task that it waits for.
async fn shut_down_when_idle(runtime: Runtime) {
    let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
    while runtime.metrics().num_alive_tasks() > 1 && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    runtime.shutdown_background();
}

/// The same for all handles of an open partition.
fn key(inner: &Arc<Inner>) -> usize {
    Arc::as_ptr(inner).addr()
}

async fn look_after(shared: Arc<Shared>) {
    loop {
        let (due, next) = shared.take_due();
        for key in due {
            tokio::spawn(look_at(Arc::clone(&shared), key));
        }
        match next {
            // Either way it is time.
            Some(next) => {
                let _ = tokio::time::timeout_at(next, shared.earlier.notified()).await;
            }
            None => shared.earlier.notified().await,
        }
    }
}

/// Rewrites what is worth it, then makes indexes of what is left without, and has the index of keys know what is there.
async fn look_after_one(partition: &Partition, shared: &Shared) -> Result<CompactionReport> {
    let report = partition.compact(&shared.resources).await;
    // It was stopped by its limit and not by a lack of work: small writes would outrun a pass each second.
    if report.as_ref().is_ok_and(|report| report.passes >= partition.tuning().compaction.max_levels.max(2) as u64) {
        shared.update(key(&partition.inner), |entry| entry.behind = true);
    }
    let mut is_done = report.is_ok();
    if let Err(error) = partition.build_indexes(&shared.resources).await {
        is_done = false;
        tracing::warn!(partition = %partition.inner.place, %error, "files are read in full until they have their indexes");
    }
    if let Err(error) = partition.index_keys().await {
        tracing::warn!(partition = %partition.inner.place, %error, "rows are not found by their key until the next write");
    }
    let rest = Rest::of(partition).filter(|_| is_done);
    shared.update(key(&partition.inner), |entry| entry.rest = rest);
    report
}

/// Compacts one partition when its turn has come.
async fn look_at(shared: Arc<Shared>, key: usize) {
    // Never closed.
    let _turn = shared.turns.acquire().await;
    let (partition, busy, registration, threads) = {
        let mut schedule = shared.schedule.lock();
        let Some(entry) = schedule.entries.get_mut(&key) else { return };
        let (handle, registration) = AbortHandle::new_pair();
        let free = Arc::clone(&entry.busy).try_lock_owned().ok();
        let Some((inner, busy)) = entry.partition.upgrade().zip(free) else {
            // It is being rewritten as a whole, or closed.
            entry.behind = false;
            drop(schedule);
            shared.update(key, |entry| (entry.queued, entry.looked) = (false, Instant::now()));
            return;
        };
        let threads = if entry.behind { shared.rush.clone() } else { Handle::current() };
        (entry.running, entry.written, entry.behind) = (Some(handle), false, false);
        (Partition { inner }, busy, registration, threads)
    };
    // On a task of its own, so that a panic ends here.
    let task = threads.spawn({
        let shared = Arc::clone(&shared);
        async move {
            let place = Arc::clone(&partition.inner.place);
            let pass = Box::pin(Abortable::new(look_after_one(&partition, &shared), registration));
            let result = shared.stopped.run_until_cancelled(pass).await;
            drop(partition);
            if let Some(Ok(result)) = result {
                shared.count(&result);
                if let Err(error) = result {
                    tracing::warn!(partition = %place, %error, "compaction failed; the files stay as they were");
                }
            }
            drop(busy);
        }
    });
    if let Err(error) = task.await {
        shared.stats.lock().failures += 1;
        tracing::error!(%error, "compaction died; the files stay as they were");
    }
    shared.update(key, |entry| (entry.running, entry.queued, entry.looked) = (None, false, Instant::now()));
}
