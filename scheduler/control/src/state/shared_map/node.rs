//! The nodes of the tree. A full node splits and an empty one goes; sparse ones are not merged.
use std::{
    borrow::Borrow,
    ops::{Bound, RangeBounds},
    sync::{Arc, OnceLock},
};

/// Most entries of a node.
const FANOUT: usize = 32;

/// A value under its key, or a node under a key that is at most its smallest.
pub(super) type Entry<K, V, S> = (K, Item<K, V, S>);

pub(super) enum Item<K, V, S> {
    Value(Arc<V>),
    Node(Arc<Node<K, V, S>>),
}

/// Holds either values or nodes of one height.
pub(super) struct Node<K, V, S> {
    pub(super) entries: Vec<Entry<K, V, S>>,
    summary: OnceLock<S>,
}

impl<K, V, S> Clone for Item<K, V, S> {
    fn clone(&self) -> Self {
        match self {
            Self::Value(value) => Self::Value(Arc::clone(value)),
            Self::Node(node) => Self::Node(Arc::clone(node)),
        }
    }
}

impl<K: Clone, V, S> Clone for Node<K, V, S> {
    fn clone(&self) -> Self {
        Self { entries: self.entries.clone(), summary: OnceLock::new() }
    }
}

impl<K, V, S> Item<K, V, S> {
    /// 0 for a value.
    pub(super) fn height(&self) -> usize {
        match self {
            Self::Value(_) => 0,
            Self::Node(node) => 1 + node.entries.first().map_or(0, |(_, item)| item.height()),
        }
    }
}

impl<K, V, S> Node<K, V, S> {
    pub(super) fn new(entries: Vec<Entry<K, V, S>>) -> Arc<Self> {
        Arc::new(Self { entries, summary: OnceLock::new() })
    }

    /// The last entry whose key is at most `key`.
    fn position<Q: Ord + ?Sized>(&self, key: &Q) -> Option<usize>
    where
        K: Borrow<Q>,
    {
        self.entries.partition_point(|(own, _)| <K as Borrow<Q>>::borrow(own) <= key).checked_sub(1)
    }

    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match &self.entries[self.position(key)?] {
            (_, Item::Node(child)) => child.get(key),
            (own, Item::Value(value)) => (<K as Borrow<Q>>::borrow(own) == key).then_some(&**value),
        }
    }

    pub(super) fn collect_range<'a>(&'a self, range: &impl RangeBounds<K>, found: &mut Vec<(&'a K, &'a V)>)
    where
        K: Ord,
    {
        let place = |bound: Bound<&K>, unbounded: Option<usize>| match bound {
            Bound::Included(key) | Bound::Excluded(key) => self.position::<K>(key),
            Bound::Unbounded => unbounded,
        };
        let first = place(range.start_bound(), None).unwrap_or(0);
        let Some(last) = place(range.end_bound(), self.entries.len().checked_sub(1)) else { return };
        for (key, item) in self.entries.get(first..=last).unwrap_or_default() {
            match item {
                Item::Node(child) => child.collect_range(range, found),
                Item::Value(value) if range.contains(key) => found.push((key, &**value)),
                Item::Value(_) => {}
            }
        }
    }

    pub(super) fn summary(
        &self,
        empty: &dyn Fn() -> S,
        add_value: &dyn Fn(S, &V) -> S,
        add_summary: &dyn Fn(S, &S) -> S,
    ) -> &S {
        self.summary.get_or_init(|| {
            self.entries.iter().fold(empty(), |all, (_, item)| match item {
                Item::Value(value) => add_value(all, value.as_ref()),
                Item::Node(child) => add_summary(all, child.summary(empty, add_value, add_summary)),
            })
        })
    }
}

impl<K: Ord + Clone, V: Clone, S> Node<K, V, S> {
    /// The node for a change: unshared, and without its summary.
    pub(super) fn edit(node: &mut Arc<Self>) -> &mut Self {
        let node = Arc::make_mut(node);
        node.summary.take();
        node
    }

    /// The value of a key that is there.
    pub(super) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let at = self.position(key)?;
        match &mut self.entries[at].1 {
            Item::Node(child) => Self::edit(child).get_mut(key),
            Item::Value(value) => Some(Arc::make_mut(value)),
        }
    }

    pub(super) fn collect_mut<'a>(&'a mut self, values: &mut Vec<(&'a K, &'a mut V)>) {
        for (key, item) in &mut self.entries {
            match item {
                Item::Node(child) => Self::edit(child).collect_mut(values),
                Item::Value(value) => values.push((&*key, Arc::make_mut(value))),
            }
        }
    }

    /// Returns the former value, and the upper half of this node if it split.
    pub(super) fn insert(&mut self, key: K, value: Arc<V>) -> (Option<Arc<V>>, Option<Entry<K, V, S>>) {
        let position = self.position::<K>(&key);
        let at = position.unwrap_or(0);
        let (place, entry) = match self.entries.get_mut(at) {
            Some((lowest, Item::Node(child))) => {
                if position.is_none() {
                    lowest.clone_from(&key);
                }
                match Self::edit(child).insert(key, value) {
                    (former, None) => return (former, None),
                    (_, Some(sibling)) => (at + 1, sibling),
                }
            }
            Some((own, Item::Value(former))) if *own == key => return (Some(std::mem::replace(former, value)), None),
            _ => (position.map_or(0, |at| at + 1), (key, Item::Value(value))),
        };
        self.entries.insert(place, entry);
        if self.entries.len() <= FANOUT {
            return (None, None);
        }
        let upper = self.entries.split_off(FANOUT / 2);
        self.entries.shrink_to_fit();
        let lowest = upper[0].0.clone();
        (None, Some((lowest, Item::Node(Self::new(upper)))))
    }

    /// Removes a key that is there.
    pub(super) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<Arc<V>>
    where
        K: Borrow<Q>,
    {
        let at = self.position(key)?;
        let (former, emptied) = match &mut self.entries[at].1 {
            Item::Node(child) => {
                let child = Self::edit(child);
                (child.remove(key), child.entries.is_empty())
            }
            Item::Value(value) => (Some(Arc::clone(value)), true),
        };
        if emptied {
            self.entries.remove(at);
        }
        former
    }
}
