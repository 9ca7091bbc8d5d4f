//! Admission control: how many statements run at once on this scheduler, and what becomes of the others.
//!
//! A statement takes a *general* slot if one is free, and otherwise waits in a bounded queue. A few *reserved* slots
//! serve that queue in short turns, so that short queries pass long ones without any estimate. A query that outlasts its
//! turn goes back into the queue. A statement that waits for its client, another write or the object store holds no slot.
//!
//! Each workload class has its own queue, and may have a limit on its slots.
//!
//! Prepares have slots and a queue of their own, so a prepare and a running statement never wait for each other's slot.
mod budget;
mod class;
mod slots;
mod turn;

use std::{
    collections::HashMap,
    future::pending,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use ancho_core::{
    error::{Condition, Error, Result},
    limits::memory::process_memory,
};
use ancho_frontend::caller::AdmissionSlot;
use metrics::{Gauge, counter, describe_counter, describe_gauge, gauge};
use parking_lot::Mutex;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use self::{
    budget::{Budget, Share},
    slots::{Claim, Id, Slot, Slots},
};
pub(crate) use self::{class::Class, slots::Quota, turn::CpuMeter};

/// General slots for each core of the executors, where they follow those.
const SLOTS_PER_CORE: usize = 2;
/// How long a statement keeps its slot while it waits for its client.
const IDLE_AFTER: Duration = Duration::from_secs(1);
/// The least size of each budget.
const MIN_BUDGET: usize = 256 << 20;
/// About how many copies of a request, or batches of a result, lie between the socket and the plan.
const COPIES: usize = 4;

const GAUGES: [&str; 4] =
    ["ancho_admission_running", "ancho_admission_queued", "ancho_admission_idle", "ancho_admission_stalled"];
const REFUSED: &str = "ancho_admission_refused_total";
const PREEMPTED: &str = "ancho_admission_preempted_total";

/// Describes the metrics, and makes the counters appear before they first count.
pub(crate) fn describe_metrics() {
    describe_gauge!(GAUGES[0], "Statements that hold a slot");
    describe_gauge!(GAUGES[1], "Statements that wait for a slot");
    describe_gauge!(GAUGES[2], "Statements that wait for their client");
    describe_gauge!(GAUGES[3], "Writes that have waited for the object store for over a second");
    describe_counter!(REFUSED, "Statements refused or ended because of overload");
    describe_counter!(PREEMPTED, "Times that a query had to leave a reserved slot");
    counter!(REFUSED).increment(0);
    counter!(PREEMPTED).increment(0);
}

/// The limits of one scheduler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdmissionOptions {
    /// General slots; 0 for no limit. A quarter as many, at least two, are reserved for short statements in addition.
    pub max_concurrent: usize,
    /// Statements of one workload class that may wait for a slot.
    pub max_queued: usize,
    /// How long a statement may wait for a slot in all.
    pub queue_timeout: Duration,
    /// `max_concurrent` is only the least number of general slots: they grow with the executors' cores.
    pub follows_cores: bool,
}

impl Default for AdmissionOptions {
    fn default() -> Self {
        Self { max_concurrent: 32, max_queued: 512, queue_timeout: Duration::from_secs(60), follows_cores: false }
    }
}

#[derive(Debug)]
pub(crate) struct Admission {
    options: AdmissionOptions,
    next_id: AtomicU64,
    /// Those of the executors, when the slots were last sized.
    cores: AtomicUsize,
    state: Mutex<State>,
    /// For the texts and parameters of statements.
    requests: Arc<Budget>,
    /// For the rows that wait for idle clients.
    results: Budget,
    /// Looked up once, since they are set under the lock.
    gauges: Option<OnceLock<[Gauge; 4]>>,
}

#[derive(Debug)]
struct State {
    slots: Slots,
    /// Tell queued statements their slots.
    grants: HashMap<Id, oneshot::Sender<Slot>>,
    /// Tell idle statements to end.
    evictions: HashMap<Id, oneshot::Sender<()>>,
}

