//! The sort against Arrow's, in memory and spilled.
use std::sync::Arc;

use arrow::{
    array::{
        ArrayRef, BooleanArray, Decimal128Array, Float64Array, Int64Array, ListArray, RecordBatch, StringViewArray,
    },
    compute::{SortOptions, cast},
    datatypes::{DataType, Int64Type},
};
use datafusion::{
    datasource::memory::MemorySourceConfig,
    physical_expr::{LexOrdering, PhysicalSortExpr, expressions::col},
    physical_plan::sorts::sort::{SortExec, sort_batch},
};

use super::Sort;
use crate::operators::{
    Operator,
    spill::testing::{concatenated, context, sliced},
};

const ROWS: i64 = 1500;

/// Scattered values around zero; every eleventh is NULL.
fn values(distinct: i64) -> impl Iterator<Item = Option<i64>> {
    (0..ROWS).map(move |row| (row % 11 != 0).then_some(row * 7919 % distinct - distinct / 2))
}

fn table() -> RecordBatch {
    let floats = [f64::NEG_INFINITY, -1.5, f64::MIN_POSITIVE, 0.0, 2.0, f64::INFINITY, f64::NAN];
    let small: ArrayRef = Arc::new(values(5).collect::<Int64Array>());
    let float = |v: i64| floats[(v + 3) as usize];
    let wide = |v: i64| i128::from(v) * 10_i128.pow(35) + 1;
    let text = |v: i64| format!("{} a long shared part {v}", v % 3);
    let list = |v: i64| vec![Some(v % 3), (v > 0).then_some(v)];
    let columns: [(&str, ArrayRef); 11] = [
        ("id", Arc::new(Int64Array::from_iter_values(0..ROWS))),
        ("small", cast(&small, &DataType::Int8).unwrap()),
        ("word", cast(&small, &DataType::Utf8).unwrap()),
        ("big", Arc::new(values(19).map(|v| v.map(|v| v * (i64::MAX / 9))).collect::<Int64Array>())),
        ("flag", Arc::new(values(3).map(|v| v.map(|v| v > 0)).collect::<BooleanArray>())),
        ("float", Arc::new(values(7).map(|v| v.map(float)).collect::<Float64Array>())),
        ("wide", Arc::new(values(13).map(|v| v.map(wide)).collect::<Decimal128Array>())),
        ("text", Arc::new(values(701).map(|v| v.map(text)).collect::<StringViewArray>())),
        ("name", Arc::new(StringViewArray::from_iter_values((0..ROWS).map(|v| format!("name {}", v % 400))))),
        ("list", Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(values(17).map(|v| v.map(list))))),
        ("none", Arc::new(Int64Array::new_null(ROWS as usize))),
    ];
    RecordBatch::try_from_iter(columns).unwrap()
}

/// Sorts by the keys and then by `id`, compares with Arrow, and returns the number of spill files.
async fn check(table: &RecordBatch, keys: &[&str], options: SortOptions, pool_bytes: usize) -> usize {
    check_limit(table, keys, options, pool_bytes, None).await
}

async fn check_limit(
    table: &RecordBatch,
    keys: &[&str],
    options: SortOptions,
    pool_bytes: usize,
    limit: Option<usize>,
) -> usize {
    let schema = table.schema();
    let keys = keys.iter().chain(&["id"]).map(|key| PhysicalSortExpr::new(col(key, &schema).unwrap(), options));
    let order = LexOrdering::new(keys).unwrap();
    let input = MemorySourceConfig::try_new_exec(&[sliced(table, 25)], Arc::clone(&schema), None).unwrap();
    let sort = Sort::of(&SortExec::new(order.clone(), input).with_fetch(limit)).unwrap();
    let context = context(pool_bytes, 100);
    let sorted = concatenated(sort.execute(0, Arc::clone(&context)).unwrap()).await.unwrap();
    assert_eq!(sorted, sort_batch(table, &order, limit).unwrap(), "{order}");
    assert_eq!(context.memory_pool().reserved(), 0);
    assert_eq!(sort.metrics().output_rows(), Some(sorted.num_rows()));
    sort.metrics().spill_count().unwrap()
}

#[tokio::test]
async fn every_kind_of_key_sorts_as_in_arrow() {
    let table = table();
    let orders: [&[&str]; 6] = [
        &["small", "flag", "word"],
        &["big", "float", "wide"],
        &["none", "text"],
        &["word", "name"],
        &["wide", "list"],
        &["float", "text", "list"],
    ];
    for keys in orders {
        for (descending, nulls_first) in [(false, false), (true, false), (true, true)] {
            assert_eq!(check(&table, keys, SortOptions { descending, nulls_first }, 1 << 30).await, 0);
        }
    }
}

#[tokio::test]
async fn runs_are_spilled_and_merged_in_passes() {
    // Each of the 60 batches is a run, and two runs are merged at a time.
    assert_eq!(check(&table(), &["word", "text"], SortOptions::default(), 1000).await, 60 + 58);
}

#[tokio::test]
async fn a_limit_keeps_the_first_rows_among_ties_and_on_disk() {
    let (table, options) = (table(), SortOptions::default());
    for (keys, limit) in
        [(["small", "text"], 1), (["text", "float"], 170), (["wide", "name"], 900), (["flag", "big"], 9999)]
    {
        assert_eq!(check_limit(&table, &keys, options, 1 << 30, Some(limit)).await, 0);
        assert_eq!(check_limit(&table, &keys, !options, 1 << 30, Some(limit)).await, 0);
    }
    assert!(check_limit(&table, &["text"], !options, 100_000, Some(150)).await > 0);
}

#[tokio::test]
async fn no_row_and_one_row_need_no_sorting() {
    for rows in [0, 1] {
        assert_eq!(check(&table().slice(0, rows), &["text"], SortOptions::default(), 1 << 30).await, 0);
    }
}
