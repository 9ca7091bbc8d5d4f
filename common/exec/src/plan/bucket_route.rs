//! A shuffle key that sends each row to the task that reads its bucket.
//!
//! Shuffles route only by DataFusion's hash. So the key is a *token*: an integer whose hash picks the wanted output.
//! Within its task, a row gets the stream that a local repartition on the original keys would give it.
use std::sync::Arc;

use ancho_core::partition::hash;
use ancho_kernels::number_hash::remainder;
use arrow::{
    array::{ArrayRef, UInt32Array},
    datatypes::{DataType, Field},
};
use datafusion::{
    common::{ScalarValue, hash_utils::create_hashes, internal_datafusion_err},
    error::Result,
    logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility},
    physical_expr::{PhysicalExpr, ScalarFunctionExpr, expressions::Literal},
    physical_plan::repartition::REPARTITION_RANDOM_STATE,
};
use prost::Message;

const NAME: &str = "ancho_bucket_route";

/// Where the rows of a shuffle go.
#[derive(Clone, PartialEq, Message)]
pub struct BucketRoute {
    /// The position of the key that is bucketed.
    #[prost(uint32, tag = "1")]
    pub key: u32,
    #[prost(uint32, tag = "2")]
    pub hash_version: u32,
    /// The task of each bucket.
    #[prost(uint32, repeated, tag = "3")]
    pub tasks: Vec<u32>,
    /// Streams of each task.
    #[prost(uint32, tag = "4")]
    pub streams: u32,
    /// [`tokens`] for all streams of all tasks.
    #[prost(uint32, repeated, tag = "5")]
    pub tokens: Vec<u32>,
}

impl BucketRoute {
    /// The key that replaces `keys` in a shuffle.
    #[must_use]
    pub fn shuffle_key(&self, keys: &[Arc<dyn PhysicalExpr>]) -> Arc<dyn PhysicalExpr> {
        let route: Arc<dyn PhysicalExpr> = Arc::new(Literal::new(ScalarValue::Binary(Some(self.encode_to_vec()))));
        let arguments = std::iter::once(route).chain(keys.iter().cloned()).collect();
        let result = Arc::new(Field::new(NAME, DataType::UInt32, true));
        Arc::new(ScalarFunctionExpr::new(NAME, function(), arguments, result, Arc::default()))
    }

    /// The route of such a key.
    #[must_use]
    pub fn of(key: &Arc<dyn PhysicalExpr>) -> Option<Self> {
        let call = key.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == NAME)?;
        Self::from_value(call.args().first()?.downcast_ref::<Literal>()?.value())
    }

    fn from_value(value: &ScalarValue) -> Option<Self> {
        let ScalarValue::Binary(Some(bytes)) = value else { return None };
        Self::decode(bytes.as_slice()).ok().filter(|route| {
            let tasks = route.tokens.len().checked_div(route.streams as usize).unwrap_or(0);
            route.tasks.iter().max().is_some_and(|last| (*last as usize) < tasks)
        })
    }

    fn evaluate(&self, keys: &[ArrayRef]) -> Result<UInt32Array> {
        let key = keys.get(self.key as usize).ok_or_else(|| internal_datafusion_err!("{NAME} lacks its key"))?;
        let buckets = hash::buckets(self.hash_version, key, self.tasks.len() as u32)?;
        let streams = u64::from(self.streams);
        let rows = buckets.values().iter().zip(shuffle_hashes(keys, key.len())?);
        Ok(UInt32Array::from_iter_values(rows.map(|(bucket, hash)| {
            self.tokens[(u64::from(self.tasks[*bucket as usize]) * streams + remainder(hash, streams)) as usize]
        })))
    }
}

type Keys = Vec<Arc<dyn PhysicalExpr>>;

/// The keys for both steps of a shuffle that finds a row's task first and its stream there. The first step makes so many
/// `partitions`, which go to the `lanes` of all tasks in turn. `salt` makes the hashes of the steps differ.
///
/// # Errors
/// No token is found for a partition.
pub fn in_two_steps(
    keys: &[Arc<dyn PhysicalExpr>],
    salt: Arc<dyn PhysicalExpr>,
    lanes: usize,
    partitions: usize,
) -> Result<(Keys, Keys)> {
    let routed = keys.first().and_then(|key| Some((BucketRoute::of(key)?, key.children())));
    let Some((route, arguments)) = routed else { return Ok(([keys, &[salt]].concat(), keys.to_vec())) };
    let keys: Keys = arguments.into_iter().skip(1).cloned().collect();
    let tasks = route.tokens.len() / route.streams as usize;
    let tokens = tokens(partitions).ok_or_else(|| internal_datafusion_err!("a shuffle's output has no token"))?;
    let of_task = |task: usize| tokens.chunks(lanes).skip(task).step_by(tasks).flatten().copied();
    let route =
        BucketRoute { streams: (partitions / tasks) as u32, tokens: (0..tasks).flat_map(of_task).collect(), ..route };
    Ok((vec![route.shuffle_key(&[&keys[..], &[salt]].concat())], keys))
}

