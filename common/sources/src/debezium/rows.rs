//! Collects change events into batches of the followed columns.
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use ancho_core::error::{Error, Result};
use arrow::{
    array::RecordBatch,
    datatypes::{Field, Schema, SchemaRef},
};
use datafusion::common::ScalarValue;

use super::{
    before::may_lack_key,
    cells::{Cells, extra, null},
    message::{self, Change, DOCUMENT_ID, Database, LogPosition, Op, Row},
    poison::{Poison, Poisoned},
    schema::{Columns, Encoding},
    value,
};
use crate::{
    changes::{Changes, Followed, Operation, Unchanged},
    documents::EXTRA,
};

const BATCH_BYTES: usize = 2 << 20;
/// At least so many of the last deletes are remembered.
const REMEMBERED_DELETES: usize = 32_768;

/// A delete whose row may go on under another key.
#[derive(Debug)]
struct Moved {
    row: usize,
    is_repeat: bool,
    poison: Vec<Poison>,
}

/// The keys that were deleted last, and have no row since. A connector that restarts repeats its last events, and an
/// update among them may leave out values that went with the row.
#[derive(Default)]
struct Deleted {
    newer: HashSet<Vec<ScalarValue>>,
    older: HashSet<Vec<ScalarValue>>,
}

impl Deleted {
    fn contains(&self, key: &[ScalarValue]) -> bool {
        self.newer.contains(key) || self.older.contains(key)
    }

    fn insert(&mut self, key: Vec<ScalarValue>) {
        if self.newer.len() >= REMEMBERED_DELETES {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key);
    }

    fn remove(&mut self, key: &[ScalarValue]) {
        self.newer.remove(key);
        self.older.remove(key);
    }
}

/// See the module.
pub(super) struct Rows {
    pub(super) cells: Cells,
    pub(super) poisoned: Poisoned,
    schema: SchemaRef,
    key: Vec<usize>,
    values: Vec<Vec<ScalarValue>>,
    operations: Vec<Operation>,
    unchanged: Vec<Unchanged>,
    bytes: usize,
    /// The deletes of key changes whose create has not come yet.
    moved: HashMap<LogPosition, Moved>,
    /// `None` during the initial copy, which has all earlier values at hand.
    deleted: Option<Deleted>,
}

impl Rows {
    /// `is_new` says that the table has no rows yet.
    pub(super) fn new(followed: &Followed, is_new: bool) -> Result<Self> {
        let index = |name: &String| followed.schema.index_of(name).map_err(|e| Error::internal(e.to_string()));
        let fields = followed.schema.fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
        Ok(Self {
            cells: Cells::default(),
            poisoned: Poisoned::default(),
            schema: Arc::new(Schema::new(fields.collect::<Vec<Field>>())),
            key: followed.primary_key.iter().map(index).collect::<Result<_>>()?,
            values: vec![Vec::new(); followed.schema.fields().len()],
            operations: Vec::new(),
            unchanged: Vec::new(),
            bytes: 0,
            moved: HashMap::new(),
            deleted: (!is_new).then(Deleted::default),
        })
    }

