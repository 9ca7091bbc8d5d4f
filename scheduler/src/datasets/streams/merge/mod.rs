//! Reduces consecutive changes to at most one per key, and says which stored rows these need.
//!
//! The engine upserts by key, so a stored row is needed only to be deleted, or for values that an update did not send.
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use ancho_core::{
    convert::convert,
    error::{Error, Result},
};
use ancho_sources::changes::{Cascade, Changes, Operation, Unchanged};
use arrow::{
    array::{Array, ArrayRef, BooleanArray, RecordBatch, UInt64Array},
    compute::{cast, concat_batches, filter_record_batch, interleave, take_record_batch},
    datatypes::{Field, Schema},
    error::ArrowError,
    row::{RowConverter, SortField},
};

/// The last state of a key that has a row.
#[derive(Debug, Clone)]
struct Upsert {
    row: usize,
    /// Columns whose values are elsewhere: in an earlier change, or with `None` in the stored row.
    inherited: Vec<(usize, Option<usize>)>,
    /// A change with the key of that stored row.
    stored_key: Option<usize>,
}

/// What the changes so far have made of a key.
#[derive(Debug, Clone)]
enum Last {
    Upserted(Upsert),
    Deleted(usize),
}

/// What becomes of a stored row.
#[derive(Debug)]
struct Lookup {
    /// A change with its key.
    row: usize,
    deleted: bool,
    /// The row that takes values from it.
    heir: Option<Upsert>,
}

/// Changes, merged per key.
#[derive(Debug)]
pub(super) struct Merged {
    rows: RecordBatch,
    key: Vec<usize>,
    encoder: RowConverter,
    complete: Vec<Upsert>,
    /// By encoded key, which sorts like the key.
    lookups: BTreeMap<Vec<u8>, Lookup>,
    lookup_columns: Vec<usize>,
}

/// What stored rows lead to.
#[derive(Debug)]
pub(super) struct Resolved {
    pub(super) upserts: RecordBatch,
    /// Those of the stored rows that are deleted.
    pub(super) deleted: RecordBatch,
}

/// Joins consecutive changes.
pub(super) fn join(chunks: Vec<Changes>) -> Result<Changes> {
    let (mut batches, mut operations, mut unchanged, mut cascades) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for chunk in chunks {
        let before = operations.len();
        unchanged.extend(chunk.unchanged.into_iter().map(|Unchanged { row, columns, old_key_row }| Unchanged {
            row: row + before,
            columns,
            old_key_row: old_key_row.map(|row| row + before),
        }));
        cascades
            .extend(chunk.cascades.into_iter().map(|Cascade { row, column }| Cascade { row: row + before, column }));
        operations.extend(chunk.operations);
        batches.push(chunk.rows);
    }
    let source = batches.first().ok_or_else(|| Error::internal("there are no changes to merge"))?.schema();
    Ok(Changes { rows: concat_batches(&source, &batches).map_err(failed)?, operations, unchanged, cascades })
}

/// Joins consecutive changes, and converts them to the types of the table.
///
/// # Errors
/// `Invalid` for a value that its column cannot hold.
pub(super) fn concat(chunks: Vec<Changes>, table: &Schema) -> Result<Changes> {
    let Changes { rows, operations, unchanged, cascades } = join(chunks)?;
    let source = rows.schema();
    let (mut fields, mut columns) = (Vec::new(), Vec::new());
    for ((column, from), to) in rows.columns().iter().zip(source.fields()).zip(table.fields()) {
        let converted = convert(column, from, to.data_type());
        columns.push(converted.map_err(|bad| Error::invalid(format!("column {}: {}", to.name(), bad.message)))?);
        fields.push(Field::new(to.name(), to.data_type().clone(), true));
    }
    let rows = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(failed)?;
    Ok(Changes { rows, operations, unchanged, cascades })
}

