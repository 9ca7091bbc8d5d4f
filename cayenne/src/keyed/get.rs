//! Rows by primary key or by a secondary index, without a plan.

use std::collections::HashSet;
use std::sync::Arc;

use ancho_types::is_key_type;
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;
use arrow::error::ArrowError;

use super::blocks::Blocks;
use super::effort::{Effort, Stop};
use super::{by_index, by_key};
use crate::error::{Error, Result};
use crate::keys::position::Position;
use crate::lookup_index::definition::Definition;
use crate::lookup_index::hasher::Hasher;
use crate::partition::Partition;
use crate::partition::pin::PinnedVersion;

/// More rows than these are too much work for [`PinnedVersion::get_cached`].
pub(super) const MAX_CACHED_ROWS: usize = 256;

/// Which rows and columns to get.
#[derive(Debug, Clone, Copy)]
pub struct GetRequest<'a> {
    /// All columns of the primary key or of one secondary index, in any order.
    pub key_columns: &'a [usize],
    /// One array for each of them, of its type. Keys may repeat; one with a NULL matches nothing.
    pub keys: &'a [ArrayRef],
    /// Columns to return, in this order.
    pub columns: &'a [usize],
    /// The get is declined if there may be more rows.
    pub max_rows: usize,
}

/// How a get ended.
#[derive(Debug, PartialEq)]
pub enum GetOutcome {
    /// Exactly the rows that have one of the keys, one batch for each.
    Rows(Vec<RecordBatch>),
    /// What is in memory does not suffice: use [`PinnedVersion::get`].
    NeedsRead,
    /// No index can answer: use a scan.
    Declined,
}

impl PinnedVersion {
    /// The rows of this version that have one of the keys, one batch for each; `None` where no index can answer. May block
    /// on the disk, as a scan does.
    ///
    /// # Errors
    /// As [`scan`](crate::scan).
    pub async fn get(&self, request: GetRequest<'_>) -> Result<Option<Vec<RecordBatch>>> {
        match outcome(get(self, request, Effort::Read).await)? {
            GetOutcome::Rows(rows) => Ok(Some(rows)),
            GetOutcome::NeedsRead | GetOutcome::Declined => Ok(None),
        }
    }

    /// As [`get`](Self::get), from memory only: it reads no file and waits for no commit, so any thread may call it.
    ///
    /// # Errors
    /// Arrow cannot encode the keys.
    pub async fn get_cached(&self, request: GetRequest<'_>) -> Result<GetOutcome> {
        outcome(get(self, request, Effort::Memory).await)
    }
}

impl Partition {
    /// The rows of the current version that have one of these keys, with all columns, one batch for each. Faster than
    /// [`lookup`](Self::lookup) where keys are asked for one by one and their blocks fit the segment cache.
    ///
    /// # Errors
    /// As [`lookup`](Self::lookup).
    pub async fn get(&self, keys: &RecordBatch) -> Result<Vec<RecordBatch>> {
        let (pin, found) = self.find_rows(keys).await?;
        let schema = pin.schema();
        let columns: Vec<usize> = (0..schema.fields().len()).collect();
        let (mut blocks, mut rows) = (Blocks::new(&pin), Vec::with_capacity(found.len()));
        for row in found.into_iter().flatten() {
            rows.push(one_row(&schema, blocks.read(row.position, &columns).await?)?);
        }
        Ok(rows)
    }
}

pub(super) fn outcome(found: Result<Vec<RecordBatch>, Stop>) -> Result<GetOutcome> {
    match found {
        Ok(rows) => Ok(GetOutcome::Rows(rows)),
        Err(Stop::NeedsRead) => Ok(GetOutcome::NeedsRead),
        Err(Stop::Declined) => Ok(GetOutcome::Declined),
        Err(Stop::Failed(error)) => Err(*error),
    }
}

