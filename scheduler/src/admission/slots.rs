//! Decides which statement runs next. It reads no clock and waits for nothing.
use std::{
    collections::{BTreeMap, VecDeque},
    hash::{DefaultHasher, Hash, Hasher},
};

/// Turns that a query gets in reserved slots. After them it waits for a general one.
const MAX_TURNS: u32 = 3;
/// Queries of system tables that may run beside the others.
const MAX_EXEMPT: usize = 64;
/// Statements that may wait for their clients, at least.
const MIN_IDLE: usize = 128;

/// A statement. Later ones have higher numbers.
pub(super) type Id = u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Slot {
    /// Held until the statement ends.
    General,
    /// Held for one turn, if the statement can be preempted.
    Reserved(Claim),
    Exempt,
}

/// What a workload class gets of the slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Quota {
    /// The hash of its name.
    class: u64,
    weight: u32,
    /// The most slots that it may hold.
    limit: Option<u64>,
}

impl Quota {
    pub(crate) fn new(name: &str, weight: u32, limit: Option<u64>) -> Self {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        Self { class: hasher.finish(), weight: weight.max(1), limit }
    }

    fn allows_more_than(self, held: u64) -> bool {
        self.limit.is_none_or(|limit| held < limit)
    }
}

/// What is known of a statement that wants a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Claim {
    /// It can give its slot up before its end.
    pub(super) preemptible: bool,
    /// Turns that it has used up.
    pub(super) turns: u32,
    pub(super) quota: Quota,
}

impl Claim {
    /// Whether it is sure to free a reserved slot soon.
    fn is_brief(self) -> bool {
        self.preemptible && self.turns == 0
    }
}

#[derive(Debug)]
pub(super) struct Slots {
    general: usize,
    /// For each class.
    max_queued: usize,
    /// Each with its class.
    running: BTreeMap<Id, (Slot, u64)>,
    queued: BTreeMap<Id, Claim>,
    /// Statements that wait for their clients, longest first.
    idle: VecDeque<Id>,
    /// Writes that wait for the object store, each with its class.
    stalled: BTreeMap<Id, u64>,
    /// The same for those that wait for other writes.
    aside: BTreeMap<Id, u64>,
}

impl Slots {
    pub(super) fn new(general: usize, max_queued: usize) -> Self {
        Self {
            general,
            max_queued,
            running: BTreeMap::new(),
            queued: BTreeMap::new(),
            idle: VecDeque::new(),
            stalled: BTreeMap::new(),
            aside: BTreeMap::new(),
        }
    }

    /// Statements beyond the new number run on.
    pub(super) fn resize(&mut self, general: usize) {
        self.general = general;
    }

    /// How many statements run, are queued, wait for their clients, and wait for the object store.
    pub(super) fn counts(&self) -> [usize; 4] {
        [self.running.len(), self.queued.len(), self.idle.len(), self.stalled.len()]
    }

    /// Takes a general slot, if one is free.
    pub(super) fn enter(&mut self, id: Id, quota: Quota) -> bool {
        // The class may have been altered since these came.
        for claim in self.queued.values_mut().filter(|claim| claim.quota.class == quota.class) {
            claim.quota = quota;
        }
        let is_free = self.has_general() && self.is_within(id, quota);
        if is_free {
            self.running.insert(id, (Slot::General, quota.class));
        }
        is_free
    }

    /// Runs a statement beside the others, unless very many do already.
    pub(super) fn exempt(&mut self, id: Id, quota: Quota) -> bool {
        let is_free = self.count(|slot| slot == Slot::Exempt) < MAX_EXEMPT;
        if is_free {
            self.running.insert(id, (Slot::Exempt, quota.class));
        }
        is_free
    }

    /// Runs a statement at once, even beyond the limit.
    pub(super) fn force(&mut self, id: Id, quota: Quota) {
        self.leave(id);
        self.running.insert(id, (Slot::General, quota.class));
    }

    /// Whether a new statement can run or wait.
    pub(super) fn accepts(&self, id: Id, claim: Claim) -> bool {
        self.queued.values().filter(|other| other.quota.class == claim.quota.class).count() < self.max_queued
            || (self.is_within(id, claim.quota) && (self.has_general() || self.has_reserved(claim)))
    }

    pub(super) fn enqueue(&mut self, id: Id, claim: Claim) {
        self.leave(id);
        self.queued.insert(id, claim);
    }

