//! What one query uses in one process. All its tasks there share one [`Account`], found by a header of their calls.
use std::{
    collections::HashMap,
    mem,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use datafusion::execution::memory_pool::MemoryPool;
use http::{HeaderMap, HeaderName};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::workload::Workload;

/// Header that names a query in all its tasks.
pub const QUERY_HEADER: HeaderName = HeaderName::from_static("x-ancho-query");

/// A query that has used so much CPU time in a process is *long* there, and gives way to the others.
pub(super) const LONG: Duration = Duration::from_millis(150);

/// So is one that has held so many bytes there, or has spilled: it is known to be long well before it has used that time.
const LARGE_BYTES: u64 = 48 << 20;

/// The CPU time of at least so many closed accounts is remembered.
const REMEMBERED: usize = 1024;

static OPENED: AtomicU64 = AtomicU64::new(0);

/// The open accounts of a process. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Accounts(Arc<Mutex<Known>>);

#[derive(Debug, Default)]
struct Known {
    open: HashMap<String, Weak<Account>>,
    /// The CPU time of recently closed accounts and whether they were long, the newer ones first. A query has no task here
    /// between two of its plans, such as the steps of a recursion, and must not be short again for each.
    closed: [HashMap<String, (Duration, bool)>; 2],
}

impl Accounts {
    /// The account of query `id`. It stays open until its last holder drops it.
    #[must_use]
    pub fn open(&self, id: &str, workload: Workload) -> Arc<Account> {
        let mut known = self.0.lock();
        if let Some(account) = known.open.get(id).and_then(Weak::upgrade) {
            return account;
        }
        let (earlier_cpu, is_long) = known.closed.iter_mut().find_map(|closed| closed.remove(id)).unwrap_or_default();
        let account = Arc::new(Account {
            id: id.to_owned(),
            serial: OPENED.fetch_add(1, Relaxed),
            workload,
            all: self.clone(),
            earlier_cpu,
            is_long: AtomicBool::new(is_long),
            cpu_nanos: AtomicU64::new(0),
            waited_nanos: AtomicU64::new(0),
            peak_memory: AtomicU64::new(0),
            spilled: AtomicU64::new(0),
            spill_held: AtomicU64::new(0),
            memory: OnceLock::new(),
            eviction: CancellationToken::new(),
        });
        known.open.insert(id.to_owned(), Arc::downgrade(&account));
        account
    }

    /// The account of the query that a call with these headers belongs to.
    #[must_use]
    pub fn of_call(&self, headers: &HeaderMap) -> Option<Arc<Account>> {
        Some(self.open(headers.get(QUERY_HEADER)?.to_str().ok()?, Workload::read_from(headers)))
    }
}

/// One query in one process.
#[derive(Debug)]
pub struct Account {
    id: String,
    serial: u64,
    workload: Workload,
    all: Accounts,
    /// That of the query's earlier accounts in this process.
    earlier_cpu: Duration,
    is_long: AtomicBool,
    cpu_nanos: AtomicU64,
    waited_nanos: AtomicU64,
    peak_memory: AtomicU64,
    spilled: AtomicU64,
    spill_held: AtomicU64,
    memory: OnceLock<Arc<dyn MemoryPool>>,
    eviction: CancellationToken,
}

/// What a query has used so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// CPU time of all its tasks.
    pub cpu: Duration,
    /// Time that its tasks waited for their turns.
    pub waited: Duration,
    /// The most bytes that it reserved at once.
    pub peak_memory: u64,
    /// Bytes that it wrote to spill files.
    pub spilled: u64,
}

impl Account {
    /// The query's ID, which is the same in all processes.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Tells it from an earlier account of the same query in this process.
    #[must_use]
    pub fn serial(&self) -> u64 {
        self.serial
    }

    /// The limits of its workload class.
    #[must_use]
    pub fn workload(&self) -> Workload {
        self.workload
    }

    /// Its part of the process's memory, made by the first caller.
    pub fn memory(&self, make: impl FnOnce() -> Arc<dyn MemoryPool>) -> Arc<dyn MemoryPool> {
        Arc::clone(self.memory.get_or_init(make))
    }

    /// That part, if it was made.
    #[must_use]
    pub fn pool(&self) -> Option<&Arc<dyn MemoryPool>> {
        self.memory.get()
    }

    /// Cancelled when the query is to end here, because another needs its memory.
    #[must_use]
    pub fn eviction(&self) -> &CancellationToken {
        &self.eviction
    }