impl Admission {
    pub(crate) fn new(options: AdmissionOptions) -> Arc<Self> {
        let half = usize::try_from(process_memory() / 2).unwrap_or(usize::MAX);
        let bytes = if options.max_concurrent == 0 { usize::MAX } else { half.max(MIN_BUDGET) };
        Self::with(options, Arc::new(Budget::new(bytes)), Budget::new(bytes), true)
    }

    /// As many slots again, for prepares. They share the budget for requests, and have no results.
    pub(crate) fn for_prepares(&self) -> Arc<Self> {
        Self::with(self.options, Arc::clone(&self.requests), Budget::new(0), false)
    }

    fn with(options: AdmissionOptions, requests: Arc<Budget>, results: Budget, has_gauges: bool) -> Arc<Self> {
        let general = if options.max_concurrent == 0 { usize::MAX } else { options.max_concurrent };
        let slots = Slots::new(general, options.max_queued);
        let state = Mutex::new(State { slots, grants: HashMap::new(), evictions: HashMap::new() });
        let gauges = has_gauges.then(OnceLock::new);
        Arc::new(Self {
            options,
            next_id: AtomicU64::new(0),
            cores: AtomicUsize::new(0),
            state,
            requests,
            results,
            gauges,
        })
    }

    /// Sizes the slots for executors with so many cores in all, unless their number was set.
    pub(crate) fn follow_cores(&self, cores: usize) {
        if self.options.follows_cores && self.options.max_concurrent > 0 && self.cores.load(Ordering::Relaxed) != cores
        {
            self.change(|state| {
                self.cores.store(cores, Ordering::Relaxed);
                state.slots.resize(self.options.max_concurrent.max(SLOTS_PER_CORE * cores));
            });
        }
    }

    /// A ticket for a new statement. It holds no slot yet.
    pub(crate) fn ticket(self: &Arc<Self>, quota: Quota) -> Ticket {
        Ticket {
            admission: Arc::clone(self),
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
            claim: Claim { preemptible: true, turns: 0, quota },
            turn: None,
            meter: None,
            waited: Duration::ZERO,
            request: None,
        }
    }

    /// Applies a change, then starts the statements that it made room for.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let outcome = change(&mut state);
        while let Some((id, slot)) = state.slots.start_next() {
            if let Some(grant) = state.grants.remove(&id) {
                // If nobody listens, the ticket is about to be dropped, which frees the slot.
                let _ = grant.send(slot);
            }
        }
        if let Some(gauges) = &self.gauges {
            let gauges = gauges.get_or_init(|| GAUGES.map(|name| gauge!(name)));
            for (gauge, count) in gauges.iter().zip(state.slots.counts()) {
                gauge.set(count as f64);
            }
        }
        outcome
    }
}

impl State {
    fn enqueue(&mut self, id: Id, claim: Claim) -> oneshot::Receiver<Slot> {
        let (grant, granted) = oneshot::channel();
        self.evictions.remove(&id);
        self.grants.insert(id, grant);
        self.slots.enqueue(id, claim);
        granted
    }
}

/// A statement's place in a slot or in the queue, until it is dropped.
#[derive(Debug)]
pub(crate) struct Ticket {
    admission: Arc<Admission>,
    id: Id,
    claim: Claim,
    /// Ends with its turn in a reserved slot.
    turn: Option<AbortOnDropHandle<()>>,
    meter: Option<Arc<dyn CpuMeter>>,
    waited: Duration,
    request: Option<Share>,
}

impl Ticket {
    /// Counts the bytes of the statement's text and parameters, for as long as the ticket lives.
    ///
    /// # Errors
    /// `Exhausted` if other statements hold too many.
    pub(crate) fn hold(&mut self, bytes: usize) -> Result<()> {
        self.request = self.admission.requests.take(COPIES * bytes);
        if self.request.is_none() {
            return Err(overloaded("the memory for the texts and parameters of statements is full (--memory)"));
        }
        Ok(())
    }

    /// Says how its turns are measured.
    pub(crate) fn measure_by(&mut self, meter: Arc<dyn CpuMeter>) {
        self.meter = Some(meter);
    }

    /// Takes a general slot, if one is free.
    pub(crate) fn try_enter(&self) -> bool {
        self.admission.change(|state| state.slots.enter(self.id, self.claim.quota))
    }

