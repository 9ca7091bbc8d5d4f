//! Each piece with its copies, against the sorted rows of its whole partition.
use arrow::{
    array::{AsArray, Int64Array, RecordBatch},
    datatypes::{Int32Type, Int64Type},
};
use datafusion::{datasource::memory::MemorySourceConfig, physical_plan::collect};

use super::*;
use crate::plan::salt::encode_keys;

const ROWS: i64 = 900;
const DESCENDING: OrderColumn = OrderColumn { index: 0, descending: true, nulls_first: true };

/// Two of three rows have the hot key NULL. The sort key has many ties and some NULLs.
fn batch(ids: std::ops::Range<i64>) -> RecordBatch {
    let column = |value: fn(i64) -> Option<i64>| Arc::new(ids.clone().map(value).collect::<Int64Array>()) as ArrayRef;
    let columns = [
        ("key", column(|id| (id % 3 == 0).then_some(id % 7)), true),
        ("order", column(|id| (id % 50 != 1).then_some(id * 37 % 41)), true),
        ("sum", column(|id| (id % 4 != 0).then_some(id - 400)), true),
        ("min", column(|id| Some(id * 101 % 997)), false),
    ];
    RecordBatch::try_from_iter_with_nullable(columns).unwrap()
}

struct Row {
    /// In the order of the window.
    place: (i64, i64),
    piece: i32,
    is_copy: bool,
    sum: Option<i64>,
    min: Option<i64>,
}

/// The sorted rows of three streams, after a trip through the codec.
async fn cut(cutting: Cutting) -> Vec<Row> {
    let stream = |first: i64| (first..first + ROWS / 3).step_by(30).map(|id| batch(id..id + 30)).collect::<Vec<_>>();
    let streams = [stream(0), stream(300), stream(600), Vec::new()];
    let input: Arc<dyn ExecutionPlan> = MemorySourceConfig::try_new_exec(&streams, batch(0..1).schema(), None).unwrap();
    let bytes = WindowPiecesExec::try_new(Arc::clone(&input), cutting).unwrap().encode();
    let node = WindowPiecesExec::decode(&bytes, &[input]).unwrap();
    let mut rows = Vec::new();
    for batch in collect(Arc::new(node), Arc::default()).await.unwrap() {
        let [order, sums, minima, ties]: [Vec<Option<i64>>; 4] =
            [1, 2, 3, 6].map(|column| batch.column(column).as_primitive::<Int64Type>().iter().collect());
        rows.extend((0..batch.num_rows()).map(|row| Row {
            place: (order[row].map_or(i64::MIN, |value| -value), ties[row].unwrap()),
            piece: batch.column(4).as_primitive::<Int32Type>().value(row),
            is_copy: batch.column(5).as_boolean().value(row),
            sum: sums[row],
            min: minima[row],
        }));
    }
    rows.sort_by_key(|row| row.place);
    rows
}

#[tokio::test]
async fn a_piece_sees_its_neighbours_the_ends_and_the_totals_of_the_others() {
    let numbers = |values: Vec<Option<i64>>| [Arc::new(Int64Array::from(values)) as ArrayRef];
    let key = encode_keys(&numbers(vec![None])).unwrap().row(0).data().to_vec();
    // The first piece has only NULLs, and the second one no row.
    let bounds = numbers([99, 50, 30, 29, 10].map(Some).to_vec());
    let bounds = encode_order(&[DESCENDING], &bounds).unwrap().unwrap();
    let rows = cut(Cutting {
        partition_by: vec![0],
        order_by: vec![OrderColumn { index: 1, ..DESCENDING }],
        hot_keys: vec![HotKey { key, bounds: bounds.iter().map(|bound| bound.data().to_vec()).collect() }],
        before: 3,
        after: 2,
        ends: true,
        breaks_ties: true,
        sums: vec![2],
        minima: vec![3],
        maxima: Vec::new(),
    })
    .await;
    let whole: Vec<&Row> = rows.iter().filter(|row| row.piece > 0 && !row.is_copy).collect();
    assert_eq!((whole.len(), rows.iter().filter(|row| row.piece == 0).count()), (600, 300));
    assert!(whole.windows(2).all(|pair| pair[0].place < pair[1].place && pair[0].piece <= pair[1].piece));
    let places = |rows: &[&Row]| rows.iter().map(|row| row.place).collect::<Vec<_>>();
    let totals = |rows: &[&Row]| {
        (rows.iter().filter_map(|row| row.sum).sum::<i64>(), rows.iter().filter_map(|row| row.min).min())
    };
    for piece in [1, 3, 4, 5, 6] {
        let own: Vec<&Row> = rows.iter().filter(|row| row.piece == piece).collect();
        let (first, count) = (own.iter().position(|row| !row.is_copy), own.iter().filter(|row| !row.is_copy).count());
        let (first, start) = (first.unwrap(), whole.iter().position(|row| row.piece == piece).unwrap());
        let (before, after) = (start.min(3), (whole.len() - start - count).min(2));
        let near = |rows: &[&Row], at: usize| places(&rows[at - before..at + count + after]);
        assert_eq!(near(&own, first), near(&whole, start), "piece {piece}");
        assert_eq!((own[0].place, own[own.len() - 1].place), (whole[0].place, whole[599].place), "piece {piece}");
        assert_eq!(totals(&own[..first]), totals(&whole[..start]), "piece {piece}");
        assert_eq!(totals(&own), totals(&whole), "piece {piece}");
        assert!(own.len() - count <= 3 * (3 + 2 + 2), "piece {piece} has {} copies", own.len() - count);
    }
}

#[test]
fn a_column_that_is_missing_or_cannot_be_carried_is_refused() {
    let rows =
        RecordBatch::try_from_iter([("flag", Arc::new(arrow::array::BooleanArray::from(vec![true])) as ArrayRef)]);
    let input: Arc<dyn ExecutionPlan> =
        MemorySourceConfig::try_new_exec(&[Vec::new()], rows.unwrap().schema(), None).unwrap();
    for cutting in
        [Cutting { partition_by: vec![1], ..Cutting::default() }, Cutting { sums: vec![0], ..Cutting::default() }]
    {
        assert!(WindowPiecesExec::try_new(Arc::clone(&input), cutting).is_err());
    }
}
