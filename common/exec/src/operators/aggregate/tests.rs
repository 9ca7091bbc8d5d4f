//! The group numbers against a plain model, and the operator against DataFusion's.
use std::{collections::HashMap, sync::Arc};

use ancho_core::ipc::string_views::{allocated_bytes, buffers};
use ancho_semantics::exact::{average::exact_average, sum::checked_sum};
use arrow::{
    array::{Array, ArrayRef, BooleanArray, Decimal128Array, Int64Array, RecordBatch, StringViewArray},
    compute::{cast, take},
    datatypes::{DataType, Field, Schema, TimeUnit},
    row::{RowConverter, SortField},
};
use datafusion::{
    common::ScalarValue,
    datasource::memory::MemorySourceConfig,
    execution::{TaskContext, runtime_env::RuntimeEnvBuilder},
    functions_aggregate::{count::count_udaf, min_max::max_udaf},
    physical_expr::{
        aggregate::AggregateExprBuilder,
        expressions::{col, lit},
    },
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy},
        collect,
        metrics::MetricsSet,
    },
    prelude::SessionConfig,
};
use futures::TryStreamExt;

use super::{HashAggregate, Operator, keys::Keys};

pub(super) struct Random(pub(super) u64);

impl Random {
    fn below(&mut self, bound: u64) -> i64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 24) % bound) as i64
    }

    /// Numbers around 0, with runs and NULLs.
    pub(super) fn numbers(&mut self, rows: usize, distinct: u64) -> Vec<Option<i64>> {
        let mut last = None;
        let mut next = || {
            last = match self.below(12) {
                0 => None,
                1 | 2 => last,
                _ => Some(self.below(distinct) - distinct as i64 / 2),
            };
            last
        };
        (0..rows).map(|_| next()).collect()
    }
}

pub(super) fn column(numbers: &[Option<i64>], data_type: &DataType) -> ArrayRef {
    let numbers = numbers.iter().copied();
    let text = |n: i64| if n % 2 == 0 { n.to_string() } else { format!("a long préfix {n}") };
    let values: ArrayRef = match data_type {
        DataType::Utf8 | DataType::Utf8View => Arc::new(numbers.map(|n| n.map(text)).collect::<StringViewArray>()),
        DataType::Boolean => Arc::new(numbers.map(|n| n.map(|n| n % 2 == 0)).collect::<BooleanArray>()),
        DataType::Decimal128(..) => {
            let decimals: Decimal128Array = numbers.map(|n| n.map(i128::from)).collect();
            Arc::new(decimals.with_data_type(data_type.clone()))
        }
        _ => Arc::new(numbers.collect::<Int64Array>()),
    };
    cast(&values, data_type).unwrap()
}

/// Rows in a form that can be compared.
fn rows(columns: &[ArrayRef]) -> Vec<Vec<u8>> {
    let fields = columns.iter().map(|column| SortField::new(column.data_type().clone())).collect();
    let rows = RowConverter::new(fields).unwrap().convert_columns(columns).unwrap();
    rows.iter().map(|row| row.data().to_vec()).collect()
}

fn assert_groups_match_the_model(batches: &[Vec<ArrayRef>]) {
    let fields: Vec<_> = batches[0].iter().map(|column| Field::new("k", column.data_type().clone(), true)).collect();
    let schema = Arc::new(Schema::new(fields));
    let (mut keys, mut groups) = (Keys::new(&schema).unwrap(), Vec::new());
    let mut model: HashMap<Vec<u8>, usize> = HashMap::new();
    for batch in batches {
        keys.intern(batch, &mut groups).unwrap();
        assert_eq!(groups.len(), batch[0].len());
        for (row, group) in rows(batch).into_iter().zip(&groups) {
            assert_eq!(*model.entry(row).or_insert(*group), *group, "{schema}");
        }
        assert_eq!(keys.len(), model.len(), "{schema}");
    }
    let (list, half) = (keys.finish().unwrap(), model.len() / 2);
    for range in [0..half, half..model.len()] {
        let listed = rows(&list.columns(range.clone()).unwrap());
        assert!(listed.iter().map(|row| model[row]).eq(range), "{schema}");
    }
}

