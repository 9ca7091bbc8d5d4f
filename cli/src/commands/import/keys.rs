//! Counts the rows that repeat a primary key, for `--dry-run`.
use std::sync::Arc;

use ancho_core::{
    error::Result,
    row_hash::{RowHash, RowHasher},
    text_types::normalized,
};
use anyhow::ensure;
use arrow::{
    array::RecordBatch,
    compute::cast,
    datatypes::{DataType, Field, Schema, SchemaRef},
};

use crate::output::counted;

/// Of files and table together. Each takes 16 bytes.
const MAX_KEYS: u64 = 50_000_000;

/// A hash of each row's key.
pub(super) struct Keys {
    columns: SchemaRef,
    hasher: RowHasher,
    hashes: Vec<RowHash>,
    rows: u64,
}

impl Keys {
    /// `None` without a key, or if the table fills a column of it.
    pub(super) fn new(key: &[String], table: &Schema, loaded: &Schema) -> Option<Self> {
        let stored = |name: &String| {
            let field = loaded.index_of(name).and_then(|_| table.field_with_name(name)).ok()?.clone();
            Some(if field.data_type().is_string() { field.with_data_type(DataType::Utf8View) } else { field })
        };
        let fields = key.iter().map(stored).collect::<Option<Vec<Field>>>().filter(|fields| !fields.is_empty())?;
        Some(Self { columns: Arc::new(Schema::new(fields)), hasher: RowHasher::random(), hashes: Vec::new(), rows: 0 })
    }

    fn has_room_for(&self, more: u64) -> bool {
        self.rows + more <= MAX_KEYS
    }

    /// Fails if `more` rows would exceed the limit.
    pub(super) fn check_limit(&self, more: u64) -> anyhow::Result<()> {
        ensure!(self.has_room_for(more), "files and table have more than {}", counted(MAX_KEYS, "row"));
        Ok(())
    }

    /// Beyond the limit it only counts the rows, so that the files are still read to their end.
    pub(super) fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        self.rows += batch.num_rows() as u64;
        if !self.has_room_for(0) {
            self.hashes = Vec::new();
            return Ok(());
        }
        let mut columns = Vec::new();
        for field in self.columns.fields() {
            columns.push(cast(batch.column(batch.schema_ref().index_of(field.name())?), field.data_type())?);
        }
        let keys = RecordBatch::try_new(Arc::clone(&self.columns), columns)?;
        // A UUID has several spellings.
        let keys = normalized(&self.columns, &keys)?;
        self.hashes.extend(self.hasher.hash(&keys)?);
        Ok(())
    }

    pub(super) fn rows(&self) -> u64 {
        self.rows
    }

    pub(super) fn distinct(mut self) -> anyhow::Result<u64> {
        self.check_limit(0)?;
        self.hashes.sort_unstable();
        self.hashes.dedup();
        Ok(self.hashes.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, StringArray};

    use super::*;

    #[test]
    fn keys_are_counted_across_batches_up_to_the_limit() {
        let batch = |values: Vec<&str>| {
            RecordBatch::try_from_iter([("k", Arc::new(StringArray::from(values)) as ArrayRef)]).unwrap()
        };
        let (first, second) = (batch(vec!["a", "longer than a view"]), batch(vec!["longer than a view", "b", "a"]));
        let keys_after = |rows: u64| {
            let mut keys = Keys::new(&["k".to_owned()], first.schema_ref(), first.schema_ref()).unwrap();
            keys.rows = rows;
            keys.add(&first).unwrap();
            keys.add(&second).unwrap();
            keys
        };
        let full = keys_after(MAX_KEYS - 5);
        assert!(full.check_limit(1).is_err());
        assert_eq!(full.distinct().unwrap(), 3);
        assert!(keys_after(MAX_KEYS - 4).distinct().is_err());
    }
}
