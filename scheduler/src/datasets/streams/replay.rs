//! The initial copy of a source that has only changes: its history, reduced to the last row of each key.
//!
//! The history is kept in a temporary file and read backwards, so the first change of a key that is met is its last one.
use std::{
    collections::{HashMap, HashSet},
    future::{Ready, ready},
    hash::{DefaultHasher, Hasher},
    sync::Arc,
};

use ancho_core::error::{Error, Result};
use ancho_sources::changes::{ChangeStream, Changes, Event, Operation, Position};
use arrow::{
    array::{ArrayRef, BooleanArray, RecordBatch},
    compute::filter_record_batch,
    datatypes::{Field, Schema, SchemaRef},
    error::ArrowError,
    row::{RowConverter, SortField},
};
use datafusion::{
    common::ScalarValue, error::DataFusionError, execution::SendableRecordBatchStream,
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{StreamExt, TryStreamExt, stream};

use super::{
    merge,
    spill::{SpillFile, Spilled},
};

/// A pass over the history takes a share of the keys. These bound what it holds in memory.
const CHANGES_PER_PASS: u64 = 4_000_000;
const INCOMPLETE_PER_PASS: u64 = 250_000;

/// The changes of a stream up to its first commit.
#[derive(Default)]
pub(super) struct History {
    chunks: Vec<Spilled>,
    /// The chunks before the last truncation.
    truncated: usize,
    changes: u64,
    incomplete: u64,
}

impl History {
    /// Also returns the position after them.
    pub(super) async fn read(mut stream: Box<dyn ChangeStream>) -> Result<(Self, Position)> {
        let (mut history, mut file) = (Self::default(), SpillFile::create()?);
        loop {
            match stream.next().await? {
                Event::Changes(changes) => history.push(&mut file, &changes)?,
                Event::Truncate => history.truncated = history.chunks.len(),
                Event::Receipt(_) | Event::Kept { .. } => {}
                Event::Commit { position, .. } => return Ok((history, position)),
                Event::SchemaChanged { detail } => {
                    return Err(Error::unavailable(format!("the source changed while it was read: {detail}")));
                }
            }
        }
    }

    fn push(&mut self, file: &mut SpillFile, changes: &Changes) -> Result<()> {
        self.chunks.push(file.append(changes)?);
        self.changes += changes.operations.len() as u64;
        self.incomplete += changes.unchanged.len() as u64;
        Ok(())
    }

    /// The rows that it leaves, in the types of a table.
    pub(super) fn rows(&self, table: &Schema, primary_key: &[String]) -> Result<SendableRecordBatchStream> {
        let key = primary_key.iter().map(|name| table.index_of(name).map_err(failed)).collect::<Result<Vec<_>>>()?;
        let fields: Vec<Field> =
            table.fields().iter().map(|field| Field::new(field.name(), field.data_type().clone(), true)).collect();
        let schema = Arc::new(Schema::new(fields));
        let passes = 1 + (self.changes / CHANGES_PER_PASS).max(self.incomplete / INCOMPLETE_PER_PASS);
        let mut replay = self.replay(Arc::clone(&schema), key, passes);
        let batches = stream::iter(std::iter::from_fn(move || replay.step().transpose())).then(|batch| async move {
            // Many chunks in a row may leave no rows.
            tokio::task::yield_now().await;
            batch.map_err(DataFusionError::from)
        });
        let batches = batches.try_filter(has_rows);
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }

    fn replay(&self, table: SchemaRef, key: Vec<usize>, passes: u64) -> Replay {
        Replay {
            chunks: self.chunks.clone(),
            truncated: self.truncated,
            table,
            key,
            passes,
            pass: 0,
            unread: self.chunks.len(),
            decided: HashSet::new(),
            waiting: HashMap::new(),
        }
    }
}

/// A last row, some of whose values are in earlier changes.
struct Incomplete {
    values: Vec<ScalarValue>,
    missing: Vec<usize>,
}

impl Incomplete {
    /// Takes the values that it lacks from a change, except those that the change lacks too.
    fn fill(&mut self, rows: &RecordBatch, row: usize, unchanged: &[usize]) -> Result<()> {
        for column in std::mem::take(&mut self.missing) {
            if unchanged.contains(&column) {
                self.missing.push(column);
            } else {
                self.values[column] = ScalarValue::try_from_array(rows.column(column), row)?.compacted();
            }
        }
        Ok(())
    }
}

struct Replay {
    chunks: Vec<Spilled>,
    truncated: usize,
    table: SchemaRef,
    key: Vec<usize>,
    passes: u64,
    pass: u64,
    /// The chunks that this pass has yet to read.
    unread: usize,
    /// The keys whose last change was met.
    decided: HashSet<Vec<u8>>,
    /// By the key whose values they take. They wait past deletes and truncations: a source that restarts can repeat an
    /// update after the row's delete, which it then repeats too.
    waiting: HashMap<Vec<u8>, Vec<Incomplete>>,
}

impl Replay {
    /// The rows that the next chunk completes; `None` at the end.
    fn step(&mut self) -> Result<Option<RecordBatch>> {
        while self.unread == 0 || (self.unread <= self.truncated && self.waiting.is_empty()) {
            if let Some(column) = self.waiting.values().flatten().find_map(|row| row.missing.first()) {
                return Err(Error::invalid(format!(
                    "an update leaves out the unchanged value of column {}, and the source has no earlier change with \
                     it; set REPLICA IDENTITY FULL on the table and take a new snapshot",
                    self.table.field(*column).name()
                )));
            }
            if self.pass + 1 >= self.passes {
                return Ok(None);
            }
            (self.pass, self.unread) = (self.pass + 1, self.chunks.len());
            self.decided.clear();
        }
        self.unread -= 1;
        let changes = self.chunks[self.unread].read()?;
        let parts = self.last_rows(&changes)?;
        let parts = parts.into_iter().map(|rows| Changes::new(rows, Vec::new()));
        Ok(Some(merge::concat(parts.collect(), &self.table)?.rows))
    }

    fn last_rows(&mut self, changes: &Changes) -> Result<Vec<RecordBatch>> {
        let (rows, width) = (&changes.rows, changes.rows.num_columns());
        let columns: Vec<ArrayRef> = self.key.iter().map(|column| Arc::clone(rows.column(*column))).collect();
        let fields = columns.iter().map(|column| SortField::new(column.data_type().clone())).collect();
        let keys = RowConverter::new(fields).and_then(|encoder| encoder.convert_columns(&columns)).map_err(failed)?;
        let (mut is_kept, mut completed) = (vec![false; rows.num_rows()], Vec::new());
        // By the delete of the key that they had before.
        let mut moved: HashMap<usize, Vec<Incomplete>> = HashMap::new();
        let mut updates = changes.unchanged.iter().rev().peekable();
        for (row, operation) in changes.operations.iter().enumerate().rev() {
            let (key, update) = (keys.row(row).data(), updates.next_if(|update| update.row == row));
            let is_last = self.unread >= self.truncated && self.takes(key) && self.decided.insert(key.to_vec());
            if *operation == Operation::Delete {
                if let Some(heirs) = moved.remove(&row) {
                    self.waiting.entry(key.to_vec()).or_default().extend(heirs);
                }
                continue;
            }
            let mut heirs = self.waiting.remove(key).unwrap_or_default();
            is_kept[row] = is_last && update.is_none();
            if is_last && update.is_some() {
                heirs.push(Incomplete { values: vec![ScalarValue::Null; width], missing: (0..width).collect() });
            }
            for mut heir in heirs {
                heir.fill(rows, row, update.map(|update| update.columns.as_slice()).unwrap_or_default())?;
                match update.and_then(|update| update.old_key_row) {
                    _ if heir.missing.is_empty() => completed.push(heir.values),
                    Some(delete) => moved.entry(delete).or_default().push(heir),
                    None => self.waiting.entry(key.to_vec()).or_default().push(heir),
                }
            }
        }
        let mut parts = vec![filter_record_batch(rows, &BooleanArray::from(is_kept)).map_err(failed)?];
        if !completed.is_empty() {
            let mut arrays = Vec::with_capacity(width);
            for column in 0..width {
                arrays.push(ScalarValue::iter_to_array(completed.iter().map(|values| values[column].clone()))?);
            }
            parts.push(RecordBatch::try_new(rows.schema(), arrays).map_err(failed)?);
        }
        Ok(parts)
    }

    /// Whether the key is among those of this pass.
    fn takes(&self, key: &[u8]) -> bool {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        hasher.finish() % self.passes == self.pass
    }
}

fn has_rows(batch: &RecordBatch) -> Ready<bool> {
    ready(batch.num_rows() > 0)
}

fn failed(error: ArrowError) -> Error {
    Error::internal(format!("replaying changes: {error}"))
}

#[cfg(test)]
mod tests {
    use ancho_sources::changes::Unchanged;
    use arrow::{
        array::{Int32Array, StringArray},
        datatypes::DataType,
        util::display::array_value_to_string,
    };

    use super::*;

    /// The rows that chunks leave. A change is a digit, its key, and then its value: `-` deletes, `=` keeps the value,
    /// and `<` takes that of the key that the change before has deleted.
    fn replayed(chunks: &[&str], truncated: usize, passes: u64) -> Result<String> {
        let fields = vec![Field::new("id", DataType::Int32, true), Field::new("v", DataType::Utf8, true)];
        let schema = Arc::new(Schema::new(fields));
        let (mut history, mut file) = (History { truncated, ..History::default() }, SpillFile::create()?);
        for chunk in chunks {
            let (mut ids, mut values, mut operations, mut unchanged) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
            for (row, change) in chunk.split(' ').enumerate() {
                let (id, value) = change.split_at(1);
                ids.push(id.parse::<i32>().unwrap());
                values.push((!"-=<".contains(value)).then_some(value));
                operations.push(if value == "-" { Operation::Delete } else { Operation::Upsert });
                if matches!(value, "=" | "<") {
                    let old_key_row = row.checked_sub(1).filter(|_| value == "<");
                    unchanged.push(Unchanged { row, columns: vec![1], old_key_row });
                }
            }
            let columns: Vec<ArrayRef> = vec![Arc::new(Int32Array::from(ids)), Arc::new(StringArray::from(values))];
            let rows = RecordBatch::try_new(Arc::clone(&schema), columns).unwrap();
            history.push(&mut file, &Changes { rows, operations, unchanged, cascades: Vec::new() })?;
        }
        let (mut replay, mut lines) = (history.replay(schema, vec![0], passes), Vec::<String>::new());
        while let Some(rows) = replay.step()? {
            for row in 0..rows.num_rows() {
                lines.push(rows.columns().iter().map(|column| array_value_to_string(column, row).unwrap()).collect());
            }
        }
        lines.sort();
        Ok(lines.join(" "))
    }

    #[test]
    fn a_history_leaves_the_last_row_of_each_key() {
        for passes in [1, 3] {
            let rows = |chunks: &[&str], truncated: usize| replayed(chunks, truncated, passes).unwrap();
            assert_eq!(rows(&[], 0), "");
            assert_eq!(rows(&["1a 2b 3c", "1d 2- 4e"], 0), "1d 3c 4e");
            assert_eq!(rows(&["1a 2b", "1= 2- 3<", "1= 3- 4< 2c"], 0), "1a 2c 4b");
            assert_eq!(rows(&["1a 2b", "3c"], 1), "3c");
            // Changes that a source has repeated, in whole and in part.
            assert_eq!(rows(&["1a 2b 1= 1-", "1= 1-"], 0), "2b");
            assert_eq!(rows(&["1a 1- 2<", "1- 2<"], 0), "2a");
            assert_eq!(rows(&["1a 2b 1=", "1="], 1), "1a");
            assert_eq!(rows(&["1= 1a"], 0), "1a");
            assert!(replayed(&["1a 2="], 0, passes).unwrap_err().message.contains("column v"));
        }
    }
}
