//! Compares range, OR and ASOF joins with nested loops over the same filter, in memory and spilled.
use std::sync::Arc;

use ancho_semantics::{asof, functions::like};
use arrow::{
    array::{ArrayRef, Decimal128Array, Float64Array, Int64Array, RecordBatch, StringViewArray, UInt32Array},
    compute::take_record_batch,
    datatypes::Schema,
};
use datafusion::{
    common::{DFSchema, JoinSide, JoinType},
    datasource::memory::MemorySourceConfig,
    physical_expr::expressions::Column,
    physical_plan::{
        ExecutionPlan,
        joins::{
            HashJoinExecBuilder, NestedLoopJoinExec, PartitionMode,
            utils::{ColumnIndex, JoinFilter},
        },
    },
    prelude::SessionContext,
};
use futures::{FutureExt, StreamExt};

use super::{
    HashJoin, Operator, Switches,
    conditions::Expr,
    gather::holds,
    tests::{AMPLE, KINDS, Outcome, nested_loops, run, spilled},
};
use crate::operators::spill::testing::context;

const WIDTH: usize = 8;

/// Columns of the build side begin with `b`, those of the probe side with `p`. With whether the indexes decide alone.
const FILTERS: [(&str, bool); 38] = [
    ("bx < px", true),
    ("px >= bx AND px <= bx + 3", true),
    ("bx > px AND bx < px + 4", true),
    ("bx <= px + 2 AND bx + by >= px", true),
    ("bx > px AND by < py", true),
    ("bx >= px - 5 AND bx <= px + 5 AND by >= py - 5 AND by <= py + 5", true),
    ("bx < px AND by > py AND bf <= pf AND bs >= ps AND bd < pd", false),
    ("bf >= pf AND bf <= pf + 1", true),
    ("bs > ps AND bd <= pd", true),
    ("be < pe", true),
    ("be > pe", true),
    ("abs(bf - pf) <= 1.0", false),
    ("abs(bx - px) < 3 AND py - by > 2", false),
    ("bx < px AND (bx + py) % 3 = 0", false),
    ("bx = px OR by = py", true),
    ("px IN (bx, by, bx + 1)", true),
    ("(bs = ps AND by > 0) OR (bx IS NOT DISTINCT FROM px) OR (bf = pf AND by < py)", true),
    ("px >= bx AND (px < by OR by IS NULL)", true),
    ("(bx = px OR by = py) AND bi <> pi", false),
    ("bx = px OR py = 3", true),
    ("(bx < px) IS NOT TRUE", true),
    ("NOT (bx <= px OR by <> py)", true),
    ("(bx = px) IS NOT FALSE", true),
    ("bd = pd OR be = pe", true),
    ("(bx = px AND by = py) IS NOT FALSE", true),
    ("(bx = px AND by = py) IS NULL", false),
    ("ancho_like(bs, ps)", false),
    ("ancho_like(ps, left(bs, 22) || '%_')", false),
    ("starts_with(bs, left(ps, 24))", false),
    ("left(ps, bx + 30) = bs", false),
    ("abs(bx - px) <= by", false),
    ("bx + px = 3", false),
    ("(bx - px) / 4 = py", false),
    ("bf - pf >= 0.25 AND 2 * (pf - bf) >= -1.5", false),
    ("abs(bx - px) + abs(by - py) <= 4", false),
    ("(bx - px) * (bx - px) + (by - py) * (by - py) <= 25", false),
    ("sqrt(power(bf - pf, 2.0) + power(by - pf, 2.0)) <= bx / 4", false),
    ("greatest(bx, px) <= least(by, py)", false),
];

