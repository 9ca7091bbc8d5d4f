//! Which partition is restored next: those that queries wait for in the order in which they were asked for, then the others.
use std::{collections::VecDeque, sync::Arc};

use ancho_core::ids::PartitionId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// See the module.
#[derive(Debug)]
pub(super) struct Turns(Arc<Mutex<Queue>>);

#[derive(Debug, Default)]
struct Queue {
    free: usize,
    demanded: VecDeque<Waiter>,
    others: VecDeque<Waiter>,
}

type Waiter = (PartitionId, oneshot::Sender<Turn>);

/// The right to restore. Dropped, it goes to the next one.
#[derive(Debug)]
pub(super) struct Turn(Arc<Mutex<Queue>>);

impl Turns {
    pub(super) fn new(at_once: usize) -> Self {
        Self(Arc::new(Mutex::new(Queue { free: at_once.max(1), ..Queue::default() })))
    }

    /// Takes a place in the queue now; the turn comes out of the answer.
    pub(super) fn ask(&self, partition: PartitionId) -> oneshot::Receiver<Turn> {
        let (give, take) = oneshot::channel();
        let mut queue = self.0.lock();
        if queue.free == 0 {
            queue.others.push_back((partition, give));
        } else {
            queue.free -= 1;
            // The receiver is right here.
            let _ = give.send(Turn(Arc::clone(&self.0)));
        }
        take
    }

    pub(super) fn demand(&self, partitions: &[PartitionId]) {
        let mut queue = self.0.lock();
        let (mut demanded, others) = queue.others.drain(..).partition(|(partition, _)| partitions.contains(partition));
        queue.others = others;
        queue.demanded.append(&mut demanded);
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut queue = self.0.lock();
        while let Some((_, next)) = queue.demanded.pop_front().or_else(|| queue.others.pop_front()) {
            if !next.is_closed() {
                drop(queue);
                // If that one gives up just now, the turn is dropped again.
                return drop(next.send(Self(Arc::clone(&self.0))));
            }
        }
        queue.free += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_demanded_comes_first_and_no_turn_is_lost() {
        let turns = Turns::new(1);
        let mut waiting: Vec<_> = (0..6).map(|id| (id, turns.ask(PartitionId(id)))).collect();
        for id in [4, 2, 4] {
            turns.demand(&[PartitionId(id)]);
        }
        waiting.remove(1);
        for next in [0, 4, 2, 3, 5] {
            let given: Vec<_> =
                waiting.iter_mut().filter_map(|(id, turn)| Some((*id, turn.try_recv().ok()?))).collect();
            assert_eq!(given.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [next]);
        }
        assert!(turns.ask(PartitionId(9)).try_recv().is_ok());
    }
}