    /// Starts the next queued statement, if it can. A general slot goes to the class that holds fewest for its weight,
    /// and there to the oldest, so that all get their answer. Reserved ones go to the newest, so that a short query does
    /// not wait for a backlog of long ones.
    pub(super) fn start_next(&mut self) -> Option<(Id, Slot)> {
        if self.queued.is_empty() {
            return None;
        }
        let mut by_class: BTreeMap<u64, u64> = BTreeMap::new();
        for (_, class) in self.running.values().filter(|(slot, _)| *slot != Slot::Exempt) {
            *by_class.entry(*class).or_default() += 1;
        }
        let held = |claim: &Claim| by_class.get(&claim.quota.class).copied().unwrap_or(0);
        let mut allowed = self.queued.iter().filter(|(_, claim)| claim.quota.allows_more_than(held(claim)));
        let (id, slot) = if self.has_general() {
            let (id, _) = allowed.min_by_key(|(_, claim)| (held(claim) << 32) / u64::from(claim.quota.weight))?;
            (*id, Slot::General)
        } else {
            let (id, claim) = allowed.rfind(|(_, claim)| self.has_reserved(**claim))?;
            (*id, Slot::Reserved(*claim))
        };
        let claim = self.queued.remove(&id)?;
        self.running.insert(id, (slot, claim.quota.class));
        Some((id, slot))
    }

    /// Frees the slot of a statement that waits for its client. Returns another one to be ended if too many do.
    pub(super) fn park(&mut self, id: Id) -> Option<Id> {
        self.leave(id);
        self.idle.push_back(id);
        if self.idle.len() > self.max_idle() { self.idle.pop_front() } else { None }
    }

    /// Frees the slot, if it has one, of a write that waits for the object store. False if too many do.
    pub(super) fn stall(&mut self, id: Id) -> bool {
        let class = self.running.get(&id).map(|(_, class)| class).or_else(|| self.aside.get(&id));
        let Some(&class) = class else { return true };
        let has_room = self.stalled.len() < self.max_idle().max(self.max_queued);
        if has_room {
            self.leave(id);
            self.stalled.insert(id, class);
        }
        has_room
    }

    /// Frees the slot of a write that waits for other writes, unless very many do.
    pub(super) fn step_aside(&mut self, id: Id) {
        if self.aside.len() < self.max_idle().max(self.max_queued)
            && let Some((_, class)) = self.running.remove(&id)
        {
            self.aside.insert(id, class);
        }
    }

    /// Lets a write that was stalled or has stepped aside run at once, even beyond the limit.
    pub(super) fn unstall(&mut self, id: Id) {
        if let Some(class) = self.stalled.remove(&id).or_else(|| self.aside.remove(&id)) {
            self.running.insert(id, (Slot::General, class));
        }
    }

    pub(super) fn leave(&mut self, id: Id) {
        self.running.remove(&id);
        self.queued.remove(&id);
        self.idle.retain(|idle| *idle != id);
        self.stalled.remove(&id);
        self.aside.remove(&id);
    }

    fn reserved(&self) -> usize {
        (self.general / 4).max(2)
    }

    fn max_idle(&self) -> usize {
        self.general.saturating_mul(4).max(MIN_IDLE)
    }

    /// Whether the class may hold a slot for this statement, beside those of its others.
    fn is_within(&self, id: Id, quota: Quota) -> bool {
        let others = self
            .running
            .iter()
            .filter(|(other, (slot, class))| **other != id && *slot != Slot::Exempt && *class == quota.class);
        quota.limit.is_none() || quota.allows_more_than(others.count() as u64)
    }

    fn has_general(&self) -> bool {
        self.running.len() < self.general || self.count(|slot| slot == Slot::General) < self.general
    }

    /// Writes get half of the reserved slots at most, and so do the later turns of queries.
    fn has_reserved(&self, claim: Claim) -> bool {
        let is_alike = |held: Claim| !held.is_brief() && held.preemptible == claim.preemptible;
        let alike = || self.count(|slot| matches!(slot, Slot::Reserved(held) if is_alike(held)));
        claim.turns < MAX_TURNS
            && self.count(|slot| matches!(slot, Slot::Reserved(_))) < self.reserved()
            && (claim.is_brief() || alike() < self.reserved() / 2)
    }