    /// Adds a create, an update or a delete. `columns` are those of its schema.
    pub(super) fn change(&mut self, change: &Change, columns: &Columns) -> Result<()> {
        let is_document = change.database == Database::MongoDb;
        if is_document && !self.has_document_key() {
            return Err(Error::invalid(format!("the `primary_key` of MongoDB's documents must be {DOCUMENT_ID}")));
        }
        if change.op == Op::Delete {
            return self.delete(change, columns);
        }
        let Some(after) = &change.after else {
            return if is_document {
                self.lacks_document(change, columns)
            } else {
                Err(Error::invalid("the event has no row `after`"))
            };
        };
        let key = self.key_of(after, columns)?.ok_or_else(|| Error::invalid("the row's primary key has a NULL"))?;
        let moved = match change.op {
            Op::Update => {
                self.old_key(change, columns)?.filter(|old| *old != key).and_then(|old| self.push_delete(old))
            }
            _ if change.changes_key => self.moved.remove(&change.log_position),
            _ => None,
        };
        let continues = change.op == Op::Update || change.changes_key;
        let (mut cells, mut kept, mut poison) = (Vec::with_capacity(self.values.len()), Vec::new(), Vec::new());
        for (index, field) in self.schema.fields().iter().enumerate() {
            let (sent, is_key) = (self.cells.sent(field, after, columns), self.key.contains(&index));
            let is_kept = continues
                && !is_key
                && sent.is_some_and(|(json, encoding)| encoding.is_some_and(|own| value::is_placeholder(own, json)));
            kept.extend(is_kept.then_some(index));
            let cell = match is_kept {
                true => null(field),
                false if is_document && field.name() == EXTRA => extra(field, after, &self.schema),
                false => self.cells.read(field, after, columns, is_key),
            };
            cells.push(cell.or_else(|error| {
                poison.push(self.poisoned.poison(index, error));
                null(field)
            })?);
        }
        let inherited = self.poisoned.remove(&key).into_iter().chain(moved.iter().flat_map(|old| old.poison.clone()));
        poison.extend(inherited.filter(|old| kept.contains(&old.column)));
        if !is_storable(&key) {
            self.poisoned.insert(key, poison);
            return Ok(());
        }
        if let Some(first) = kept.first() {
            if moved.is_none() && change.op != Op::Update {
                return Err(Error::invalid(format!(
                    "the event leaves out the unchanged value of column {}, and there is no earlier one; set \
                     REPLICA IDENTITY FULL on the table and take a new snapshot",
                    self.schema.field(*first).name()
                )));
            }
            // After a repeated change of the key, the values are under the new one already.
            let old_key_row = moved.filter(|old| !old.is_repeat).map(|old| old.row);
            if old_key_row.is_none() && self.is_deleted(&key) {
                return Ok(());
            }
            self.unchanged.push(Unchanged { row: self.operations.len(), columns: kept, old_key_row });
        }
        if let Some(deleted) = &mut self.deleted {
            deleted.remove(&key);
        }
        self.poisoned.insert(key, poison);
        self.push(Operation::Upsert, cells);
        Ok(())
    }

    fn has_document_key(&self) -> bool {
        matches!(self.key[..], [index] if self.schema.field(index).name() == DOCUMENT_ID)
    }

    /// MongoDB looks the document up after its update, and may find it deleted. That delete then follows.
    fn lacks_document(&mut self, change: &Change, columns: &Columns) -> Result<()> {
        let error = Error::invalid(
            "the update has no document; set the connector's `capture.mode=change_streams_update_full`, and for `cdc:` \
             also `capture.mode.full.update.type=post_image`",
        );
        let Some(key) = self.key_before(change, columns)? else { return Err(error) };
        let poison = self.poisoned.poison(0, error);
        self.poisoned.insert(key, vec![poison]);
        Ok(())
    }

    /// Deletes the row of a message key, if that has the columns of the primary key.
    pub(super) fn tombstone(&mut self, key: &[u8]) -> Result<()> {
        if let Some(key) = self.message_key(key)? {
            self.push_delete(key);
        }
        Ok(())
    }

    fn delete(&mut self, change: &Change, columns: &Columns) -> Result<()> {
        let key = match (&change.before, &change.key) {
            (Some(_), _) => self.key_before(change, columns)?,
            (None, Some(key)) => self.message_key(key)?,
            (None, None) => None,
        };
        let lacking = || match change.database {
            Database::MongoDb => Error::invalid(
                "the delete has no key; set the connector's `capture.mode=change_streams_update_full_with_pre_image`",
            ),
            _ => Error::invalid(
                "the delete lacks the primary key, or has only zeros and defaults for it; remove `primary_key`, or \
                 set REPLICA IDENTITY FULL on the table and take a new snapshot",
            ),
        };
        let moved = self.push_delete(key.ok_or_else(lacking)?);
        if let Some(moved) = moved.filter(|_| change.changes_key) {
            self.moved.entry(change.log_position).or_insert(moved);
        }
        Ok(())
    }

    /// The key before an update; `None` if the update does not tell, because it keeps the key.
    fn old_key(&self, change: &Change, columns: &Columns) -> Result<Option<Vec<ScalarValue>>> {
        let old = self.key_before(change, columns)?;
        // Only the columns of the message key are known to stay. Were another one changed, the old row would be left.
        if old.is_none()
            && let Some(key) = &change.key
            && self.message_key(key)?.is_none()
        {
            return Err(Error::invalid(
                "the update lacks the old primary key, which is not the key of the messages; remove `primary_key`, or \
                 set REPLICA IDENTITY FULL on the table and take a new snapshot",
            ));
        }
        Ok(old)
    }

