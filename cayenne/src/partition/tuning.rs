//! Exchanging the options of an open partition.

use std::sync::Arc;

use crate::error::Result;
use crate::lookup_index::definition;
use crate::options::maintenance::{DeltaEncoding, Vacuum};
use crate::options::tuning::Tuning;
use crate::partition::{Inner, Partition};
use crate::schema::TableSchema;

impl Partition {
    /// The options in force.
    pub fn tuning(&self) -> Arc<Tuning> {
        self.inner.tuning()
    }

    /// Puts others in force, for writes and passes of compaction that begin from now on. Files that exist keep their form
    /// and the order of their rows until they are rewritten.
    ///
    /// # Errors
    /// [`Error::BadOption`](crate::Error::BadOption) when rows of the present columns cannot be put in that order, or as from
    /// [`CompactionOptions::checked`]; the former options stay then.
    pub fn tune(&self, tuning: Tuning) -> Result<()> {
        tuning.row_order.check(&self.schema())?;
        definition::check(&tuning.indexes, &self.schema())?;
        let tuning = Tuning { compaction: tuning.compaction.checked()?, ..tuning };
        if tuning.metastore != self.tuning().metastore {
            self.inner.metastore.lock().tune(&tuning.metastore)?;
        }
        if let Some(keyed) = &self.inner.keyed {
            keyed.set_budget(tuning.key_memory_bytes);
        }
        *self.inner.tuning.write() = Arc::new(tuning);
        Ok(())
    }

    /// Sets how appending writes that begin from now on are encoded. Stored files stay as they are.
    pub fn set_delta_encoding(&self, encoding: DeltaEncoding) {
        *self.inner.delta_encoding.write() = encoding;
    }

    /// Sets when the metastore shrinks, from the next garbage collection on.
    pub fn set_vacuum(&self, vacuum: Vacuum) {
        *self.inner.vacuum.write() = vacuum;
    }
}

impl Inner {
    /// The order of rows and the indexes are those of columns, whatever they are called.
    pub(crate) fn follow_columns(&self, before: &TableSchema, after: &TableSchema) {
        if before.id != after.id {
            let mut tuning = self.tuning.write();
            let row_order = tuning.row_order.follow(before, after);
            let indexes = definition::follow(&tuning.indexes, before, after);
            *tuning = Arc::new(Tuning { row_order, indexes, ..tuning.as_ref().clone() });
        }
    }
}
