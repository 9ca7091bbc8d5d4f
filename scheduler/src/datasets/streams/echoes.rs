//! Stages the changes of a dataset with write-back, whose stream also carries the echoes of its own writes.
//!
//! A key with a pending write keeps its row: the source gets that row later, and its echo is then the last change. The
//! entries of a receipt are removed in the commit that applies its echo. A change that equals the stored row is dropped,
//! so that an echo conflicts with no statement. A write that the source skips as redundant has no echo, so the stream
//! carries the source's row instead.
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use ancho_control::state::{ClusterState, Table};
use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    ids::TableId,
};
use ancho_planner::{attempt::Attempt, refusal::PlanResult};
use ancho_sources::changes::Changes;
use arrow::array::{Array, RecordBatch};
use futures::{FutureExt, TryStreamExt};

use super::{
    Fault,
    backlog::Batch,
    change_set::Chunk,
    checkpoint::Halt,
    keyed::{Keys, failed, filtered, listed},
    merge::{self, Merged},
    pending::Outbox,
    stage::{PIECE_BYTES, stored_rows, unless_replaced},
};
use crate::{
    context::StatementContext,
    write::transaction::{ChangeWrite, StreamTransaction},
};

/// Keys whose stored rows are in memory at once.
const COMPARED_KEYS: usize = 16_384;

/// Stages a batch in `transaction`.
pub(super) async fn stage(
    engine: &StatementContext,
    transaction: &StreamTransaction,
    table: TableId,
    batch: &Batch,
) -> Result<(), Fault> {
    let inside = engine.inside(transaction.transaction());
    let delivered = &batch.delivered();
    let read = inside.attempts(|state, attempt| async move {
        let table = unless_replaced(engine, &state, table)?;
        Outbox::read(&attempt, (&state, &table), delivered).await
    });
    let outbox = &Box::pin(read).await?;
    let mut steps: Vec<Step<'_>> = batch.truncates().then_some(Step::Truncate).into_iter().collect();
    steps.extend(batch.pieces(PIECE_BYTES).into_iter().map(Step::Apply));
    let kept = batch.kept(|entry| outbox.is_delivered(entry));
    if !kept.is_empty() {
        steps.push(Step::Keep(kept));
    }
    steps.push(Step::Settle);
    let mut unechoed = outbox.settled.clone();
    for step in &steps {
        let keys = &unechoed;
        let staged = inside.attempts(|state, attempt| async move {
            let table = unless_replaced(engine, &state, table)?;
            let stage = Stage { transaction, attempt: &attempt, state: &state, keys: Keys::of(&table)?, table, outbox };
            match step {
                Step::Truncate => Box::pin(stage.truncate()).await.map(|()| Ok(Vec::new())),
                Step::Apply(piece) => Box::pin(stage.apply(piece)).await,
                Step::Keep(kept) => Box::pin(stage.keep(kept, keys)).await.map(Ok),
                Step::Settle => Box::pin(stage.settle(keys)).await.map(|()| Ok(Vec::new())),
            }
        });
        let echoed = Box::pin(staged).await.map_err(as_conflict)?;
        for key in echoed.map_err(|cause| Fault::Halted(Halt::Outdated(cause)))? {
            unechoed.remove(&key);
        }
    }
    Ok(())
}

/// A key that a statement added after the stream looked for it.
pub(super) fn as_conflict(error: Error) -> Error {
    if error.has_condition(Condition::DuplicateKey) { Error::conflict(error.message) } else { error }
}

/// Each is one write, which sees those before it.
enum Step<'a> {
    Truncate,
    Apply(Vec<&'a Chunk>),
    Keep(Vec<Changes>),
    Settle,
}

/// The settled keys that changes concerned, or why these do not fit the stored rows.
type Echoed = Result<Vec<Vec<u8>>, String>;

struct Stage<'a> {
    transaction: &'a StreamTransaction,
    attempt: &'a Attempt,
    state: &'a ClusterState,
    table: Arc<Table>,
    keys: Keys,
    outbox: &'a Outbox,
}