/// A row number, a key of two values, and random values, of which one in eight is NULL. The batch is a slice.
pub(super) fn rows(prefix: &str, seed: u64, count: usize) -> RecordBatch {
    let mut state = seed;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 61 > 0).then_some(((state >> 33) % 30) as i64 - 15)
    };
    let mut random = || (0..=count).map(|_| next()).collect::<Vec<_>>().into_iter();
    let float = |n: i64| [f64::NAN, -0.0, 0.0, f64::INFINITY].get(n as usize).copied().unwrap_or(n as f64 / 4.0);
    let text = |n: i64| format!("a common prefix {}{n}", "z".repeat(n.unsigned_abs() as usize));
    let columns: [(&str, ArrayRef); WIDTH] = [
        ("i", Arc::new(Int64Array::from_iter_values(-1..count as i64))),
        ("k", Arc::new(random().map(|n| n.map(|n| i64::from(n > 10))).collect::<Int64Array>())),
        ("x", Arc::new(random().collect::<Int64Array>())),
        ("y", Arc::new(random().collect::<Int64Array>())),
        ("e", Arc::new(random().map(|n| n.map(|n| n.saturating_mul(1 << 60))).collect::<Int64Array>())),
        ("f", Arc::new(random().map(|n| n.map(float)).collect::<Float64Array>())),
        ("s", Arc::new(random().map(|n| n.map(text)).collect::<StringViewArray>())),
        ("d", Arc::new(random().map(|n| n.map(|n| i128::from(n) << 70)).collect::<Decimal128Array>())),
    ];
    let columns = columns.map(|(name, column)| (format!("{prefix}{name}"), column, true));
    RecordBatch::try_from_iter_with_nullable(columns).unwrap().slice(1, count)
}

pub(super) fn leaf(rows: &RecordBatch, streams: usize) -> Arc<dyn ExecutionPlan> {
    let of =
        |stream: usize| (stream * 10..rows.num_rows()).step_by(streams * 10).map(|at| rows.slice(at, 10)).collect();
    MemorySourceConfig::try_new_exec(&(0..streams).map(of).collect::<Vec<_>>(), rows.schema(), None).unwrap()
}

pub(super) struct Inputs {
    pub(super) build: RecordBatch,
    probe: RecordBatch,
    /// All pairs, by probe row.
    pairs: RecordBatch,
    context: SessionContext,
}

impl Inputs {
    pub(super) fn new(seed: u64, builds: u32, probes: u32) -> Self {
        let (build, probe) = (rows("b", seed, builds as usize), rows("p", !seed, probes as usize));
        let left =
            take_record_batch(&build, &(0..builds * probes).map(|n| n % builds).collect::<UInt32Array>()).unwrap();
        let right =
            take_record_batch(&probe, &(0..builds * probes).map(|n| n / builds).collect::<UInt32Array>()).unwrap();
        let schema = Schema::new([build.schema().fields().to_vec(), probe.schema().fields().to_vec()].concat());
        let pairs = RecordBatch::try_new(Arc::new(schema), [left.columns(), right.columns()].concat()).unwrap();
        let context = SessionContext::new();
        context.register_udf(Arc::unwrap_or_clone(asof::function(asof::NEAREST)));
        context.register_udf(Arc::unwrap_or_clone(like::function(false)));
        Self { build, probe, pairs, context }
    }

    fn filter(&self, sql: &str) -> Expr {
        let schema = DFSchema::try_from(self.pairs.schema()).unwrap();
        self.context.create_physical_expr(self.context.parse_sql_expr(sql, &schema).unwrap(), &schema).unwrap()
    }

    pub(super) fn expected(&self, kind: JoinType, sql: &str, keyed: bool) -> Vec<Outcome> {
        let values = self.filter(&format!("({sql}) AND (bk = pk OR NOT {keyed})")).evaluate(&self.pairs).unwrap();
        let passed = holds(&values.into_array(self.pairs.num_rows()).unwrap()).unwrap();
        let numbered = |rows: &RecordBatch| (0..rows.num_rows() as i64).map(|id| (None, id)).collect::<Vec<_>>();
        let (build, probe) = (numbered(&self.build), numbered(&self.probe));
        nested_loops(kind, &build, &probe, &|b, p| passed.value(p.1 as usize * build.len() + b.1 as usize))
    }

