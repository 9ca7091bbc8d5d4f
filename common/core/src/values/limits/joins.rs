//! Bounds the copies that a join makes of nested values, one for each pair of rows.
//!
//! A join builds a whole batch at once, outside of the memory pool, and operators further up join small batches into full
//! ones. So the copies are counted before they are made: the build side notes its keys and its large rows, and each batch
//! of the probe side is matched against these. Conditions other than the keys are taken to hold.
use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
    task::{Poll, ready},
};

use arrow::array::{Array, RecordBatch};
use datafusion::{
    common::{
        JoinSide, JoinType, NullEquality,
        hash_utils::{RandomState, create_hashes},
    },
    error::Result,
    execution::SendableRecordBatchStream,
    physical_expr::{PhysicalExpr, utils::collect_columns},
    physical_plan::{
        ExecutionPlan,
        joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, stream::poll_fn};
use parking_lot::Mutex;

use super::{memory::process_memory, sizes, too_large};

/// Pairs of rows that end up in one batch.
const BATCH_ROWS: u64 = 8192;

fn limit() -> u64 {
    process_memory() / 4
}

/// Whether the node is a join that copies nested values.
#[must_use]
pub fn copies_nested(node: &Arc<dyn ExecutionPlan>) -> bool {
    sides(node).is_some()
}

/// Makes the inputs of a join count its copies, if it [`copies_nested`]. Call it before the join is executed.
pub fn link(join: &Arc<dyn ExecutionPlan>, build: &JoinInput, probe: &JoinInput) {
    let Some([left, right]) = sides(join) else { return };
    let partitioned =
        join.downcast_ref::<HashJoinExec>().is_some_and(|join| *join.partition_mode() == PartitionMode::Partitioned);
    build.role.get_or_init(|| Role::Build(left));
    probe.role.get_or_init(|| Role::Probe { side: right, builds: Arc::clone(&build.builds), partitioned });
}

/// The finished build sides, by stream.
type Builds = Arc<Mutex<HashMap<usize, Arc<Build>>>>;

/// The state of a plan node that may be an input of a join.
#[derive(Debug, Default)]
pub struct JoinInput {
    role: OnceLock<Role>,
    builds: Builds,
}

#[derive(Debug)]
enum Role {
    Build(Side),
    Probe { side: Side, builds: Builds, partitioned: bool },
}

impl JoinInput {
    /// The rows of one stream; they are untouched unless this input was [`link`]ed.
    #[must_use]
    pub fn watch(&self, stream: usize, rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
        match self.role.get() {
            None => rows,
            Some(Role::Build(side)) => noted(rows, side.clone(), Arc::clone(&self.builds), stream),
            Some(Role::Probe { side, builds, partitioned }) => {
                checked(rows, side.clone(), Arc::clone(builds), if *partitioned { stream } else { 0 })
            }
        }
    }
}

fn noted(mut rows: SendableRecordBatchStream, side: Side, builds: Builds, stream: usize) -> SendableRecordBatchStream {
    let (schema, mut build) = (rows.schema(), Build::default());
    let noted = poll_fn(move |context| {
        let next = ready!(rows.poll_next_unpin(context));
        if next.is_none() {
            builds.lock().entry(stream).or_insert_with(|| Arc::new(std::mem::take(&mut build)));
        }
        Poll::Ready(next.map(|batch| batch.and_then(|batch| build.add(&side, &batch, limit()).map(|()| batch))))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, noted))
}

fn checked(rows: SendableRecordBatchStream, side: Side, builds: Builds, stream: usize) -> SendableRecordBatchStream {
    let (schema, mut copies) = (rows.schema(), Copies::default());
    let checked = rows.map(move |batch| -> Result<RecordBatch> {
        let batch = batch?;
        // A join pairs no rows before it has read its build side.
        let build = builds.lock().get(&stream).cloned();
        if let Some(build) = build {
            copies.add(&build, &side, &batch, limit())?;
        }
        Ok(batch)
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, checked))
}

/// What a join does with the rows of one input.
#[derive(Debug, Clone)]
struct Side {
    keys: Vec<Arc<dyn PhysicalExpr>>,
    nulls_match: bool,
    /// The nested columns that are copied for each pair.
    copied: Vec<usize>,
}

/// The build side and the probe side of a join that copies nested values.
fn sides(node: &Arc<dyn ExecutionPlan>) -> Option<[Side; 2]> {
    let (on, filter, kind, nulls_match) = if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        (join.on(), join.filter(), *join.join_type(), join.null_equality() == NullEquality::NullEqualsNull)
    } else if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
        (Default::default(), join.filter(), *join.join_type(), false)
    } else if node.is::<CrossJoinExec>() {
        (Default::default(), None, JoinType::Inner, false)
    } else {
        return None;
    };
    // The others copy only what they compare.
    let returns_pairs = matches!(kind, JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full);
    let side = |input: &Arc<dyn ExecutionPlan>, which: JoinSide| {
        let keys = on.iter().map(|(left, right)| Arc::clone(if which == JoinSide::Left { left } else { right }));
        let keys: Vec<Arc<dyn PhysicalExpr>> = keys.collect();
        let is_compared = |index: usize| {
            keys.iter().flat_map(collect_columns).any(|column| column.index() == index)
                || filter.is_some_and(|f| f.column_indices().iter().any(|c| c.side == which && c.index == index))
        };
        let schema = input.schema();
        let nested = (0..schema.fields().len()).filter(|index| schema.field(*index).data_type().is_nested());
        let copied = nested.filter(|index| returns_pairs || is_compared(*index)).collect();
        Side { keys, nulls_match, copied }
    };
    let inputs = node.children();
    let sides = [side(inputs.first()?, JoinSide::Left), side(inputs.last()?, JoinSide::Right)];
    sides.iter().any(|side| !side.copied.is_empty()).then_some(sides)
}

