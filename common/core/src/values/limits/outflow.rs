//! Bounds the computed values that leave an operator.
//!
//! Slices keep each call of a function small, but exchanges and filters further up join small batches into one of
//! 8,192 rows, outside of the memory pool. So the values within that many rows count together.
use arrow::array::RecordBatch;

use super::{memory::process_memory, sizes, too_large};
use crate::runtime::error::Result;

const BATCH_ROWS: usize = 8192;
/// Output is not measured before functions have computed this much.
const MEASURED_FROM: u64 = 4 << 20;

/// What a stream has computed and handed on since its last full batch.
#[derive(Debug, Default)]
pub struct Outflow {
    computed: u64,
    rows: usize,
    bytes: u64,
}

impl Outflow {
    /// Counts bytes that functions have produced. Those that stay inside of the operator do no harm.
    pub fn computed(&mut self, bytes: u64) {
        self.computed = self.computed.saturating_add(bytes);
    }

    /// Counts a batch that is handed on.
    pub fn pass(&mut self, batch: RecordBatch) -> Result<RecordBatch> {
        self.pass_within(&batch, process_memory() / 4)?;
        Ok(batch)
    }

    fn pass_within(&mut self, batch: &RecordBatch, limit: u64) -> Result<()> {
        self.rows += batch.num_rows();
        if self.computed >= MEASURED_FROM {
            self.bytes += batch.columns().iter().map(|column| sizes::bytes(column)).sum::<u64>();
        }
        if self.bytes.min(self.computed) > limit {
            return Err(too_large(format!(
                "the computed values of {} rows exceed the limit of {} MiB for one batch, a quarter of --memory",
                self.rows,
                limit >> 20
            )));
        }
        if self.rows >= BATCH_ROWS {
            *self = Self::default();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, StringArray};

    use super::*;

    /// Whether ten batches of so many rows of 10 bytes pass a limit of 95 bytes a row.
    fn passes(rows: usize, computed: u64) -> bool {
        let column: ArrayRef = Arc::new(StringArray::from(vec!["0123456789"; rows]));
        let batch = RecordBatch::try_from_iter([("s", column)]).unwrap();
        let mut outflow = Outflow::default();
        (0..10).all(|_| {
            outflow.computed(computed);
            outflow.pass_within(&batch, 95 * rows as u64).is_ok()
        })
    }

    #[test]
    fn slices_of_computed_values_count_together_up_to_a_full_batch() {
        assert!(!passes(1, MEASURED_FROM));
        assert!(passes(BATCH_ROWS, MEASURED_FROM));
        assert!(passes(1, 0));
    }
}