    fn count(&self, is_counted: impl Fn(Slot) -> bool) -> usize {
        self.running.values().filter(|(slot, _)| is_counted(*slot)).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUOTA: Quota = Quota { class: 0, weight: 100, limit: None };
    const QUERY: Claim = Claim { preemptible: true, turns: 0, quota: QUOTA };
    const WRITE: Claim = Claim { preemptible: false, ..QUERY };

    fn started(slots: &mut Slots) -> Vec<Id> {
        std::iter::from_fn(|| slots.start_next()).map(|(id, _)| id).collect()
    }

    /// One general slot, which statement 0 holds, two reserved ones and a queue.
    fn busy(queue: &[Claim]) -> Slots {
        let mut slots = Slots::new(1, 4);
        assert!(slots.enter(0, QUOTA) && !slots.enter(1, QUOTA));
        (1..).zip(queue).for_each(|(id, claim)| slots.enqueue(id, *claim));
        slots
    }

    #[test]
    fn reserved_slots_go_to_the_newest_and_general_ones_to_the_oldest() {
        let mut slots = busy(&[QUERY; 4]);
        assert_eq!(started(&mut slots), [4, 3]);
        slots.leave(0);
        assert_eq!(slots.start_next(), Some((1, Slot::General)));
        assert_eq!(slots.counts(), [3, 1, 0, 0]);
    }

    #[test]
    fn a_class_at_its_limit_fills_only_its_own_queue() {
        let capped = Claim { quota: Quota::new("etl", 100, Some(1)), ..QUERY };
        let mut slots = Slots::new(4, 1);
        assert!(slots.enter(0, capped.quota) && !slots.enter(1, capped.quota) && slots.accepts(1, capped));
        slots.enqueue(1, capped);
        assert_eq!(slots.start_next(), None);
        assert!(!slots.accepts(2, capped) && slots.accepts(2, QUERY) && slots.enter(2, QUOTA));
        // A higher limit also reaches those that wait.
        assert!(slots.enter(3, Quota::new("etl", 100, Some(3))));
        assert_eq!(started(&mut slots), [1]);
    }

    #[test]
    fn general_slots_are_shared_by_weight_and_no_class_is_left_out() {
        let of = |name: &str, weight: u32| Claim { quota: Quota::new(name, weight, None), turns: MAX_TURNS, ..QUERY };
        let mut slots = Slots::new(5, 100);
        (0..10).for_each(|id| slots.enqueue(id, of("light", 100)));
        (10..20).for_each(|id| slots.enqueue(id, of("heavy", 400)));
        assert_eq!(started(&mut slots), [0, 10, 11, 12, 13]);
    }

    #[test]
    fn writes_and_long_queries_leave_a_slot_for_a_new_query() {
        for lasting in [WRITE, Claim { turns: 1, ..QUERY }] {
            let mut slots = busy(&[lasting; 4]);
            assert_eq!(started(&mut slots), [4]);
            slots.enqueue(5, lasting);
            assert!(!slots.accepts(9, lasting) && slots.accepts(9, QUERY));
            slots.enqueue(6, QUERY);
            assert_eq!(started(&mut slots), [6]);
            assert!(!slots.accepts(9, QUERY) && slots.exempt(7, QUOTA));
        }
    }

    #[test]
    fn writes_do_not_keep_a_query_from_its_second_turn() {
        assert_eq!(started(&mut busy(&[Claim { turns: 1, ..QUERY }, WRITE, WRITE])), [3, 1]);
    }

    #[test]
    fn a_query_that_used_its_turns_waits_for_a_general_slot() {
        let mut slots = busy(&[Claim { turns: MAX_TURNS, ..QUERY }]);
        assert_eq!(slots.start_next(), None);
        assert_eq!(slots.park(0), None);
        assert_eq!(slots.start_next(), Some((1, Slot::General)));
    }

    #[test]
    fn a_stalled_write_leaves_its_slot_and_none_is_taken_for_one_that_has_ended() {
        let mut slots = busy(&[WRITE; 2]);
        assert_eq!(started(&mut slots), [2]);
        assert!(slots.stall(0));
        assert_eq!(slots.start_next(), Some((1, Slot::General)));
        slots.unstall(0);
        assert_eq!(slots.counts(), [3, 0, 0, 0]);

        assert!(slots.stall(1));
        (0..3).for_each(|id| slots.leave(id));
        slots.unstall(1);
        assert!(slots.stall(2));
        assert_eq!(slots.counts(), [0; 4]);

        let stalled = (0..1000).take_while(|id| slots.enter(*id, QUOTA) && slots.stall(*id)).count();
        assert_eq!((stalled, slots.counts()), (MIN_IDLE, [1, 0, 0, MIN_IDLE]));
    }

    #[test]
    fn writes_that_wait_for_others_hold_no_slot_up_to_a_bound() {
        let mut slots = Slots::new(1, 0);
        let mut id = 0;
        while slots.enter(id, QUOTA) {
            slots.step_aside(id);
            id += 1;
        }
        assert_eq!((id, slots.counts()), (MIN_IDLE as Id + 1, [1, 0, 0, 0]));
        // Its group goes on to wait for the object store.
        assert!(slots.stall(0));
        slots.unstall(1);
        slots.leave(2);
        slots.unstall(2);
        assert_eq!(slots.counts(), [2, 0, 0, 1]);
    }

    #[test]
    fn idle_and_exempt_statements_are_bounded() {
        let mut slots = Slots::new(1, 0);
        let ended: Vec<Id> = (0..MIN_IDLE as Id + 2).filter_map(|id| slots.park(id)).collect();
        assert_eq!(ended, [0, 1]);
        assert_eq!((1000..2000).filter(|id| slots.exempt(*id, QUOTA)).count(), MAX_EXEMPT);
        assert!(slots.enter(2000, QUOTA));
    }
}
