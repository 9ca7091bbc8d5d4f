//! Radix partitions against DataFusion's aggregate, with their memory and cancellation.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayData, RecordBatch, UInt32Array},
    compute::{concat_batches, take_record_batch},
    datatypes::DataType,
};
use datafusion::{
    execution::{TaskContext, memory_pool::MemoryConsumer},
    physical_expr::expressions::col,
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy},
        common::collect,
    },
};
use futures::{FutureExt, TryStreamExt};

use super::{
    HashAggregate, Operator,
    blocks::Blocks,
    stream::TURN,
    tests::{Random, by_datafusion, column, node_by, sorted, source},
};
use crate::operators::spill::testing::{context, sliced};

const PLENTY: usize = 1 << 30;

/// `k` is sparse. Its last value has no encoding, and that of `v` is too large for a narrow total.
fn rows(count: usize, distinct: u64) -> RecordBatch {
    let mut random = Random(distinct);
    let mut keys: Vec<Option<i64>> = random.numbers(count, distinct).iter().map(|n| n.map(|n| n << 30)).collect();
    let mut values = random.numbers(count, 1000);
    (keys[count - 1], values[count - 1]) = (Some(i64::MIN), Some(1 << 62));
    let columns = [
        ("k", column(&keys, &DataType::Int64), true),
        ("v", column(&values, &DataType::Int64), true),
        ("f", column(&random.numbers(count, 2), &DataType::Boolean), true),
        ("s", column(&random.numbers(count, 3), &DataType::Utf8View), true),
    ];
    RecordBatch::try_from_iter_with_nullable(columns).unwrap()
}

fn node(keys: &[&str], mode: AggregateMode, input: Vec<RecordBatch>, rows: &RecordBatch) -> AggregateExec {
    let input: Arc<dyn ExecutionPlan> = source(input);
    let keys = keys.iter().map(|name| (col(name, &input.schema()).unwrap(), (*name).to_owned())).collect();
    node_by(PhysicalGroupBy::new_single(keys), mode, input, &source(vec![rows.clone()]))
}

fn operator(node: &AggregateExec, groups: usize) -> HashAggregate {
    HashAggregate::of(node, true).unwrap().partitioning_at(groups)
}

/// Returns the output, and whether it spilled.
async fn run(node: &AggregateExec, groups: usize, context: &Arc<TaskContext>) -> (Vec<RecordBatch>, bool) {
    let operator = operator(node, groups);
    let batches = collect(operator.execute(0, Arc::clone(context)).unwrap()).await.unwrap();
    assert_eq!(context.memory_pool().reserved(), 0);
    assert!(operator.metrics().sum_by_name("radix_partitioned_rows").is_some());
    (batches, operator.metrics().spill_count() > Some(0))
}

#[test]
fn blocks_keep_the_values_nulls_and_order_of_sliced_columns() {
    let batch = rows(100, 50).project(&[0, 2]).unwrap().slice(3, 90);
    let columns: Vec<ArrayData> = batch.columns().iter().map(|column| column.to_data()).collect();
    let picked: Vec<u32> = (0..70).map(|row| row * 7 % 90).collect();
    let mut blocks = Blocks::new(&batch.schema(), 16);
    picked.chunks(37).for_each(|rows| blocks.push(&columns, rows).unwrap());
    assert_eq!((blocks.rows(), blocks.capacity()), (70, 80));
    let found: Vec<RecordBatch> = std::iter::from_fn(|| blocks.pop().unwrap()).collect();
    let expected = take_record_batch(&batch, &UInt32Array::from(picked)).unwrap();
    assert_eq!((concat_batches(&batch.schema(), &found).unwrap(), blocks.capacity()), (expected, 0));
}

#[tokio::test]
async fn all_modes_equal_datafusion() {
    // The first has so many rows for each group that they are merged early.
    for (keys, count) in [(vec!["k"], 16_000), (vec!["s", "k", "f"], 5000)] {
        let (rows, context) = (rows(count, 1300), context(PLENTY, 20));
        let first = |mode| node(&keys, mode, sliced(&rows, 1001), &rows);
        let expected = by_datafusion(first(AggregateMode::Single)).await;
        let (result, _) = run(&first(AggregateMode::Single), 550, &context).await;
        assert!(sorted(&result) == expected && result.iter().all(|batch| batch.num_rows() <= 20));
        let (mut states, _) = run(&first(AggregateMode::Partial), 550, &context).await;
        // After the key without an encoding, a table would not be partitioned.
        let least = column(&[Some(i64::MIN)], &DataType::Int64).to_data();
        states.sort_by_cached_key(|batch| batch["k"].slice(batch.num_rows() - 1, 1).to_data() == least);
        let (result, _) = run(&node(&keys, AggregateMode::Final, states, &rows), 1100, &context).await;
        assert!(sorted(&result) == expected);
    }
}

#[tokio::test]
async fn a_group_is_spilled_to_the_same_file_from_partitions_and_from_one_table() {
    for keys in [vec!["k"], vec!["k", "s"]] {
        // The partitions spill after the second batch, and the last one stays in a single table.
        let rows = rows(25_000, 40_000);
        let batches = vec![rows.slice(0, 1000), rows.slice(1000, 23_500), rows.slice(24_500, 500)];
        let single = node(&keys, AggregateMode::Single, batches, &rows);
        let (result, spilled) = run(&single, 300, &context(1100 << 10, 8192)).await;
        assert!(spilled && sorted(&result) == by_datafusion(single).await);
    }
}

#[tokio::test]
async fn partitions_are_counted_yield_and_are_freed_when_cancelled() {
    let (rows, context) = (rows(25_000, 1 << 30), context(16 << 20, 8192));
    // They shrink a fair share to almost nothing, but leave the pool empty.
    let idle = |_| MemoryConsumer::new("idle").with_can_spill(true).register(context.memory_pool());
    let _idle: Vec<_> = (0..100).map(idle).collect();
    let operator = operator(&node(&["k"], AggregateMode::Single, sliced(&rows, 5000), &rows), 1000);
    let mut stream = operator.execute(0, Arc::clone(&context)).unwrap();
    let first = stream.try_next().await.unwrap().unwrap();
    let held = context.memory_pool().reserved();
    assert!(first.num_rows() < 1000 && held > 1 << 20 && operator.metrics().spill_count() == Some(0));
    for _ in 0..8 {
        stream.try_next().await.unwrap().unwrap();
    }
    assert!((1..held).contains(&context.memory_pool().reserved()));
    std::thread::sleep(TURN);
    assert!(stream.try_next().now_or_never().is_none());
    drop(stream);
    assert_eq!(context.memory_pool().reserved(), 0);
}