    /// Waits for a slot.
    ///
    /// # Errors
    /// `Exhausted` if the queue is full or the wait too long.
    pub(crate) async fn enter(&mut self, class: Class) -> Result<()> {
        let (id, quota) = (self.id, self.claim.quota);
        if class == Class::Control || (class == Class::Metadata && self.admission.change(|s| s.slots.exempt(id, quota)))
        {
            return Ok(());
        }
        self.claim.preemptible = class != Class::Write;
        let claim = self.claim;
        let Some(granted) = self.admission.change(|s| s.slots.accepts(id, claim).then(|| s.enqueue(id, claim))) else {
            let limit = self.admission.options.max_queued;
            return Err(overloaded(&format!("its queue of {limit} statements is full (--max-queued-statements)")));
        };
        self.wait(granted).await
    }

    /// Returns at the end of a turn in a reserved slot, unless a general one is free then. [`restart`](Self::restart)
    /// or [`resume`](Self::resume) must follow. Cancel safe.
    pub(crate) async fn preempted(&mut self) {
        if let Some(turn) = &mut self.turn {
            let _ = turn.await;
            self.turn = None;
            if !self.try_enter() {
                self.claim.turns += 1;
                counter!(PREEMPTED).increment(1);
                return;
            }
        }
        pending::<()>().await;
    }

    /// Gives the slot up and waits for another, for a query that starts again.
    ///
    /// # Errors
    /// `Exhausted` if the wait is too long.
    pub(crate) async fn restart(&mut self) -> Result<()> {
        let granted = self.admission.change(|state| state.enqueue(self.id, self.claim));
        self.wait(granted).await
    }

    /// The same for a query that has sent rows. It is never refused.
    pub(crate) async fn resume(&mut self) {
        let granted = self.admission.change(|state| state.enqueue(self.id, self.claim));
        self.take(granted).await;
    }

    /// Marks the statement as one that must not wait for a slot once it runs: others may be waiting for it.
    pub(crate) fn pin(&mut self) {
        (self.claim.preemptible, self.turn) = (false, None);
    }

    /// Lets a write give the ticket's slot up. It has no effect once the ticket is dropped.
    pub(crate) fn slot(&self) -> Arc<dyn AdmissionSlot> {
        Arc::new(WriteSlot { admission: Arc::clone(&self.admission), id: self.id })
    }

    /// Waits for the client, without a slot if that takes long. `batch_bytes` tells the size of the waiting batch.
    ///
    /// # Errors
    /// `Exhausted` if too many statements wait for their clients, and this one has done so longest; or if their
    /// rows take too much memory.
    pub(crate) async fn await_client<T>(
        &mut self,
        client: impl Future<Output = T>,
        batch_bytes: impl FnOnce() -> usize,
    ) -> Result<T> {
        let (id, mut client) = (self.id, pin!(client));
        if let Ok(outcome) = timeout(IDLE_AFTER, &mut client).await {
            return Ok(outcome);
        }
        let Some(_rows) = self.admission.results.take(COPIES * batch_bytes()) else {
            return Err(overloaded("the memory for rows that clients have not read is full (--memory)"));
        };
        let (evict, evicted) = oneshot::channel();
        self.admission.change(|state| {
            state.evictions.insert(id, evict);
            if let Some(evict) = state.slots.park(id).and_then(|longest| state.evictions.remove(&longest)) {
                let _ = evict.send(());
            }
        });
        let outcome = tokio::select! {
            outcome = client => outcome,
            _ = evicted => return Err(overloaded("too many statements wait for their clients, and this one did longest")),
        };
        if self.claim.preemptible {
            self.resume().await;
        } else {
            self.admission.change(|state| {
                state.evictions.remove(&id);
                state.slots.force(id, self.claim.quota);
            });
        }
        Ok(outcome)
    }

    async fn wait(&mut self, granted: oneshot::Receiver<Slot>) -> Result<()> {
        let (limit, since) = (self.admission.options.queue_timeout, Instant::now());
        let left = limit.saturating_sub(self.waited);
        let outcome = timeout(left, self.take(granted)).await;
        self.waited += since.elapsed();
        outcome.map_err(|_| overloaded(&format!("the statement got no slot within {limit:?} (--queue-timeout)")))
    }

