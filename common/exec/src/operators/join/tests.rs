//! Compares the join with nested loops, in memory and spilled.
use std::sync::Arc;

use ancho_core::ipc::string_views::{allocated_bytes, buffers};
use arrow::{
    array::{ArrayRef, AsArray, Int32Array, Int64Array, NullArray, RecordBatch, StringViewArray},
    compute::cast,
    datatypes::{DataType, Field, Int64Type, Schema},
};
use datafusion::{
    common::{JoinSide, JoinType, NullEquality},
    datasource::memory::MemorySourceConfig,
    error::Result,
    execution::{TaskContext, runtime_env::RuntimeEnvBuilder},
    logical_expr::Operator as Op,
    physical_expr::{
        PhysicalExpr,
        expressions::{BinaryExpr, Column, DynamicFilterPhysicalExpr, lit},
    },
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        filter::FilterExec,
        joins::{
            HashJoinExec, HashJoinExecBuilder, PartitionMode,
            utils::{ColumnIndex, JoinFilter},
        },
    },
    prelude::SessionConfig,
};
use futures::{TryStreamExt, future::try_join_all};

use super::{HashJoin, Operator, SPILLING_JOIN, Switches, build::Collected, table::Table};

pub(super) const KINDS: [JoinType; 10] = [
    JoinType::Inner,
    JoinType::Left,
    JoinType::Right,
    JoinType::Full,
    JoinType::LeftSemi,
    JoinType::LeftAnti,
    JoinType::LeftMark,
    JoinType::RightSemi,
    JoinType::RightAnti,
    JoinType::RightMark,
];

pub(super) const AMPLE: usize = 1 << 30;

/// A key and the row's number.
type Row = (Option<i64>, i64);

/// The row numbers of a result row, and its mark.
pub(super) type Outcome = Vec<Option<i64>>;

/// Columns 1 to 3 hold the key in different forms; 4 and 5 do so together.
const KEYS: [&[usize]; 6] = [&[1], &[2], &[3], &[4, 5], &[1, 3], &[2, 2]];

fn batch(rows: &[Row]) -> RecordBatch {
    let keys = || rows.iter().map(|row| row.0);
    let columns: [(&str, ArrayRef); 6] = [
        ("id", Arc::new(rows.iter().map(|row| Some(row.1)).collect::<Int64Array>())),
        ("dense", Arc::new(keys().collect::<Int64Array>())),
        ("sparse", Arc::new(keys().map(|key| key.map(|key| key << 40)).collect::<Int64Array>())),
        ("text", Arc::new(keys().map(|key| key.map(|key| format!("{key:020}"))).collect::<StringViewArray>())),
        ("high", Arc::new(keys().map(|key| key.map(|key| key / 3 * 500)).collect::<Int64Array>())),
        ("low", Arc::new(keys().map(|key| key.map(|key| (key % 3) as i32)).collect::<Int32Array>())),
    ];
    RecordBatch::try_from_iter_with_nullable(columns.map(|(name, column)| (name, column, true))).unwrap()
}

/// Random keys below `keys`; one in eight is NULL, and one in eight is 7.
fn random(seed: u64, count: i64, keys: u64) -> Vec<Row> {
    let mut state = seed;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        state >> 33
    };
    let key = |id| match next() % 8 {
        0 => (None, id),
        1 => (Some(7), id),
        _ => (Some((next() % keys) as i64), id),
    };
    (0..count).map(key).collect()
}

fn leaf(rows: &[Row], streams: usize) -> Arc<dyn ExecutionPlan> {
    let of = |stream: usize| -> Vec<RecordBatch> {
        let own = rows.iter().copied().filter(|row| row.0.unwrap_or(0) as usize % streams == stream);
        own.collect::<Vec<_>>().chunks(20).map(batch).collect()
    };
    let batches: Vec<_> = (0..streams).map(of).collect();
    MemorySourceConfig::try_new_exec(&batches, batch(&[]).schema(), None).unwrap()
}

fn column(index: usize) -> Arc<dyn PhysicalExpr> {
    Arc::new(Column::new(batch(&[]).schema().field(index).name(), index))
}

