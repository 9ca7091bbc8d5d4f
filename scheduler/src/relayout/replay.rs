//! Applies changed rows to the copy. Rows are matched by all their values, so duplicates and tables without a key need
//! nothing special.
use std::{collections::HashMap, sync::Arc};

use ancho_control::state::Table;
use ancho_core::{
    error::{Error, Result},
    ids::TableId,
};
use ancho_frontend::split::encoded_bytes;
use arrow::{
    array::RecordBatch,
    compute::concat_batches,
    datatypes::SchemaRef,
    row::{RowConverter, Rows, SortField},
};
use futures::{FutureExt, TryStreamExt};

use super::{
    changes::Pages,
    dropped,
    search::{SAMPLE_ROWS, Search, searches},
};
use crate::{
    context::StatementContext,
    datasets::streams::{
        keyed::{failed, filtered, typed},
        stage::stored_rows,
    },
    write::{expressions::nullable, transaction::StreamTransaction},
};

/// Changes that are applied by one write.
const PIECE_BYTES: usize = 32 << 20;
/// If a round removes more rows, and more than half of all, a new copy is cheaper.
const MANY_REMOVED: u64 = 1 << 18;

/// Returns how many rows were removed. `indexed` is the column of the copy's own index.
pub(super) async fn replay(
    engine: &StatementContext,
    before: &Table,
    copy: TableId,
    indexed: Option<usize>,
    mut pages: Pages,
) -> Result<u64> {
    let schema = nullable(before.schema.0.fields());
    let (mut removed_rows, mut is_done) = (0, false);
    while !is_done {
        let (mut removed, mut added, mut bytes) = (Vec::new(), Vec::new(), 0);
        while bytes < PIECE_BYTES && !is_done {
            let page = pages.try_next().await?;
            is_done = page.is_none();
            for changed in page.unwrap_or_default() {
                bytes += encoded_bytes(&changed.rows);
                let side = if changed.is_added { &mut added } else { &mut removed };
                side.push(typed(&schema, changed.rows.columns())?);
            }
        }
        let piece = Piece::net(&schema, &removed, &added)?;
        removed_rows += piece.removed.num_rows() as u64;
        if removed_rows > MANY_REMOVED.max(before.rows() / 2) {
            return Err(Error::conflict(format!(
                "most rows of table {} were rewritten while it was copied",
                before.name
            )));
        }
        if piece.removed.num_rows() + piece.added.num_rows() > 0 {
            piece.apply(engine, copy, indexed).boxed().await?;
        }
    }
    Ok(removed_rows)
}

/// The first rows of the copy.
pub(super) async fn sample(engine: &StatementContext, copy: TableId) -> Result<RecordBatch> {
    let sampled = engine.attempts(|state, attempt| async move {
        let copy = Arc::clone(state.tables.get(&copy).ok_or_else(dropped)?);
        let schema = nullable(copy.schema.0.fields());
        let plan = stored_rows(&copy, &Vec::from_iter(0..schema.fields().len()), None)?;
        let mut stored = attempt.stream(plan).boxed().await?;
        let (mut batches, mut rows, mut bytes) = (Vec::new(), 0, 0);
        while rows < SAMPLE_ROWS && bytes < PIECE_BYTES {
            let Some(batch) = stored.try_next().await? else { break };
            rows += batch.num_rows();
            bytes += encoded_bytes(&batch);
            batches.push(typed(&schema, batch.columns())?);
        }
        Ok(concat_batches(&schema, &batches).map_err(failed)?)
    });
    sampled.await
}

/// A multiset of rows.
struct RowCounts {
    schema: SchemaRef,
    converter: RowConverter,
    counts: HashMap<Box<[u8]>, usize>,
    total: usize,
}

impl RowCounts {
    fn of(rows: &RecordBatch) -> Result<Self> {
        let fields = rows.columns().iter().map(|column| SortField::new(column.data_type().clone())).collect();
        let converter = RowConverter::new(fields).map_err(failed)?;
        let mut all = Self { schema: rows.schema(), converter, counts: HashMap::new(), total: rows.num_rows() };
        for row in &all.encode(rows)? {
            *all.counts.entry(row.data().into()).or_default() += 1;
        }
        Ok(all)
    }

    /// Further columns, such as row IDs, are ignored.
    fn encode(&self, rows: &RecordBatch) -> Result<Rows> {
        self.converter.convert_columns(typed(&self.schema, rows.columns())?.columns()).map_err(failed)
    }

    /// Takes out one equal row for each of these, and says which had one.
    fn take(&mut self, rows: &RecordBatch) -> Result<Vec<bool>> {
        let mut found = vec![false; rows.num_rows()];
        if self.total > 0 {
            for (row, is_found) in self.encode(rows)?.iter().zip(&mut found) {
                if let Some(count) = self.counts.get_mut(row.data()).filter(|count| **count > 0) {
                    (*count, self.total, *is_found) = (*count - 1, self.total - 1, true);
                }
            }
        }
        Ok(found)
    }
}

struct Piece {
    removed: RecordBatch,
    added: RecordBatch,
}

impl Piece {
    /// Without the rows on both sides, which compaction has only moved.
    fn net(schema: &SchemaRef, removed: &[RecordBatch], added: &[RecordBatch]) -> Result<Self> {
        let removed = concat_batches(schema, removed).map_err(failed)?;
        let added = concat_batches(schema, added).map_err(failed)?;
        let mut counts = RowCounts::of(&removed)?;
        let is_new = counts.take(&added)?.into_iter().map(|has_moved| !has_moved).collect();
        Ok(Self { added: filtered(&added, is_new)?, removed: filtered(&removed, counts.take(&removed)?)? })
    }

    async fn apply(&self, engine: &StatementContext, copy: TableId, indexed: Option<usize>) -> Result<()> {
        let applied = engine.write_attempts(|state, attempt| async move {
            let copy = Arc::clone(state.tables.get(&copy).ok_or_else(dropped)?);
            let transaction = StreamTransaction::new(engine.writer());
            let mut write = transaction.write_unique(&state, &copy)?;
            let columns = Vec::from_iter(0..self.removed.num_columns());
            for Search { rows, filter } in searches(&copy, indexed, &self.removed)? {
                let mut wanted = RowCounts::of(&rows)?;
                let plan = stored_rows(&copy, &columns, filter)?;
                let mut stored = attempt.stream(plan).boxed().await?;
                while wanted.total > 0 {
                    let lacking = || Error::internal("the copy lacks a row that was deleted from its table");
                    let rows = stored.try_next().await?.ok_or_else(lacking)?;
                    metrics::counter!("ancho_relayout_compared_rows_total").increment(rows.num_rows() as u64);
                    write.delete(&filtered(&rows, wanted.take(&rows)?)?).await?;
                }
            }
            write.upsert(&self.added).await?;
            write.finish().boxed().await?;
            Ok(transaction.commit(Vec::new()).boxed().await?)
        });
        applied.await
    }
}
