//! Splits rows into spill files by the hash of their keys.
use std::sync::Arc;

use arrow::{
    array::{ArrayRef, BooleanArray, BooleanBufferBuilder, RecordBatch},
    datatypes::SchemaRef,
};
use datafusion::{error::Result, execution::TaskContext, physical_plan::metrics::SpillMetrics};

use super::{Spilled, Splitter, Writer, gather, used_bytes};

/// Input is held until it has this many bytes, so that the batches of a partition are not tiny.
const BUFFER_BYTES: usize = 2 << 20;
/// Or this many batches, each of which may keep larger buffers alive.
const BUFFER_BATCHES: usize = 64;

/// Rows with equal keys, NULLs included, go to the same partition, in their input order. Two partitioners agree if their
/// `parts`, `level` and key types are equal.
#[derive(Debug)]
pub(in crate::operators) struct Partitioner {
    schema: SchemaRef,
    splitter: Splitter,
    batch_rows: usize,
    writers: Vec<Writer>,
    held: Vec<RecordBatch>,
    held_bytes: usize,
    /// For each partition, its rows in `held`.
    rows: Vec<Vec<(usize, usize)>>,
}

impl Partitioner {
    /// `level` seeds the hash: a partition that is split again needs another.
    pub(in crate::operators) fn new(
        context: &TaskContext,
        schema: SchemaRef,
        parts: usize,
        level: u32,
        metrics: SpillMetrics,
    ) -> Result<Self> {
        let writers = (0..parts).map(|_| Writer::new(context, Arc::clone(&schema), metrics.clone()));
        Ok(Self {
            writers: writers.collect::<Result<_>>()?,
            schema,
            splitter: Splitter::new(parts, level),
            batch_rows: context.session_config().batch_size(),
            held: Vec::new(),
            held_bytes: 0,
            rows: vec![Vec::new(); parts],
        })
    }

    /// `keys` have one value for each row of `batch`.
    pub(in crate::operators) fn push(&mut self, batch: &RecordBatch, keys: &[ArrayRef]) -> Result<()> {
        self.hold(batch, keys, &[])
    }

    /// The same without the rows of the partitions `excepted`. Returns which rows those are.
    pub(in crate::operators) fn push_except(
        &mut self,
        batch: &RecordBatch,
        keys: &[ArrayRef],
        excepted: &[usize],
    ) -> Result<BooleanArray> {
        self.hold(batch, keys, excepted)?;
        let mut left = BooleanBufferBuilder::new(batch.num_rows());
        left.append_n(batch.num_rows(), false);
        for part in excepted {
            self.splitter.rows_of(*part).iter().for_each(|row| left.set_bit(*row as usize, true));
        }
        Ok(BooleanArray::new(left.finish(), None))
    }

    fn hold(&mut self, batch: &RecordBatch, keys: &[ArrayRef], excepted: &[usize]) -> Result<()> {
        self.splitter.split(keys, batch.num_rows())?;
        let (index, mut taken) = (self.held.len(), 0);
        for (part, rows) in self.rows.iter_mut().enumerate().filter(|(part, _)| !excepted.contains(part)) {
            let own = self.splitter.rows_of(part);
            rows.extend(own.iter().map(|row| (index, *row as usize)));
            taken += own.len();
        }
        if taken > 0 {
            self.held.push(batch.clone());
            self.held_bytes += used_bytes(batch) + taken * size_of::<(usize, usize)>();
        }
        if self.held_bytes >= BUFFER_BYTES || self.held.len() >= BUFFER_BATCHES {
            self.flush()?;
        }
        Ok(())
    }

    /// For rows that a [`Splitter`] of the same level has assigned to `part`.
    pub(in crate::operators) fn push_to(&mut self, part: usize, batch: &RecordBatch) -> Result<()> {
        self.flush()?;
        self.writers[part].push(batch)
    }

    /// One entry for each partition, empty ones included.
    pub(in crate::operators) fn finish(mut self) -> Result<Vec<Spilled>> {
        self.flush()?;
        self.writers.into_iter().map(Writer::finish).collect()
    }

    fn flush(&mut self) -> Result<()> {
        // Partitions share the cache lines of the input, which a write between two of them would evict.
        let mut gathered = Vec::new();
        for (part, rows) in self.rows.iter_mut().enumerate() {
            for chunk in std::mem::take(rows).chunks(self.batch_rows) {
                gathered.push((part, gather(&self.schema, &self.held, chunk)?));
            }
        }
        self.held.clear();
        self.held_bytes = 0;
        for (part, batch) in gathered {
            self.writers[part].push(&batch)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use arrow::{
        array::{AsArray, Int64Array},
        compute::filter_record_batch,
        datatypes::Int64Type,
    };
    use datafusion::physical_plan::{common::collect, metrics::ExecutionPlanMetricsSet};

    use super::*;

    async fn split(batches: &[RecordBatch], level: u32) -> Vec<Vec<RecordBatch>> {
        let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
        let mut partitioner =
            Partitioner::new(&TaskContext::default(), batches[0].schema(), 4, level, metrics).unwrap();
        for batch in batches {
            partitioner.push(batch, batch.columns()).unwrap();
        }
        let mut parts = Vec::new();
        for spilled in partitioner.finish().unwrap() {
            let batches = collect(spilled.read().unwrap()).await.unwrap();
            assert_eq!(batches.iter().map(RecordBatch::num_rows).sum::<usize>(), spilled.rows());
            parts.push(batches);
        }
        parts
    }

    #[tokio::test]
    async fn equal_keys_stay_together_and_the_next_level_splits_them_anew() {
        let keys: ArrayRef = Arc::new((0..400).map(|i| (i > 0).then_some(i)).collect::<Int64Array>());
        let batch = RecordBatch::try_from_iter([("k", keys)]).unwrap();
        let parts = split(&[batch.clone(), batch], 0).await;
        let mut found: HashMap<Option<i64>, Vec<usize>> = HashMap::new();
        for (part, batches) in parts.iter().enumerate() {
            for key in batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().iter()) {
                found.entry(key).or_default().push(part);
            }
        }
        assert_eq!(found.len(), 400);
        assert!(found.values().all(|parts| parts.len() == 2 && parts[0] == parts[1]));
        assert!(split(&parts[0], 1).await.iter().all(|batches| !batches.is_empty()));
    }

    #[tokio::test]
    async fn the_rows_of_an_excepted_partition_are_left_to_the_caller() {
        let keys: ArrayRef = Arc::new(Int64Array::from_iter_values(0..400));
        let batch = RecordBatch::try_from_iter([("k", keys)]).unwrap();
        let all = split(std::slice::from_ref(&batch), 0).await;
        let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
        let mut partitioner = Partitioner::new(&TaskContext::default(), batch.schema(), 4, 0, metrics).unwrap();
        let left = partitioner.push_except(&batch, batch.columns(), &[2]).unwrap();
        assert_eq!(filter_record_batch(&batch, &left).unwrap(), all[2][0]);
        let spilled: Vec<usize> = partitioner.finish().unwrap().iter().map(Spilled::rows).collect();
        assert_eq!(spilled, [all[0][0].num_rows(), all[1][0].num_rows(), 0, all[3][0].num_rows()]);
    }
}