#[derive(Debug, Clone, Copy)]
struct Case {
    kind: JoinType,
    keys: &'static [usize],
    /// Whether the build row's number must be less than the probe row's.
    filtered: bool,
    nulls_match: bool,
    partitioned: bool,
}

impl Case {
    fn plain(kind: JoinType) -> Self {
        Self { kind, keys: KEYS[0], filtered: false, nulls_match: false, partitioned: false }
    }

    /// Eight consecutive numbers give each combination of the flags.
    fn numbered(kind: JoinType, n: usize) -> Self {
        Self { kind, keys: KEYS[n % 6], filtered: n & 1 > 0, nulls_match: n & 2 > 0, partitioned: n & 4 > 0 }
    }

    fn node(self, build: &[Row], probe: Arc<dyn ExecutionPlan>) -> HashJoinExecBuilder {
        let streams = if self.partitioned { probe.output_partitioning().partition_count() } else { 1 };
        let on = self.keys.iter().map(|index| (column(*index), column(*index))).collect();
        let filter = JoinFilter::new(
            Arc::new(BinaryExpr::new(Arc::new(Column::new("a", 0)), Op::Lt, Arc::new(Column::new("b", 1)))),
            vec![ColumnIndex { index: 0, side: JoinSide::Left }, ColumnIndex { index: 0, side: JoinSide::Right }],
            Arc::new(Schema::new(vec![Field::new("a", DataType::Int64, true), Field::new("b", DataType::Int64, true)])),
        );
        let one_side =
            matches!(self.kind, JoinType::LeftSemi | JoinType::LeftAnti | JoinType::RightSemi | JoinType::RightAnti);
        let nulls = if self.nulls_match { NullEquality::NullEqualsNull } else { NullEquality::NullEqualsNothing };
        HashJoinExecBuilder::new(leaf(build, streams), probe, on, self.kind)
            .with_filter(self.filtered.then_some(filter))
            .with_projection(Some(if one_side { vec![0] } else { vec![0, 6] }))
            .with_null_equality(nulls)
            .with_partition_mode(if self.partitioned { PartitionMode::Partitioned } else { PartitionMode::CollectLeft })
    }

    /// In the order of the probe side, and then of the build side.
    fn model(self, build: &[Row], probe: &[Row]) -> Vec<Outcome> {
        let meet =
            |b: &Row, p: &Row| b.0 == p.0 && (b.0.is_some() || self.nulls_match) && (!self.filtered || b.1 < p.1);
        nested_loops(self.kind, build, probe, &meet)
    }

    /// Whether it spilled.
    async fn check(self, build: &[Row], probe: &[Row], memory: usize) -> bool {
        let join = ours(&self.node(build, leaf(probe, 2)).build().unwrap());
        let (mut found, mut expected) = (run(&join, memory).await.unwrap(), self.model(build, probe));
        found.sort();
        expected.sort();
        assert_eq!(found, expected, "{self:?}");
        spilled(&join)
    }
}

pub(super) fn nested_loops(
    kind: JoinType,
    build: &[Row],
    probe: &[Row],
    meet: &dyn Fn(&Row, &Row) -> bool,
) -> Vec<Outcome> {
    let pairs = matches!(kind, JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full);
    let mut all = Vec::new();
    for p in probe {
        let partners = || build.iter().filter(|b| meet(b, p));
        all.extend(partners().filter(|_| pairs).map(|b| vec![Some(b.1), Some(p.1)]));
        match (kind, partners().count() > 0) {
            (JoinType::Right | JoinType::Full, false) => all.push(vec![None, Some(p.1)]),
            (JoinType::RightSemi, true) | (JoinType::RightAnti, false) => all.push(vec![Some(p.1)]),
            (JoinType::RightMark, found) => all.push(vec![Some(p.1), Some(i64::from(found))]),
            _ => {}
        }
    }
    for b in build {
        match (kind, probe.iter().any(|p| meet(b, p))) {
            (JoinType::Left | JoinType::Full, false) => all.push(vec![Some(b.1), None]),
            (JoinType::LeftSemi, true) | (JoinType::LeftAnti, false) => all.push(vec![Some(b.1)]),
            (JoinType::LeftMark, found) => all.push(vec![Some(b.1), Some(i64::from(found))]),
            _ => {}
        }
    }
    all
}

