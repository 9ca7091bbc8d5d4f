//! The difference between two maps, at the cost of what they do not share.
use std::sync::Arc;

use super::{
    SharedMap,
    node::{Entry, Item},
};

impl<K: Ord, V: PartialEq, S> SharedMap<K, V, S> {
    /// The keys whose values differ, in order, each with its value in `former` and here.
    #[must_use]
    pub fn changes_since<'a>(&'a self, former: &'a Self) -> Vec<(&'a K, Option<&'a V>, Option<&'a V>)> {
        let mut changes = Vec::new();
        if self.root.as_ref().zip(former.root.as_ref()).is_some_and(|(own, other)| Arc::ptr_eq(own, other)) {
            return changes;
        }
        // What is still to be compared, the smallest key last.
        let mut old: Vec<&'a Entry<K, V, S>> = former.top().iter().rev().collect();
        let mut new: Vec<&'a Entry<K, V, S>> = self.top().iter().rev().collect();
        loop {
            match (old.last().copied(), new.last().copied()) {
                (None, None) => return changes,
                (Some((_, Item::Node(before))), Some((_, Item::Node(after)))) if Arc::ptr_eq(before, after) => {
                    old.pop();
                    new.pop();
                }
                (Some((key, Item::Value(before))), Some((other, Item::Value(after)))) if key == other => {
                    if !Arc::ptr_eq(before, after) && before != after {
                        changes.push((key, Some(&**before), Some(&**after)));
                    }
                    old.pop();
                    new.pop();
                }
                (Some((key, Item::Value(before))), next) if next.is_none_or(|(other, _)| key < other) => {
                    changes.push((key, Some(&**before), None));
                    old.pop();
                }
                (next, Some((key, Item::Value(after)))) if next.is_none_or(|(other, _)| key < other) => {
                    changes.push((key, None, Some(&**after)));
                    new.pop();
                }
                // At least one is a node. The higher one may hold the other.
                (before, after) if height(before) >= height(after) => open(&mut old),
                _ => open(&mut new),
            }
        }
    }
}

fn height<K, V, S>(entry: Option<&Entry<K, V, S>>) -> usize {
    entry.map_or(0, |(_, item)| item.height())
}

/// Replaces the last entry, a node, by its entries.
fn open<K, V, S>(pending: &mut Vec<&Entry<K, V, S>>) {
    if let Some((_, Item::Node(node))) = pending.pop() {
        pending.extend(node.entries.iter().rev());
    }
}
