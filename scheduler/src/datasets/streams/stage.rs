//! Stages a batch of changes on the executors, piece by piece, inside a transaction.
use std::{cmp::Ordering, sync::Arc};

use ancho_control::state::{ClusterState, Table};
use ancho_core::{
    error::{ErrorKind, Result},
    ids::TableId,
    row_ids,
    spec::Writes,
};
use ancho_planner::{attempt::Attempt, catalog::table::AnchoTable, refusal::PlanResult};
use ancho_sources::changes::Changes;
use arrow::array::RecordBatch;
use datafusion::{
    common::ScalarValue,
    datasource::provider_as_source,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ident, lit},
};
use futures::{FutureExt, TryStreamExt};

use super::{
    Fault,
    backlog::Batch,
    cascades,
    change_set::Chunk,
    checkpoint::Halt,
    echoes, keyless,
    merge::{self, Merged},
};
use crate::{
    context::StatementContext,
    datasets::apply::loadable,
    write::{outbox::key_columns, transaction::StreamTransaction},
};

/// Changes that are merged at once. The executors compare the keys of each piece with those of all earlier ones, so small
/// pieces would be slow.
pub(super) const PIECE_BYTES: usize = 64 << 20;
/// The most keys that a scan finds through the key index.
pub(crate) const LOOKUP_KEYS: usize = 2048;
/// One scan is cheaper than looking up more than one in so many rows.
pub(super) const SCAN_SHARE: u64 = 64;

/// Stages a batch in `transaction`, once the table's owners take writes.
pub(super) async fn stage(
    engine: &StatementContext,
    transaction: &StreamTransaction,
    table: TableId,
    batch: &Batch,
) -> Result<(), Fault> {
    let inside = engine.inside(transaction.transaction());
    let served = inside.attempts(|state, _| async move {
        let stored = unless_replaced(engine, &state, table)?;
        engine.writer().check_owners(&state, &stored)?;
        Ok(state)
    });
    let state = Box::pin(served).await?;
    stage_on(engine, transaction, (&state, table), batch).await
}

/// The same, given the transaction's snapshot.
pub(super) async fn stage_on(
    engine: &StatementContext,
    transaction: &StreamTransaction,
    (state, table): (&ClusterState, TableId),
    batch: &Batch,
) -> Result<(), Fault> {
    if batch.is_empty() {
        return Ok(());
    }
    let (inside, stored) = (engine.inside(transaction.transaction()), unless_replaced(engine, state, table)?);
    // The transaction's snapshot decides, since the dataset may have been applied again meanwhile.
    if stored.writes() == Writes::Back {
        return echoes::stage(engine, transaction, table, batch).boxed().await;
    }
    if batch.truncates() {
        let truncated = inside.attempts(|state, attempt| async move {
            let table = unless_replaced(engine, &state, table)?;
            transaction.delete(&attempt, (&state, &table), stored_rows(&table, &[], None)?).await
        });
        Box::pin(truncated).await?;
    }
    let pieces = batch.pieces(PIECE_BYTES);
    // Owners delete by key only in the first write of a transaction, and keep no order between rows and keys.
    let deletes_by_key = pieces.len() == 1
        && !batch.truncates()
        && !stored.primary_key.is_empty()
        && !stored.partition_spec.is_numbered();
    let is_direct = |piece: &[&Chunk]| {
        piece.iter().all(|c| !c.lacks_values && !c.has_cascades && (deletes_by_key || !c.has_deletes))
    };
    let runs: Vec<(bool, &[Vec<&Chunk>])> =
        pieces.chunk_by(|a, b| is_direct(a) && is_direct(b)).map(|run| (is_direct(&run[0]), run)).collect();
    for (is_direct, run) in runs {
        if is_direct {
            stage_direct(transaction, (state, &stored), run).boxed().await?;
            continue;
        }
        let piece = run[0].as_slice();
        if piece.iter().any(|chunk| chunk.has_cascades) {
            stage_cascades(engine, transaction, &stored, piece).boxed().await?;
        }
        let staged = inside.attempts(|state, attempt| async move {
            let table = unless_replaced(engine, &state, table)?;
            stage_piece(transaction, &attempt, (&state, &table), piece).await
        });
        if let Some(halt) = Box::pin(staged).await? {
            return Err(Fault::Halted(halt));
        }
    }
    Ok(())
}

/// The table in the transaction's snapshot. Once it is replaced, waiting for its owners would only hold up the group.
pub(super) fn unless_replaced(
    engine: &StatementContext,
    snapshot: &ClusterState,
    table: TableId,
) -> Result<Arc<Table>> {
    loadable(&engine.node().state(), table)?;
    loadable(snapshot, table)
}

/// Stages pieces that need no stored row as one write, without a query.
async fn stage_direct(
    transaction: &StreamTransaction,
    (state, table): (&ClusterState, &Table),
    pieces: &[Vec<&Chunk>],
) -> Result<()> {
    let mut write = transaction.write(state, table)?;
    for piece in pieces {
        if table.primary_key.is_empty() {
            write.upsert(&load(table, piece)?.rows).await?;
        } else {
            let merged = merge_piece(table, piece)?;
            write.upsert(&merged.upserts()?).await?;
            write.delete_keys(&merged.lookup_rows()?).await?;
        }
    }
    write.finish().await
}

