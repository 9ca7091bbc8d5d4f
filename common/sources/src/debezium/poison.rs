//! The rows whose last event has a value that cannot be stored. Nothing commits while there is one, and a later event
//! that corrects or deletes the row lets the stream go on.
use std::{collections::HashMap, sync::Arc};

use ancho_core::error::Error;
use datafusion::common::ScalarValue;

const MAX_ROWS: usize = 500_000;

/// Where an event is: the number of its cursor, and its offset.
pub(super) type Address = (usize, i64);

/// One such value.
#[derive(Debug, Clone)]
pub(super) struct Poison {
    pub(super) column: usize,
    pub(super) address: Address,
    pub(super) error: Arc<Error>,
}

/// See the module.
#[derive(Default)]
pub(super) struct Poisoned {
    rows: HashMap<Vec<ScalarValue>, Vec<Poison>>,
    /// By column. Many rows often have the same one.
    last_errors: HashMap<usize, Arc<Error>>,
    /// Of the present event.
    pub(super) address: Address,
}

impl Poisoned {
    pub(super) fn poison(&mut self, column: usize, error: Error) -> Poison {
        let same = self.last_errors.remove(&column).filter(|last| last.message == error.message);
        let error = same.unwrap_or_else(|| Arc::new(error));
        self.last_errors.insert(column, Arc::clone(&error));
        Poison { column, address: self.address, error }
    }

    pub(super) fn insert(&mut self, key: Vec<ScalarValue>, values: Vec<Poison>) {
        if !values.is_empty() {
            self.rows.insert(key, values);
        }
    }

    pub(super) fn remove(&mut self, key: &[ScalarValue]) -> Vec<Poison> {
        if self.rows.is_empty() { Vec::new() } else { self.rows.remove(key).unwrap_or_default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.rows.len() > MAX_ROWS
    }

    pub(super) fn first(&self) -> Option<(Address, Error)> {
        let first = self.rows.values().flatten().min_by_key(|poison| (poison.address, poison.column))?;
        Some((first.address, Error::clone(&first.error)))
    }
}
