//! What the pieces of a cache weigh, and in which order they are evicted.
//!
//! A hit does not come here. A piece keeps its place until it is about to be evicted, and only then moves to that of its last
//! use. The victims are the same as if each hit had moved it.

use std::collections::BTreeMap;

use datafusion::common::HashMap;
use uuid::Uuid;

use super::segments::Key;

/// One time for expanded chunks, which are evicted first, and one for all other pieces.
pub(super) type Times = [u64; 2];
/// A time of use, and a number that makes it unique.
type Rank = (u64, u64);

/// The bytes of a piece.
#[derive(Clone, Copy)]
pub(super) struct Weight {
    pub(super) own: u64,
    /// The address and bytes of its dictionary, which counts once for all its users.
    pub(super) shared: Option<(usize, u64)>,
}

/// When a piece may be evicted.
pub(super) struct Eviction<'a> {
    /// It was last used before this time.
    pub(super) cutoffs: Times,
    pub(super) now: u64,
    pub(super) used_at: &'a dyn Fn(Key) -> u64,
}

/// See the module.
#[derive(Default)]
pub(super) struct Ledger {
    limit: u64,
    bytes: u64,
    files: HashMap<Uuid, HashMap<Key, (Rank, Weight)>>,
    /// Indexed as [`Times`].
    order: [BTreeMap<Rank, Key>; 2],
    /// How many pieces use each dictionary.
    users: HashMap<usize, usize>,
    inserts: u64,
}

fn class(key: Key) -> usize {
    usize::from(!matches!(key, Key::Expanded(_)))
}

impl Ledger {
    pub(super) fn new(limit: u64) -> Self {
        Self { limit, ..Self::default() }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn entries(&self) -> usize {
        self.order.iter().map(BTreeMap::len).sum()
    }

    /// No piece was last used before these times.
    pub(super) fn oldest(&self) -> Times {
        self.order.each_ref().map(|order| order.keys().next().map_or(u64::MAX, |rank| rank.0))
    }

    /// Replaces any piece of this key. Returns the evicted keys, or `None` if it has no room.
    pub(super) fn insert(&mut self, key: Key, weight: Weight, eviction: &Eviction<'_>) -> Option<Vec<Key>> {
        self.remove(key);
        if let Some((address, shared)) = weight.shared {
            let users = self.users.entry(address).or_insert(0);
            self.bytes += if *users == 0 { shared } else { 0 };
            *users += 1;
        }
        let Some(victims) = self.make_room(weight.own, eviction) else {
            self.release_dictionary(weight);
            return None;
        };
        self.inserts += 1;
        let rank = (eviction.now, self.inserts);
        self.order[class(key)].insert(rank, key);
        self.files.entry(key.file()).or_default().insert(key, (rank, weight));
        self.bytes += weight.own;
        Some(victims)
    }

    /// Frees `bytes` of the limit and returns the evicted keys, or evicts nothing.
    pub(super) fn make_room(&mut self, bytes: u64, eviction: &Eviction<'_>) -> Option<Vec<Key>> {
        if bytes > self.limit {
            return None;
        }
        let mut missing = (self.bytes + bytes).saturating_sub(self.limit);
        let (mut victims, mut users) = (Vec::new(), BTreeMap::new());
        for (order, cutoff) in self.order.iter_mut().zip(eviction.cutoffs) {
            let mut from: Rank = (0, 0);
            while missing > 0 {
                let Some((&rank, &key)) = order.range(from..).next().filter(|(rank, _)| rank.0 < cutoff) else { break };
                from = (rank.0, rank.1 + 1);
                let (listed, weight) = self.files.get_mut(&key.file())?.get_mut(&key)?;
                let used_at = (eviction.used_at)(key);
                // With `now`, hits during the walk cannot make it endless.
                if rank.0 < used_at.min(eviction.now) {
                    listed.0 = used_at;
                    order.remove(&rank);
                    order.insert(*listed, key);
                    continue;
                }
                missing = missing.saturating_sub(weight.own);
                victims.push(key);
                if let Some((address, shared)) = weight.shared {
                    let left = users.entry(address).or_insert(self.users[&address]);
                    *left -= 1;
                    missing = missing.saturating_sub(if *left == 0 { shared } else { 0 });
                }
            }
        }
        if missing > 0 {
            return None;
        }
        for key in &victims {
            self.remove(*key);
        }
        Some(victims)
    }

    /// Returns the keys that the file had.
    pub(super) fn remove_file(&mut self, file: Uuid) -> Vec<Key> {
        let keys: Vec<Key> = self.files.get(&file).map(|keys| keys.keys().copied().collect()).unwrap_or_default();
        for key in &keys {
            self.remove(*key);
        }
        keys
    }

    fn remove(&mut self, key: Key) {
        let Some(keys) = self.files.get_mut(&key.file()) else { return };
        let Some((rank, weight)) = keys.remove(&key) else { return };
        if keys.is_empty() {
            self.files.remove(&key.file());
        }
        self.order[class(key)].remove(&rank);
        self.release_dictionary(weight);
        self.bytes -= weight.own;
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
