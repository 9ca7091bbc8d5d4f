//! Compares spilled ASOF joins with a model, and counts the rows that they read.
use std::{collections::BTreeSet, sync::Arc};

use arrow::{array::make_comparator, compute::SortOptions};
use datafusion::common::{JoinType, utils::normalize_float_zero};
use futures::TryStreamExt;

use super::{
    HashJoin, Operator,
    search_tests::{Inputs, leaf, rows},
    tests::{run, spilled},
};
use crate::operators::spill::testing::context;

const MEMORY: usize = 12_000;

/// Of build rows with equal values, any may be the match.
#[tokio::test]
async fn a_merge_finds_a_nearest_row_among_ties_and_nulls() {
    let inputs = Inputs::new(6, 200, 90);
    let cases = [
        ("x", "true", false),
        ("x", "true", true),
        ("f", "by > 0 AND py < 9", true),
        ("f", "bs = ps", false),
        ("s", "(bf IS NOT DISTINCT FROM pf)", true),
        ("d", "by < -13", false),
        ("e", "by <> py", true),
    ];
    for (case, (column, rest, keyed)) in cases.into_iter().enumerate() {
        let values = normalize_float_zero(inputs.build.column_by_name(&format!("b{column}")).unwrap());
        for (at, op) in ["<", "<=", ">", ">="].into_iter().enumerate() {
            let compare = make_comparator(&values, &values, SortOptions::new(op.starts_with('<'), false)).unwrap();
            let (inequality, variant) = (format!("b{column} {op} p{column}"), case + at);
            let pairs = inputs.expected(JoinType::Right, &format!("{inequality} AND {rest}"), keyed);
            let (kind, searched) = if variant % 4 == 1 { (JoinType::Full, ", bi") } else { (JoinType::Right, "") };
            let sql = format!("{rest} AND ancho_asof({inequality}{searched})");
            let (streams, ordered) = (1 + variant % 3, variant % 6 == 0);
            let mut join = inputs.join(kind, &sql, keyed, streams);
            Arc::make_mut(&mut join.spec).ordered = ordered;
            let mut found = run(&join, MEMORY).await.unwrap();
            assert!(spilled(&join), "{sql}");
            if !ordered {
                found.sort_by_key(|pair| (pair[1].is_none(), pair[1], pair[0]));
            }
            let mut unmatched: BTreeSet<_> = (0..200).filter(|_| kind == JoinType::Full).map(Some).collect();
            for (pair, candidates) in found.iter().zip(pairs.chunk_by(|a, b| a[1] == b[1])) {
                let mut others = candidates.iter().filter_map(|other| other[0].zip(pair[0]));
                let is_nearest = others.all(|(other, own)| compare(own as usize, other as usize).is_le());
                assert!(candidates.contains(pair) && is_nearest, "{sql}: {pair:?} of {candidates:?}");
                unmatched.remove(&pair[0]);
            }
            assert_eq!(found[90..], unmatched.into_iter().map(|row| vec![row, None]).collect::<Vec<_>>(), "{sql}");
        }
    }
}

fn large_join(count: usize, keyed: bool, streams: usize) -> HashJoin {
    let mut join = Inputs::new(7, 10, 10).join(JoinType::Right, "ancho_asof(bi < pi)", keyed, streams);
    (join.build, join.probe) = (leaf(&rows("b", 1, count), 1), leaf(&rows("p", 2, count), streams));
    join
}

#[tokio::test]
async fn a_side_is_sorted_once_and_each_stream_reads_the_build_side_once() {
    const ROWS: usize = 2000;
    for (keyed, streams) in [(false, 1), (false, 8), (true, 8), (true, 1)] {
        let join = large_join(ROWS, keyed, streams);
        assert_eq!(run(&join, 4 * MEMORY).await.unwrap().len(), ROWS);
        let read = join.metrics().sum_by_name("spill_read_rows").unwrap().as_usize();
        let written = join.metrics().spilled_rows().unwrap();
        // A build side that is not shared is first split by its keys, and its small parts once more.
        let splitting = if keyed && streams == 1 { 2 * ROWS } else { 0 };
        assert!((2 * ROWS..=(2 + streams) * ROWS + splitting).contains(&read), "{keyed}, {streams}: read {read}");
        assert!(written <= 3 * ROWS + splitting, "{keyed}, {streams}: wrote {written}");
    }
}

#[tokio::test]
async fn a_cancelled_merge_frees_its_memory() {
    let (join, context) = (large_join(1000, false, 1), context(4 * MEMORY, 32));
    let mut stream = join.execute(0, Arc::clone(&context)).unwrap();
    assert!(stream.try_next().await.unwrap().is_some());
    assert!(spilled(&join) && context.memory_pool().reserved() > 0);
    drop(stream);
    assert_eq!(context.memory_pool().reserved(), 0);
}
