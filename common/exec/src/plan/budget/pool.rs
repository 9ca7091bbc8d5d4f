//! The memory pool of a node and its children. They count with atomics, and a query changes the node's only by whole chunks.
use std::{
    fmt,
    sync::{
        Arc, Weak,
        atomic::{AtomicIsize, AtomicUsize, Ordering::Relaxed},
    },
};

use ancho_core::{
    compute::account::Account,
    error::{Condition, Error},
};
use datafusion::{
    error::{DataFusionError, Result},
    execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation, human_readable_size},
};

use super::arbitration::{Refusal, Request, Rival, View, small_bytes};
use crate::operators::optional_memory;

/// A chunk is this part of the pool, up to [`MAX_CHUNK_BYTES`].
const CHUNKS: usize = 256;
const MAX_CHUNK_BYTES: usize = 4 << 20;

/// A node's memory for queries and writes, or a child that draws on it.
#[derive(Debug)]
pub struct SharedPool {
    node: Arc<Totals>,
    holder: Holder,
    used: AtomicUsize,
    spillable: AtomicUsize,
    spillers: AtomicUsize,
}

#[derive(Debug)]
enum Holder {
    /// The root: writes, and whatever else belongs to no query.
    Writes,
    Scan,
    /// The account owns its pool.
    Query {
        account: Weak<Account>,
        cap: usize,
        peak: AtomicUsize,
    },
}

/// The sums of all [`Charge`]s. They are signed, since threads may apply a holder's changes out of order.
#[derive(Debug, Default)]
struct Totals {
    size: usize,
    bytes: AtomicIsize,
    write_bytes: AtomicIsize,
    small_bytes: AtomicIsize,
    large_bytes: AtomicIsize,
    large_queries: AtomicIsize,
    observer: Option<Observer>,
}

/// Is told the node's bytes whenever they change.
struct Observer(Box<dyn Fn(usize) + Send + Sync>);

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Observer")
    }
}

/// What one holder adds to the totals.
#[derive(Clone, Copy)]
struct Charge {
    bytes: usize,
    small_bytes: usize,
    large_bytes: usize,
    large_queries: usize,
}

fn read(total: &AtomicIsize) -> usize {
    usize::try_from(total.load(Relaxed)).unwrap_or(0)
}

fn change(total: &AtomicIsize, before: usize, after: usize) {
    if before != after {
        total.fetch_add(after.wrapping_sub(before) as isize, Relaxed);
    }
}

impl SharedPool {
    /// The root, of `size` bytes.
    #[must_use]
    pub fn new(size: usize) -> Self {
        Self::held_by(Holder::Writes, Arc::new(Totals { size, ..Totals::default() }))
    }

    /// The same, for memory that a cache uses while it is free. `observer` gets the reserved bytes after each change,
    /// before the holder allocates them. Calls of several threads may arrive out of order.
    #[must_use]
    pub fn observed(size: usize, observer: impl Fn(usize) + Send + Sync + 'static) -> Self {
        let observer = Some(Observer(Box::new(observer)));
        Self::held_by(Holder::Writes, Arc::new(Totals { size, observer, ..Totals::default() }))
    }

    /// The pool for a scan's buffers, which must not use up what `root` guarantees to writes.
    #[must_use]
    pub fn of_scan(root: Arc<dyn MemoryPool>) -> Arc<dyn MemoryPool> {
        match root.downcast_ref::<Self>().map(|root| Arc::clone(&root.node)) {
            Some(node) => Arc::new(Self::held_by(Holder::Scan, node)),
            None => root,
        }
    }

    pub(super) fn of_query(&self, account: &Arc<Account>) -> Arc<dyn MemoryPool> {
        let percent = account.workload().memory_percent.min(100);
        let cap = (self.node.size as u128 * u128::from(percent) / 100) as usize;
        let holder = Holder::Query { account: Arc::downgrade(account), cap, peak: AtomicUsize::new(0) };
        Arc::new(Self::held_by(holder, Arc::clone(&self.node)))
    }

    fn held_by(holder: Holder, node: Arc<Totals>) -> Self {
        Self { node, holder, used: AtomicUsize::new(0), spillable: AtomicUsize::new(0), spillers: AtomicUsize::new(0) }
    }