#[test]
fn groups_match_the_model_for_all_key_types_as_ranges_grow() {
    use DataType::{
        Boolean, Date32, Decimal128, Float64, Int8, Int16, Int32, Int64, Timestamp, UInt64, Utf8, Utf8View,
    };
    let types = [
        vec![Int64],
        vec![Utf8View],
        vec![Utf8],
        vec![Boolean, Int8, Int16],
        vec![Utf8View, Utf8View],
        vec![Date32, Utf8, Decimal128(20, 2)],
        vec![UInt64, Timestamp(TimeUnit::Second, None)],
        vec![Float64, Int32],
        vec![Int32, Int32, Utf8View, Int64, Boolean],
        vec![Utf8View; 5],
    ];
    let mut random = Random(1);
    for types in types {
        let sizes = [(1, 1), (300, 3), (700, 40), (0, 1), (1500, 5000), (1500, 1 << 30), (600, 5000)];
        let batches = sizes.map(|(rows, distinct)| {
            let sliced = |data_type: &DataType| column(&random.numbers(rows + 3, distinct), data_type).slice(3, rows);
            types.iter().map(sliced).collect::<Vec<_>>()
        });
        assert_groups_match_the_model(&batches);
    }
}

#[test]
fn groups_keep_their_numbers_when_a_hash_table_becomes_an_array() {
    let mut random = Random(2);
    let batches: Vec<_> = (0..8).map(|_| vec![column(&random.numbers(4000, 70_000), &DataType::Int32)]).collect();
    assert_groups_match_the_model(&batches);
}

#[test]
fn groups_keep_their_numbers_when_a_value_has_no_encoding() {
    let integers = |values: &[Option<i64>]| column(values, &DataType::Int64);
    let first = [integers(&[None, Some(1), Some(i64::MAX)]), integers(&[Some(1), None, Some(i64::MIN + 1)])];
    let second = [integers(&[Some(1), Some(i64::MIN), None]), integers(&[None, Some(1), Some(1)])];
    assert_groups_match_the_model(&[first.to_vec(), second.to_vec()]);
    let decimals = |values: [i128; 3]| -> Vec<ArrayRef> { vec![Arc::new(Decimal128Array::from(values.to_vec()))] };
    assert_groups_match_the_model(&[decimals([5, 0, 5]), decimals([1 << 64, 0, 5 + (1 << 64)])]);
}

#[test]
fn equal_views_are_one_group_only_while_they_point_into_the_same_buffers() {
    let strings = |suffix: &str| -> ArrayRef {
        Arc::new(StringViewArray::from_iter_values((0..5000).map(|n| format!("a long prefix {n:04}{suffix}"))))
    };
    let (first, second) = (strings("a"), strings("b"));
    let mut random = Random(3);
    let mut some = |strings: &ArrayRef, rows: usize| {
        let indices = Int64Array::from_iter_values((0..rows).map(|_| random.below(5000)));
        vec![take(strings.as_ref(), &indices, None).unwrap()]
    };
    // The long batch makes the cache grow.
    let sizes = [(&first, 2000), (&second, 2000), (&first, 110_000), (&first, 5000), (&second, 2000)];
    assert_groups_match_the_model(&sizes.map(|(strings, rows)| some(strings, rows)));
}

/// Strings of 200 bytes, and NULL in place of 7.
fn long_strings(numbers: impl Iterator<Item = usize>) -> ArrayRef {
    Arc::new(numbers.map(|n| (n != 7).then(|| format!("{n:200}"))).collect::<StringViewArray>())
}

#[test]
fn long_keys_go_out_in_the_buffers_of_their_table_unless_they_fill_little_of_them() {
    let strings = long_strings(0..8000);
    let schema = Arc::new(Schema::new(vec![Field::new("k", DataType::Utf8View, true)]));
    let mut keys = Keys::new(&schema).unwrap();
    keys.intern(std::slice::from_ref(&strings), &mut Vec::new()).unwrap();
    let list = keys.finish().unwrap();
    let [first, second, few] = [0..4000, 4000..8000, 5000..5010].map(|groups| list.columns(groups).unwrap().remove(0));
    assert!(buffers(first.as_ref()).last().unwrap().ptr_eq(&buffers(second.as_ref())[0]));
    assert!(allocated_bytes(second.as_ref()) <= 4000 * 300 && allocated_bytes(few.as_ref()) == 10 * 200);
    assert_groups_match_the_model(&[vec![strings], vec![long_strings(7000..9000)]]);
}

pub(super) fn source(batches: Vec<RecordBatch>) -> Arc<dyn ExecutionPlan> {
    let schema = batches[0].schema();
    MemorySourceConfig::try_new_exec(&[batches], schema, None).unwrap()
}