fn ours(node: &HashJoinExec) -> HashJoin {
    HashJoin::of(node, &Switches::default()).unwrap()
}

pub(super) fn spilled(join: &HashJoin) -> bool {
    join.metrics().spilled_rows().unwrap_or(0) > 0
}

pub(super) async fn run(join: &HashJoin, memory: usize) -> Result<Vec<Outcome>> {
    let runtime = RuntimeEnvBuilder::new().with_memory_limit(memory, 1.0).build_arc()?;
    let config = SessionConfig::new().with_batch_size(32).with_sort_spill_reservation_bytes(0);
    let context = Arc::new(TaskContext::default().with_session_config(config).with_runtime(runtime));
    let mut streams = Vec::new();
    for stream in 0..join.probe.output_partitioning().partition_count() {
        streams.push(join.execute(stream, Arc::clone(&context))?.try_collect::<Vec<RecordBatch>>());
    }
    let mut all = Vec::new();
    for batch in try_join_all(streams).await?.concat() {
        assert!(batch.num_rows() <= 64);
        let mut rows: Vec<Outcome> = vec![Vec::new(); batch.num_rows()];
        for column in batch.columns() {
            let column = cast(column.as_ref(), &DataType::Int64)?;
            rows.iter_mut().zip(column.as_primitive::<Int64Type>()).for_each(|(row, value)| row.push(value));
        }
        all.extend(rows);
    }
    assert_eq!(context.memory_pool().reserved(), 0);
    Ok(all)
}

#[tokio::test]
async fn every_kind_agrees_with_nested_loops_in_memory() {
    let unique: Vec<Row> = (0..40).map(|id| (Some(39 - id), id)).collect();
    for kind in KINDS {
        for n in 0..12 {
            let (case, probe) = (Case::numbered(kind, n), random(n as u64, 70, 50));
            for build in [&random(99, 90, 40)[..], &unique[..], &[(None, 0)][..], &[][..]] {
                assert!(!case.check(build, &probe, AMPLE).await);
            }
            case.check(&unique, &unique, AMPLE).await;
            case.check(&unique, &[], AMPLE).await;
        }
    }
}

/// Hardly a batch fits, so parts are split again, and those of the frequent keys are joined in passes.
#[tokio::test]
async fn every_kind_agrees_with_nested_loops_on_disk() {
    let (build, probe) = (random(1, 900, 60), random(2, 60, 70));
    for (at, kind) in KINDS.into_iter().enumerate() {
        for n in [at, at + 5] {
            assert!(Case::numbered(kind, n).check(&build, &probe, 2000).await);
        }
    }
}

#[tokio::test]
async fn probe_rows_of_the_parts_that_fit_are_not_spilled() {
    let build: Vec<Row> = (0..300).map(|id| (Some(id / 2), id)).collect();
    let probe = random(2, 100, 200);
    for kind in KINDS {
        let case = Case { filtered: true, ..Case::plain(kind) };
        let join = ours(&case.node(&build, leaf(&probe, 1)).build().unwrap());
        let (mut found, mut expected) = (run(&join, 60_000).await.unwrap(), case.model(&build, &probe));
        found.sort();
        expected.sort();
        assert_eq!(found, expected, "{kind}");
        assert!((300..400).contains(&join.metrics().spilled_rows().unwrap()));
    }
}

#[test]
fn columns_that_fill_a_shared_buffer_are_not_copied_and_count_it_once() {
    let all: ArrayRef = Arc::new(StringViewArray::from_iter_values((0..300).map(|n| format!("{n:200}"))).gc());
    let spec = ours(&Case::plain(JoinType::Inner).node(&[], leaf(&[], 1)).build().unwrap()).spec;
    let table = Table::estimate(100, u64::MAX);
    // Each column has a third of the strings.
    for (starts, is_shared, text) in
        [(vec![0, 100, 200], true, allocated_bytes(all.as_ref())), (vec![0], false, 20_000)]
    {
        let nulls: ArrayRef = Arc::new(NullArray::new(100));
        let texts = starts.iter().map(|start| all.slice(*start, 100));
        let columns = [Arc::clone(&nulls), nulls].into_iter().chain(texts).map(|column| ("c", column, true));
        let mut collected = Collected::new(&spec, &TaskContext::default());
        assert!(collected.push(&RecordBatch::try_from_iter_with_nullable(columns).unwrap()).unwrap());
        let (batches, reservation) = collected.into_batches();
        assert_eq!(buffers(batches[0].column(2).as_ref())[0].ptr_eq(&buffers(all.as_ref())[0]), is_shared);
        assert_eq!(reservation.size(), text + starts.len() * 100 * 16 + table);
    }
}

