//! An ordered map whose copies share what they have in common, so that the next state costs what its entry changes.
mod changes;
mod iter;
mod node;
#[cfg(test)]
mod tests;

use std::{
    borrow::Borrow,
    collections::BTreeMap,
    fmt,
    ops::{Index, RangeBounds},
    sync::Arc,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use self::{
    iter::Iter,
    node::{Entry, Item, Node},
};

/// A persistent B-tree with the serialised form of a [`BTreeMap`]. A clone is one pointer; a change copies
/// one value and the nodes above it. Each node can cache a summary `S` of its values.
pub struct SharedMap<K, V, S = ()> {
    root: Option<Arc<Node<K, V, S>>>,
    len: usize,
}

impl<K, V, S> SharedMap<K, V, S> {
    /// An empty map.
    #[must_use]
    pub fn new() -> Self {
        Self { root: None, len: 0 }
    }

    /// Number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    /// The entries, by key.
    pub fn iter(&self) -> Iter<'_, K, V, S> {
        Iter::new(self.top(), self.len)
    }

    /// The keys, in order.
    pub fn keys<'a>(&'a self) -> std::iter::Map<Iter<'a, K, V, S>, fn((&'a K, &'a V)) -> &'a K> {
        let key: fn((&'a K, &'a V)) -> &'a K = |(key, _)| key;
        self.iter().map(key)
    }

    /// The values, by key.
    pub fn values<'a>(&'a self) -> std::iter::Map<Iter<'a, K, V, S>, fn((&'a K, &'a V)) -> &'a V> {
        let value: fn((&'a K, &'a V)) -> &'a V = |(_, value)| value;
        self.iter().map(value)
    }

    /// The value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.root.as_ref()?.get(key)
    }

    /// The entries in a range of keys. Costs all of them at once.
    pub fn range(&self, range: impl RangeBounds<K>) -> std::vec::IntoIter<(&K, &V)>
    where
        K: Ord,
    {
        let mut found = Vec::new();
        if let Some(root) = &self.root {
            root.collect_range(&range, &mut found);
        }
        found.into_iter()
    }

    /// Whether it has a key.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Whether both maps have the very same value for a key, not merely an equal one.
    pub fn shares(&self, other: &Self, key: &K) -> bool
    where
        K: Ord,
    {
        self.get(key).zip(other.get(key)).is_some_and(|(own, other)| std::ptr::eq(own, other))
    }

    /// Folds all values, visiting only the nodes that changed since the last call. The functions must be associative, and
    /// the same in each call.
    pub(super) fn summary(
        &self,
        empty: &dyn Fn() -> S,
        add_value: &dyn Fn(S, &V) -> S,
        add_summary: &dyn Fn(S, &S) -> S,
    ) -> Option<&S> {
        Some(self.root.as_ref()?.summary(empty, add_value, add_summary))
    }

    fn top(&self) -> &[Entry<K, V, S>] {
        match &self.root {
            Some(root) => &root.entries,
            None => &[],
        }
    }
}

impl<K: Ord + Clone, V: Clone, S> SharedMap<K, V, S> {
    /// The value of a key, copied first if it is shared.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        if !self.contains_key(key) {
            return None;
        }
        Node::edit(self.root.as_mut()?).get_mut(key)
    }

    /// The value of a key, which is made if it has none.
    pub(super) fn get_or_insert_with(&mut self, key: K, make: impl FnOnce() -> V) -> &mut V {
        if !self.contains_key(&key) {
            self.put(key.clone(), make());
        }
        self.get_mut(&key).expect("the key was inserted")
    }

    /// The entries, by key. Copies all that are shared.
    fn entries_mut(&mut self) -> Vec<(&K, &mut V)> {
        let mut entries = Vec::with_capacity(self.len);
        if let Some(root) = &mut self.root {
            Node::edit(root).collect_mut(&mut entries);
        }
        entries
    }

    /// The values, by key. Copies all that are shared.
    pub fn values_mut(&mut self) -> std::vec::IntoIter<&mut V> {
        let values: Vec<&mut V> = self.entries_mut().into_iter().map(|(_, value)| value).collect();
        values.into_iter()
    }

    /// Removes the entries that `keep` is false for. Copies all that are shared.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        let mut gone = Vec::new();
        for (key, value) in self.entries_mut() {
            if !keep(key, value) {
                gone.push(key.clone());
            }
        }
        for key in gone {
            self.take::<K>(&key);
        }
    }

    /// Sets the value of a key, and returns the former one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.put(key, value).map(Arc::unwrap_or_clone)
    }

    /// As [`insert`](Self::insert), without a copy of the former value.
    pub(super) fn put(&mut self, key: K, value: V) -> Option<Arc<V>> {
        let root = self.root.get_or_insert_with(|| Node::new(Vec::new()));
        let (former, sibling) = Node::edit(root).insert(key, Arc::new(value));
        if let Some(sibling) = sibling {
            let left = (root.entries[0].0.clone(), Item::Node(Arc::clone(root)));
            *root = Node::new(vec![left, sibling]);
        }
        self.len += usize::from(former.is_none());
        former
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.take(key).map(Arc::unwrap_or_clone)
    }

    fn take<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<Arc<V>>
    where
        K: Borrow<Q>,
    {
        if !self.contains_key(key) {
            return None;
        }
        let former = Node::edit(self.root.as_mut()?).remove(key);
        self.len -= 1;
        while let [(_, Item::Node(only))] = self.top() {
            self.root = Some(Arc::clone(only));
        }
        former
    }
}

impl<K, V, S> Default for SharedMap<K, V, S> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K, V, S> Clone for SharedMap<K, V, S> {
    fn clone(&self) -> Self {
        Self { root: self.root.clone(), len: self.len }
    }
}

impl<K: fmt::Debug, V: fmt::Debug, S> fmt::Debug for SharedMap<K, V, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: Ord, V: PartialEq, S> PartialEq for SharedMap<K, V, S> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.changes_since(other).is_empty()
    }
}

impl<K: Borrow<Q>, Q: Ord + ?Sized, V, S> Index<&Q> for SharedMap<K, V, S> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("no entry found for key")
    }
}

impl<'a, K, V, S> IntoIterator for &'a SharedMap<K, V, S> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V, S>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: Ord + Clone, V: Clone, S> Extend<(K, V)> for SharedMap<K, V, S> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.put(key, value);
        }
    }
}

impl<K: Ord + Clone, V: Clone, S> FromIterator<(K, V)> for SharedMap<K, V, S> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Serialize, V: Serialize, S> Serialize for SharedMap<K, V, S> {
    fn serialize<T: Serializer>(&self, serializer: T) -> Result<T::Ok, T::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de, K: Ord + Clone + Deserialize<'de>, V: Clone + Deserialize<'de>, S> Deserialize<'de> for SharedMap<K, V, S> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<K, V>::deserialize(deserializer).map(Self::from_iter)
    }
}