    async fn take(&mut self, granted: oneshot::Receiver<Slot>) {
        let has_turn = matches!(granted.await, Ok(Slot::Reserved(_))) && self.claim.preemptible;
        // A task of its own, since reading the meter takes calls that each batch would interrupt.
        self.turn =
            has_turn.then(|| AbortOnDropHandle::new(tokio::spawn(turn::pass(self.meter.clone(), self.claim.turns))));
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.admission.change(|state| {
            state.slots.leave(self.id);
            state.grants.remove(&self.id);
            state.evictions.remove(&self.id);
        });
    }
}

#[derive(Debug)]
struct WriteSlot {
    admission: Arc<Admission>,
    id: Id,
}

impl AdmissionSlot for WriteSlot {
    fn release(&self) -> Result<()> {
        match self.admission.change(|state| state.slots.stall(self.id)) {
            true => Ok(()),
            false => Err(overloaded("too many writes wait for the object store")),
        }
    }

    fn retake(&self) {
        self.admission.change(|state| state.slots.unstall(self.id));
    }

    fn step_aside(&self) {
        self.admission.change(|state| state.slots.step_aside(self.id));
    }
}

fn overloaded(why: &str) -> Error {
    counter!(REFUSED).increment(1);
    Error::exhausted(format!("the scheduler is overloaded: {why}; try again later")).with(Condition::Overloaded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota() -> Quota {
        Quota::new("default", 100, None)
    }

    #[tokio::test]
    async fn a_statement_is_refused_with_a_hint_or_gets_the_slot_of_an_idle_one() {
        let options = AdmissionOptions {
            max_concurrent: 1,
            max_queued: 1,
            queue_timeout: Duration::from_millis(10),
            follows_cores: false,
        };
        let admission = Admission::new(options);
        let [mut first, mut second, mut third] = [(); 3].map(|()| admission.ticket(quota()));
        assert!(first.try_enter());
        second.enter(Class::Write).await.unwrap();
        let late = admission.ticket(quota()).enter(Class::Write).await.unwrap_err();
        assert_eq!((late.sqlstate(), late.retry_after().is_some()), ("53300", true));
        admission.ticket(quota()).enter(Class::Control).await.unwrap();

        third.pin();
        // The first one's client goes on only once the third has a slot.
        first.await_client(third.resume(), || 0).await.unwrap();
        drop((first, second, third));
        let state = admission.state.lock();
        assert_eq!((state.slots.counts(), state.grants.len(), state.evictions.len()), ([0; 4], 0, 0));
    }

    #[test]
    fn slots_follow_the_cores_unless_their_number_is_set() {
        for (follows_cores, cores, expected) in [(true, 4, 32), (true, 64, 128), (false, 64, 32)] {
            let admission = Admission::new(AdmissionOptions { follows_cores, ..AdmissionOptions::default() });
            admission.follow_cores(cores);
            let tickets: Vec<Ticket> = (0..200).map(|_| admission.ticket(quota())).collect();
            assert_eq!(tickets.iter().filter(|ticket| ticket.try_enter()).count(), expected);
        }
    }

    #[tokio::test]
    async fn prepares_have_their_own_slots_and_all_bytes_are_limited() {
        let options = AdmissionOptions { max_concurrent: 1, ..AdmissionOptions::default() };
        let admission = Admission::with(options, Arc::new(Budget::new(1 << 20)), Budget::new(1 << 20), false);
        let prepares = admission.for_prepares();
        let (mut statement, mut prepare) = (admission.ticket(quota()), prepares.ticket(quota()));
        assert!(statement.try_enter() && prepare.try_enter() && !prepares.ticket(quota()).try_enter());

        statement.hold(1 << 20).unwrap();
        assert_eq!(prepare.hold(1 << 20).unwrap_err().sqlstate(), "53300");
        let _unread = admission.results.take(1 << 20).unwrap();
        assert_eq!(statement.await_client(pending::<()>(), || 1 << 20).await.unwrap_err().sqlstate(), "53300");
        drop(statement);
        prepare.hold(1 << 20).unwrap();
    }
}