    pub(super) fn join(&self, kind: JoinType, sql: &str, keyed: bool, streams: usize) -> HashJoin {
        use JoinType::{LeftAnti, LeftSemi, RightAnti, RightSemi};
        let columns = |side| (0..WIDTH).map(move |index| ColumnIndex { index, side });
        let columns = columns(JoinSide::Left).chain(columns(JoinSide::Right)).collect();
        let filter = Some(JoinFilter::new(self.filter(sql), columns, self.pairs.schema()));
        let shown =
            Some(if matches!(kind, LeftSemi | LeftAnti | RightSemi | RightAnti) { vec![0] } else { vec![0, WIDTH] });
        let (build, probe) = (leaf(&self.build, 1), leaf(&self.probe, streams));
        if !keyed {
            let node = NestedLoopJoinExec::try_new(build, probe, filter, &kind, shown).unwrap();
            return HashJoin::of_loops(&node, &Switches::default()).expect(sql);
        }
        let on: (Expr, Expr) = (Arc::new(Column::new("bk", 1)), Arc::new(Column::new("pk", 1)));
        let node = HashJoinExecBuilder::new(build, probe, vec![on], kind).with_filter(filter).with_projection(shown);
        HashJoin::of(&node.with_partition_mode(PartitionMode::CollectLeft).build().unwrap(), &Switches::default())
            .unwrap()
    }

    /// Returns the pairs that the filter tested.
    pub(super) async fn check(&self, kind: JoinType, sql: &str, keyed: bool, memory: usize) -> usize {
        let join = self.join(kind, sql, keyed, 2);
        let (mut found, mut expected) = (run(&join, memory).await.unwrap(), self.expected(kind, sql, keyed));
        found.sort();
        expected.sort();
        assert_eq!(found, expected, "{kind} on {sql}, keyed: {keyed}, memory: {memory}");
        assert_eq!(spilled(&join), memory < AMPLE);
        join.metrics().sum_by_name("tested_pairs").unwrap().as_usize()
    }
}

/// Each filter with every `stride`th kind of join.
async fn check_filters(seed: usize, stride: usize) {
    let inputs = Inputs::new(seed as u64, 100, 20);
    for (at, (sql, is_exact)) in FILTERS.into_iter().enumerate() {
        for (n, kind) in KINDS.into_iter().enumerate().skip(at % stride).step_by(stride) {
            let variant = (seed + at + n) % 5;
            let memory = if variant < 2 { 12_000 } else { AMPLE };
            let tested = inputs.check(kind, sql, variant & 1 == 1, memory).await;
            assert!(
                memory < AMPLE || tested < if is_exact { 1 } else { 1500 },
                "{kind} on {sql} tested {tested} pairs"
            );
        }
    }
}

#[tokio::test]
async fn searches_agree_with_nested_loops() {
    check_filters(1, 3).await;
}

#[tokio::test]
async fn either_side_may_be_empty() {
    for inputs in [Inputs::new(1, 0, 10), Inputs::new(1, 10, 0)] {
        for kind in KINDS {
            inputs.check(kind, "bx < px OR bs = ps", false, AMPLE).await;
        }
    }
}

#[tokio::test]
async fn semi_joins_test_no_pairs_for_inequality_or_nulls() {
    let inputs = Inputs::new(2, 100, 10);
    for kind in &KINDS[4..] {
        for (sql, keyed) in [
            ("bx <> px", true),
            ("bk <> pk", false),
            ("bk <> pk", true),
            ("ps <> bs", true),
            ("bx <> px AND by > 0", true),
            ("(bx > px) IS NULL", false),
            ("true", false),
        ] {
            assert_eq!(inputs.check(*kind, sql, keyed, AMPLE).await, 0, "{kind} on {sql}");
        }
    }
}

#[tokio::test]
async fn only_rows_that_the_filter_reaches_raise_errors() {
    let inputs = Inputs::new(3, 100, 10);
    for (sql, safe) in [
        ("bi <> 0 AND 50 / bi < px", "50 / nullif(bi, 0) < px"),
        ("bi + pi < 0 AND 50 / bi < px", "false"),
        ("bi + pi < 0 AND 50 / pi < bx", "false"),
    ] {
        let mut join = inputs.join(JoinType::Right, sql, true, 1);
        Arc::make_mut(&mut join.spec).matches_ordered = true;
        assert_eq!(run(&join, AMPLE).await.unwrap(), inputs.expected(JoinType::Right, safe, true), "{sql}");
    }
    let error = run(&inputs.join(JoinType::Inner, "50 / bi < px", false, 1), AMPLE).await.unwrap_err();
    assert!(error.to_string().contains("by zero"), "{error}");
}