fn input(batches: usize, distinct: u64) -> Arc<dyn ExecutionPlan> {
    let mut random = Random(distinct);
    let batch = |_| {
        let columns = [
            ("k", column(&random.numbers(5000, distinct), &DataType::Utf8View), true),
            ("v", column(&random.numbers(5000, 1000), &DataType::Int64), true),
            ("f", column(&random.numbers(5000, 2), &DataType::Boolean), true),
        ];
        RecordBatch::try_from_iter_with_nullable(columns).unwrap()
    };
    source((0..batches).map(batch).collect())
}

/// `sum(v), avg(v) FILTER (WHERE f), count(v), max(v) GROUP BY k` over the rows of `raw`, reading `input`.
fn node(mode: AggregateMode, input: Arc<dyn ExecutionPlan>, raw: &Arc<dyn ExecutionPlan>) -> AggregateExec {
    let keys = PhysicalGroupBy::new_single(vec![(col("k", &raw.schema()).unwrap(), "k".to_owned())]);
    node_by(keys, mode, input, raw)
}

pub(super) fn node_by(
    keys: PhysicalGroupBy,
    mode: AggregateMode,
    input: Arc<dyn ExecutionPlan>,
    raw: &Arc<dyn ExecutionPlan>,
) -> AggregateExec {
    let schema = raw.schema();
    let calls = [checked_sum(), exact_average(), count_udaf(), max_udaf()].map(|function| {
        let name = function.name().to_owned();
        let call = AggregateExprBuilder::new(function, vec![col("v", &schema).unwrap()]);
        Arc::new(call.schema(Arc::clone(&schema)).alias(name).build().unwrap())
    });
    let filter = (mode != AggregateMode::Final).then(|| col("f", &schema).unwrap());
    AggregateExec::try_new(mode, keys, calls.to_vec(), vec![None, filter, None, None], input, schema).unwrap()
}

async fn run(node: &AggregateExec, pool: usize) -> (Vec<RecordBatch>, MetricsSet) {
    let config = SessionConfig::new().with_batch_size(3000);
    let runtime = RuntimeEnvBuilder::new().with_memory_limit(pool, 1.0).build_arc().unwrap();
    let context = Arc::new(TaskContext::default().with_session_config(config).with_runtime(runtime));
    let operator = HashAggregate::of(node, true).unwrap();
    let batches: Vec<RecordBatch> = operator.execute(0, Arc::clone(&context)).unwrap().try_collect().await.unwrap();
    assert_eq!(context.memory_pool().reserved(), 0);
    (batches, operator.metrics())
}

pub(super) fn sorted(batches: &[RecordBatch]) -> Vec<Vec<u8>> {
    let mut all: Vec<_> = batches.iter().flat_map(|batch| rows(batch.columns())).collect();
    all.sort_unstable();
    all
}

pub(super) async fn by_datafusion(node: AggregateExec) -> Vec<Vec<u8>> {
    sorted(&collect(Arc::new(node), Arc::new(TaskContext::default())).await.unwrap())
}

#[tokio::test]
async fn all_modes_equal_datafusion_with_and_without_memory() {
    const PLENTY: usize = 1 << 30;
    for (batches, distinct, pool) in [(2, 5, PLENTY), (2, 4000, PLENTY), (7, 100_000, 1)] {
        let raw = input(batches, distinct);
        let single = || node(AggregateMode::Single, Arc::clone(&raw), &raw);
        let expected = by_datafusion(single()).await;
        let (result, metrics) = run(&single(), pool).await;
        assert!(sorted(&result) == expected, "{distinct} keys");
        assert!(result.iter().all(|batch| batch.num_rows() <= 3000));
        assert_eq!(metrics.output_rows(), Some(expected.len()));
        assert_eq!(metrics.spill_count() > Some(0), pool < PLENTY);

        let (states, metrics) = run(&node(AggregateMode::Partial, Arc::clone(&raw), &raw), pool).await;
        assert_eq!(metrics.output_rows() > Some(expected.len()), pool < PLENTY);
        let last = || node(AggregateMode::Final, source(states.clone()), &raw);
        assert!(sorted(&run(&last(), pool).await.0) == expected, "{distinct} keys");
        assert!(by_datafusion(last()).await == expected, "{distinct} keys");
    }
}

