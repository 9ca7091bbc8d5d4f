//! The keys that a transaction has written, so that a statement with other keys reads none of its files.

use std::sync::Arc;

use parking_lot::Mutex;

use super::encoder::Key;
use super::position::Position;
use super::write_keys::WriteKeys;

/// At least the keys of the rows that a staged write shows. Keys are only added, so all writes of the transaction share
/// them, and a failed statement or a rollback needs no undoing.
#[derive(Debug, Clone)]
pub(crate) struct KnownKeys {
    /// Used as a set.
    keys: Arc<Mutex<WriteKeys>>,
    /// A version in which the write deletes every row that has the key of one of its own.
    pub(crate) version: u64,
}

impl KnownKeys {
    /// `empty` has no keys yet.
    pub(crate) fn new(empty: WriteKeys) -> Self {
        Self { keys: Arc::new(Mutex::new(empty)), version: 0 }
    }

    /// Adds the keys of a statement that was checked against `version`. `None` if they outgrow their memory.
    pub(crate) fn with(self, more: &WriteKeys, version: u64) -> Option<Self> {
        let mut keys = self.keys.lock();
        for key in more.keys().iter() {
            keys.arrive(key, Position::NOWHERE, None);
        }
        let fits = keys.fit();
        drop(keys);
        fits.then_some(Self { version, ..self })
    }

    pub(crate) fn count(&self) -> u64 {
        self.keys.lock().len() as u64
    }

    pub(crate) fn contains(&self, key: Key<'_>) -> bool {
        self.keys.lock().number(key).is_some()
    }
}
