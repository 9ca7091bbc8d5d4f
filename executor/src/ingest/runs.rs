//! Rows that wait for a file, kept apart by sender so that they are written in long runs.
//!
//! Each sender's rows are often in order. Written as they arrive, every zone of a file would mix distant ranges, and its
//! bounds would exclude nothing. Runs end at zone boundaries where they can, so that a zone has rows of one sender.
use std::collections::VecDeque;

use arrow::array::RecordBatch;

/// Rows of a zone, the unit that scans skip.
pub(super) const ZONE_ROWS: usize = 8192;

/// The waiting rows of one partition. Senders are numbered in the order of their first rows.
#[derive(Debug, Default)]
pub(super) struct Runs(Vec<Queue>);

#[derive(Debug, Default)]
struct Queue {
    sender: String,
    /// With their sizes. The rest of a batch that was cut keeps the whole size, as it keeps the buffers.
    batches: VecDeque<(RecordBatch, usize)>,
    rows: usize,
    bytes: usize,
}

impl Runs {
    pub(super) fn push(&mut self, sender: &str, batch: RecordBatch, bytes: usize) {
        let number = self.0.iter().position(|queue| queue.sender == sender).unwrap_or_else(|| {
            self.0.push(Queue { sender: sender.to_owned(), ..Queue::default() });
            self.0.len() - 1
        });
        let queue = &mut self.0[number];
        queue.rows += batch.num_rows();
        queue.bytes += bytes;
        queue.batches.push_back((batch, bytes));
    }

    /// How many senders there have been.
    pub(super) fn senders(&self) -> usize {
        self.0.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.iter().map(|queue| queue.bytes).sum()
    }

    /// The sender whose rows take the most memory, if any wait.
    pub(super) fn largest(&self) -> Option<usize> {
        (0..self.0.len()).filter(|sender| self.0[*sender].rows > 0).max_by_key(|sender| self.0[*sender].bytes)
    }

    /// A sender's rows up to the last zone boundary that they reach in a file of `file_rows`; all if they reach none.
    pub(super) fn take_zones(&mut self, sender: usize, file_rows: usize) -> Vec<RecordBatch> {
        let rows = self.0[sender].rows;
        let beyond = (file_rows + rows) % ZONE_ROWS;
        self.take(sender, if beyond < rows { rows - beyond } else { rows })
    }

    pub(super) fn take_all(&mut self, sender: usize) -> Vec<RecordBatch> {
        self.take(sender, usize::MAX)
    }

    fn take(&mut self, sender: usize, mut rows: usize) -> Vec<RecordBatch> {
        let queue = &mut self.0[sender];
        let mut taken = Vec::new();
        while rows > 0
            && let Some((mut batch, bytes)) = queue.batches.pop_front()
        {
            if batch.num_rows() > rows {
                queue.batches.push_front((batch.slice(rows, batch.num_rows() - rows), bytes));
                batch = batch.slice(0, rows);
            } else {
                queue.bytes -= bytes;
            }
            rows -= batch.num_rows();
            queue.rows -= batch.num_rows();
            taken.push(batch);
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use std::{ops::Range, sync::Arc};

    use arrow::{
        array::{ArrayRef, AsArray, Int64Array},
        datatypes::Int64Type,
    };

    use super::*;

    fn batch(keys: Range<i64>) -> RecordBatch {
        RecordBatch::try_from_iter([("k", Arc::new(Int64Array::from_iter_values(keys)) as ArrayRef)]).unwrap()
    }

    fn keys(batches: &[RecordBatch]) -> Vec<i64> {
        batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec()).collect()
    }

    #[test]
    fn runs_keep_each_senders_order_and_end_at_zone_boundaries() {
        let mut runs = Runs::default();
        for first in (0..20_000).step_by(5000) {
            runs.push("a", batch(first..first + 5000), 10);
            runs.push("b", batch(100_000 + first..105_000 + first), 11);
        }
        assert_eq!((runs.senders(), runs.bytes(), runs.largest()), (2, 84, Some(1)));
        assert_eq!(keys(&runs.take_zones(1, 0)), Vec::from_iter(100_000..116_384));
        assert_eq!((runs.bytes(), runs.largest()), (51, Some(0)));
        // Too few for a zone.
        assert_eq!(keys(&runs.take_zones(1, 16_384)), Vec::from_iter(116_384..120_000));
        // The next run makes up for it.
        assert_eq!(keys(&runs.take_zones(0, 20_000)), Vec::from_iter(0..12_768));
        assert_eq!(keys(&runs.take_all(0)), Vec::from_iter(12_768..20_000));
        assert_eq!((runs.bytes(), runs.largest()), (0, None));
        assert!(runs.take_zones(0, 5).is_empty());
    }
}