impl Side {
    /// The hash of each row's keys, unless the row matches nothing. Without keys all are equal.
    fn hashes(&self, batch: &RecordBatch) -> Result<Vec<Option<u64>>> {
        let rows = batch.num_rows();
        let keys = self.keys.iter().map(|key| key.evaluate(batch)?.into_array(rows)).collect::<Result<Vec<_>>>()?;
        let mut hashes = vec![0_u64; rows];
        create_hashes(&keys, &RandomState::with_seed(0), &mut hashes)?;
        let nulls: Vec<_> = keys.iter().filter_map(Array::logical_nulls).collect();
        let can_match = |row: usize| self.nulls_match || nulls.iter().all(|nulls| nulls.is_valid(row));
        Ok(hashes.into_iter().enumerate().map(|(row, hash)| can_match(row).then_some(hash)).collect())
    }

    /// The large rows and their bytes. A batch of pairs of the others is within `limit`.
    fn large_rows(&self, batch: &RecordBatch, limit: u64) -> Vec<(usize, u64)> {
        let (mut open, mut large) = (vec![(0, batch.num_rows())], Vec::new());
        while let Some((start, end)) = open.pop() {
            let columns = self.copied.iter().map(|index| sizes::range_bytes(batch.column(*index), start, end));
            let bytes = columns.fold(0, u64::saturating_add);
            if bytes <= limit / BATCH_ROWS / 2 {
                continue;
            }
            if end - start > 1 {
                let middle = start + (end - start) / 2;
                open.extend([(start, middle), (middle, end)]);
            } else {
                large.push((start, bytes));
            }
        }
        large
    }
}

/// The rows of a build side.
#[derive(Debug, Default)]
struct Build {
    hashes: Vec<u64>,
    /// The hashes and bytes of the large ones.
    large: Vec<(u64, u64)>,
    /// Made only when either side has a large row.
    by_hash: OnceLock<HashMap<u64, Copies>>,
}

impl Build {
    fn add(&mut self, side: &Side, batch: &RecordBatch, limit: u64) -> Result<()> {
        let hashes = side.hashes(batch)?;
        let large = side.large_rows(batch, limit);
        self.large.extend(large.into_iter().filter_map(|(row, bytes)| hashes[row].map(|hash| (hash, bytes))));
        self.hashes.extend(hashes.into_iter().flatten());
        Ok(())
    }

    /// What is copied of this side for one row of the other.
    fn by_hash(&self) -> &HashMap<u64, Copies> {
        self.by_hash.get_or_init(|| {
            let mut all = HashMap::<u64, Copies>::new();
            for hash in &self.hashes {
                all.entry(*hash).or_default().pairs += 1;
            }
            for (hash, bytes) in &self.large {
                all.entry(*hash).or_default().count(Copies { pairs: 0, bytes: *bytes, widest: *bytes });
            }
            all
        })
    }
}

