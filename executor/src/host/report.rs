//! What the schedulers are told: the partitions that are served and those that cannot be, each in the order of their ids.
//!
//! Whoever releases a slot's work lock announces it, changed or not: another report may have left it out because it was locked.
use std::sync::Arc;

use super::{HinderedPartition, LoadedPartition, PartitionHost, slot::Slot, tenure::Standing};

/// Hindrances that are reported. They travel with every beat; when there are more, one cause is behind them all.
const MOST_HINDRANCES: usize = 200;

/// What the reports do not show.
#[derive(Debug, Default)]
pub(super) struct Reporting {
    /// Hindrances may have been left out.
    truncated: bool,
}

impl PartitionHost {
    /// Something changed: waiting requests look again, and the report is renewed if it differs.
    pub(super) fn announce(&self) {
        self.renew_report();
        self.changes.send_modify(|n| *n += 1);
    }

    /// As [`announce`](Self::announce), at the cost of one slot.
    pub(super) fn announce_slot(&self, slot: &Slot) {
        let (id, mut reporting) = (slot.id, self.reporting.lock());
        // It may have been removed or replaced.
        let slot = self.slot(id);
        let mut is_short = false;
        self.hindered.send_if_modified(|all| {
            let place = all.binary_search_by_key(&id, |entry| entry.partition);
            let newer = slot.as_ref().and_then(|slot| hindered(slot, place.ok().map(|at| &all[at])));
            let changed = set(all, place, newer);
            if all.len() > MOST_HINDRANCES {
                Arc::make_mut(all).truncate(MOST_HINDRANCES);
                reporting.truncated = true;
            }
            is_short = all.len() < MOST_HINDRANCES / 2;
            changed
        });
        if is_short && reporting.truncated {
            self.renew_hindered(&mut reporting, &self.all_slots());
        }
        let mut is_other = false;
        self.loaded.send_if_modified(|all| {
            let place = all.binary_search_by_key(&id, |entry| entry.partition);
            let former = place.ok().map(|at| &all[at]);
            let newer = slot.as_ref().and_then(|slot| loaded(slot, former));
            is_other = former.map(|entry| entry.epoch) != newer.as_ref().map(|entry| entry.epoch);
            set(all, place, newer)
        });
        drop(reporting);
        if is_other {
            self.served.send_modify(|n| *n += 1);
        }
        self.changes.send_modify(|n| *n += 1);
    }

    /// Renews the report of all slots if it differs.
    pub(super) fn renew_report(&self) {
        let mut reporting = self.reporting.lock();
        let slots = self.all_slots();
        self.renew_hindered(&mut reporting, &slots);
        let mut is_other = false;
        self.loaded.send_if_modified(|all| {
            let former = |slot: &Slot| all.binary_search_by_key(&slot.id, |entry| entry.partition).ok();
            let newer: Vec<_> = slots.iter().filter_map(|slot| loaded(slot, former(slot).map(|at| &all[at]))).collect();
            let held = |entry: &LoadedPartition| (entry.partition, entry.epoch);
            is_other = !all.iter().map(held).eq(newer.iter().map(held));
            replace(all, newer)
        });
        if is_other {
            self.served.send_modify(|n| *n += 1);
        }
    }

    fn renew_hindered(&self, reporting: &mut Reporting, slots: &[Arc<Slot>]) {
        self.hindered.send_if_modified(|all| {
            let former = |slot: &Slot| all.binary_search_by_key(&slot.id, |entry| entry.partition).ok();
            let newer = slots.iter().filter_map(|slot| hindered(slot, former(slot).map(|at| &all[at])));
            let newer: Vec<_> = newer.take(MOST_HINDRANCES).collect();
            reporting.truncated = newer.len() == MOST_HINDRANCES;
            replace(all, newer)
        });
    }
}

/// A partition that is being worked on keeps its former report: half-way to its next version it would look unfit, and
/// taking that back and forth costs the cluster a commit each.
fn loaded(slot: &Slot, former: Option<&LoadedPartition>) -> Option<LoadedPartition> {
    let epoch = slot.epoch()?;
    if slot.work.try_lock().is_err() {
        return former.filter(|former| former.epoch == epoch).cloned();
    }
    let version = slot.fit_partition().ok()?.version();
    (slot.standing(version) == Standing::Current).then_some(LoadedPartition { partition: slot.id, epoch, version })
}

fn hindered(slot: &Slot, former: Option<&HinderedPartition>) -> Option<HinderedPartition> {
    if slot.work.try_lock().is_err() { former.cloned() } else { slot.hindered() }
}

/// Puts an entry at the place that a binary search found, or takes it out. Answers whether that changed the list.
fn set<T: Clone + PartialEq>(all: &mut Arc<Vec<T>>, place: Result<usize, usize>, entry: Option<T>) -> bool {
    match (place, entry) {
        (Ok(at), Some(entry)) if all[at] != entry => Arc::make_mut(all)[at] = entry,
        (Ok(at), None) => {
            Arc::make_mut(all).remove(at);
        }
        (Err(at), Some(entry)) => Arc::make_mut(all).insert(at, entry),
        _ => return false,
    }
    true
}

/// Answers whether that is another list.
fn replace<T: PartialEq>(former: &mut Arc<Vec<T>>, newer: Vec<T>) -> bool {
    let changed = **former != newer;
    if changed {
        *former = Arc::new(newer);
    }
    changed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_entry_changes_in_place() {
        let mut all = Arc::new(vec![1, 3]);
        let list = Arc::as_ptr(&all);
        assert!(!set(&mut all, Ok(1), Some(3)) && !set(&mut all, Err(1), None));
        assert!(set(&mut all, Err(1), Some(2)) && set(&mut all, Ok(0), None) && set(&mut all, Ok(1), Some(4)));
        assert_eq!((all.as_slice(), Arc::as_ptr(&all)), (&[2, 4][..], list));
    }
}
