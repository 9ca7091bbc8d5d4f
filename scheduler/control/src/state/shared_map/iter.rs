//! Walks a tree in the order of its keys, from either end.
use std::slice;

use super::node::{Entry, Item};

/// The entries of a [`SharedMap`](super::SharedMap).
pub struct Iter<'a, K, V, S> {
    front: Cursor<'a, K, V, S>,
    back: Cursor<'a, K, V, S>,
    /// Keeps the cursors from passing each other.
    left: usize,
}

struct Cursor<'a, K, V, S> {
    current: slice::Iter<'a, Entry<K, V, S>>,
    above: Vec<slice::Iter<'a, Entry<K, V, S>>>,
}

impl<'a, K, V, S> Cursor<'a, K, V, S> {
    fn step(&mut self, forwards: bool) -> Option<(&'a K, &'a V)> {
        loop {
            let next = if forwards { self.current.next() } else { self.current.next_back() };
            match next {
                Some((key, Item::Value(value))) => return Some((key, &**value)),
                Some((_, Item::Node(node))) => {
                    self.above.push(std::mem::replace(&mut self.current, node.entries.iter()));
                }
                None => self.current = self.above.pop()?,
            }
        }
    }
}

impl<K, V, S> Clone for Cursor<'_, K, V, S> {
    fn clone(&self) -> Self {
        Self { current: self.current.clone(), above: self.above.clone() }
    }
}

impl<'a, K, V, S> Iter<'a, K, V, S> {
    pub(super) fn new(top: &'a [Entry<K, V, S>], len: usize) -> Self {
        let front = Cursor { current: top.iter(), above: Vec::new() };
        Self { back: front.clone(), front, left: len }
    }
}

impl<K, V, S> Clone for Iter<'_, K, V, S> {
    fn clone(&self) -> Self {
        Self { front: self.front.clone(), back: self.back.clone(), left: self.left }
    }
}

impl<'a, K, V, S> Iterator for Iter<'a, K, V, S> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        self.front.step(true)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<K, V, S> DoubleEndedIterator for Iter<'_, K, V, S> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        self.back.step(false)
    }
}

impl<K, V, S> ExactSizeIterator for Iter<'_, K, V, S> {}