/// Pairs of rows, and the bytes of the large rows in them.
#[derive(Debug, Clone, Copy, Default)]
struct Copies {
    pairs: u64,
    bytes: u64,
    /// The bytes of the largest pair.
    widest: u64,
}

impl Copies {
    fn count(&mut self, more: Self) {
        self.pairs += more.pairs;
        self.bytes = self.bytes.saturating_add(more.bytes);
        self.widest = self.widest.max(more.widest);
    }

    /// Counts a batch of the probe side, and starts anew once the pairs fill a batch.
    fn add(&mut self, build: &Build, side: &Side, batch: &RecordBatch, limit: u64) -> Result<()> {
        let large = side.large_rows(batch, limit);
        if large.is_empty() && build.large.is_empty() && self.bytes == 0 {
            return Ok(());
        }
        let (hashes, by_hash) = (side.hashes(batch)?, build.by_hash());
        for matched in hashes.iter().flatten().filter_map(|hash| by_hash.get(hash)) {
            self.count(*matched);
        }
        for (row, bytes) in large {
            if let Some(matched) = hashes[row].and_then(|hash| by_hash.get(&hash)) {
                let widest = bytes.saturating_add(matched.widest);
                self.count(Self { pairs: 0, bytes: bytes.saturating_mul(matched.pairs), widest });
            }
        }
        let bytes = self.bytes.min(self.widest.saturating_mul(BATCH_ROWS));
        if bytes > limit {
            return Err(too_large(format!(
                "a join would make {} MiB of copies of lists, maps or structs for one batch; the limit is {} MiB, a \
                 quarter of --memory",
                bytes.div_ceil(1 << 20),
                limit >> 20
            ))
            .into());
        }
        if self.pairs >= BATCH_ROWS {
            *self = Self::default();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{ArrayRef, Int64Array, ListArray},
        datatypes::Int64Type,
    };
    use datafusion::physical_expr::expressions::Column;

    use super::*;

    /// 128 bytes for each row of a batch, or 131 lists of [`LONG`] numbers.
    const LIMIT: u64 = 1 << 20;
    const LONG: usize = 1000;

    /// Runs of rows: how many, their key, and the length of their lists.
    type Rows<'a> = &'a [(usize, Option<i64>, usize)];

    fn batch(runs: Rows) -> RecordBatch {
        let rows = || runs.iter().flat_map(|(count, key, length)| std::iter::repeat_n((*key, *length), *count));
        let keys: ArrayRef = Arc::new(rows().map(|(key, _)| key).collect::<Int64Array>());
        let lists = rows().map(|(_, length)| Some(vec![Some(0_i64); length]));
        let lists: ArrayRef = Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(lists));
        RecordBatch::try_from_iter([("k", keys), ("l", lists)]).unwrap()
    }

    /// Whether so many batches of `probe` pass.
    fn passes(built: Rows, probe: Rows, batches: usize) -> bool {
        let key: Arc<dyn PhysicalExpr> = Arc::new(Column::new("k", 0));
        let side = Side { keys: vec![key], nulls_match: false, copied: vec![1] };
        let (mut build, mut copies) = (Build::default(), Copies::default());
        build.add(&side, &batch(built), LIMIT).unwrap();
        (0..batches).all(|_| copies.add(&build, &side, &batch(probe), LIMIT).is_ok())
    }

    #[test]
    fn a_large_row_of_either_side_counts_for_each_match() {
        let large = [(1, Some(1), LONG), (500, Some(2), 1)];
        for (other, expected) in [((131, Some(1), 0), true), ((132, Some(1), 0), false), ((500, Some(2), 0), true)] {
            assert_eq!(passes(&large, &[other], 1), expected, "{other:?}");
            assert_eq!(passes(&[other], &large, 1), expected, "{other:?}");
        }
        assert!(passes(&[(1, None, LONG)], &[(500, None, 0)], 1));
    }

    #[test]
    fn copies_count_together_up_to_a_full_batch() {
        let built = [(1, Some(1), LONG), (1, Some(2), 0)];
        assert!(!passes(&built, &[(100, Some(1), 0)], 2));
        assert!(passes(&built, &[(100, Some(1), 0), (8192, Some(2), 0)], 2));
        // However many they are, a batch holds only 8,192 of them.
        assert!(passes(&[(100, Some(1), 16)], &[(1000, Some(1), 0)], 1));
    }
}