    /// The other open accounts of the process.
    #[must_use]
    pub fn others(&self) -> Vec<Arc<Self>> {
        // None may be dropped under the lock, which closing an account takes.
        let mut open: Vec<Arc<Self>> = self.all.0.lock().open.values().filter_map(Weak::upgrade).collect();
        open.retain(|account| account.serial != self.serial);
        open
    }

    /// What it has used so far.
    #[must_use]
    pub fn usage(&self) -> Usage {
        Usage {
            cpu: Duration::from_nanos(self.cpu_nanos.load(Relaxed)),
            waited: Duration::from_nanos(self.waited_nanos.load(Relaxed)),
            peak_memory: self.peak_memory.load(Relaxed),
            spilled: self.spilled.load(Relaxed),
        }
    }

    /// Adds CPU time.
    pub fn add_cpu(&self, time: Duration) {
        let before = self.earlier_cpu + Duration::from_nanos(self.cpu_nanos.fetch_add(time.as_nanos() as u64, Relaxed));
        if before + time >= LONG {
            self.mark_long();
        }
    }

    fn mark_long(&self) {
        if !self.is_long() && !self.is_long.swap(true, Relaxed) {
            metrics::counter!("ancho_long_queries_total").increment(1);
        }
    }

    /// The query's CPU time in this process, with that of its earlier accounts.
    pub(super) fn total_cpu(&self) -> Duration {
        self.earlier_cpu + Duration::from_nanos(self.cpu_nanos.load(Relaxed))
    }

    pub(super) fn is_long(&self) -> bool {
        self.is_long.load(Relaxed)
    }

    /// Adds time spent waiting for other queries.
    pub fn add_wait(&self, time: Duration) {
        self.waited_nanos.fetch_add(time.as_nanos() as u64, Relaxed);
    }

    /// Raises the peak to `bytes`.
    pub fn record_memory(&self, bytes: u64) {
        self.peak_memory.fetch_max(bytes, Relaxed);
        if bytes >= LARGE_BYTES {
            self.mark_long();
        }
    }

    /// Adds bytes written to spill files.
    pub fn add_spill(&self, bytes: u64) {
        self.spilled.fetch_add(bytes, Relaxed);
        self.mark_long();
    }

    /// Adds to what its spill files take now, and returns the sum.
    pub fn hold_spill(&self, bytes: u64) -> u64 {
        self.spill_held.fetch_add(bytes, Relaxed) + bytes
    }

    /// Undoes [`Account::hold_spill`].
    pub fn release_spill(&self, bytes: u64) {
        self.spill_held.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let (id, cpu) = (mem::take(&mut self.id), self.total_cpu());
        let mut known = self.all.0.lock();
        // A later task may have opened the account again.
        if known.open.get(&id).is_some_and(|account| account.strong_count() == 0) {
            known.open.remove(&id);
            if known.closed[0].len() >= REMEMBERED {
                known.closed.swap(0, 1);
                known.closed[0].clear();
            }
            known.closed[0].insert(id, (cpu, self.is_long()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_that_holds_much_memory_or_spills_is_long_from_then_on() {
        let accounts = Accounts::default();
        let [holding, spilling] = ["holding", "spilling"].map(|id| accounts.open(id, Workload::default()));
        holding.record_memory(LARGE_BYTES - 1);
        assert_eq!((holding.is_long(), spilling.is_long()), (false, false));
        holding.record_memory(LARGE_BYTES);
        spilling.add_spill(1);
        assert_eq!((holding.is_long(), spilling.is_long()), (true, true));
        drop((holding, spilling));
        assert_eq!(["holding", "spilling"].map(|id| accounts.open(id, Workload::default()).is_long()), [true, true]);
    }

    #[test]
    fn a_query_stays_long_when_its_account_closes_between_two_plans() {
        let accounts = Accounts::default();
        let open = |id: &str| accounts.open(id, Workload::default());
        for _ in 0..2 {
            let step = open("query");
            assert!(!step.is_long());
            step.add_cpu(LONG / 2);
        }
        for (others, is_long) in [(REMEMBERED, true), (2 * REMEMBERED, false)] {
            for other in 0..others {
                drop(open(&format!("{others}/{other}")));
            }
            let step = open("query");
            // Each account is reported by itself.
            assert_eq!((step.is_long(), step.usage().cpu), (is_long, Duration::ZERO));
        }
    }
}
