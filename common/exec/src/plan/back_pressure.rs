//! Has the producer of a shuffle wait for a slow consumer, instead of spilling that consumer's queue.
//!
//! `RepartitionExec` reads on while any of its queues is empty, and spills what the pool refuses. The library puts it on top of
//! a task, where it cannot be replaced. So a task's pool lets a full queue overdraw, and the first pace below holds its rows
//! back until the consumer has taken as much. The nodes below that pace use the plain pool. Each stage has a pace below
//! the nodes that send its rows, so above it only queues can spill.
//!
//! Nobody waits for a consumer that has not begun to read, such as a join that is still at its build side, or that has stopped.
use std::{
    collections::{HashMap, HashSet},
    fmt,
    sync::Arc,
    time::Duration,
};

use arrow::array::RecordBatch;
use datafusion::{
    error::Result,
    execution::{
        SendableRecordBatchStream, TaskContext,
        memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation},
        runtime_env::RuntimeEnv,
    },
    physical_plan::{ExecutionPlan, stream::RecordBatchStreamAdapter},
};
use futures::StreamExt;
use tokio::{sync::watch, time::timeout};

use crate::operators::task_context;

/// A consumer that takes nothing for so long may have ended, or wait for another stream of the same producer. Its queue spills
/// until it reads again. It may also just be slow, so each such stall doubles the patience …
const PATIENCE: Duration = Duration::from_millis(125);
/// … and after so many, the task waits for nobody.
const MAX_STALLS: u32 = 4;

/// The queues of a task overdraw by at most the pool's limit divided by this.
const OVERDRAFT_SHARE: usize = 8;

#[derive(Debug, Default)]
struct Backlog {
    /// Whether a pace holds rows back.
    is_paced: bool,
    stalls: u32,
    /// The bytes that each full queue has beyond what the pool granted, by the ID of its memory consumer.
    overdrawn: HashMap<usize, usize>,
    /// The queues whose consumers have taken a batch, and have not stalled since.
    read: HashSet<usize>,
}

impl Backlog {
    /// Returns whether the queue may have the bytes.
    fn overdraw(&mut self, queue: usize, bytes: usize, most: usize) -> bool {
        // An unread queue gets one batch. Only a batch in memory shows when its consumer begins.
        let may = self.is_paced
            && self.stalls < MAX_STALLS
            && (self.read.contains(&queue) || !self.overdrawn.contains_key(&queue))
            && self.overdrawn.values().sum::<usize>() + bytes <= most;
        if may {
            *self.overdrawn.entry(queue).or_default() += bytes;
        }
        may
    }

    /// Returns whether the queue was overdrawn.
    fn repay(&mut self, queue: usize, bytes: usize) -> bool {
        self.read.insert(queue);
        let Some(owed) = self.overdrawn.remove(&queue) else { return false };
        if owed > bytes {
            self.overdrawn.insert(queue, owed - bytes);
        }
        true
    }

    fn must_wait(&self) -> bool {
        self.stalls < MAX_STALLS && self.overdrawn.keys().any(|queue| self.read.contains(queue))
    }

    /// Ends the wait for the overdrawn queues. Returns false if another stream has done so.
    fn stall(&mut self) -> bool {
        let is_waiting = self.must_wait();
        if is_waiting {
            self.stalls += 1;
            self.read.retain(|queue| !self.overdrawn.contains_key(queue));
        }
        is_waiting
    }
}

/// The pool of the nodes above a task's first pace.
#[derive(Debug)]
struct QueuePool {
    inner: Arc<dyn MemoryPool>,
    backlog: Arc<watch::Sender<Backlog>>,
    patience: Duration,
}

impl QueuePool {
    fn new(inner: Arc<dyn MemoryPool>, patience: Duration) -> Self {
        Self { inner, backlog: Arc::new(watch::Sender::new(Backlog::default())), patience }
    }
}

fn with_pool(runtime: &RuntimeEnv, pool: Arc<dyn MemoryPool>) -> Arc<RuntimeEnv> {
    let mut runtime = RuntimeEnv::clone(runtime);
    runtime.memory_pool = pool;
    Arc::new(runtime)
}

/// The runtime for one task.
pub(super) fn runtime_of_task(runtime: &RuntimeEnv) -> Arc<RuntimeEnv> {
    with_pool(runtime, Arc::new(QueuePool::new(Arc::clone(&runtime.memory_pool), PATIENCE)))
}