impl Stage<'_> {
    fn is_pending(&self, key: &[u8]) -> bool {
        self.outbox.pending.contains_key(key)
    }

    async fn truncate(&self) -> PlanResult<()> {
        let mut write = self.transaction.write_unique(self.state, &self.table)?;
        let key = self.keys.columns();
        let mut rows = self.attempt.stream(stored_rows(&self.table, key, None)?).boxed().await?;
        while let Some(stored) = rows.try_next().await? {
            let keys = self.keys.encode(&stored.columns()[..key.len()])?;
            let is_gone = keys.iter().map(|key| !self.is_pending(key.data())).collect();
            write.delete(&filtered(&stored, is_gone)?).await?;
        }
        Ok(write.finish().await?)
    }

    async fn apply(&self, piece: &[&Chunk]) -> PlanResult<Echoed> {
        let chunks: Vec<Changes> = piece.iter().map(|chunk| chunk.load()).collect::<Result<_>>()?;
        let changes = merge::concat(chunks, &self.table.schema.0)?;
        let mut merged = match Merged::new(&changes, self.keys.columns()) {
            Err(error) if error.kind == ErrorKind::Corrupt => return Ok(Err(error.message)),
            merged => merged?,
        };
        let changed = self.keys.of_rows(&changes.rows)?;
        let changed = listed(&changed);
        // The stored row of such a key has Ancho's values, not those that moved to the new key in the source.
        let is_written = |key: &[u8]| self.is_pending(key) || self.outbox.settled.contains(key);
        if changes.unchanged.iter().filter_map(|update| update.old_key_row).any(|row| is_written(changed[row])) {
            return Ok(Err("an update changed the key of a pending row and left out unchanged values".to_owned()));
        }
        merged.skip(|key| self.is_pending(key))?;
        let mut write = self.transaction.write_unique(self.state, &self.table)?;
        self.replace(&mut write, &merged.upserts()?).await?;
        let needed = self.keys.encode(merged.lookup_keys()?.columns())?;
        let own = self.table.schema.0.fields().len();
        for keys in listed(&needed).chunks(COMPARED_KEYS) {
            let stored = self.keys.look_up(self.attempt, &self.table, keys).await?;
            let columns: Vec<usize> =
                merged.lookup_columns().iter().copied().chain(own..stored.num_columns()).collect();
            let resolved = merged.resolve(&stored.project(&columns).map_err(failed)?)?;
            self.replace(&mut write, &resolved.upserts).await?;
            write.delete(&resolved.deleted).await?;
        }
        if merged.lacks_values() {
            return Ok(Err("an update left out unchanged values of a row that is not stored".to_owned()));
        }
        write.finish().await?;
        let echoed = changed.into_iter().filter(|key| self.outbox.settled.contains(*key));
        Ok(Ok(echoed.map(<[u8]>::to_vec).collect()))
    }

    /// Stores the rows that the source kept, as it spells them, and returns their keys. A key with a newer write or with a
    /// change in this batch is not among `unechoed`, and is left alone.
    async fn keep(&self, kept: &[Changes], unechoed: &HashSet<Vec<u8>>) -> PlanResult<Vec<Vec<u8>>> {
        let changes = merge::concat(kept.to_vec(), &self.table.schema.0)?;
        let mut merged = Merged::new(&changes, self.keys.columns())?;
        merged.skip(|key| !unechoed.contains(key))?;
        let rows = merged.upserts()?;
        let mut write = self.transaction.write_unique(self.state, &self.table)?;
        self.replace(&mut write, &rows).await?;
        write.finish().await?;
        let keys = self.keys.of_rows(&rows)?;
        Ok(listed(&keys).into_iter().map(<[u8]>::to_vec).collect())
    }

    /// Puts rows in the place of the stored ones that differ from them.
    async fn replace(&self, write: &mut ChangeWrite<'_>, rows: &RecordBatch) -> PlanResult<()> {
        for first in (0..rows.num_rows()).step_by(COMPARED_KEYS) {
            let rows = rows.slice(first, COMPARED_KEYS.min(rows.num_rows() - first));
            let keys = self.keys.of_rows(&rows)?;
            let stored = self.keys.look_up(self.attempt, &self.table, &listed(&keys)).await?;
            let (is_new, is_outdated) =
                differences((&rows, &listed(&keys)), (&stored, &listed(&self.keys.of_rows(&stored)?)));
            write.delete(&filtered(&stored, is_outdated)?).await?;
            write.upsert(&filtered(&rows, is_new)?).await?;
        }
        Ok(())
    }

    /// Removes the entries that were delivered, and the rows that came back under another key, such as a padded one.
    async fn settle(&self, unechoed: &HashSet<Vec<u8>>) -> PlanResult<()> {
        let unechoed: Vec<&[u8]> = unechoed.iter().map(Vec::as_slice).collect();
        for keys in unechoed.chunks(COMPARED_KEYS) {
            let mut write = self.transaction.write_unique(self.state, &self.table)?;
            write.delete(&self.keys.look_up(self.attempt, &self.table, keys).await?).await?;
            write.finish().await?;
        }
        Ok(self.outbox.remove_delivered(self.transaction, (self.state, &self.table)).await?)
    }
}

/// For each new row and each stored row, whether the other side lacks an equal one. Both come with their keys.
fn differences(
    (rows, keys): (&RecordBatch, &[&[u8]]),
    (stored, stored_keys): (&RecordBatch, &[&[u8]]),
) -> (Vec<bool>, Vec<bool>) {
    let places: HashMap<&[u8], usize> = stored_keys.iter().copied().zip(0..).collect();
    let (mut is_new, mut is_outdated) = (vec![true; keys.len()], vec![true; stored_keys.len()]);
    for (row, key) in keys.iter().enumerate() {
        let Some(place) = places.get(key).copied() else { continue };
        let mut columns = rows.columns().iter().zip(stored.columns());
        if columns.all(|(new, old)| new.slice(row, 1).to_data() == old.slice(place, 1).to_data()) {
            (is_new[row], is_outdated[place]) = (false, false);
        }
    }
    (is_new, is_outdated)
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, Float64Array};

    use super::*;

    #[test]
    fn only_rows_that_differ_are_replaced() {
        let batch = |values: Vec<Option<f64>>| {
            RecordBatch::try_from_iter([("v", Arc::new(Float64Array::from(values)) as ArrayRef)]).unwrap()
        };
        let rows = batch(vec![Some(f64::NAN), None, Some(1.0), Some(2.0)]);
        let stored = batch(vec![None, None, Some(f64::NAN)]);
        let (keys, stored_keys): ([&[u8]; 4], [&[u8]; 3]) = ([b"a", b"b", b"c", b"d"], [b"c", b"b", b"a"]);
        let (is_new, is_outdated) = differences((&rows, &keys), (&stored, &stored_keys));
        assert_eq!((is_new, is_outdated), (vec![false, false, true, true], vec![true, false, false]));
    }
}
