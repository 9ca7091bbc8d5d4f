//! The entry interface of a `BTreeMap`.
use super::SharedMap;

/// The place of one key in a [`SharedMap`].
pub enum MapEntry<'a, K, V, S = ()> {
    /// It has no value.
    Vacant(VacantEntry<'a, K, V, S>),
    /// It has one.
    Occupied(OccupiedEntry<'a, K, V, S>),
}

/// A key without a value.
pub struct VacantEntry<'a, K, V, S = ()> {
    map: &'a mut SharedMap<K, V, S>,
    key: K,
}

/// A key with a value.
pub struct OccupiedEntry<'a, K, V, S = ()> {
    map: &'a mut SharedMap<K, V, S>,
    key: K,
}

const HELD: &str = "an entry borrows its map, so its key stays";

impl<K: Ord + Clone, V: Clone, S> SharedMap<K, V, S> {
    /// The place of a key.
    pub fn entry(&mut self, key: K) -> MapEntry<'_, K, V, S> {
        if self.contains_key(&key) {
            MapEntry::Occupied(OccupiedEntry { map: self, key })
        } else {
            MapEntry::Vacant(VacantEntry { map: self, key })
        }
    }

    /// The place of the smallest key.
    pub fn first_entry(&mut self) -> Option<OccupiedEntry<'_, K, V, S>> {
        let key = self.first_key_value()?.0.clone();
        Some(OccupiedEntry { map: self, key })
    }

    /// The place of the largest key.
    pub fn last_entry(&mut self) -> Option<OccupiedEntry<'_, K, V, S>> {
        let key = self.last_key_value()?.0.clone();
        Some(OccupiedEntry { map: self, key })
    }
}

impl<'a, K: Ord + Clone, V: Clone, S> MapEntry<'a, K, V, S> {
    /// Its key.
    pub fn key(&self) -> &K {
        match self {
            Self::Vacant(entry) => entry.key(),
            Self::Occupied(entry) => entry.key(),
        }
    }

    /// Its value, which is `default` if it had none.
    pub fn or_insert(self, default: V) -> &'a mut V {
        self.or_insert_with_key(|_| default)
    }

    /// Its value, which is made if it had none.
    pub fn or_insert_with<F: FnOnce() -> V>(self, default: F) -> &'a mut V {
        self.or_insert_with_key(|_| default())
    }

    /// Its value, which is made from the key if it had none.
    pub fn or_insert_with_key<F: FnOnce(&K) -> V>(self, default: F) -> &'a mut V {
        match self {
            Self::Vacant(entry) => {
                let value = default(entry.key());
                entry.insert(value)
            }
            Self::Occupied(entry) => entry.into_mut(),
        }
    }

    /// Its value, which is the default if it had none.
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with_key(|_| V::default())
    }

    /// Changes its value, if it has one.
    pub fn and_modify<F: FnOnce(&mut V)>(mut self, change: F) -> Self {
        if let Self::Occupied(entry) = &mut self {
            change(entry.get_mut());
        }
        self
    }
}

impl<'a, K: Ord + Clone, V: Clone, S> VacantEntry<'a, K, V, S> {
    /// Its key.
    pub fn key(&self) -> &K {
        &self.key
    }

    /// Its key.
    pub fn into_key(self) -> K {
        self.key
    }

    /// Gives it a value.
    pub fn insert(self, value: V) -> &'a mut V {
        let Self { map, key } = self;
        map.put(key.clone(), value);
        map.get_mut(&key).expect(HELD)
    }
}

impl<'a, K: Ord + Clone, V: Clone, S> OccupiedEntry<'a, K, V, S> {
    /// Its key.
    pub fn key(&self) -> &K {
        &self.key
    }

    /// Its value.
    pub fn get(&self) -> &V {
        self.map.get(&self.key).expect(HELD)
    }

    /// Its value.
    pub fn get_mut(&mut self) -> &mut V {
        self.map.get_mut(&self.key).expect(HELD)
    }

    /// Its value, for as long as the map is borrowed.
    pub fn into_mut(self) -> &'a mut V {
        let Self { map, key } = self;
        map.get_mut(&key).expect(HELD)
    }

    /// Replaces its value, and returns the former one.
    pub fn insert(&mut self, value: V) -> V {
        std::mem::replace(self.get_mut(), value)
    }

    /// Removes it, and returns its value.
    pub fn remove(self) -> V {
        self.remove_entry().1
    }

    /// Removes it, and returns its key and value.
    pub fn remove_entry(self) -> (K, V) {
        self.map.remove_entry(&self.key).expect(HELD)
    }
}