#[tokio::test]
async fn an_asof_join_takes_the_nearest_row_that_passes() {
    let inputs = Inputs::new(4, 100, 20);
    for (op, sign, rest) in
        [("<=", 1, "true"), ("<", 1, "(bi + pi) % 9 = 0"), (">=", -1, "by = py"), (">", -1, "bx < px")]
    {
        let inequality = format!("bi * 37 % 101 {op} px * 4 + 50");
        for (keyed, memory) in [(false, AMPLE), (true, AMPLE), (false, 12_000), (true, 12_000)] {
            let mut expected = inputs.expected(JoinType::Right, &format!("{inequality} AND {rest}"), keyed);
            expected.sort_by_key(|pair| (pair[1], pair[0].map(|row| -sign * (row * 37 % 101))));
            expected.dedup_by_key(|pair| pair[1]);
            let (kind, searched) = if op.len() == 1 { (JoinType::Full, ", bi") } else { (JoinType::Right, "") };
            let is_left_over = |row: &i64| kind == JoinType::Full && expected.iter().all(|pair| pair[0] != Some(*row));
            let left_over: Vec<Outcome> = (0..100).filter(is_left_over).map(|row| vec![Some(row), None]).collect();
            let join =
                inputs.join(kind, &format!("{rest} AND ancho_asof({inequality}{searched})"), keyed, op.len() % 2 + 1);
            let mut found = run(&join, memory).await.unwrap();
            found.sort_by_key(|pair| (pair[1], pair[0]));
            assert_eq!(found, [left_over, expected].concat(), "{op}, keyed: {keyed}, memory: {memory}");
            assert_eq!(spilled(&join), memory < AMPLE);
        }
    }
}

/// Each join would test hundreds of millions of pairs without returning a row, and its inputs never wait.
#[tokio::test]
async fn searches_count_their_memory_and_can_be_cancelled() {
    const ROWS: usize = 5000;
    let (inputs, build, probe) = (Inputs::new(5, 10, 10), rows("b", 1, ROWS), rows("p", 2, 1000));
    let repeated = |rows: &RecordBatch, times: usize| -> Arc<dyn ExecutionPlan> {
        MemorySourceConfig::try_new_exec(&[vec![rows.clone(); times]], rows.schema(), None).unwrap()
    };
    let mut without_index = 0;
    for (kind, sql, keyed) in [
        (JoinType::Inner, "true", true),
        (JoinType::Inner, "bx < px", true),
        (JoinType::LeftAnti, "bx < px", false),
        (JoinType::RightSemi, "bk = pk OR by = py", false),
        (JoinType::Left, "abs(bx - px) < by", false),
        (JoinType::Inner, "ancho_like(bs, left(ps, 3) || '%')", false),
        (JoinType::Right, "ancho_asof(bx < px)", false),
    ] {
        let mut join = inputs.join(kind, &format!("({sql}) AND bi * pi = -1"), keyed, 1);
        (join.build, join.probe) = (repeated(&build, 1), repeated(&probe, 100));
        let context = context(AMPLE, 1 << 16);
        let mut stream = join.execute(0, Arc::clone(&context)).unwrap();
        let probed = || join.metrics().sum_by_name("input_rows").unwrap().as_usize();
        while probed() == 0 {
            assert!(stream.next().now_or_never().is_none(), "{sql}");
        }
        assert!(probed() < 30_000, "{sql}");
        let reserved = context.memory_pool().reserved();
        assert!(reserved >= without_index + 8 * ROWS, "{sql}: {reserved} and {without_index}");
        without_index = if sql == "true" { reserved } else { without_index };
        drop(stream);
        assert_eq!(context.memory_pool().reserved(), 0, "{sql}");
    }
}

mod full {
    #[tokio::test]
    async fn every_kind_and_filter_agrees_with_nested_loops() {
        for seed in 2..7 {
            super::check_filters(seed, 1).await;
        }
    }
}
