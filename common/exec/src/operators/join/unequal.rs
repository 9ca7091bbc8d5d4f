//! Semi, anti and mark joins whose filter is just `<>`. It only matters whether a key has no value, one, or several.
use std::{
    slice,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

use arrow::array::{Array, RecordBatch};
use datafusion::{common::JoinSide, error::Result};

use super::{
    build::Build,
    conditions::Conditions,
    gather::concatenated,
    output::Turn,
    search::compared_values,
    table::{CHUNK_ROWS, NONE, Scratch, Table},
};

/// Several values, or one that no build row has.
const OTHERS: u32 = NONE - 1;

/// A value is named by the first build row that has it, and NULL by [`NONE`].
pub(super) struct Unequal {
    table: Table,
    /// By build row.
    values: Vec<u32>,
    /// By the first row of a key: its values on the side whose rows the join does not return.
    seen: Vec<AtomicU32>,
}

fn merged(seen: u32, value: u32) -> u32 {
    if seen == NONE || seen == value { value } else { OTHERS }
}

impl Unequal {
    /// `keys` indexes the join's keys in `batch`, which is not empty.
    pub(super) async fn new(
        conditions: &Conditions,
        batch: &RecordBatch,
        keys: &Table,
        tracks_probe: bool,
        turn: &mut Turn,
    ) -> Result<Self> {
        let (rows, mut chunks) = (batch.num_rows(), Vec::new());
        for start in (0..rows).step_by(CHUNK_ROWS) {
            chunks.push(compared_values(
                conditions,
                JoinSide::Left,
                &batch.slice(start, CHUNK_ROWS.min(rows - start)),
            )?);
            turn.yield_if_due().await;
        }
        let column = concatenated(&chunks)?;
        drop(chunks);
        let nulls = column.logical_nulls();
        let table = Table::new(vec![column], rows, false, 0, turn).await?;
        let (mut values, mut seen) = (table.first_rows(), vec![NONE; rows]);
        if let Some(nulls) = nulls {
            (!nulls.inner()).set_indices().for_each(|row| values[row] = NONE);
        }
        if tracks_probe {
            for (first, value) in keys.first_rows().into_iter().zip(&values).filter(|(_, value)| **value != NONE) {
                seen[first as usize] = merged(seen[first as usize], *value);
            }
        }
        Ok(Self { table, values, seen: seen.into_iter().map(AtomicU32::new).collect() })
    }

    pub(super) fn bytes(&self) -> usize {
        self.table.bytes() + self.table.key_bytes() + self.values.len() * 8
    }

    /// The value of each row of the probe side.
    pub(super) fn look_up(
        &self,
        conditions: &Conditions,
        batch: &RecordBatch,
        scratch: &mut Scratch,
    ) -> Result<Vec<u32>> {
        let (column, mut values) = (compared_values(conditions, JoinSide::Right, batch)?, Vec::new());
        self.table.look_up(slice::from_ref(&column), batch.num_rows(), &mut values, scratch)?;
        values.iter_mut().for_each(|value| *value = OTHERS.min(*value));
        if let Some(nulls) = column.logical_nulls() {
            (!nulls.inner()).set_indices().for_each(|row| values[row] = NONE);
        }
        Ok(values)
    }

    /// Whether a build row of the key that begins at `first` has another value.
    pub(super) fn has_match(&self, first: u32, value: u32) -> bool {
        let seen = self.seen[first as usize].load(Relaxed);
        seen != NONE && merged(seen, value) == OTHERS
    }

    /// Marks those rows. All streams together walk the rows of a key at most twice.
    pub(super) fn mark(&self, build: &Build, first: u32, value: u32) {
        let changed = |seen: u32| Some(merged(seen, value)).filter(|new| *new != seen);
        let mut row =
            if self.seen[first as usize].try_update(Relaxed, Relaxed, changed).is_ok() { first } else { NONE };
        while row != NONE {
            if ![NONE, value].contains(&self.values[row as usize]) {
                build.set_matched(row);
            }
            row = build.table.next(row);
        }
    }
}