    /// The key in `before`; `None` unless that has real values for it.
    fn key_before(&self, change: &Change, columns: &Columns) -> Result<Option<Vec<ScalarValue>>> {
        let names: Vec<&str> = self.key.iter().filter_map(|index| self.cells.name(self.schema.field(*index))).collect();
        match &change.before {
            Some(before) if !may_lack_key(change, &names) => self.key_of(before, columns),
            _ => Ok(None),
        }
    }

    fn message_key(&self, key: &[u8]) -> Result<Option<Vec<ScalarValue>>> {
        let (schema, row) = message::key(key)?;
        if self.has_document_key()
            && !row.contains_key(DOCUMENT_ID)
            && let Some(id) = message::document_key(&row)
        {
            return self.key_of(&id, &Columns::without_schema(Encoding::Extended));
        }
        self.key_of(&row, &Columns::of_key(&schema)?)
    }

    /// `None` if a part of the key is missing. See also [`is_storable`].
    fn key_of(&self, row: &Row, columns: &Columns) -> Result<Option<Vec<ScalarValue>>> {
        let key = self.key.iter().map(|index| {
            let field = self.schema.field(*index);
            self.cells.read(field, row, columns, true).or_else(|error| {
                let (json, _) = self.cells.sent(field, row, columns).ok_or(error)?;
                Ok(ScalarValue::FixedSizeBinary(0, Some(json.into())))
            })
        });
        let key = key.collect::<Result<Vec<_>>>()?;
        Ok((!key.iter().any(ScalarValue::is_null)).then_some(key))
    }

    fn is_deleted(&self, key: &[ScalarValue]) -> bool {
        self.deleted.as_ref().is_some_and(|deleted| deleted.contains(key))
    }

    fn push_delete(&mut self, key: Vec<ScalarValue>) -> Option<Moved> {
        let poison = self.poisoned.remove(&key);
        if !is_storable(&key) {
            return None;
        }
        let moved = Moved { row: self.operations.len(), is_repeat: self.is_deleted(&key), poison };
        if let Some(deleted) = &mut self.deleted {
            deleted.insert(key.clone());
        }
        let mut cells: Vec<_> = self.schema.fields().iter().map(|f| null(f).unwrap_or(ScalarValue::Null)).collect();
        for (index, value) in self.key.iter().zip(key) {
            cells[*index] = value;
        }
        self.push(Operation::Delete, cells);
        Some(moved)
    }

    fn push(&mut self, operation: Operation, cells: Vec<ScalarValue>) {
        for (column, cell) in self.values.iter_mut().zip(cells) {
            self.bytes += cell.size();
            column.push(cell);
        }
        self.operations.push(operation);
    }

    /// The number of changes so far, and their size.
    pub(super) fn size(&self) -> (usize, usize) {
        (self.operations.len(), self.bytes)
    }

    /// Both halves of a key change belong in one batch, so it grows for a while to wait for the second.
    pub(super) fn is_full(&self) -> bool {
        self.bytes >= if self.moved.is_empty() { BATCH_BYTES } else { 4 * BATCH_BYTES }
    }

    /// The table has rows from now on.
    pub(super) fn committed(&mut self) {
        self.deleted.get_or_insert_default();
    }

    /// The changes since the last call, if there are any.
    pub(super) fn take(&mut self) -> Result<Option<Changes>> {
        if self.operations.is_empty() {
            return Ok(None);
        }
        let failed = |cause: String| Error::internal(format!("building a batch of changes: {cause}"));
        let mut arrays = Vec::new();
        for column in &mut self.values {
            arrays.push(ScalarValue::iter_to_array(std::mem::take(column)).map_err(|e| failed(e.to_string()))?);
        }
        let rows = RecordBatch::try_new(Arc::clone(&self.schema), arrays).map_err(|e| failed(e.to_string()))?;
        self.bytes = 0;
        self.moved.clear();
        let (operations, unchanged) = (std::mem::take(&mut self.operations), std::mem::take(&mut self.unchanged));
        Ok(Some(Changes { rows, operations, unchanged, cascades: Vec::new() }))
    }
}

/// A key that does not fit its columns still has to be told from others. It has its JSON in a type that no column has.
fn is_storable(key: &[ScalarValue]) -> bool {
    !key.iter().any(|value| matches!(value, ScalarValue::FixedSizeBinary(0, _)))
}