#[tokio::test]
async fn not_in_minds_the_nulls_of_all_streams() {
    let build: Vec<Row> = (0..100).map(|id| ((id > 0).then_some(id), id)).collect();
    let listed: Vec<Row> = (3..100).map(|id| (Some(id), id)).collect();
    let with_null = [listed.clone(), vec![(None, 0)]].concat();
    for memory in [AMPLE, 2000] {
        for (probe, expected) in [(&listed[..], 1..3), (&with_null[..], 0..0), (&[][..], 0..100)] {
            let node = Case::plain(JoinType::LeftAnti).node(&build, leaf(probe, 2)).with_null_aware(true);
            let mut found = run(&ours(&node.build().unwrap()), memory).await.unwrap();
            found.sort();
            assert_eq!(found, expected.map(|id| vec![Some(id)]).collect::<Vec<_>>());
        }
    }
}

#[tokio::test]
async fn the_order_of_the_probe_side_is_kept() {
    let build: Vec<Row> = (0..4000).map(|id| (Some(id / 2), id)).collect();
    let (case, probe) = (Case::plain(JoinType::Right), random(3, 60, 3000));
    for memory in [AMPLE, 300_000] {
        let mut join = ours(&case.node(&build, leaf(&probe, 1)).build().unwrap());
        Arc::make_mut(&mut join.spec).ordered = true;
        assert_eq!(run(&join, memory).await.unwrap(), case.model(&build, &probe));
        assert_eq!(spilled(&join), memory < AMPLE);
    }
}

#[tokio::test]
async fn fetch_ends_a_stream_and_no_columns_are_needed() {
    let rows: Vec<Row> = (0..100).map(|id| (Some(1), id)).collect();
    for (fetch, expected) in [(Some(0), 0), (Some(45), 45), (None, 10_000)] {
        let node = Case::plain(JoinType::Inner).node(&rows, leaf(&rows, 1));
        let node = node.with_projection(Some(Vec::new())).with_fetch(fetch).build().unwrap();
        assert_eq!(run(&ours(&node), AMPLE).await.unwrap().len(), expected);
    }
}

#[tokio::test]
async fn without_spilling_a_large_build_side_is_an_error() {
    let rows = random(1, 900, 60);
    let node = Case::plain(JoinType::Inner).node(&rows, leaf(&rows, 1)).build().unwrap();
    let error =
        run(&HashJoin::of(&node, &Switches::without(|name| name == SPILLING_JOIN)).unwrap(), 2000).await.unwrap_err();
    assert!(error.to_string().contains("HashJoinInput"), "{error}");
}

#[tokio::test]
async fn the_dynamic_filter_passes_just_the_rows_that_match() {
    let build: Vec<Row> = (0..60).map(|id| ([Some(5), None, Some(9)][id as usize % 3], id)).collect();
    let probe: Vec<Row> = (0..20).map(|id| ((id > 0).then_some(id), id)).collect();
    for (nulls_match, memory, passed) in [(false, AMPLE, 2), (true, AMPLE, 3), (true, 2000, 3)] {
        let case = Case { nulls_match, ..Case::plain(JoinType::RightSemi) };
        let filter = Arc::new(DynamicFilterPhysicalExpr::new(vec![column(1)], lit(true)));
        let scan: Arc<dyn ExecutionPlan> = Arc::new(FilterExec::try_new(filter.clone(), leaf(&probe, 2)).unwrap());
        let node = case.node(&build, Arc::clone(&scan)).build().unwrap();
        let found = run(&ours(&node.with_dynamic_filter_expr(filter).unwrap()), memory).await.unwrap();
        assert_eq!(found.len(), passed);
        assert_eq!(scan.metrics().unwrap().output_rows(), Some(passed));
    }
}