impl Merged {
    /// Merges changes whose key is in the columns `key`.
    ///
    /// # Errors
    /// `Invalid` for a key with NULL; `Corrupt` if an update refers to a row that is deleted.
    pub(super) fn new(changes: &Changes, key: &[usize]) -> Result<Self> {
        let rows = changes.rows.clone();
        if let Some(column) = key.iter().find(|column| rows.column(**column).logical_null_count() > 0) {
            let name = rows.schema_ref().field(*column).name();
            return Err(Error::invalid(format!("a change has no value for the key column {name}")));
        }
        let columns: Vec<ArrayRef> = key.iter().map(|column| Arc::clone(rows.column(*column))).collect();
        let fields = columns.iter().map(|column| SortField::new(column.data_type().clone())).collect();
        let encoder = RowConverter::new(fields).map_err(failed)?;
        let encoded = encoder.convert_columns(&columns).map_err(failed)?;
        let keys: Vec<&[u8]> = encoded.iter().map(|row| row.data()).collect();

        let (mut complete, mut lookups) = (Vec::new(), BTreeMap::new());
        let mut lookup_columns: BTreeSet<usize> = key.iter().copied().collect();
        let untouched = |row| Lookup { row, deleted: false, heir: None };
        for last in last_changes(changes, &keys)? {
            match last {
                Last::Deleted(row) => {
                    lookups.entry(keys[row].to_vec()).or_insert_with(|| untouched(row)).deleted = true
                }
                Last::Upserted(upsert) => match upsert.stored_key {
                    None => complete.push(upsert),
                    Some(row) => {
                        lookup_columns.extend(upsert.inherited.iter().filter(|(_, at)| at.is_none()).map(|(c, _)| *c));
                        let lookup = lookups.entry(keys[row].to_vec()).or_insert_with(|| untouched(row));
                        if lookup.heir.replace(upsert).is_some() {
                            return Err(Error::corrupt("two updates continue the same row"));
                        }
                    }
                },
            }
        }
        // The order of the source tends to be that of keys or times, which lets scans skip files.
        complete.sort_unstable_by_key(|upsert| upsert.row);
        let lookup_columns = lookup_columns.into_iter().collect();
        Ok(Self { rows, key: key.to_vec(), encoder, complete, lookups, lookup_columns })
    }

    /// Drops the changes of the keys that `is_skipped` names, in Arrow's row format.
    pub(super) fn skip(&mut self, is_skipped: impl Fn(&[u8]) -> bool) -> Result<()> {
        let columns: Vec<ArrayRef> = self.key.iter().map(|column| Arc::clone(self.rows.column(*column))).collect();
        let keys = self.encoder.convert_columns(&columns).map_err(failed)?;
        let is_kept = |row: usize| !is_skipped(keys.row(row).data());
        self.complete.retain(|upsert| is_kept(upsert.row));
        self.lookups.retain(|_, lookup| {
            lookup.deleted &= is_kept(lookup.row);
            lookup.heir = lookup.heir.take().filter(|heir| is_kept(heir.row));
            lookup.deleted || lookup.heir.is_some()
        });
        Ok(())
    }

    /// The rows to upsert that need nothing from the table.
    pub(super) fn upserts(&self) -> Result<RecordBatch> {
        let upserts: Vec<_> = self.complete.iter().map(|upsert| (upsert, 0)).collect();
        self.assemble(&upserts, &BTreeMap::new())
    }

    /// The keys of the stored rows that are needed, in ascending order.
    pub(super) fn lookup_keys(&self) -> Result<RecordBatch> {
        let rows = UInt64Array::from_iter_values(self.lookups.values().map(|lookup| lookup.row as u64));
        take_record_batch(&self.rows.project(&self.key).map_err(failed)?, &rows).map_err(failed)
    }

    /// A change for each of those keys.
    pub(super) fn lookup_rows(&self) -> Result<RecordBatch> {
        let rows = UInt64Array::from_iter_values(self.lookups.values().map(|lookup| lookup.row as u64));
        take_record_batch(&self.rows, &rows).map_err(failed)
    }

    /// The columns of them that are needed.
    pub(super) fn lookup_columns(&self) -> &[usize] {
        &self.lookup_columns
    }

    /// Takes stored rows that begin with the [lookup columns](Self::lookup_columns). Rows that are not needed, or were
    /// seen before, are ignored.
    pub(super) fn resolve(&mut self, stored: &RecordBatch) -> Result<Resolved> {
        let mut columns = BTreeMap::new();
        for (column, values) in self.lookup_columns.iter().zip(stored.columns()) {
            columns.insert(*column, cast(values, self.rows.column(*column).data_type()).map_err(failed)?);
        }
        let key: Vec<ArrayRef> = self.key.iter().filter_map(|column| columns.get(column).cloned()).collect();
        let keys = self.encoder.convert_columns(&key).map_err(failed)?;
        let found: Vec<Option<Lookup>> = keys.iter().map(|key| self.lookups.remove(key.data())).collect();
        let deleted: Vec<bool> = found.iter().map(|lookup| lookup.as_ref().is_some_and(|l| l.deleted)).collect();
        let heirs: Vec<_> =
            found.iter().enumerate().filter_map(|(row, lookup)| Some((lookup.as_ref()?.heir.as_ref()?, row))).collect();
        let deleted = filter_record_batch(stored, &BooleanArray::from(deleted)).map_err(failed)?;
        Ok(Resolved { upserts: self.assemble(&heirs, &columns)?, deleted })
    }

