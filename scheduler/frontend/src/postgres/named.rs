//! A connection's prepared statements or portals by name, within limits. The unnamed one has the empty name.
use std::collections::HashMap;

use super::failure::{
    DUPLICATE_CURSOR, DUPLICATE_STATEMENT, Failure, LIMIT_EXCEEDED, Result, UNDEFINED_CURSOR, UNDEFINED_STATEMENT,
};

const MAX_BYTES: usize = 128 << 20;

pub(super) struct Kind {
    noun: &'static str,
    most: usize,
    undefined: &'static str,
    duplicate: &'static str,
}

pub(super) const STATEMENTS: Kind =
    Kind { noun: "prepared statement", most: 10_000, undefined: UNDEFINED_STATEMENT, duplicate: DUPLICATE_STATEMENT };
pub(super) const PORTALS: Kind =
    Kind { noun: "cursor", most: 256, undefined: UNDEFINED_CURSOR, duplicate: DUPLICATE_CURSOR };

pub(super) struct Named<T> {
    kind: Kind,
    /// Each with its size.
    items: HashMap<String, (T, usize)>,
    bytes: usize,
}

impl<T> Named<T> {
    pub fn new(kind: Kind) -> Self {
        Self { kind, items: HashMap::new(), bytes: 0 }
    }

    /// The unnamed one is replaced. It always fits, so that a client at the limit can still close the others.
    pub fn insert(&mut self, name: String, item: T, bytes: usize) -> Result<()> {
        let (noun, most) = (self.kind.noun, self.kind.most);
        let bytes = if name.is_empty() { 0 } else { bytes + name.len() };
        if !name.is_empty() {
            if self.contains(&name) {
                return Err(Failure::new(self.kind.duplicate, format!("{noun} {name:?} already exists")));
            }
            if self.items.len() - usize::from(self.contains("")) >= most || self.bytes + bytes > MAX_BYTES {
                let text = format!("a connection may have {most} {noun}s, of {MAX_BYTES} bytes in all; close some");
                return Err(Failure::new(LIMIT_EXCEEDED, text));
            }
        }
        self.bytes += bytes;
        self.items.insert(name, (item, bytes));
        Ok(())
    }

    pub fn contains(&self, name: &str) -> bool {
        self.items.contains_key(name)
    }

    pub fn get(&mut self, name: &str) -> Result<&mut T> {
        match self.items.get_mut(name) {
            Some((item, _)) => Ok(item),
            None => Err(Failure::new(self.kind.undefined, format!("{} {name:?} does not exist", self.kind.noun))),
        }
    }

    pub fn remove(&mut self, name: &str) {
        self.bytes -= self.items.remove(name).map_or(0, |(_, bytes)| bytes);
    }

    pub fn retain(&mut self, mut keeps: impl FnMut(&mut T) -> bool) {
        self.items.retain(|_, (item, _)| keeps(item));
        self.bytes = self.items.values().map(|(_, bytes)| *bytes).sum();
    }

    /// Removes all but the unnamed one.
    pub fn clear(&mut self) {
        self.items.retain(|name, _| name.is_empty());
        self.bytes = 0;
    }
}
