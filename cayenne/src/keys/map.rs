//! A hash table from keys to dense numbers.

use super::encoder::{Key, KeyEncoding};
use super::store::KeyStore;

const EMPTY: u32 = u32::MAX;

/// Numbers keys from 0 in the order of their arrival. What belongs to a key is kept by the caller, in a vector
/// indexed by its number. Keys are never taken out. At most 2³² − 1 keys.
#[derive(Debug, Clone)]
pub(crate) struct KeyMap {
    keys: KeyStore,
    /// Linear probing; at most three quarters are in use. Each has the number of a key, and above that its [`tag`].
    slots: Vec<u32>,
}

impl KeyMap {
    pub(crate) fn new(encoding: KeyEncoding) -> Self {
        Self { keys: KeyStore::new(encoding), slots: Vec::new() }
    }

    pub(crate) fn keys(&self) -> &KeyStore {
        &self.keys
    }

    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    /// As [`KeyStore::reserve_exact`]. The slots grow when they must.
    pub(crate) fn reserve_exact(&mut self, more: usize) {
        self.keys.reserve_exact(more);
    }

    /// The number of a key.
    pub(crate) fn get(&self, key: Key<'_>) -> Option<usize> {
        if self.slots.is_empty() {
            return None;
        }
        self.probe(key, key.hash()).ok()
    }

    /// The number of a key, and whether it is new.
    pub(crate) fn insert(&mut self, key: Key<'_>) -> (usize, bool) {
        if (self.len() + 1) * 4 > self.slots.len() * 3 {
            self.grow();
        }
        let hash = key.hash();
        match self.probe(key, hash) {
            Ok(number) => (number, false),
            Err(slot) => {
                let number = self.len();
                self.keys.push(key);
                self.slots[slot] = tag(hash, self.slots.len() - 1) | number as u32;
                (number, true)
            }
        }
    }

    /// The number of the key, or the empty slot where it would go.
    fn probe(&self, key: Key<'_>, hash: u64) -> Result<usize, usize> {
        let mask = self.slots.len() - 1;
        let (mut slot, tag) = (hash as usize & mask, tag(hash, mask));
        while self.slots[slot] != EMPTY {
            // With another tag, this exceeds the mask.
            let number = (self.slots[slot] ^ tag) as usize;
            if number <= mask && self.keys.get(number) == key {
                return Ok(number);
            }
            slot = (slot + 1) & mask;
        }
        Err(slot)
    }

    fn grow(&mut self) {
        let size = (self.slots.len() * 2).max(16);
        self.slots = vec![EMPTY; size];
        let mask = size - 1;
        for (number, key) in self.keys.iter().enumerate() {
            let hash = key.hash();
            let mut slot = hash as usize & mask;
            while self.slots[slot] != EMPTY {
                slot = (slot + 1) & mask;
            }
            self.slots[slot] = tag(hash, mask) | number as u32;
        }
    }

    /// Bytes in memory.
    pub(crate) fn memory(&self) -> usize {
        self.keys.memory() + self.slots.capacity() * size_of::<u32>()
    }
}

/// Bits of the hash in the part of a slot that no number needs. They spare a cache miss for most keys that differ.
fn tag(hash: u64, mask: usize) -> u32 {
    (hash >> 32) as u32 & !(mask as u32)
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_a_map(texts in prop::collection::vec("[a-d]{0,4}", 0..300)) {
            let mut map = KeyMap::new(KeyEncoding::Rows);
            let mut model: HashMap<String, usize> = HashMap::new();
            for text in &texts {
                let next = model.len();
                let expected = (*model.entry(text.clone()).or_insert(next), model.len() > next);
                prop_assert_eq!(map.insert(Key::Bytes(text.as_bytes())), expected);
            }
            prop_assert_eq!(map.len(), model.len());
            for (text, number) in &model {
                prop_assert_eq!(map.get(Key::Bytes(text.as_bytes())), Some(*number));
            }
            prop_assert_eq!(map.get(Key::Bytes(b"e")), None);
        }
    }

    #[test]
    fn a_million_integers_take_few_bytes() {
        let mut map = KeyMap::new(KeyEncoding::Int64);
        for value in 0..1_000_000i64 {
            map.insert(Key::Int64(value * 1_000_003));
        }
        assert_eq!(map.len(), 1_000_000);
        assert_eq!(map.get(Key::Int64(999_999 * 1_000_003)), Some(999_999));
        assert!(map.memory() < 20_000_000, "{} bytes", map.memory());
    }
}
