//! Adds the [hidden columns](crate::format::json_index) of `JSON` columns to the rows of a new file.
//!
//! It holds back the first rows, by which the paths are chosen, and then always the latest batch: the last row gets the directory.

use std::iter::successors;
use std::sync::Arc;

use ancho_kernels::json_paths::shred::{Path, Shredder, Values, listed};
use ancho_types::json_paths::is_json;
use ancho_types::sketch::Sketch;
use arrow::array::{
    Array, ArrayRef, AsArray, Float64Array, Int64Array, RecordBatch, StringArray, StringViewArray, new_null_array,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::{cast, concat};
use arrow::datatypes::{DataType, Field};
use arrow::error::{ArrowError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};

use super::context::FileContext;
use super::sizes::{limit, slice_bytes};
use super::statistics::values::count;
use super::statistics::{Entry, path_sketch_name};
use crate::cache::column_block::ZONE_ROWS;
use crate::format::json_index::{Directory, Stored, directory_field, path_field};
use crate::schema::TableSchema;

/// Fewer documents are parsed about as fast as more columns are opened.
pub(super) const MIN_ROWS: usize = 1024;
/// The sample is a zone, or ends at these bytes.
const SAMPLE_BYTES: u64 = 8 << 20;
/// Of one `JSON` column.
const MAX_COLUMNS: usize = 32;
/// The paths of one that have a sketch, although they have only a list.
const MAX_LIST_SKETCHES: usize = 32;
/// About what an open path column holds.
const COLUMN_BYTES: usize = 1 << 20;
/// Those of one file take at most the pool divided by this.
const POOL_PER_FILE: usize = 32;

/// Rows of the table, and their hidden columns.
pub(super) type Extended = (RecordBatch, Vec<(Field, ArrayRef)>);

struct Document {
    column: usize,
    /// As it is stored.
    name: String,
    shredder: Shredder,
    /// One for each path column.
    sketches: Vec<Sketch>,
}

pub(super) struct JsonColumns {
    schema: Arc<TableSchema>,
    held: Vec<RecordBatch>,
    /// Once the paths are chosen.
    documents: Option<Vec<Document>>,
    pool: Option<Arc<dyn MemoryPool>>,
    /// Unless the caller answers for the file's memory.
    memory: Option<MemoryReservation>,
    /// The distinct-count sketches of the paths, once it is finished.
    pub(super) statistics: Vec<Entry>,
}

impl JsonColumns {
    /// `None` if the file gets no hidden columns.
    pub(super) fn new(
        context: &FileContext,
        schema: &Arc<TableSchema>,
        charged: Option<&Arc<dyn MemoryPool>>,
    ) -> Option<Self> {
        let has_json = schema.logical.fields().iter().any(|field| is_json(field));
        has_json.then(|| Self {
            schema: Arc::clone(schema),
            held: Vec::new(),
            documents: None,
            pool: context.options.memory_pool.clone(),
            memory: charged.map(|pool| MemoryConsumer::new("cayenne JSON paths").register(pool)),
            statistics: Vec::new(),
        })
    }

    /// The rows that can be encoded now.
    pub(super) fn push(&mut self, batch: RecordBatch) -> Result<Vec<Extended>> {
        self.held.push(batch);
        if self.documents.is_none() {
            if self.held_rows() < ZONE_ROWS && self.held.iter().map(slice_bytes).sum::<u64>() < SAMPLE_BYTES {
                return Ok(Vec::new());
            }
            self.choose()?;
        }
        self.release(self.held.len() - 1)
    }

    /// All other rows.
    pub(super) fn finish(&mut self) -> Result<Vec<Extended>> {
        if self.documents.is_none() && self.held_rows() >= MIN_ROWS {
            self.choose()?;
        }
        let mut rest = self.release(self.held.len())?;
        let Some((rows, hidden)) = rest.last_mut() else { return Ok(rest) };
        for document in self.documents.take().unwrap_or_default() {
            let paths = document.shredder.finish();
            self.statistics.extend(sketch_entries(&document.name, &paths, &document.sketches)?);
            let text = serde_json::to_string(&Directory::new(paths));
            let last = StringViewArray::from(vec![text.map_err(|error| ArrowError::JsonError(error.to_string()))?]);
            let (field, earlier) =
                (directory_field(&document.name), new_null_array(&DataType::Utf8View, rows.num_rows() - 1));
            if let Some((_, values)) = hidden.iter_mut().find(|(other, _)| *other == field) {
                *values = concat(&[earlier.as_ref(), &last])?;
            }
        }
        Ok(rest)
    }

    fn held_rows(&self) -> usize {
        self.held.iter().map(RecordBatch::num_rows).sum()
    }

    fn choose(&mut self) -> Result<()> {
        // Half of the pool stays for what a write cannot do without.
        let room = |pool: &dyn MemoryPool| {
            (limit(pool) / POOL_PER_FILE).min((limit(pool) / 2).saturating_sub(pool.reserved()))
        };
        let mut spare = self.pool.as_deref().map_or(usize::MAX, room) / COLUMN_BYTES;
        let mut documents = Vec::new();
        for (column, _) in self.schema.logical.fields().iter().enumerate().filter(|(_, field)| is_json(field)) {
            let parts = self.held.iter().map(|batch| texts(batch, column)).collect::<Result<Vec<_>>>()?;
            let sample: Vec<&str> = parts.iter().flat_map(|part| part.iter()).take(ZONE_ROWS).flatten().collect();
            let shredder = Shredder::new(&sample, spare.min(MAX_COLUMNS));
            spare -= shredder.kinds().len();
            if let Some(memory) = &self.memory {
                memory.grow(shredder.kinds().len() * COLUMN_BYTES);
            }
            let name = self.schema.stored.field(column).name().clone();
            let sketches = vec![Sketch::default(); shredder.kinds().len()];
            documents.push(Document { column, name, shredder, sketches });
        }
        self.documents = Some(documents);
        Ok(())
    }

    fn release(&mut self, batches: usize) -> Result<Vec<Extended>> {
        let mut released = Vec::with_capacity(batches);
        for batch in self.held.drain(..batches) {
            let mut hidden = Vec::new();
            for Document { column, name, shredder, sketches } in self.documents.iter_mut().flatten() {
                let columns = shredder.push(&texts(&batch, *column)?.iter().collect::<Vec<_>>());
                for (number, (values, kind)) in columns.into_iter().zip(shredder.kinds()).enumerate() {
                    let values = array(values, (*kind).into())?;
                    count(&mut sketches[number], &values)?;
                    hidden.push((path_field(name, number, (*kind).into()), values));
                }
                hidden.push((directory_field(name), new_null_array(&DataType::Utf8View, batch.num_rows())));
            }
            released.push((batch, hidden));
        }
        Ok(released)
    }
}

/// For the paths whose values are known: those with a column, and the first ones whose list has all of them.
fn sketch_entries(document: &str, paths: &[Path], of_columns: &[Sketch]) -> Result<Vec<Entry>> {
    let entry = |path: &Path, sketch: &Sketch| {
        let upwards = successors(Some(path), |path| (path.parent > 0).then(|| &paths[path.parent]));
        let mut keys: Vec<String> = upwards.map(|path| path.key.clone()).collect();
        keys.reverse();
        Entry { name: path_sketch_name(document, keys), content: sketch.encode() }
    };
    let (mut entries, mut lists) = (Vec::new(), 0);
    for path in paths.iter().skip(1) {
        if let Some(column) = path.column {
            entries.push(entry(path, &of_columns[column.number]));
        } else if path.unlisted_from.is_none() && lists < MAX_LIST_SKETCHES {
            let list = listed(&path.list).unwrap_or_default();
            let values: StringViewArray = list.into_iter().map(|(_, value)| value).collect();
            if !values.is_empty() && values.null_count() == 0 {
                let mut sketch = Sketch::default();
                count(&mut sketch, &(Arc::new(values) as ArrayRef))?;
                entries.push(entry(path, &sketch));
                lists += 1;
            }
        }
    }
    Ok(entries)
}

fn texts(batch: &RecordBatch, column: usize) -> Result<StringViewArray> {
    Ok(cast(batch.column(column), &DataType::Utf8View)?.as_string_view().clone())
}

fn array(values: Values, stored: Stored) -> Result<ArrayRef> {
    let nulls = Some(NullBuffer::from(values.valid)).filter(|nulls| nulls.null_count() > 0);
    Ok(match stored {
        Stored::Integer => Arc::new(Int64Array::new(values.integers.into(), nulls)),
        Stored::Double { .. } => Arc::new(Float64Array::new(values.doubles.into(), nulls)),
        Stored::Text => {
            let strings = StringArray::try_new(OffsetBuffer::new(values.offsets.into()), values.bytes.into(), nulls)?;
            Arc::new(StringViewArray::from(&strings))
        }
    })
}
