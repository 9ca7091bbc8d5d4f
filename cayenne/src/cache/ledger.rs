//! What the pieces of a cache weigh, and in which order they are evicted.
//!
//! A hit does not come here. A piece keeps its place until it is about to be evicted, and only then moves to that of its last
//! use. The victims are the same as if each hit had moved it.

use std::collections::BTreeMap;

use datafusion::common::HashMap;
use uuid::Uuid;

use super::segments::Key;

/// The queues, in the order of their eviction: expanded chunks, copies, and all other pieces.
pub(super) const QUEUES: usize = 3;
/// One time for each queue.
pub(super) type Times = [u64; QUEUES];
/// A time of use, and a number that makes it unique.
type Rank = (u64, u64);

/// What losing a piece would cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    Expanded,
    /// The page cache has the same bytes. Such pieces have a bound of their own.
    Copy,
    Costly,
    /// It came from the cold tier, and stays while it is idle.
    Remote,
}

impl Class {
    fn queue(self) -> usize {
        match self {
            Self::Expanded => 0,
            Self::Copy => 1,
            Self::Costly | Self::Remote => 2,
        }
    }
}

/// The same cutoffs, under which only copies are evicted.
pub(super) fn only_copies([_, copies, _]: Times) -> Times {
    [0, copies, 0]
}

/// The bytes of a piece, and where they count.
#[derive(Clone, Copy)]
pub(super) struct Weight {
    pub(super) class: Class,
    pub(super) own: u64,
    /// The address and bytes of its dictionary, which counts once for all its users in a queue.
    pub(super) shared: Option<(usize, u64)>,
}

/// When a piece may be evicted.
#[derive(Clone, Copy)]
pub(super) struct Eviction<'a> {
    /// It was last used before this time.
    pub(super) cutoffs: Times,
    pub(super) now: u64,
    pub(super) used_at: &'a dyn Fn(Key) -> u64,
}

#[derive(Default)]
struct Queue {
    order: BTreeMap<Rank, Key>,
    bytes: u64,
    /// How many pieces use each dictionary.
    users: HashMap<usize, usize>,
}

impl Queue {
    fn hold_dictionary(&mut self, weight: Weight) {
        let Some((address, shared)) = weight.shared else { return };
        let users = self.users.entry(address).or_insert(0);
        self.bytes += if *users == 0 { shared } else { 0 };
        *users += 1;
    }

    fn release_dictionary(&mut self, weight: Weight) {
        let Some((address, shared)) = weight.shared else { return };
        match self.users.get_mut(&address) {
            Some(users) if *users > 1 => *users -= 1,
            _ => {
                self.users.remove(&address);
                self.bytes -= shared;
            }
        }
    }
}

/// See the module.
#[derive(Default)]
pub(super) struct Ledger {
    limit: u64,
    copy_limit: u64,
    files: HashMap<Uuid, HashMap<Key, (Rank, Weight)>>,
    queues: [Queue; QUEUES],
    inserts: u64,
}

impl Ledger {
    pub(super) fn new(limit: u64, copy_limit: u64) -> Self {
        Self { limit, copy_limit, ..Self::default() }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.queues.iter().map(|queue| queue.bytes).sum()
    }

    /// Of the queue that has this class.
    pub(super) fn bytes_of(&self, class: Class) -> u64 {
        self.queues[class.queue()].bytes
    }

    pub(super) fn free_bytes(&self) -> u64 {
        self.limit.saturating_sub(self.bytes())
    }

    /// What is left of the bound of copies.
    pub(super) fn free_copy_bytes(&self) -> u64 {
        self.copy_limit.saturating_sub(self.bytes_of(Class::Copy))
    }

    pub(super) fn entries(&self) -> usize {
        self.queues.iter().map(|queue| queue.order.len()).sum()
    }

    /// No piece was last used before these times.
    pub(super) fn oldest(&self) -> Times {
        self.queues.each_ref().map(|queue| queue.order.keys().next().map_or(u64::MAX, |rank| rank.0))
    }

    pub(super) fn class_of(&self, key: Key) -> Option<Class> {
        Some(self.files.get(&key.file())?.get(&key)?.1.class)
    }

