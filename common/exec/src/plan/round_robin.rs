//! Chooses the partitions for the rows of one sender, where any partition may hold any row.
//!
//! Runs of consecutive rows go to the partitions in turn. Nothing is hashed or copied, a small write reaches one
//! partition, and rows that come in time order keep narrow zone maps.
use ancho_core::partition::{
    PartitionKey, PartitionSpec,
    auto::{AutoLayout, SpreadBy},
};
use arrow::array::RecordBatch;

/// Runs double in length after so many laps. The last lap is incomplete, so this bounds the imbalance.
const LAPS: usize = 8;

#[derive(Debug)]
pub(super) struct RoundRobin {
    partitions: u32,
    current: u32,
    run_rows: usize,
    /// Rows that the current run still takes.
    left: usize,
    runs: usize,
}

impl RoundRobin {
    /// `None` unless the partitions are numbered. Senders do not know of each other, so each starts at random.
    pub(super) fn of(spec: &PartitionSpec) -> Option<Self> {
        let AutoLayout { count, by: SpreadBy::Runs(rows) } = spec.auto_layout()? else { return None };
        let (current, run_rows) = (uuid::Uuid::new_v4().as_fields().0 % count, rows as usize);
        Some(Self { partitions: count, current, run_rows, left: run_rows, runs: 0 })
    }

    /// The next rows as slices, in their order.
    pub(super) fn split(&mut self, batch: &RecordBatch) -> Vec<(PartitionKey, RecordBatch)> {
        let (mut parts, mut start) = (Vec::new(), 0);
        while start < batch.num_rows() {
            let rows = self.left.min(batch.num_rows() - start);
            parts.push((AutoLayout::key(self.current), batch.slice(start, rows)));
            start += rows;
            self.left -= rows;
            if self.left == 0 {
                self.start_run();
            }
        }
        parts
    }

    fn start_run(&mut self) {
        self.current = (self.current + 1) % self.partitions;
        self.runs += 1;
        if self.runs.is_multiple_of(LAPS * self.partitions as usize) {
            self.run_rows *= 2;
        }
        self.left = self.run_rows;
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, sync::Arc};

    use arrow::{
        array::{ArrayRef, AsArray, Int32Array},
        datatypes::Int32Type,
    };

    use super::*;

    #[test]
    fn rows_keep_their_order_in_long_and_even_runs() {
        let values = Arc::new(Int32Array::from_iter_values(0..100_000)) as ArrayRef;
        let rows = RecordBatch::try_from_iter([("v", values)]).unwrap();
        let mut sender = RoundRobin::of(&AutoLayout { count: 16, by: SpreadBy::Runs(64) }.spec()).unwrap();
        let mut partitions: BTreeMap<PartitionKey, Vec<i32>> = BTreeMap::new();
        for (key, part) in (0..100).flat_map(|at| sender.split(&rows.slice(at * 1000, 1000))) {
            partitions.entry(key).or_default().extend(part.column(0).as_primitive::<Int32Type>().values());
        }
        for own in partitions.values() {
            assert!(own.is_sorted() && own.len().abs_diff(100_000 / 16) <= 512, "{}", own.len());
            assert!(own.chunk_by(|a, b| a + 1 == *b).count() <= 30);
        }
        let mut all: Vec<i32> = partitions.into_values().flatten().collect();
        all.sort_unstable();
        assert!(all.into_iter().eq(0..100_000));
    }
}