    /// Whether an update still lacks values. A delete of a row that is not stored is fine.
    pub(super) fn lacks_values(&self) -> bool {
        self.lookups.values().any(|lookup| lookup.heir.is_some())
    }

    /// Builds rows. Each upsert comes with the number of its row in the `stored` columns.
    fn assemble(&self, upserts: &[(&Upsert, usize)], stored: &BTreeMap<usize, ArrayRef>) -> Result<RecordBatch> {
        if upserts.is_empty() {
            return Ok(RecordBatch::new_empty(self.rows.schema()));
        }
        let mut columns = Vec::with_capacity(self.rows.num_columns());
        for (column, changed) in self.rows.columns().iter().enumerate() {
            let place = |(upsert, stored_row): &(&Upsert, usize)| match upsert.origin(column) {
                Some(row) => (0, row),
                None => (1, *stored_row),
            };
            let places: Vec<(usize, usize)> = upserts.iter().map(place).collect();
            let mut arrays: Vec<&dyn Array> = vec![changed.as_ref()];
            if let Some(values) = stored.get(&column) {
                arrays.push(values.as_ref());
            }
            columns.push(interleave(&arrays, &places).map_err(failed)?);
        }
        RecordBatch::try_new(self.rows.schema(), columns).map_err(failed)
    }
}

impl Upsert {
    /// The change with the value of a column; `None` if the stored row has it.
    fn origin(&self, column: usize) -> Option<usize> {
        self.inherited.iter().find(|(inherited, _)| *inherited == column).map_or(Some(self.row), |(_, at)| *at)
    }

    /// An update of a row whose state was `before`, or that of the stored row with the key of `key_row`.
    fn continuing(update: &Unchanged, before: Option<&Last>, key_row: usize) -> Result<Self> {
        let before = match before {
            None => None,
            Some(Last::Upserted(upsert)) => Some(upsert),
            Some(Last::Deleted(_)) => return Err(Error::corrupt("an update continues a row that is deleted")),
        };
        let inherited: Vec<_> = update.columns.iter().map(|c| (*c, before.and_then(|b| b.origin(*c)))).collect();
        let needs_stored = inherited.iter().any(|(_, at)| at.is_none());
        let stored_key = before.map_or(Some(key_row), |before| before.stored_key).filter(|_| needs_stored);
        Ok(Self { row: update.row, inherited, stored_key })
    }
}

/// The last state of each key.
fn last_changes(changes: &Changes, keys: &[&[u8]]) -> Result<Vec<Last>> {
    let mut last: HashMap<&[u8], Last> = HashMap::with_capacity(keys.len());
    // By the delete of an old key: the state that it ended.
    let mut moved: HashMap<usize, Option<Last>> =
        changes.unchanged.iter().filter_map(|update| Some((update.old_key_row?, None))).collect();
    let mut updates = changes.unchanged.iter().peekable();
    for (row, (operation, key)) in changes.operations.iter().zip(keys.iter().copied()).enumerate() {
        let state = match (operation, updates.next_if(|update| update.row == row)) {
            (Operation::Delete, _) => Last::Deleted(row),
            (Operation::Upsert, None) => Last::Upserted(Upsert { row, inherited: Vec::new(), stored_key: None }),
            (Operation::Upsert, Some(update)) => Last::Upserted(match update.old_key_row {
                None => Upsert::continuing(update, last.get(key), row)?,
                Some(old) => Upsert::continuing(update, moved.get(&old).and_then(Option::as_ref), old)?,
            }),
        };
        let before = last.insert(key, state);
        if let Some(ended) = moved.get_mut(&row) {
            *ended = before;
        }
    }
    Ok(last.into_values().collect())
}

fn failed(error: ArrowError) -> Error {
    Error::internal(format!("merging changes: {error}"))
}
