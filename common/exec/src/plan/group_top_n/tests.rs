//! The filter against ranks that are counted row by row.
use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray, Int64Array, RecordBatch, StringViewArray},
    datatypes::Int64Type,
};
use datafusion::{
    datasource::memory::MemorySourceConfig,
    execution::{TaskContext, runtime_env::RuntimeEnvBuilder},
    physical_expr::{PhysicalSortExpr, expressions::Column},
    physical_plan::collect,
};

use super::{GroupTopN, GroupTopNExec, candidates::Candidates};

const ROWS: i64 = 600;

fn group(id: i64) -> Option<i64> {
    (id % 7 > 0).then_some(id % 7)
}

/// Half of the keys differ only after the prefix.
fn key(id: i64) -> String {
    format!("{}{:02}", if id % 2 == 0 { "a prefix that many keys share " } else { "b" }, (ROWS - id) % 22)
}

fn batches() -> Vec<RecordBatch> {
    let batch = |start: i64| {
        let ids = start..start + 100;
        let columns: [(&str, ArrayRef, bool); 3] = [
            ("id", Arc::new(Int64Array::from_iter_values(ids.clone())), false),
            ("g", Arc::new(ids.clone().map(group).collect::<Int64Array>()), true),
            ("k", Arc::new(StringViewArray::from_iter_values(ids.map(key))), false),
        ];
        RecordBatch::try_from_iter_with_nullable(columns).unwrap()
    };
    (0..ROWS).step_by(100).map(batch).collect()
}

fn top(n: usize, with_ties: bool) -> GroupTopN {
    let order_by = vec![PhysicalSortExpr::new_default(Arc::new(Column::new("k", 2)))];
    GroupTopN { partition_by: vec![Arc::new(Column::new("g", 1))], order_by, n, with_ties }
}

fn wanted(n: usize, with_ties: bool) -> Vec<i64> {
    let keys: Vec<(i64, String)> = (0..ROWS).map(|id| (id, key(id))).collect();
    let is_wanted = |(id, own): &&(i64, String)| {
        let peers = keys.iter().filter(|(other, _)| group(*other) == group(*id));
        peers.filter(|(other, theirs)| theirs < own || (!with_ties && theirs == own && other < id)).count() < n
    };
    keys.iter().filter(is_wanted).map(|(id, _)| *id).collect()
}

fn ids(batches: &[RecordBatch]) -> Vec<i64> {
    batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec()).collect()
}

#[test]
fn compactions_leave_exactly_the_first_rows_in_input_order() {
    for (n, with_ties) in [(1, false), (1, true), (5, false), (5, true), (50, true), (100, false)] {
        let input = batches();
        let mut candidates = Candidates::try_new(&top(n, with_ties), input[0].schema(), 16).unwrap();
        for pair in input.chunks(2) {
            pair.iter().for_each(|batch| candidates.push(batch).unwrap());
            candidates.compact().unwrap();
        }
        assert_eq!(ids(&candidates.into_batches()), wanted(n, with_ties), "n={n}, with_ties={with_ties}");
    }
}

#[tokio::test]
async fn without_memory_it_emits_a_superset() {
    // It goes on after each flush for the first, and only passes rows on for the second.
    for n in [2, 30] {
        let runtime = RuntimeEnvBuilder::new().with_memory_limit(1, 1.0).build_arc().unwrap();
        let context = Arc::new(TaskContext::default().with_runtime(Arc::clone(&runtime)));
        let input = MemorySourceConfig::try_new_exec(&[batches()], batches()[0].schema(), None).unwrap();
        let kept = ids(&collect(Arc::new(GroupTopNExec::new(input, top(n, false))), context).await.unwrap());
        assert_eq!(kept.len(), if n == 2 { 6 * 7 * 2 } else { 600 });
        assert!(wanted(n, false).iter().all(|id| kept.contains(id)));
        assert_eq!(runtime.memory_pool.reserved(), 0);
    }
}
