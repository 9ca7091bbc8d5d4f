//! Rows of a stored file with the new values of an update.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::compute::interleave;
use arrow::datatypes::SchemaRef;
use arrow::error::ArrowError;
use datafusion::execution::TaskContext;
use futures::StreamExt;
use futures::stream::BoxStream;
use roaring::RoaringTreemap;

use super::assigned::Assigned;
use crate::error::{Error, Result};
use crate::partition::pin::PinnedVersion;
use crate::scan::selected::scan_positions;
use crate::scan::{ScanRequest, scan};

/// Where the values of a column come from, by its place among the columns that are read and among the assigned ones.
enum Source {
    Stored(usize),
    Assigned(usize),
    Both(usize, usize),
}

struct Merge {
    schema: SchemaRef,
    sources: Vec<Source>,
    assigned: Assigned,
    /// Only the updated rows are read.
    is_dense: bool,
    /// Rows so far, and the updated ones among them.
    rows: usize,
    updated: usize,
}

/// These columns of the rows at `positions` of the pin's only file: either the updated rows, or all, which the pin shows.
/// The values are those of the columns `assigned_to`.
pub(super) fn updated_rows(
    pin: &PinnedVersion,
    (positions, columns): (RoaringTreemap, &[usize]),
    (assigned, assigned_to): (Assigned, &[usize]),
) -> Result<BoxStream<'static, Result<RecordBatch>>> {
    let is_dense = positions.len() == assigned.positions.len() as u64;
    let (mut sources, mut read) = (Vec::new(), Vec::new());
    for column in columns {
        let source = match assigned_to.iter().position(|other| other == column) {
            Some(values) if is_dense => Source::Assigned(values),
            Some(values) => Source::Both(read.len(), values),
            None => Source::Stored(read.len()),
        };
        if !matches!(source, Source::Assigned(_)) {
            read.push(*column);
        }
        sources.push(source);
    }
    let memory_pool = pin.inner().options.memory_pool.clone();
    let request = ScanRequest { projection: Some(read), in_order: true, memory_pool, ..ScanRequest::default() };
    // A scan would turn the positions of all rows into bits, one by one.
    let plan = match is_dense {
        true => scan_positions(pin, &pin.files()[0], positions, &request)?,
        false => scan(std::slice::from_ref(pin), &request)?,
    };
    let stored = plan.execute(0, Arc::new(TaskContext::default()))?;
    let schema = pin.view().schema.project(columns)?.logical;
    let mut merge = Merge { schema, sources, assigned, is_dense, rows: 0, updated: 0 };
    let rows = stored.map(move |stored| -> Result<RecordBatch> {
        merge.with_values(&stored?).map_err(|source| Error::Arrow { action: "cannot update rows", source })
    });
    Ok(rows.boxed())
}

impl Merge {
    fn with_values(&mut self, stored: &RecordBatch) -> std::result::Result<RecordBatch, ArrowError> {
        let (first, rows, from) = (self.rows, stored.num_rows(), self.updated);
        let left = &self.assigned.positions.values()[from..];
        let count = match self.is_dense {
            true => rows.min(left.len()),
            false => left.partition_point(|position| (*position as usize) < first + rows),
        };
        (self.rows, self.updated) = (first + rows, from + count);
        let mut picks: Vec<(usize, usize)> = Vec::new();
        if !self.is_dense && count > 0 {
            picks.extend((0..rows).map(|row| (0, row)));
            for (value, position) in left[..count].iter().enumerate() {
                picks[*position as usize - first] = (1, value);
            }
        }
        let new = |values: usize| self.assigned.values[values].slice(from, count);
        let column = |source: &Source| -> std::result::Result<ArrayRef, ArrowError> {
            match *source {
                Source::Assigned(values) => Ok(new(values)),
                Source::Both(old, values) if count > 0 => {
                    let values = new(values);
                    let both: [&dyn Array; 2] = [stored.column(old).as_ref(), values.as_ref()];
                    interleave(&both, &picks)
                }
                Source::Stored(old) | Source::Both(old, _) => Ok(Arc::clone(stored.column(old))),
            }
        };
        let columns = self.sources.iter().map(column).collect::<std::result::Result<Vec<_>, _>>()?;
        RecordBatch::try_new(Arc::clone(&self.schema), columns)
    }
}