/// Applies the cascades of a piece to the rows from before it. Each column has a write, which sees those before it.
async fn stage_cascades(
    engine: &StatementContext,
    transaction: &StreamTransaction,
    stored: &Table,
    piece: &[&Chunk],
) -> Result<()> {
    let (inside, table) = (engine.inside(transaction.transaction()), stored.id);
    let effects = cascades::effects(&load(stored, piece)?)?;
    for effect in &effects {
        let staged = inside.attempts(|state, attempt| async move {
            let table = unless_replaced(engine, &state, table)?;
            effect.stage(transaction, &attempt, (&state, &table)).boxed().await
        });
        Box::pin(staged).await?;
    }
    Ok(())
}

/// Stages changes as one write, or says why they do not fit the stored rows.
async fn stage_piece(
    transaction: &StreamTransaction,
    attempt: &Attempt,
    (state, table): (&ClusterState, &Arc<Table>),
    piece: &[&Chunk],
) -> PlanResult<Option<Halt>> {
    if table.primary_key.is_empty() {
        let mut write = transaction.write(state, table)?;
        if !keyless::apply(&mut write, attempt, table, &load(table, piece)?).boxed().await? && has_all_rows(table) {
            return Ok(Some(Halt::Gap("the source deleted a row that is not stored".to_owned())));
        }
        write.finish().await?;
        return Ok(None);
    }
    let mut merged = match merge_piece(table, piece) {
        Err(error) if error.kind == ErrorKind::Corrupt => return Ok(Some(Halt::Outdated(error.message))),
        merged => merged?,
    };
    let mut write = transaction.write(state, table)?;
    write.upsert(&merged.upserts()?).await?;
    let keys = merged.lookup_keys()?;
    let scans = keys.num_rows() > LOOKUP_KEYS && keys.num_rows() as u64 > table.rows() / SCAN_SHARE;
    let step = if scans { keys.num_rows() } else { LOOKUP_KEYS };
    for first in (0..keys.num_rows()).step_by(step) {
        let keys = keys.slice(first, step.min(keys.num_rows() - first));
        let plan = stored_rows(table, merged.lookup_columns(), key_filter(&keys)?)?;
        // Batch by batch: the values that updates did not send are large.
        let mut rows = Box::pin(attempt.stream(plan)).await?;
        while let Some(stored) = rows.try_next().await? {
            let resolved = merged.resolve(&stored)?;
            write.upsert(&resolved.upserts).await?;
            write.delete(&resolved.deleted).await?;
        }
    }
    if merged.lacks_values() {
        return Ok(Some(Halt::Outdated("an update left out unchanged values of a row that is not stored".to_owned())));
    }
    write.finish().await?;
    Ok(None)
}

/// Whether only the stream deletes rows of a table.
fn has_all_rows(table: &Table) -> bool {
    let spec = table.dataset.as_ref().and_then(|dataset| dataset.spec().ok());
    spec.is_some_and(|spec| spec.refresh().retention_interval.is_none() && spec.writes() != Writes::Local)
}

fn load(table: &Table, piece: &[&Chunk]) -> Result<Changes> {
    merge::concat(piece.iter().map(|chunk| chunk.load()).collect::<Result<_>>()?, &table.schema.0)
}

fn merge_piece(table: &Table, piece: &[&Chunk]) -> Result<Merged> {
    Merged::new(&cascades::fold(load(table, piece)?)?, &key_columns(table)?)
}

/// Some columns of the stored rows, and then their IDs.
pub(crate) fn stored_rows(table: &Arc<Table>, columns: &[usize], filter: Option<Expr>) -> Result<LogicalPlan> {
    let mut readable = Arc::clone(table);
    // A new copy takes changes before queries may read it.
    if table.load.is_some() && table.version > 0 {
        Arc::make_mut(&mut readable).load = None;
    }
    let source = provider_as_source(Arc::new(AnchoTable::with_row_ids(readable)));
    let mut rows = LogicalPlanBuilder::scan("stored", source, None)?;
    if let Some(filter) = filter {
        rows = rows.filter(filter)?;
    }
    let own = columns.iter().map(|column| ident(table.schema.0.field(*column).name()));
    Ok(rows.project(own.chain(row_ids::fields().iter().map(|field| ident(field.name()))))?.build()?)
}

/// A condition that the rows with these sorted keys satisfy, and perhaps others.
pub(super) fn key_filter(keys: &RecordBatch) -> Result<Option<Expr>> {
    let mut conditions = Vec::new();
    for (field, column) in keys.schema_ref().fields().iter().zip(keys.columns()) {
        let value = |row: usize| ScalarValue::try_from_array(column, row);
        if keys.num_rows() > LOOKUP_KEYS {
            return Ok(Some(ident(field.name()).between(lit(value(0)?), lit(value(keys.num_rows() - 1)?))));
        }
        let mut values = (0..keys.num_rows()).map(value).collect::<datafusion::error::Result<Vec<_>>>()?;
        values.sort_by(|a, b| a.partial_cmp(b).unwrap_or(Ordering::Equal));
        values.dedup();
        conditions.push(ident(field.name()).in_list(values.into_iter().map(lit).collect(), false));
    }
    Ok(conditions.into_iter().reduce(Expr::and))
}
