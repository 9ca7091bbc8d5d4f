//! Decides which long query runs next, by stride scheduling. It reads no clock and wakes nobody.
//!
//! Each query has a *pass*, which grows by its CPU time divided by its weight. A free permit goes to the oldest waiting task of
//! the query with the lowest pass.
use std::{
    collections::{BTreeMap, VecDeque},
    time::{Duration, Instant},
};

use super::workload::Workload;

/// A permit is taken back after this time, so that a step that cannot yield, or a task that is not polled, blocks nobody.
pub(super) const LEASE: Duration = Duration::from_millis(100);
/// A query's weight halves when its CPU time reaches each of these, and no further, so that nothing starves.
const LEVELS: [Duration; 3] = [Duration::from_millis(300), Duration::from_secs(1), Duration::from_secs(10)];
/// How far behind the others a query starts, so that a stream of new ones cannot keep them waiting.
const ENTRY_COST: u128 = 1_000_000;

/// By how much a poll that `took` so long raises the pass of a query that has `used` so much in all.
pub(super) fn cost(took: Duration, used: Duration, weight: u32) -> u128 {
    let level = LEVELS.iter().filter(|level| used >= **level).count();
    // It held its permit no longer than the lease.
    let nanos = took.min(LEASE).as_nanos() << level;
    1 + nanos * u128::from(Workload::NORMAL_WEIGHT) / u128::from(weight.max(1))
}

/// A task, and the query that it belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TaskId {
    pub(super) query: usize,
    pub(super) task: usize,
}

/// The permits, and the tasks that wait for one, each with a `W` to wake it by.
pub(super) struct Stride<W> {
    permits: usize,
    /// Who has a permit, and since when.
    held: Vec<(TaskId, Instant)>,
    queries: BTreeMap<usize, Query<W>>,
    /// The highest pass at which a permit was granted.
    floor: u128,
}

struct Query<W> {
    pass: u128,
    tasks: usize,
    waiting: VecDeque<(TaskId, W)>,
}

impl<W> Stride<W> {
    pub(super) fn new(permits: usize) -> Self {
        Self { permits, held: Vec::new(), queries: BTreeMap::new(), floor: 0 }
    }

    /// The number of queries that have tasks.
    pub(super) fn queries(&self) -> usize {
        self.queries.len()
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.queries.values().any(|query| !query.waiting.is_empty())
    }

    /// Adds a task.
    pub(super) fn join(&mut self, id: TaskId) {
        let pass = self.floor + ENTRY_COST;
        self.queries.entry(id.query).or_insert_with(|| Query { pass, tasks: 0, waiting: VecDeque::new() }).tasks += 1;
    }

    /// Removes a task, with its permit or its place in the queue.
    pub(super) fn leave(&mut self, id: TaskId) {
        self.release(id, 0);
        let Some(query) = self.queries.get_mut(&id.query) else { return };
        query.waiting.retain(|(waiter, _)| *waiter != id);
        query.tasks -= 1;
        if query.tasks == 0 {
            self.queries.remove(&id.query);
        }
    }

    /// Queues a task for a permit.
    pub(super) fn ask(&mut self, id: TaskId, waker: W) {
        if let Some(query) = self.queries.get_mut(&id.query) {
            // An idle query saves up no credit.
            query.pass = query.pass.max(self.floor);
            query.waiting.push_back((id, waker));
        }
    }

    /// Gives out one permit, if one is free and wanted.
    pub(super) fn grant(&mut self, now: Instant) -> Option<(TaskId, W)> {
        self.held.retain(|(_, since)| now.saturating_duration_since(*since) < LEASE);
        if self.held.len() >= self.permits {
            return None;
        }
        let query =
            self.queries.values_mut().filter(|query| !query.waiting.is_empty()).min_by_key(|query| query.pass)?;
        let (id, waker) = query.waiting.pop_front()?;
        self.floor = self.floor.max(query.pass);
        self.held.push((id, now));
        Some((id, waker))
    }