    fn charge(&self, used: usize) -> Charge {
        let (size, is_query) = (self.node.size, matches!(self.holder, Holder::Query { .. }));
        let bytes = if is_query { used.next_multiple_of((size / CHUNKS).clamp(1, MAX_CHUNK_BYTES)) } else { used };
        let large_queries = usize::from(is_query && used > small_bytes(size));
        let large_bytes = bytes * large_queries;
        Charge { bytes, small_bytes: if is_query { bytes - large_bytes } else { 0 }, large_bytes, large_queries }
    }

    fn view(&self, own: usize) -> View {
        let (node, charge) = (&self.node, self.charge(own));
        let rival_bytes = read(&node.large_bytes).saturating_sub(charge.large_bytes);
        View {
            size: node.size,
            cap: if let Holder::Query { cap, .. } = &self.holder { *cap } else { node.size },
            own,
            spillable: self.spillable.load(Relaxed),
            spillers: self.spillers.load(Relaxed),
            rivals: read(&node.large_queries).saturating_sub(charge.large_queries),
            rival_bytes,
            background: read(&node.bytes).saturating_sub(charge.bytes + rival_bytes),
            writes: read(&node.write_bytes),
            small: read(&node.small_bytes).saturating_sub(charge.small_bytes),
        }
    }

    /// Tells the node that `used` has changed.
    fn publish(&self, before: usize, after: usize) {
        let (before, after) = (self.charge(before), self.charge(after));
        change(&self.node.bytes, before.bytes, after.bytes);
        if matches!(self.holder, Holder::Writes) {
            change(&self.node.write_bytes, before.bytes, after.bytes);
        }
        change(&self.node.small_bytes, before.small_bytes, after.small_bytes);
        change(&self.node.large_bytes, before.large_bytes, after.large_bytes);
        change(&self.node.large_queries, before.large_queries, after.large_queries);
        if let Some(Observer(observer)) = self.node.observer.as_ref().filter(|_| before.bytes != after.bytes) {
            observer(read(&self.node.bytes));
        }
    }

    /// Ends the queries that are furthest over their share, if that lets this one have `bytes` more. It may take them at
    /// once, since the victims drop what they hold without being polled.
    fn make_room(&self, bytes: usize) -> bool {
        let Holder::Query { account, .. } = &self.holder else { return false };
        let Some(account) = account.upgrade().filter(|account| !account.eviction().is_cancelled()) else {
            return false;
        };
        let (others, mut rivals, mut evictions) = (account.others(), Vec::new(), Vec::new());
        for other in &others {
            let Some(pool) = other.pool().and_then(|pool| pool.downcast_ref::<Self>()) else { continue };
            let held = pool.charge(pool.used.load(Relaxed)).large_bytes;
            if held > 0 && Arc::ptr_eq(&pool.node, &self.node) {
                rivals.push(Rival { id: other.id(), bytes: held, is_evicted: other.eviction().is_cancelled() });
                evictions.push(other.eviction());
            }
        }
        // The view is taken last, so that what a victim has freed meanwhile ends no further query.
        let Some(victims) = self.view(self.used.load(Relaxed)).victims(bytes, &rivals) else { return false };
        for place in victims {
            evictions[place].cancel();
        }
        true
    }

    fn grown(&self, reservation: &MemoryReservation, before: usize, bytes: usize) {
        let after = before + bytes;
        self.publish(before, after);
        if reservation.consumer().can_spill() {
            self.spillable.fetch_add(bytes, Relaxed);
        }
        if let Holder::Query { account, peak, .. } = &self.holder
            && peak.load(Relaxed) < after
            && let Some(account) = account.upgrade()
        {
            peak.fetch_max(after, Relaxed);
            account.record_memory(after as u64);
        }
    }
}

/// Names the operator, by which a scheduler knows a join that it can plan again.
fn refused(
    refusal: Refusal,
    view: &View,
    reservation: &MemoryReservation,
    bytes: usize,
    is_query: bool,
) -> DataFusionError {
    let size = human_readable_size;
    let limit = match refusal {
        Refusal::Cap => format!(
            "the query holds {}, and its workload class allows {} on this node; raise the class's memory_percent",
            size(view.own),
            size(view.cap)
        ),
        Refusal::Share => format!(
            "the statement holds {}, and {} of this node's {} are taken; raise --memory{}",
            size(view.own),
            size(view.total()),
            size(view.size),
            if view.rivals == 0 { "" } else { ", or run fewer large queries at once" }
        ),
    };
    let name = reservation.consumer().name();
    let message = format!("{name} needs {} more memory: {limit}", size(bytes));
    if is_query && view.is_contended(bytes) {
        return Error::exhausted(format!("resources exhausted: {message}")).with(Condition::MemoryContention).into();
    }
    DataFusionError::ResourcesExhausted(message)
}

