//! The rest of a `BTreeMap`'s interface, for programs written when the state's public fields had that type.
use std::{
    borrow::Borrow,
    collections::{BTreeMap, btree_map},
    ops::RangeBounds,
    vec,
};

use super::{OccupiedEntry, SharedMap, node::Node};

impl<K, V, S> SharedMap<K, V, S> {
    /// A key with its value.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        self.root.as_ref()?.get(key)
    }

    /// The entry with the smallest key.
    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    /// The entry with the largest key.
    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    /// The entries in a range of keys. Costs all of them at once.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> vec::IntoIter<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let mut found = Vec::new();
        if let Some(root) = &self.root {
            root.collect_range::<Q, R>(&range, &mut found);
        }
        found.into_iter()
    }
}

impl<K: Ord + Clone, V: Clone, S> SharedMap<K, V, S> {
    /// The entries, by key. Copies all that are shared.
    pub fn iter_mut(&mut self) -> vec::IntoIter<(&K, &mut V)> {
        let mut entries = Vec::with_capacity(self.len);
        if let Some(root) = self.root_mut() {
            Node::edit(root).collect_mut(&mut entries);
        }
        entries.into_iter()
    }

    /// The entries in a range of keys. Costs as much as [`iter_mut`](Self::iter_mut).
    pub fn range_mut<Q: Ord + ?Sized, R: RangeBounds<Q>>(&mut self, range: R) -> vec::IntoIter<(&K, &mut V)>
    where
        K: Borrow<Q>,
    {
        let within = self.iter_mut().filter(|(key, _)| range.contains(<K as Borrow<Q>>::borrow(*key)));
        within.collect::<Vec<_>>().into_iter()
    }

    /// Removes the entries that `keep` is false for. Copies all that are shared.
    pub fn retain<F: FnMut(&K, &mut V) -> bool>(&mut self, mut keep: F) {
        let mut gone = Vec::new();
        for (key, value) in self.iter_mut() {
            if !keep(key, value) {
                gone.push(key.clone());
            }
        }
        for key in gone {
            self.take::<K>(&key);
        }
    }

    /// Removes a key, and returns it with its value.
    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let own = self.get_key_value(key)?.0.clone();
        Some((own, self.remove(key)?))
    }

    /// Removes the entry with the smallest key.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        self.first_entry().map(OccupiedEntry::remove_entry)
    }

    /// Removes the entry with the largest key.
    pub fn pop_last(&mut self) -> Option<(K, V)> {
        self.last_entry().map(OccupiedEntry::remove_entry)
    }

    /// Moves all entries of another map, of either kind, here.
    pub fn append<M: Default + IntoIterator<Item = (K, V)>>(&mut self, other: &mut M) {
        self.extend(std::mem::take(other));
    }

    /// Removes the entries from a key on, and returns them.
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> BTreeMap<K, V>
    where
        K: Borrow<Q>,
    {
        let mut upper = BTreeMap::new();
        while self.last_key_value().is_some_and(|(own, _)| <K as Borrow<Q>>::borrow(own) >= key) {
            upper.extend(self.pop_last());
        }
        upper
    }

    /// The keys, in order.
    pub fn into_keys(self) -> btree_map::IntoKeys<K, V> {
        self.to_plain().into_keys()
    }

    /// The values, by key.
    pub fn into_values(self) -> btree_map::IntoValues<K, V> {
        self.to_plain().into_values()
    }

    fn to_plain(&self) -> BTreeMap<K, V> {
        self.iter().map(|(key, value)| (key.clone(), value.clone())).collect()
    }
}

/// Lets `&map` pass as a `&BTreeMap`, at the cost of a whole copy, kept until the next change. Nothing of Ancho may need it:
/// every reading method is the map's own, this crate's tests are built without it, and a large copy is logged.
#[cfg(not(test))]
impl<K: Ord + Clone, V: Clone, S> std::ops::Deref for SharedMap<K, V, S> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &BTreeMap<K, V> {
        self.plain.get_or_init(|| {
            if self.len >= 100 {
                tracing::warn!(entries = self.len, "a map of the cluster's state was copied to pass as a BTreeMap");
            }
            std::sync::Arc::new(self.to_plain())
        })
    }
}

impl<K: Ord + Clone, V: Clone, S> From<SharedMap<K, V, S>> for BTreeMap<K, V> {
    fn from(map: SharedMap<K, V, S>) -> Self {
        map.to_plain()
    }
}

impl<K: PartialEq, V: PartialEq, S> PartialEq<BTreeMap<K, V>> for SharedMap<K, V, S> {
    fn eq(&self, other: &BTreeMap<K, V>) -> bool {
        self.len == other.len() && self.iter().eq(other)
    }
}

impl<K: Ord + Clone, V: Clone, S> IntoIterator for SharedMap<K, V, S> {
    type Item = (K, V);
    type IntoIter = btree_map::IntoIter<K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.to_plain().into_iter()
    }
}

impl<'a, K: Ord + Clone, V: Clone, S> IntoIterator for &'a mut SharedMap<K, V, S> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = vec::IntoIter<(&'a K, &'a mut V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}
