//! The rows of `RETURNING` on their way from a write to the client.
use ancho_core::error::{Condition, Error, Result};
use arrow::{
    array::RecordBatch,
    compute::concat_batches,
    datatypes::{Schema, SchemaRef},
};
use parking_lot::Mutex;

use crate::{
    edge::{announced_schema, edge_batch},
    message_size::MESSAGE_BYTES_HEADER,
    split::encoded_bytes,
};

/// Most bytes that the statements of one request return. A Flight ticket carries them back to the server.
pub const MAX_RETURNED_BYTES: usize = 56 << 20;

/// Collects what a request's writes return. A write is [admitted](Self::admit) before its commit, so that rows which
/// cannot be sent fail the statement, and [added](Self::add) after it.
#[derive(Debug)]
pub struct ReturnedRows {
    limit: usize,
    batches: Mutex<Vec<RecordBatch>>,
}

impl ReturnedRows {
    /// For a client that takes messages of `message_limit` bytes.
    #[must_use]
    pub fn new(message_limit: usize) -> Self {
        // Leaves room for schemas, padding and the rest of the message.
        let limit = (message_limit - message_limit / 16).saturating_sub(320 << 10).min(MAX_RETURNED_BYTES);
        Self { limit, batches: Mutex::default() }
    }

    /// The rows of one write as the client gets them.
    ///
    /// # Errors
    /// They exceed the limit, or cannot be sent in the types of the earlier ones.
    pub fn admit(&self, schema: &Schema, rows: &[RecordBatch]) -> Result<RecordBatch> {
        let earlier = self.batches.lock();
        let schema = earlier.first().map_or_else(|| announced_schema(schema, true), RecordBatch::schema);
        let bytes: usize = earlier.iter().chain(rows).map(encoded_bytes).sum();
        if bytes > self.limit {
            let remedy = match self.limit < MAX_RETURNED_BYTES {
                true => format!(", or raise the client's message limit and send it as header {MESSAGE_BYTES_HEADER}"),
                false => String::new(),
            };
            return Err(Error::invalid(format!(
                "RETURNING gives {bytes} bytes, and the limit is {}; nothing was changed: return fewer columns or \
                 change fewer rows at a time{remedy}",
                self.limit
            ))
            .with(Condition::LimitExceeded));
        }
        let rows = rows.iter().map(|batch| edge_batch(batch, &schema)).collect::<Result<Vec<_>>>()?;
        concatenated(&schema, &rows)
    }

    /// Takes the admitted rows of a write that succeeded.
    pub fn add(&self, rows: RecordBatch) {
        self.batches.lock().push(rows);
    }

    /// All rows; `announced` is their schema if nothing ran.
    pub fn take(&self, announced: SchemaRef) -> Result<RecordBatch> {
        let batches = std::mem::take(&mut *self.batches.lock());
        concatenated(&batches.first().map_or(announced, RecordBatch::schema), &batches)
    }
}

fn concatenated(schema: &SchemaRef, rows: &[RecordBatch]) -> Result<RecordBatch> {
    concat_batches(schema, rows).map_err(|e| Error::internal(format!("the rows of RETURNING cannot be joined: {e}")))
}

/// The error for a repeated request that asks for rows: running it again would give others.
#[must_use]
pub fn not_kept(changed: u64) -> Error {
    Error::already_exists(format!(
        "a request with this ID was applied before and changed {changed} rows; the rows of RETURNING are not kept, \
         so query the table"
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::Int64Array;

    use super::*;

    #[test]
    fn the_limit_counts_the_rows_of_all_writes() {
        let values = Arc::new(Int64Array::from_iter_values(0..50_000));
        let rows = [RecordBatch::try_from_iter([("k", values as _)]).unwrap()];
        let (returned, schema) = (ReturnedRows::new(1 << 20), rows[0].schema());
        returned.add(returned.admit(&schema, &rows).unwrap());
        assert_eq!(returned.admit(&schema, &rows).unwrap_err().sqlstate(), "54000");
        assert_eq!(returned.take(schema).unwrap().num_rows(), 50_000);
    }
}