fn shuffle_hashes(keys: &[ArrayRef], rows: usize) -> Result<Vec<u64>> {
    let mut hashes = vec![0; rows];
    create_hashes(keys, REPARTITION_RANDOM_STATE.random_state(), &mut hashes)?;
    Ok(hashes)
}

/// For each output of a shuffle, an integer that is sent there. `None` if the search misses one.
#[must_use]
pub fn tokens(outputs: usize) -> Option<Vec<u32>> {
    const MAX_ROUNDS: usize = 256;
    // Xorshift, since the hashes of consecutive integers miss some outputs.
    let mut candidates = std::iter::successors(Some(1_u32), |x| {
        let x = x ^ (x << 13);
        let x = x ^ (x >> 17);
        Some(x ^ (x << 5))
    });
    let mut found = vec![None; outputs];
    for _ in 0..MAX_ROUNDS {
        let tried = UInt32Array::from(Vec::from_iter(candidates.by_ref().take(4 * outputs)));
        let hashes = shuffle_hashes(&[Arc::new(tried.clone())], tried.len()).ok()?;
        for (token, hash) in tried.values().iter().zip(hashes) {
            found[(hash % outputs as u64) as usize] = Some(*token);
        }
        if !found.contains(&None) {
            break;
        }
    }
    found.into_iter().collect()
}

/// Only the sessions of tasks have it, so SQL cannot call it.
pub(super) fn function() -> Arc<ScalarUDF> {
    Arc::new(ScalarUDF::from(RouteByBucket(Signature::variadic_any(Volatility::Immutable))))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct RouteByBucket(Signature);

impl ScalarUDFImpl for RouteByBucket {
    fn name(&self) -> &'static str {
        NAME
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::UInt32)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let malformed = || internal_datafusion_err!("{NAME} has no valid route");
        let [ColumnarValue::Scalar(route), keys @ ..] = call.args.as_slice() else { return Err(malformed()) };
        let keys = keys.iter().map(|key| key.to_array(call.number_rows)).collect::<Result<Vec<_>>>()?;
        Ok(ColumnarValue::Array(Arc::new(BucketRoute::from_value(route).ok_or_else(malformed)?.evaluate(&keys)?)))
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{Int64Array, RecordBatch};
    use datafusion::{
        physical_expr::expressions::{Column, lit},
        physical_plan::{metrics::Time, repartition::BatchPartitioner},
    };

    use super::*;

    fn partition(batch: RecordBatch, keys: Vec<Arc<dyn PhysicalExpr>>, outputs: usize) -> Vec<(usize, RecordBatch)> {
        let mut partitioner = BatchPartitioner::new_hash_partitioner(keys, outputs, Time::new()).unwrap();
        partitioner.partition_iter(batch).unwrap().map(Result::unwrap).collect()
    }

    #[test]
    fn every_output_has_a_token() {
        assert_eq!((1..=300).chain([1000, 1024, 4096]).find(|outputs| tokens(*outputs).is_none()), None);
    }

    #[test]
    fn rows_reach_the_task_of_their_bucket_and_the_stream_of_their_keys() {
        let k: ArrayRef = Arc::new((0..2000).map(|k| (k % 9 > 0).then_some(k)).collect::<Int64Array>());
        let v: ArrayRef = Arc::new(Int64Array::from_iter_values(0..2000));
        let batch = RecordBatch::try_from_iter([("v", v), ("k", k)]).unwrap();
        let keys: Vec<Arc<dyn PhysicalExpr>> = vec![Arc::new(Column::new("v", 0)), Arc::new(Column::new("k", 1))];
        for streams in [2, 5, 32] {
            let (tasks, tokens) = (vec![2, 0, 0, 1, 2], tokens(3 * streams).unwrap());
            let route = BucketRoute { key: 1, hash_version: 1, tasks, streams: streams as u32, tokens };
            for (output, rows) in partition(batch.clone(), vec![route.shuffle_key(&keys)], 3 * streams) {
                let buckets = hash::buckets(1, rows.column(1), 5).unwrap();
                assert!(buckets.values().iter().all(|b| route.tasks[*b as usize] as usize == output / streams));
                assert_eq!(partition(rows.clone(), keys.clone(), streams), [(output % streams, rows)]);
            }
            let (first, second) = in_two_steps(&[route.shuffle_key(&keys)], lit(1), 2, 30).unwrap();
            assert_eq!(second, keys);
            for (output, rows) in partition(batch.clone(), first, 30) {
                let buckets = hash::buckets(1, rows.column(1), 5).unwrap();
                assert!(buckets.values().iter().all(|b| route.tasks[*b as usize] as usize == output % 6 / 2));
            }
        }
    }
}