async fn get(pin: &PinnedVersion, request: GetRequest<'_>, effort: Effort) -> Result<Vec<RecordBatch>, Stop> {
    let table = &pin.view().schema;
    // Indexes know nothing of what a transaction has staged.
    if pin.view().private || !fits(&request, &table.logical) {
        return Err(Stop::Declined);
    }
    let schema = Arc::new(table.logical.project(request.columns).map_err(failed)?);
    if let Some(keyed) = pin.inner().unique_key()
        && let Some(keys) = in_order_of(&keyed.spec(table)?.columns, &request)
    {
        let found = by_key::positions(pin, keyed, &keys, effort).await?;
        let found: Vec<Position> = found.into_iter().map(|(at, _)| at).collect();
        let (mut blocks, mut rows) = (Blocks::new(pin), Vec::with_capacity(found.len()));
        for at in to_read(found, request.max_rows, effort)? {
            rows.push(one_row(&schema, values(&mut blocks, at, request.columns, effort).await?)?);
        }
        return Ok(rows);
    }
    let tuning = pin.inner().tuning();
    let index = tuning.indexes.iter().filter(|names| names.len() == request.key_columns.len()).find_map(|names| {
        let definition = Definition::of(names, table)?;
        in_order_of(&definition.columns, &request).map(|keys| (definition, keys))
    });
    let (definition, keys) = index.ok_or(Stop::Declined)?;
    get_by_index(pin, request, &schema, &definition, &keys, effort).await
}

async fn get_by_index(
    pin: &PinnedVersion,
    request: GetRequest<'_>,
    schema: &SchemaRef,
    definition: &Definition,
    keys: &[ArrayRef],
    effort: Effort,
) -> Result<Vec<RecordBatch>, Stop> {
    let hasher = Hasher::new(keys.iter().map(|values| values.data_type()))?;
    let (hashes, encoded) = (hasher.hash(keys)?, hasher.encode(keys)?);
    let wanted: HashSet<&[u8]> =
        (0..hashes.len()).filter(|key| hashes[*key].is_some()).map(|key| encoded.row(key).data()).collect();
    let mut hashes: Vec<u64> = hashes.into_iter().flatten().collect();
    hashes.sort_unstable();
    hashes.dedup();
    let candidates = by_index::candidates(pin, definition, &hashes, request.max_rows, effort)?;
    // The index holds hashes, so each candidate's values are read with its row and compared.
    let columns = [request.columns, definition.columns.as_slice()].concat();
    let (mut blocks, mut rows) = (Blocks::new(pin), Vec::with_capacity(candidates.len()));
    for at in to_read(candidates, request.max_rows, effort)? {
        let mut row = values(&mut blocks, at, &columns, effort).await?;
        let key = hasher.encode(&row.split_off(request.columns.len()))?;
        if wanted.contains(key.row(0).data()) {
            rows.push(one_row(schema, row)?);
        }
    }
    Ok(rows)
}

/// Whether the table has these columns, and the keys their types.
pub(super) fn fits(request: &GetRequest<'_>, table: &SchemaRef) -> bool {
    let (fields, keys) = (table.fields(), request.keys);
    let is_key = |(column, values): (&usize, &ArrayRef)| {
        let is_typed = fields.get(*column).is_some_and(|field| field.data_type() == values.data_type());
        is_typed && is_key_type(values.data_type()) && values.len() == keys[0].len()
    };
    keys.len() == request.key_columns.len()
        && request.key_columns.iter().zip(keys).all(is_key)
        && request.columns.iter().all(|column| *column < fields.len())
}

/// The keys by the columns of an index; `None` unless they have exactly those.
pub(super) fn in_order_of(index: &[usize], request: &GetRequest<'_>) -> Option<Vec<ArrayRef>> {
    if index.len() != request.key_columns.len() {
        return None;
    }
    let given = |column: &usize| request.key_columns.iter().position(|given| given == column);
    index.iter().map(|column| given(column).map(|at| Arc::clone(&request.keys[at]))).collect()
}

/// Each position once, in the order of their blocks.
fn to_read(mut positions: Vec<Position>, max_rows: usize, effort: Effort) -> Result<Vec<Position>, Stop> {
    positions.sort_unstable();
    positions.dedup();
    if positions.len() > max_rows {
        return Err(Stop::Declined);
    }
    if positions.len() > MAX_CACHED_ROWS {
        effort.may_read()?;
    }
    Ok(positions)
}

async fn values(
    blocks: &mut Blocks<'_>,
    at: Position,
    columns: &[usize],
    effort: Effort,
) -> Result<Vec<ArrayRef>, Stop> {
    match effort {
        Effort::Memory => blocks.cached(at, columns).ok_or(Stop::NeedsRead),
        Effort::Read => Ok(blocks.read(at, columns).await?),
    }
}

fn one_row(schema: &SchemaRef, values: Vec<ArrayRef>) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(1));
    RecordBatch::try_new_with_options(Arc::clone(schema), values, &options).map_err(failed)
}

pub(super) fn failed(source: ArrowError) -> Error {
    Error::Arrow { action: "cannot return a row", source }
}
