//! A cache of constant arguments that are too costly to decode for each batch.
use std::{collections::HashMap, sync::Arc};

use datafusion::error::Result;
use parking_lot::RwLock;

/// Values by their encoding. A full cache is emptied.
pub(super) struct Decoded<T> {
    most_bytes: usize,
    entries: RwLock<Entries<T>>,
}

struct Entries<T> {
    values: HashMap<Vec<u8>, Arc<T>>,
    bytes: usize,
}

impl<T> Entries<T> {
    fn none() -> Self {
        Self { values: HashMap::new(), bytes: 0 }
    }
}

impl<T> Decoded<T> {
    pub(super) fn new(most_bytes: usize) -> Self {
        Self { most_bytes, entries: RwLock::new(Entries::none()) }
    }

    /// `decode` also tells the bytes that the value counts as.
    pub(super) fn get(&self, encoded: &[u8], decode: impl FnOnce() -> Result<(T, usize)>) -> Result<Arc<T>> {
        if let Some(value) = self.entries.read().values.get(encoded) {
            return Ok(Arc::clone(value));
        }
        let (value, bytes) = decode()?;
        let (value, mut entries) = (Arc::new(value), self.entries.write());
        if entries.bytes > self.most_bytes {
            *entries = Entries::none();
        }
        if entries.values.insert(encoded.to_vec(), Arc::clone(&value)).is_none() {
            entries.bytes += bytes;
        }
        Ok(value)
    }
}