/// A task's pool, with `wrap` applied to the plain one, so that the pace still finds the queues.
pub(super) fn wrap_plain_pool(
    pool: &Arc<dyn MemoryPool>,
    wrap: impl FnOnce(Arc<dyn MemoryPool>) -> Arc<dyn MemoryPool>,
) -> Arc<dyn MemoryPool> {
    let Some(QueuePool { inner, backlog, patience }) = pool.downcast_ref::<QueuePool>() else {
        return wrap(Arc::clone(pool));
    };
    Arc::new(QueuePool { inner: wrap(Arc::clone(inner)), backlog: Arc::clone(backlog), patience: *patience })
}

/// Executes the input of a pace. For the first pace of a task, its batches wait while a queue is overdrawn.
pub(super) fn execute(
    input: &Arc<dyn ExecutionPlan>,
    stream: usize,
    context: &Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let Some(pool) = context.memory_pool().downcast_ref::<QueuePool>() else {
        return input.execute(stream, Arc::clone(context));
    };
    let runtime = with_pool(&context.runtime_env(), Arc::clone(&pool.inner));
    let rows = input.execute(stream, task_context(context, context.session_config().clone(), runtime))?;
    let (schema, backlog, patience) = (rows.schema(), Arc::clone(&pool.backlog), pool.patience);
    backlog.send_if_modified(|backlog| !std::mem::replace(&mut backlog.is_paced, true));
    let rows = rows.then(move |batch| held_back(batch, Arc::clone(&backlog), patience));
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows)))
}

async fn held_back(
    batch: Result<RecordBatch>,
    backlog: Arc<watch::Sender<Backlog>>,
    patience: Duration,
) -> Result<RecordBatch> {
    let (batch, mut changes) = (batch?, backlog.subscribe());
    while let Some(wait) = longest_wait(&mut changes, patience) {
        if timeout(wait, changes.changed()).await.is_err() {
            backlog.send_if_modified(Backlog::stall);
        }
    }
    Ok(batch)
}

/// `None` if rows may pass.
fn longest_wait(changes: &mut watch::Receiver<Backlog>, patience: Duration) -> Option<Duration> {
    let backlog = changes.borrow_and_update();
    backlog.must_wait().then(|| patience * 2_u32.pow(backlog.stalls))
}

impl fmt::Display for QueuePool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.inner.as_ref(), f)
    }
}