#[tokio::test]
async fn rows_are_spilled_without_a_table_after_one_that_did_not_reduce_them() {
    let mut random = Random(5);
    let batch = |number: usize| {
        let columns = [
            ("k", long_strings((number * 6000..).take(6000).map(|row| row % 15_000)), true),
            ("v", column(&random.numbers(6000, 1000), &DataType::Int64), true),
            ("f", column(&random.numbers(6000, 2), &DataType::Boolean), true),
        ];
        RecordBatch::try_from_iter_with_nullable(columns).unwrap()
    };
    let raw = source((0..3).map(batch).collect());
    let expected = by_datafusion(node(AggregateMode::Single, Arc::clone(&raw), &raw)).await;
    let (states, _) = run(&node(AggregateMode::Partial, Arc::clone(&raw), &raw), 1).await;
    for (mode, input) in [(AggregateMode::Single, Arc::clone(&raw)), (AggregateMode::Final, source(states))] {
        let (result, metrics) = run(&node(mode, input, &raw), 1).await;
        assert!(sorted(&result) == expected, "{mode:?}");
        // The first table is full after at most 6000 rows.
        assert!(metrics.sum_by_name("skipped_aggregation_rows").unwrap().as_usize() >= 12_000, "{mode:?}");
        assert_eq!(metrics.spilled_rows(), Some(18_000), "{mode:?}");
    }
}

#[tokio::test]
async fn grouping_sets_equal_datafusion() {
    let (all, first, second, none) = ([false, false], [false, true], [true, false], [true, true]);
    let cases = [
        (DataType::Utf8View, 0, 1 << 30),
        (DataType::Utf8View, 5000, 1 << 30),
        (DataType::Utf8View, 8000, 1),
        (DataType::Float64, 5000, 1 << 30),
    ];
    for (key_type, rows, pool) in cases {
        let mut random = Random(4);
        let batch = |_| {
            let columns = [
                ("k", column(&random.numbers(rows, 20_000), &key_type), true),
                ("v", column(&random.numbers(rows, 1000), &DataType::Int64), true),
                ("f", column(&random.numbers(rows, 2), &DataType::Boolean), true),
            ];
            RecordBatch::try_from_iter_with_nullable(columns).unwrap()
        };
        let raw = source((0..2).map(batch).collect());
        let schema = raw.schema();
        let null = |name: &str| lit(ScalarValue::try_from(schema.field_with_name(name).unwrap().data_type()).unwrap());
        let keys = PhysicalGroupBy::new(
            ["k", "f"].map(|name| (col(name, &schema).unwrap(), name.to_owned())).to_vec(),
            ["k", "f"].map(|name| (null(name), name.to_owned())).to_vec(),
            [none, first, all, second, none].map(Vec::from).to_vec(),
            true,
        );
        let partial = || node_by(keys.clone(), AggregateMode::Partial, Arc::clone(&raw), &raw);
        let last = |states| node_by(keys.as_final(), AggregateMode::Final, states, &raw);
        let expected = by_datafusion(last(Arc::new(partial()))).await;
        let (states, metrics) = run(&partial(), pool).await;
        assert!(pool == 1 || metrics.output_rows() == Some(expected.len()));
        assert!(by_datafusion(last(source(states))).await == expected, "{rows} rows of {key_type}");
    }
}

#[tokio::test]
async fn a_partial_aggregate_passes_rows_through_only_if_it_does_not_reduce_them() {
    for (distinct, skipped) in [(5, 0), (1 << 30, 5000)] {
        let raw = input(3, distinct);
        let partial = node(AggregateMode::Partial, Arc::clone(&raw), &raw);
        let mut config = SessionConfig::new();
        config.options_mut().execution.skip_partial_aggregation_probe_rows_threshold = 100;
        config.options_mut().execution.skip_partial_aggregation_probe_ratio_threshold = 0.5;
        let operator = HashAggregate::of(&partial, true).unwrap();
        let context = Arc::new(TaskContext::default().with_session_config(config));
        let states: Vec<RecordBatch> = operator.execute(0, context).unwrap().try_collect().await.unwrap();
        assert_eq!(operator.metrics().sum_by_name("skipped_aggregation_rows").unwrap().as_usize(), skipped);
        let result = by_datafusion(node(AggregateMode::Final, source(states), &raw)).await;
        assert!(result == by_datafusion(node(AggregateMode::Single, Arc::clone(&raw), &raw)).await);
    }
}
