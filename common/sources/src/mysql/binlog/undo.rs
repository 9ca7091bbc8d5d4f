//! Takes changes back out of the rows of a scan.
use std::{collections::HashMap, mem};

use ancho_core::error::{Error, Result};
use arrow::{
    array::{BooleanArray, RecordBatch},
    compute::filter_record_batch,
    datatypes::Schema,
    row::{RowConverter, Rows, SortField},
};

use crate::changes::{Changes, Operation};

const MAX_BYTES: usize = 256 << 20;

/// With a key, it does not matter which of the changes the scan has seen. Without one, it must have seen all.
///
/// A cascade stays in the rows. It only deletes rows or clears a value, so it does nothing when the stream repeats it.
pub(super) struct Undo {
    is_keyless: bool,
    /// The key, or all columns.
    identity: Vec<usize>,
    converter: RowConverter,
    /// How many rows of each identity to leave out.
    surplus: HashMap<Vec<u8>, usize>,
    deleted: Vec<RecordBatch>,
    bytes: usize,
}

impl Undo {
    pub(super) fn new(schema: &Schema, key: &[String]) -> Result<Self> {
        let identity: Vec<usize> = match key {
            [] => (0..schema.fields().len()).collect(),
            _ => key.iter().map(|name| schema.index_of(name)).collect::<Result<_, _>>()?,
        };
        let converter = RowConverter::new(
            identity.iter().map(|at| SortField::new(schema.field(*at).data_type().clone())).collect(),
        )?;
        Ok(Self {
            is_keyless: key.is_empty(),
            identity,
            converter,
            surplus: HashMap::new(),
            deleted: Vec::new(),
            bytes: 0,
        })
    }

    /// Deletes must have whole rows, and an update must be a delete and an upsert.
    pub(super) fn add(&mut self, changes: &Changes) -> Result<()> {
        self.bytes += changes.rows.get_array_memory_size();
        if self.bytes > MAX_BYTES {
            return Err(Error::unavailable("more than 256 MiB of the table changed while its copy began"));
        }
        let mut restores = Vec::new();
        let mut cascades = changes.cascades.iter().peekable();
        for (identity, operation) in self.identities(&changes.rows)?.iter().zip(&changes.operations) {
            if cascades.next_if(|cascade| cascade.row == restores.len()).is_some() {
                restores.push(false);
                continue;
            }
            let (surplus, deletes) =
                (self.surplus.entry(identity.as_ref().to_vec()).or_default(), *operation == Operation::Delete);
            // Only the first change of a key tells what its row was.
            restores.push(deletes && (self.is_keyless || *surplus == 0));
            *surplus += usize::from(!(self.is_keyless && deletes));
        }
        self.deleted.push(filter_record_batch(&changes.rows, &BooleanArray::from(restores))?);
        Ok(())
    }

    /// The rows that the changes removed.
    pub(super) fn restored(&mut self) -> Result<Vec<RecordBatch>> {
        let deleted = mem::take(&mut self.deleted);
        if self.is_keyless { deleted.into_iter().map(|rows| self.filter(rows)).collect() } else { Ok(deleted) }
    }

    /// The rows without those that the changes made.
    pub(super) fn filter(&mut self, rows: RecordBatch) -> Result<RecordBatch> {
        if self.surplus.is_empty() {
            return Ok(rows);
        }
        let mut keeps = Vec::with_capacity(rows.num_rows());
        for identity in self.identities(&rows)?.iter() {
            let surplus = self.surplus.get_mut(identity.data()).filter(|surplus| **surplus > 0);
            keeps.push(surplus.is_none());
            if let Some(surplus) = surplus {
                *surplus -= 1;
            }
        }
        Ok(filter_record_batch(&rows, &BooleanArray::from(keeps))?)
    }

    fn identities(&self, rows: &RecordBatch) -> Result<Rows> {
        Ok(self.converter.convert_columns(rows.project(&self.identity)?.columns())?)
    }
}
