//! Finds repeated keys among the rows of one write.
use std::{collections::HashSet, sync::Arc};

use ancho_core::error::{Error, Result};
use arrow::{
    array::{ArrayRef, BooleanArray, RecordBatch},
    buffer::NullBuffer,
    datatypes::Schema,
    error::ArrowError,
    row::{RowConverter, SortField},
};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};

/// What a set needs for a key beside its bytes.
const ENTRY_BYTES: usize = 48;

/// The values seen so far of one or more keys. A value with a NULL equals no other.
#[derive(Debug)]
pub(crate) struct SeenKeys {
    keys: Vec<Key>,
    memory: MemoryReservation,
}

#[derive(Debug)]
struct Key {
    columns: Vec<usize>,
    converter: RowConverter,
    seen: HashSet<Box<[u8]>>,
}

impl SeenKeys {
    /// For rows that begin with the columns of `schema`.
    pub(crate) fn new(schema: &Schema, keys: &[Vec<String>], pool: &Arc<dyn MemoryPool>) -> Result<Self> {
        let key = |names: &Vec<String>| -> Result<Key, ArrowError> {
            let columns = names.iter().map(|name| schema.index_of(name)).collect::<Result<Vec<_>, _>>()?;
            let fields = columns.iter().map(|column| SortField::new(schema.field(*column).data_type().clone()));
            Ok(Key { converter: RowConverter::new(fields.collect())?, columns, seen: HashSet::new() })
        };
        let keys = keys.iter().map(key).collect::<Result<_, _>>().map_err(failed)?;
        Ok(Self { keys, memory: MemoryConsumer::new("unique keys of a write").register(pool) })
    }

    /// Takes the rows in order, and tells for each whether all its keys are new. Only such a row's keys are remembered.
    pub(crate) fn insert(&mut self, rows: &RecordBatch) -> Result<BooleanArray> {
        let mut encoded = Vec::new();
        for key in &self.keys {
            let arrays: Vec<ArrayRef> = key.columns.iter().map(|column| Arc::clone(rows.column(*column))).collect();
            let nulls = arrays.iter().fold(None, |nulls: Option<NullBuffer>, array| {
                NullBuffer::union(nulls.as_ref(), array.logical_nulls().as_ref())
            });
            let values = key.converter.convert_columns(&arrays).map_err(failed)?;
            self.memory.try_grow(values.size() + rows.num_rows() * ENTRY_BYTES)?;
            encoded.push((values, nulls));
        }
        let mut new = Vec::with_capacity(rows.num_rows());
        for row in 0..rows.num_rows() {
            let is_new =
                self.keys.iter().zip(&encoded).all(|(key, (values, _))| !key.seen.contains(values.row(row).data()));
            for (key, (values, nulls)) in self.keys.iter_mut().zip(&encoded) {
                if is_new && nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) {
                    key.seen.insert(values.row(row).data().into());
                }
            }
            new.push(is_new);
        }
        Ok(BooleanArray::from(new))
    }
}

fn failed(error: ArrowError) -> Error {
    Error::internal(format!("keys cannot be compared: {error}"))
}

#[cfg(test)]
mod tests {
    use arrow::array::Int32Array;
    use datafusion::execution::memory_pool::UnboundedMemoryPool;

    use super::*;

    #[test]
    fn a_skipped_row_blocks_no_later_one_and_nulls_are_distinct() {
        let a = Int32Array::from(vec![1, 2, 2, 3, 4, 4]);
        let b = Int32Array::from(vec![Some(1), Some(1), Some(2), None, None, Some(9)]);
        let rows =
            RecordBatch::try_from_iter([("a", Arc::new(a) as ArrayRef), ("b", Arc::new(b) as ArrayRef)]).unwrap();
        let pool: Arc<dyn MemoryPool> = Arc::new(UnboundedMemoryPool::default());
        let mut seen = SeenKeys::new(rows.schema_ref(), &[vec!["a".into()], vec!["b".into()]], &pool).unwrap();
        assert_eq!(seen.insert(&rows).unwrap(), BooleanArray::from(vec![true, false, true, true, true, false]));
        assert_eq!(seen.insert(&rows.slice(0, 1)).unwrap().true_count(), 0);
    }
}
