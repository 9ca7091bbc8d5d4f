//! Lets as many tasks of long queries run at once as there are cores, in the order of [`Stride`].
//!
//! A permit is for one poll. If a task kept it while it waits, a producer on a full channel would block its own consumer.
use std::{
    iter, mem,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    thread,
    time::Instant,
};

use futures::task::{ArcWake, AtomicWaker, waker_ref};
use parking_lot::Mutex;

use super::{
    account::Account,
    priority,
    stride::{LEASE, Stride, TaskId, cost},
    task,
};

/// Counts the times that a task waited for a permit.
const WAITS: &str = "ancho_cpu_waits_total";

/// The gate of this process.
pub(super) static GATE: LazyLock<Gate> = LazyLock::new(|| Gate::new(super::cores()));

pub(super) struct Gate {
    state: Mutex<State>,
    /// [`Stride::queries`], to be read without the lock.
    queries: AtomicUsize,
}

struct State {
    stride: Stride<Arc<Signal>>,
    /// Whether a thread runs [`Gate::watch`].
    watched: bool,
}

/// Wakes a task, and remembers why.
#[derive(Default)]
struct Signal {
    waker: AtomicWaker,
    granted: AtomicBool,
    /// Its work was woken since its last poll began.
    runnable: AtomicBool,
}

impl ArcWake for Signal {
    fn wake_by_ref(signal: &Arc<Self>) {
        signal.runnable.store(true, Ordering::Relaxed);
        signal.waker.wake();
    }
}

impl Gate {
    pub(super) fn new(permits: usize) -> Self {
        Self { state: Mutex::new(State { stride: Stride::new(permits), watched: false }), queries: AtomicUsize::new(0) }
    }

    /// Applies `change`, and gives out the permits that are then free. The task `caller` is awake already.
    fn update(&'static self, caller: Option<TaskId>, change: impl FnOnce(&mut Stride<Arc<Signal>>)) {
        let mut state = self.state.lock();
        change(&mut state.stride);
        self.queries.store(state.stride.queries(), Ordering::Relaxed);
        let now = Instant::now();
        let granted: Vec<_> = iter::from_fn(|| state.stride.grant(now)).collect();
        let needs_watching = !state.watched && state.stride.has_waiters();
        state.watched |= needs_watching;
        drop(state);
        for (id, signal) in granted {
            signal.granted.store(true, Ordering::Release);
            if Some(id) != caller {
                signal.waker.wake();
            }
        }
        if needs_watching {
            self.start_watching();
        }
    }

    fn start_watching(&'static self) {
        if thread::Builder::new().name("cpu-gate".to_owned()).spawn(move || self.watch()).is_err() {
            // The next update tries again.
            self.state.lock().watched = false;
        }
    }

    /// Ends leases while tasks wait, even if no task comes to the gate.
    fn watch(&'static self) {
        loop {
            thread::sleep(LEASE / 2);
            self.update(None, |_| {});
            let mut state = self.state.lock();
            state.watched = state.stride.has_waiters();
            if !state.watched {
                return;
            }
        }
    }
}

/// One task's access to a gate. Dropping it gives up its permit, or its place in the queue.
pub(super) struct GatedTask {
    gate: &'static Gate,
    id: TaskId,
    account: Arc<Account>,
    weight: u32,
    signal: Arc<Signal>,
    /// It is in the queue, or has a permit that it has not used.
    asked: bool,
    waiting_since: Option<Instant>,
}

impl GatedTask {
    pub(super) fn new(gate: &'static Gate, account: Arc<Account>, weight: u32) -> Self {
        let signal = Arc::<Signal>::default();
        // Both addresses are unique for as long as this holds them.
        let id = TaskId { query: Arc::as_ptr(&account).addr(), task: Arc::as_ptr(&signal).addr() };
        gate.update(Some(id), |stride| stride.join(id));
        Self { gate, id, account, weight, signal, asked: false, waiting_since: None }
    }

    /// Polls `work` if it is this task's turn.
    pub(super) fn poll<T>(
        &mut self,
        context: &mut Context<'_>,
        work: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        // A query that runs alone needs no permits, and takes no lock.
        if !self.asked && self.gate.queries.load(Ordering::Relaxed) <= 1 && !priority::short_queries_expected() {
            return task::enter(&self.account, || work(context));
        }
        let (id, signal) = (self.id, &self.signal);
        signal.waker.register(context.waker());
        if !mem::replace(&mut self.asked, true) {
            self.gate.update(Some(id), |stride| stride.ask(id, Arc::clone(signal)));
        }
        if !signal.granted.swap(false, Ordering::Acquire) {
            self.waiting_since.get_or_insert_with(Instant::now);
            return Poll::Pending;
        }
        if let Some(since) = self.waiting_since.take() {
            self.account.add_wait(since.elapsed());
            metrics::counter!(WAITS).increment(1);
        }

        signal.runnable.store(false, Ordering::Relaxed);
        let waker = waker_ref(signal);
        let (polled, took) = task::timed(Some(Arc::clone(&self.account)), || work(&mut Context::from_waker(&waker)));
        let cost = cost(took, self.account.total_cpu(), self.weight);
        // A task that only yields competes for its own permit. Otherwise two tasks would alternate whatever their weights.
        let goes_on = polled.is_pending() && signal.runnable.load(Ordering::Relaxed);
        self.asked = goes_on;
        self.gate.update(Some(id), |stride| {
            stride.release(id, cost);
            if goes_on {
                stride.ask(id, Arc::clone(signal));
            }
        });
        polled
    }
}

impl Drop for GatedTask {
    fn drop(&mut self) {
        let id = self.id;
        self.gate.update(Some(id), |stride| stride.leave(id));
    }
}
