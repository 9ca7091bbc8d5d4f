//! Reads the outbox of a dataset with write-back, and removes the entries that its source has.
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use ancho_control::state::{ClusterState, Table};
use ancho_core::{error::Result, row_ids};
use ancho_planner::{attempt::Attempt, refusal::PlanResult};
use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::Int64Type,
};
use futures::{FutureExt, TryStreamExt};

use super::{
    keyed::{Keys, filtered},
    stage::stored_rows,
};
use crate::write::{
    outbox::{DELETED_COLUMN, FIRST_KEY_COLUMN, ID_COLUMN},
    transaction::StreamTransaction,
};

/// The entries of one key.
#[derive(Debug, Default)]
pub(super) struct PendingKey {
    pub(super) entries: Vec<i64>,
    /// One of its writes deleted the row.
    pub(super) was_deleted: bool,
}

/// The entries of an outbox, apart from and with those that were delivered.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// The keys with entries that were not delivered.
    pub(super) pending: HashMap<Vec<u8>, PendingKey>,
    /// The keys whose entries were all delivered.
    pub(super) settled: HashSet<Vec<u8>>,
    /// The entries that were delivered, with their row IDs.
    delivered: Vec<RecordBatch>,
}

impl Outbox {
    /// The outbox of `table` in the attempt's state.
    pub(super) async fn read(
        attempt: &Attempt,
        (state, table): (&ClusterState, &Table),
        delivered: &HashSet<i64>,
    ) -> PlanResult<Self> {
        let mut read = Self::default();
        let Some(outbox) = state.outbox(table.id).filter(|outbox| outbox.rows() > 0) else { return Ok(read) };
        let (keys, columns) = (Keys::of(table)?, Vec::from_iter(0..outbox.schema.0.fields().len()));
        let mut rows = attempt.stream(stored_rows(outbox, &columns, None)?).boxed().await?;
        while let Some(batch) = rows.try_next().await? {
            read.add(&keys, &batch, delivered)?;
        }
        read.settled.retain(|key| !read.pending.contains_key(key));
        Ok(read)
    }

    fn add(&mut self, keys: &Keys, batch: &RecordBatch, delivered: &HashSet<i64>) -> Result<()> {
        let ids = batch.column(ID_COLUMN).as_primitive::<Int64Type>().values();
        let deleted = batch.column(DELETED_COLUMN).as_boolean();
        let encoded = keys.encode(&batch.columns()[FIRST_KEY_COLUMN..batch.num_columns() - row_ids::COLUMNS])?;
        let is_delivered: Vec<bool> = ids.iter().map(|id| delivered.contains(id)).collect();
        for (row, key) in encoded.iter().enumerate() {
            if is_delivered[row] {
                self.settled.insert(key.data().to_vec());
            } else {
                let pending = self.pending.entry(key.data().to_vec()).or_default();
                pending.entries.push(ids[row]);
                pending.was_deleted |= deleted.value(row);
            }
        }
        if is_delivered.contains(&true) {
            self.delivered.push(filtered(batch, is_delivered)?);
        }
        Ok(())
    }

    /// Whether it still has entries that were delivered.
    pub(super) fn has_delivered(&self) -> bool {
        !self.delivered.is_empty()
    }

    /// Whether this is one of them.
    pub(super) fn is_delivered(&self, entry: i64) -> bool {
        self.delivered.iter().any(|batch| batch.column(ID_COLUMN).as_primitive::<Int64Type>().values().contains(&entry))
    }

    pub(super) fn keys(&self) -> usize {
        self.pending.len() + self.settled.len()
    }

    /// Deletes the entries that were delivered. It must have been read inside `transaction`.
    pub(super) async fn remove_delivered(
        &self,
        transaction: &StreamTransaction,
        (state, table): (&ClusterState, &Table),
    ) -> Result<()> {
        let Some(outbox) = state.outbox(table.id).filter(|_| self.has_delivered()).map(Arc::as_ref) else {
            return Ok(());
        };
        let mut write = transaction.write_unique(state, outbox)?;
        for entries in &self.delivered {
            write.delete(entries).await?;
        }
        write.finish().await
    }
}