impl MemoryPool for QueuePool {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.inner.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.inner.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, bytes: usize) {
        self.inner.grow(reservation, bytes);
    }

    fn shrink(&self, reservation: &MemoryReservation, bytes: usize) {
        self.inner.shrink(reservation, bytes);
        let consumer = reservation.consumer();
        if consumer.can_spill() {
            self.backlog.send_if_modified(|backlog| backlog.repay(consumer.id(), bytes));
        }
    }

    fn try_grow(&self, reservation: &MemoryReservation, bytes: usize) -> Result<()> {
        let Err(refusal) = self.inner.try_grow(reservation, bytes) else { return Ok(()) };
        let consumer = reservation.consumer();
        if consumer.can_spill()
            && let MemoryLimit::Finite(limit) = self.inner.memory_limit()
            && self.backlog.send_if_modified(|backlog| backlog.overdraw(consumer.id(), bytes, limit / OVERDRAFT_SHARE))
        {
            self.inner.grow(reservation, bytes);
            return Ok(());
        }
        Err(refusal)
    }

    fn reserved(&self) -> usize {
        self.inner.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.inner.memory_limit()
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, Int64Array};
    use datafusion::{
        datasource::memory::MemorySourceConfig,
        execution::memory_pool::GreedyMemoryPool,
        physical_expr::{Partitioning, expressions::col},
        physical_plan::repartition::RepartitionExec,
        prelude::SessionConfig,
    };

    use super::*;
    use crate::plan::{
        pace::{Pace, PacedExec},
        profile::memory::TaskMemory,
    };

    const ROWS: usize = 40_000;
    /// Under half of what either consumer gets.
    const LIMIT: usize = 64 << 10;

    /// A shuffle to two consumers, and its context with the pool that a task's profile measures.
    fn shuffle(patience: Duration) -> (RepartitionExec, Arc<TaskContext>) {
        let keys: ArrayRef = Arc::new(Int64Array::from_iter_values(0..ROWS as i64));
        let rows = RecordBatch::try_from_iter([("k", keys)]).unwrap();
        let partitioning = Partitioning::Hash(vec![col("k", &rows.schema()).unwrap()], 2);
        let batches: Vec<RecordBatch> = (0..ROWS).step_by(100).map(|start| rows.slice(start, 100)).collect();
        let source = MemorySourceConfig::try_new_exec(&[batches], rows.schema(), None).unwrap();
        let paced: Arc<dyn ExecutionPlan> = Arc::new(PacedExec::new(source, Pace::Turns));
        let pool = Arc::new(QueuePool::new(Arc::new(GreedyMemoryPool::new(LIMIT)), patience));
        let context = TaskContext::default().with_session_config(SessionConfig::new().with_batch_size(100));
        let runtime = with_pool(&context.runtime_env(), pool);
        let context = TaskMemory::default().measuring(&context.with_runtime(runtime));
        (RepartitionExec::try_new(paced, partitioning).unwrap(), context)
    }

    fn stalls(context: &TaskContext) -> u32 {
        context.memory_pool().downcast_ref::<QueuePool>().unwrap().backlog.borrow().stalls
    }

    /// Yields so many times after each batch. Returns the number of rows, and the most that the pool held.
    async fn consume(mut batches: SendableRecordBatchStream, context: &TaskContext, yields: usize) -> (usize, usize) {
        let (mut rows, mut peak) = (0_usize, 0_usize);
        while let Some(batch) = batches.next().await {
            rows += batch.unwrap().num_rows();
            for _ in 0..yields {
                tokio::task::yield_now().await;
            }
            peak = peak.max(context.memory_pool().reserved());
        }
        (rows, peak)
    }

    #[tokio::test]
    async fn a_slow_consumer_slows_the_producer_down_and_nothing_spills() {
        let (shuffle, context) = shuffle(Duration::from_secs(3600));
        let [fast, slow] = [0, 1].map(|stream| shuffle.execute(stream, Arc::clone(&context)).unwrap());
        let (fast, slow) = tokio::join!(consume(fast, &context, 0), consume(slow, &context, 20));
        assert_eq!((fast.0 + slow.0, shuffle.metrics().unwrap().spilled_rows()), (ROWS, Some(0)));
        assert!((LIMIT + 1..=LIMIT + LIMIT / OVERDRAFT_SHARE).contains(&slow.1), "{}", slow.1);
        assert_eq!(context.memory_pool().reserved(), 0);
    }

    #[tokio::test]
    async fn the_queue_of_a_consumer_that_waits_for_the_other_spills() {
        let (shuffle, context) = shuffle(Duration::from_millis(1));
        let [first, mut second] = [0, 1].map(|stream| shuffle.execute(stream, Arc::clone(&context)).unwrap());
        let begun = second.next().await.unwrap().unwrap().num_rows();
        let rows = begun + consume(first, &context, 0).await.0 + consume(second, &context, 0).await.0;
        assert_eq!((rows, context.memory_pool().reserved()), (ROWS, 0));
        assert!(shuffle.metrics().unwrap().spilled_rows() > Some(0));
        assert!(stalls(&context) > 0);
    }

    #[tokio::test]
    async fn nobody_waits_for_a_consumer_that_has_not_begun() {
        let (shuffle, context) = shuffle(Duration::from_secs(10));
        let [first, second] = [0, 1].map(|stream| shuffle.execute(stream, Arc::clone(&context)).unwrap());
        let rows = consume(first, &context, 0).await.0 + consume(second, &context, 0).await.0;
        assert_eq!((rows, context.memory_pool().reserved()), (ROWS, 0));
        assert!(shuffle.metrics().unwrap().spilled_rows() > Some(0));
        assert_eq!(stalls(&context), 0);
    }

    #[test]
    fn a_consumer_that_stalled_is_waited_for_again_once_it_reads_but_not_for_ever() {
        let mut backlog = Backlog { is_paced: true, ..Backlog::default() };
        backlog.repay(0, 1);
        assert!(backlog.overdraw(0, 50, 100));
        for _ in 0..MAX_STALLS {
            assert!(backlog.must_wait() && backlog.stall());
            assert!(!backlog.must_wait() && !backlog.stall() && !backlog.overdraw(0, 1, 100));
            assert!(backlog.repay(0, 1));
        }
        assert!(!backlog.must_wait() && !backlog.overdraw(1, 1, 100));
    }

    #[test]
    fn only_the_queues_above_a_pace_overdraw_and_only_so_far() {
        let queues = QueuePool::new(Arc::new(GreedyMemoryPool::new(800)), PATIENCE);
        let backlog = Arc::clone(&queues.backlog);
        let pool: Arc<dyn MemoryPool> = Arc::new(queues);
        let [queue, other] =
            [true, false].map(|spills| MemoryConsumer::new("test").with_can_spill(spills).register(&pool));
        queue.try_grow(800).unwrap();
        assert!(queue.try_grow(1).is_err());
        backlog.send_modify(|backlog| backlog.is_paced = true);
        assert!(other.try_grow(1).is_err() && queue.try_grow(100).is_ok() && queue.try_grow(1).is_err());
        queue.shrink(60);
        assert_eq!((pool.reserved(), backlog.borrow().overdrawn.values().sum::<usize>()), (840, 40));
        drop(queue);
        assert!(backlog.borrow().overdrawn.is_empty());
    }
}