    /// Replaces any piece of this key. Returns the evicted keys, or `None` if it has no room.
    pub(super) fn insert(&mut self, key: Key, weight: Weight, eviction: &Eviction<'_>) -> Option<Vec<Key>> {
        self.remove(key);
        self.queues[weight.class.queue()].hold_dictionary(weight);
        let victims = self.make_room(weight.own, weight.class, eviction);
        let queue = &mut self.queues[weight.class.queue()];
        let Some(victims) = victims else {
            queue.release_dictionary(weight);
            return None;
        };
        self.inserts += 1;
        let rank = (eviction.now, self.inserts);
        queue.order.insert(rank, key);
        queue.bytes += weight.own;
        self.files.entry(key.file()).or_default().insert(key, (rank, weight));
        Some(victims)
    }

    /// Frees `bytes` for a piece of this class and returns the evicted keys, or evicts nothing.
    pub(super) fn make_room(&mut self, bytes: u64, class: Class, eviction: &Eviction<'_>) -> Option<Vec<Key>> {
        if bytes > self.limit {
            return None;
        }
        let copies = if class == Class::Copy { self.bytes_of(class) + bytes } else { 0 };
        let over = copies.saturating_sub(self.copy_limit);
        let missing = (self.bytes() + bytes).saturating_sub(self.limit).max(over);
        let cutoffs = if over > 0 { only_copies(eviction.cutoffs) } else { eviction.cutoffs };
        let (victims, missing) = self.victims(missing, &Eviction { cutoffs, ..*eviction }, None);
        (missing == 0).then(|| self.remove_all(victims))
    }

    /// Returns the keys that were evicted to keep the new limit.
    pub(super) fn set_limit(&mut self, limit: u64, eviction: &Eviction<'_>) -> Vec<Key> {
        self.limit = limit;
        let (victims, _) = self.victims(self.bytes().saturating_sub(limit), eviction, None);
        self.remove_all(victims)
    }

    /// Evicts all that may be evicted, except for remote pieces, and returns their keys.
    pub(super) fn release(&mut self, eviction: &Eviction<'_>) -> Vec<Key> {
        let (victims, _) = self.victims(u64::MAX, eviction, Some(Class::Remote));
        self.remove_all(victims)
    }

    /// The first pieces that free `missing` bytes, and the bytes that are still missing then.
    fn victims(&mut self, mut missing: u64, eviction: &Eviction<'_>, spared: Option<Class>) -> (Vec<Key>, u64) {
        let mut victims = Vec::new();
        for (queue, cutoff) in self.queues.iter_mut().zip(eviction.cutoffs) {
            let mut from: Rank = (0, 0);
            let mut users = BTreeMap::new();
            while missing > 0 {
                let next = queue.order.range(from..).next().filter(|(rank, _)| rank.0 < cutoff);
                let Some((&rank, &key)) = next else { break };
                from = (rank.0, rank.1 + 1);
                let found = self.files.get_mut(&key.file()).and_then(|keys| keys.get_mut(&key));
                let Some((listed, weight)) = found.filter(|(_, weight)| Some(weight.class) != spared) else { continue };
                let used_at = (eviction.used_at)(key);
                // With `now`, hits during the walk cannot make it endless.
                if rank.0 < used_at.min(eviction.now) {
                    listed.0 = used_at;
                    queue.order.remove(&rank);
                    queue.order.insert(*listed, key);
                    continue;
                }
                missing = missing.saturating_sub(weight.own);
                victims.push(key);
                if let Some((address, shared)) = weight.shared {
                    let left = users.entry(address).or_insert(queue.users[&address]);
                    *left -= 1;
                    missing = missing.saturating_sub(if *left == 0 { shared } else { 0 });
                }
            }
        }
        (victims, missing)
    }

    /// Returns the keys that the file had.
    pub(super) fn remove_file(&mut self, file: Uuid) -> Vec<Key> {
        let keys: Vec<Key> = self.files.get(&file).map(|keys| keys.keys().copied().collect()).unwrap_or_default();
        self.remove_all(keys)
    }

    fn remove_all(&mut self, keys: Vec<Key>) -> Vec<Key> {
        for key in &keys {
            self.remove(*key);
        }
        keys
    }

    pub(super) fn remove(&mut self, key: Key) {
        let Some(keys) = self.files.get_mut(&key.file()) else { return };
        let Some((rank, weight)) = keys.remove(&key) else { return };
        if keys.is_empty() {
            self.files.remove(&key.file());
        }
        let queue = &mut self.queues[weight.class.queue()];
        queue.order.remove(&rank);
        queue.release_dictionary(weight);
        queue.bytes -= weight.own;
    }
}