impl fmt::Display for SharedPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}(pool_size: {})", self.name(), human_readable_size(self.node.size))
    }
}

impl MemoryPool for SharedPool {
    fn name(&self) -> &'static str {
        "shared"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        if consumer.can_spill() {
            self.spillers.fetch_add(1, Relaxed);
        }
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        if consumer.can_spill() {
            self.spillers.fetch_sub(1, Relaxed);
        }
    }

    fn grow(&self, reservation: &MemoryReservation, bytes: usize) {
        self.grown(reservation, self.used.fetch_add(bytes, Relaxed), bytes);
    }

    fn shrink(&self, reservation: &MemoryReservation, bytes: usize) {
        if reservation.consumer().can_spill() {
            self.spillable.fetch_sub(bytes, Relaxed);
        }
        let before = self.used.fetch_sub(bytes, Relaxed);
        self.publish(before, before - bytes);
    }

    fn try_grow(&self, reservation: &MemoryReservation, bytes: usize) -> Result<()> {
        let request = Request { bytes, spillable: reservation.consumer().can_spill().then(|| reservation.size()) };
        loop {
            let view = self.view(self.used.load(Relaxed));
            let decision = match self.holder {
                Holder::Writes => view.for_write(request, reservation.size() == 0),
                Holder::Scan | Holder::Query { .. } => view.for_query(request),
            };
            if let Err(refusal) = decision {
                let would_fail = request.spillable.is_none() && !optional_memory::is_asking();
                if !(would_fail && view.rivals > 0 && self.make_room(bytes)) {
                    let is_query = matches!(self.holder, Holder::Query { .. });
                    return Err(refused(refusal, &view, reservation, bytes, is_query));
                }
            }
            if self.used.compare_exchange(view.own, view.own + bytes, Relaxed, Relaxed).is_ok() {
                self.grown(reservation, view.own, bytes);
                return Ok(());
            }
        }
    }

    fn reserved(&self) -> usize {
        let node = &self.node;
        match self.holder {
            Holder::Writes => read(&node.bytes),
            // Scans have an overdraft of their own, which that of queries must not use up.
            Holder::Scan => read(&node.bytes).saturating_sub(read(&node.large_bytes).saturating_sub(node.size)),
            Holder::Query { .. } => self.view(self.used.load(Relaxed)).taken(),
        }
    }

    /// For a query, its share at this moment.
    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(match self.holder {
            Holder::Writes | Holder::Scan => self.node.size,
            Holder::Query { .. } => self.view(self.used.load(Relaxed)).share(),
        })
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::compute::{account::Accounts, workload::Workload};

    use super::*;

    const MIB: usize = 1 << 20;

    fn root() -> Arc<dyn MemoryPool> {
        Arc::new(SharedPool::new(256 * MIB))
    }

    fn query(root: &Arc<dyn MemoryPool>, workload: Workload) -> Arc<dyn MemoryPool> {
        root.downcast_ref::<SharedPool>().unwrap().of_query(&Accounts::default().open("query", workload))
    }

    fn operator(pool: &Arc<dyn MemoryPool>, can_spill: bool) -> MemoryReservation {
        MemoryConsumer::new("HashJoinInput").with_can_spill(can_spill).register(pool)
    }

    #[test]
    fn the_node_counts_a_query_in_chunks() {
        let root = root();
        let pool = query(&root, Workload::default());
        let memory = operator(&pool, false);
        for bytes in [1, 1000, MIB] {
            memory.try_resize(bytes).unwrap();
            assert_eq!((pool.reserved(), root.reserved()), (bytes, MIB));
        }
        memory.try_resize(256 * MIB).unwrap();
        let error = memory.try_grow(1).unwrap_err().to_string();
        assert!(error.contains("HashJoinInput") && error.contains("--memory"), "{error}");
        drop(memory);
        assert_eq!(root.reserved(), 0);
    }

    #[test]
    fn eight_queries_that_want_the_pool_end_up_with_equal_parts() {
        let root = root();
        let sorts: Vec<_> = (0..8).map(|_| operator(&query(&root, Workload::default()), true)).collect();
        sorts[0].try_grow(256 * MIB).unwrap();
        let scan = operator(&SharedPool::of_scan(Arc::clone(&root)), false);
        let mut runs = [0; 8];
        for _ in 0..200 {
            for (sort, run) in sorts.iter().zip(&mut runs) {
                if sort.try_grow(MIB).is_err() {
                    *run = sort.free() / MIB;
                }
                assert!(root.reserved() <= 384 * MIB);
                scan.grow(300 * MIB);
                // While the sorts are small too, only this much is certain.
                operator(&query(&root, Workload::default()), false).try_grow(MIB).unwrap();
                operator(&root, false).try_grow(100 * MIB).unwrap();
                scan.free();
            }
        }
        // Each has spilled, and its last run was neither starved nor most of the pool.
        assert!(runs.iter().all(|run| (32..=128).contains(run)), "{runs:?}");
        drop(sorts);
        assert_eq!(root.reserved(), 0);
    }

    #[test]
    fn a_refusal_says_whether_the_query_may_fit_later() {
        let root = root();
        let [first, second] = [(); 2].map(|()| operator(&query(&root, Workload::default()), false));
        let is_contended = |bytes| {
            let error = first.try_grow(bytes).unwrap_err();
            assert!(matches!(error, DataFusionError::ResourcesExhausted(_)), "{error}");
            Error::from(error).has_condition(Condition::MemoryContention)
        };
        first.try_grow(150 * MIB).unwrap();
        second.try_grow(100 * MIB).unwrap();
        assert!(is_contended(100 * MIB) && !is_contended(200 * MIB));
        drop(second);
        first.try_grow(100 * MIB).unwrap();
    }

    #[test]
    fn a_first_comer_is_ended_once_those_within_their_share_have_used_up_the_overdraft() {
        let (root, all) = (SharedPool::new(256 * MIB), Accounts::default());
        let accounts = ["a", "b", "c"].map(|id| all.open(id, Workload::default()));
        let pools = accounts.each_ref().map(|account| account.memory(|| root.of_query(account)));
        let [first, second, third] = pools.each_ref().map(|pool| operator(pool, false));
        let evicted = || accounts.each_ref().map(|account| account.eviction().is_cancelled());
        first.try_grow(256 * MIB).unwrap();
        second.try_grow(80 * MIB).unwrap();
        third.try_grow(48 * MIB).unwrap();
        // Nobody is ended for a query that is over its share, can spill, or can do without.
        assert!(third.try_grow(40 * MIB).is_err() && first.try_grow(MIB).is_err());
        assert!(operator(&pools[2], true).try_grow(MIB).is_err() && !optional_memory::try_resize(&third, 49 * MIB));
        assert_eq!(evicted(), [false; 3]);

        third.try_grow(32 * MIB).unwrap();
        second.try_grow(MIB).unwrap();
        assert_eq!(evicted(), [true, false, false]);
    }

    #[test]
    fn a_workload_class_caps_a_query() {
        let pool = query(&root(), Workload { memory_percent: 25, ..Workload::default() });
        assert!(matches!(pool.memory_limit(), MemoryLimit::Finite(limit) if limit == 64 * MIB));
        let memory = operator(&pool, false);
        memory.try_grow(64 * MIB).unwrap();
        let error = memory.try_grow(1).unwrap_err().to_string();
        assert!(error.contains("memory_percent"), "{error}");
    }

    #[test]
    fn the_totals_return_to_zero_after_concurrent_changes() {
        let root = root();
        let pools = [query(&root, Workload::default()), query(&root, Workload::default())];
        std::thread::scope(|scope| {
            for thread in 0..8 {
                let memory = operator(&pools[thread % 2], thread < 4);
                scope.spawn(move || {
                    for step in 0..2000 {
                        if memory.try_resize(step * 7919 * (thread + 1) % (90 * MIB)).is_err() {
                            memory.free();
                        }
                    }
                });
            }
        });
        let node = &root.downcast_ref::<SharedPool>().unwrap().node;
        let totals =
            [&node.bytes, &node.small_bytes, &node.large_bytes, &node.large_queries].map(|total| total.load(Relaxed));
        assert_eq!(totals, [0; 4]);
    }
}
