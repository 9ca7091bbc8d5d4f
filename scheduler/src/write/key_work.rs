//! The actions and checks of foreign keys that a statement has yet to run.
use std::collections::{BTreeSet, VecDeque};

use ancho_core::{
    error::{Condition, Error, Result},
    ids::TableId,
};
use ancho_exec::plan::row_checks::KeyList;
use arrow::array::RecordBatch;
use parking_lot::Mutex;

use super::foreign_keys::{KeyCheck, concatenated};

/// Keys that reference each other can pass an update around forever.
const MAX_UPDATES: usize = 1000;

/// The values of a foreign key that one write has taken from the parent.
#[derive(Debug)]
pub(crate) struct LostKeys {
    pub(crate) child: TableId,
    pub(crate) name: String,
    pub(crate) is_update: bool,
    /// The former values, and after an update the new ones.
    pub(crate) values: RecordBatch,
}

impl LostKeys {
    pub(crate) fn count_update(&self, updates: &mut usize) -> Result<()> {
        *updates += usize::from(self.is_update);
        if *updates <= MAX_UPDATES {
            return Ok(());
        }
        let text =
            format!("an update of foreign key {} has cascaded {MAX_UPDATES} times; the keys form a cycle", self.name);
        Err(Error::invalid(text).with(Condition::TooComplex))
    }
}

/// The rows of an insert as they go from this scheduler to their owners, if they are few.
#[derive(Debug, Default)]
pub(crate) struct Inserted(Mutex<KeyList>);

impl Inserted {
    pub(super) fn push(&self, rows: &RecordBatch) {
        self.0.lock().append(KeyList::Listed(vec![rows.clone()]));
    }

    /// `None` unless they are all `count` rows of the insert.
    pub(crate) fn all(&self, count: u64) -> Option<RecordBatch> {
        let listed = self.0.lock();
        let KeyList::Listed(batches) = &*listed else { return None };
        concatenated(batches).ok()?.filter(|rows| rows.num_rows() as u64 == count)
    }
}

/// What the writes of a statement leave to do at its end.
#[derive(Debug, Default)]
pub(crate) struct KeyWork {
    pub(crate) actions: Mutex<VecDeque<LostKeys>>,
    pub(crate) checks: Mutex<BTreeSet<KeyCheck>>,
}