    /// Takes a task's permit back, unless its lease has ended, and charges its query.
    pub(super) fn release(&mut self, id: TaskId, cost: u128) {
        self.held.retain(|(holder, _)| *holder != id);
        if let Some(query) = self.queries.get_mut(&id.query) {
            query.pass += cost;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TURN: Duration = Duration::from_millis(10);
    const OLD: Duration = Duration::from_secs(60);

    fn add(stride: &mut Stride<()>, query: usize, task: usize) -> TaskId {
        let id = TaskId { query, task };
        stride.join(id);
        stride.ask(id, ());
        id
    }

    /// Runs so many turns on one core. Each query has its CPU time and weight. Returns the turns of each.
    fn turns(stride: &mut Stride<()>, queries: &[(Duration, u32)], count: usize) -> Vec<usize> {
        let (now, mut turns) = (Instant::now(), vec![0; queries.len()]);
        for _ in 0..count {
            let (id, ()) = stride.grant(now).unwrap();
            assert!(stride.grant(now).is_none());
            let (used, weight) = queries[id.query];
            turns[id.query] += 1;
            stride.release(id, cost(TURN, used, weight));
            stride.ask(id, ());
        }
        turns
    }

    #[test]
    fn shares_follow_weights_and_not_the_number_of_tasks() {
        let mut stride = Stride::new(1);
        for (query, tasks) in [(0, 1), (1, 30), (2, 5)] {
            for task in 0..tasks {
                add(&mut stride, query, task);
            }
        }
        assert_eq!(turns(&mut stride, &[(OLD, 400), (OLD, 100), (OLD, 1)], 1002), [800, 200, 2]);
    }

    #[test]
    fn a_newer_query_passes_old_ones_without_stopping_them() {
        let (mut stride, mut queries) = (Stride::new(1), vec![(OLD, 100); 8]);
        for query in 0..8 {
            add(&mut stride, query, 0);
        }
        assert_eq!(turns(&mut stride, &queries, 800), [100; 8]);
        add(&mut stride, 8, 0);
        queries.push((Duration::from_millis(160), 100));
        assert_eq!(turns(&mut stride, &queries, 160), [10, 10, 10, 10, 10, 10, 10, 10, 80]);
    }

    #[test]
    fn an_idle_query_saves_up_nothing() {
        let (mut stride, queries) = (Stride::new(1), [(OLD, 100); 2]);
        let idle = TaskId { query: 1, task: 0 };
        stride.join(idle);
        add(&mut stride, 0, 0);
        assert_eq!(turns(&mut stride, &queries, 100), [100, 0]);
        stride.ask(idle, ());
        assert_eq!(turns(&mut stride, &queries, 21), [10, 11]);
    }

    #[test]
    fn a_stream_of_new_queries_starves_nobody() {
        let (mut stride, now) = (Stride::new(1), Instant::now());
        let old = add(&mut stride, 0, 0);
        assert_eq!(turns(&mut stride, &[(OLD, 100)], 1), [1]);
        let passed = (1..1000).position(|query| {
            add(&mut stride, query, 0);
            let (id, ()) = stride.grant(now).unwrap();
            stride.leave(id);
            id == old
        });
        assert_eq!(passed, Some(80));
    }

    #[test]
    fn a_permit_that_is_dropped_or_never_used_blocks_nobody() {
        let (mut stride, start) = (Stride::new(1), Instant::now());
        let [dropped, gone, unpolled, next, last] = [0, 1, 2, 3, 4].map(|task| add(&mut stride, 0, task));
        assert_eq!(stride.grant(start), Some((dropped, ())));
        stride.leave(gone);
        stride.leave(dropped);
        assert_eq!(stride.grant(start), Some((unpolled, ())));
        assert_eq!(stride.grant(start + LEASE / 2), None);
        assert_eq!(stride.grant(start + LEASE), Some((next, ())));
        // A permit that comes back late does not count twice.
        stride.release(unpolled, 1);
        assert_eq!(stride.grant(start + LEASE), None);
        for id in [unpolled, next, last] {
            stride.leave(id);
        }
        assert_eq!((stride.queries(), stride.has_waiters()), (0, false));
    }
}
