//! Each fast path against the checked computation that it replaces.
use std::sync::Arc;

use arrow::{
    array::{ArrayRef, Decimal128Array, Int32Array, Int64Array, RecordBatch},
    buffer::NullBuffer,
    datatypes::DataType,
};
use datafusion::{
    common::ScalarValue,
    config::ConfigOptions,
    logical_expr::{ColumnarValue, Operator},
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{BinaryExpr, Column, Literal},
    },
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{ExecutionPlan, collect, displayable},
    prelude::{SessionConfig, SessionContext},
};
use proptest::prelude::{Strategy, any, prop_oneof, proptest};

use super::{decimal_functions::Kernel, decimal_kernels::DecimalKernels, kernels};

const MAX_64: i128 = i64::MAX as i128;
const MAX_DECIMAL: i128 = 10_i128.pow(38) - 1;
const BOUNDARIES: [i128; 10] =
    [0, 1, -1, MAX_64, MAX_64 + 1, -MAX_64 - 1, -MAX_64 - 2, 2 * MAX_64 + 1, MAX_DECIMAL, -MAX_DECIMAL];

/// A value and whether it is valid: NULL slots keep their values.
type Slot = (i128, bool);

fn decimals(slots: &[Slot], scale: i8) -> ArrayRef {
    let values: Vec<i128> = slots.iter().map(|slot| slot.0).collect();
    let nulls: NullBuffer = slots.iter().map(|slot| slot.1).collect();
    Arc::new(Decimal128Array::new(values.into(), Some(nulls)).with_data_type(DataType::Decimal128(38, scale)))
}

/// Compares values, types and errors for two columns, and with the first row of either as a constant.
fn assert_same_as_operators(left: ArrayRef, right: ArrayRef) {
    let batch = RecordBatch::try_from_iter([("a", left), ("b", right)]).unwrap();
    let forms = |index: usize| -> [Arc<dyn PhysicalExpr>; 2] {
        let constant = ScalarValue::try_from_array(batch.column(index), 0).unwrap();
        [Arc::new(Column::new(["a", "b"][index], index)), Arc::new(Literal::new(constant))]
    };
    let outcome = |expr: &dyn PhysicalExpr| {
        let values = expr.evaluate(&batch).and_then(|value| value.into_array(batch.num_rows()));
        values.map(|values| values.to_data()).map_err(|error| error.strip_backtrace())
    };
    for kernel in [Kernel::Add, Kernel::Subtract, Kernel::Multiply] {
        for a in forms(0) {
            for b in forms(1) {
                let operator = BinaryExpr::new(Arc::clone(&a), kernel.operator().unwrap(), Arc::clone(&b));
                let args = vec![Arc::clone(&a), b];
                let call = ScalarFunctionExpr::try_new(kernel.function(), args, &batch.schema(), Arc::default());
                assert_eq!(outcome(&call.unwrap()), outcome(&operator), "{operator} on {batch:?}");
            }
        }
    }
}

#[test]
fn decimal_functions_equal_the_operators_on_boundary_values() {
    for (left_scale, right_scale) in [(2, 2), (0, 18), (19, 0), (-2, 3)] {
        for a in BOUNDARIES {
            for b in BOUNDARIES {
                for valid in [true, false] {
                    let left = decimals(&[(7, true), (a, valid)], left_scale);
                    assert_same_as_operators(left, decimals(&[(b, true), (b, true)], right_scale));
                }
            }
        }
    }
}

fn slot() -> impl Strategy<Value = Slot> {
    let small = any::<i64>().prop_map(i128::from);
    (prop_oneof![20 => small, 1 => -MAX_DECIMAL..MAX_DECIMAL], proptest::bool::weighted(0.8))
}

proptest! {
    #[test]
    fn decimal_functions_equal_the_operators_on_random_values(
        pairs in proptest::collection::vec((slot(), slot()), 1..8),
        scales in (0..=19_i8, 0..=19_i8),
    ) {
        let (left, right): (Vec<Slot>, Vec<Slot>) = pairs.into_iter().unzip();
        assert_same_as_operators(decimals(&left, scales.0), decimals(&right, scales.1));
    }
}

#[test]
fn one_large_value_in_any_chunk_sends_the_batch_to_the_checked_kernel() {
    let result = DataType::Decimal128(38, 4);
    let mut slots: Vec<Slot> = (0..1500).map(|n| (n - 700, n % 5 != 0)).collect();
    let is_fast = |slots: &[Slot]| {
        let column = decimals(slots, 2);
        assert_same_as_operators(column.slice(3, 1497), column.slice(1, 1497));
        let column = ColumnarValue::Array(column);
        kernels::decimals(Operator::Multiply, &column, &column, &result).is_some()
    };
    assert!(is_fast(&slots));
    slots[1499].0 = MAX_64 + 1;
    assert!(!is_fast(&slots));
}

#[test]
fn integers_skip_the_check_only_where_it_would_pass() {
    for bits in [32_u32, 64] {
        let range = -(1_i128 << (bits - 1))..1_i128 << (bits - 1);
        let near_powers = (0..bits).map(|n| 1_i128 << n).flat_map(|p: i128| [p, p - 1, -p, -p - 1]);
        let values: Vec<i128> = near_powers.filter(|value| range.contains(value)).collect();
        let array = |value: i128| -> ArrayRef {
            match bits {
                32 => Arc::new(Int32Array::from(vec![value as i32, 0])),
                _ => Arc::new(Int64Array::from(vec![value as i64, 0])),
            }
        };
        let constant = |value| ColumnarValue::Scalar(ScalarValue::try_from_array(&array(value), 0).unwrap());
        let constants: Vec<ColumnarValue> = values.iter().copied().map(constant).collect();
        for &a in &values {
            let left = ColumnarValue::Array(array(a));
            for (&b, right) in values.iter().zip(&constants) {
                for (op, exact) in [(Operator::Plus, a + b), (Operator::Minus, a - b), (Operator::Multiply, a * b)] {
                    let unchecked = kernels::integers_cannot_overflow(op, &left, right);
                    assert!(!unchecked || range.contains(&exact), "{a} {op} {b}");
                    assert!(unchecked || a.abs().max(b.abs()) > 10_000, "{a} {op} {b}");
                }
            }
        }
    }
}

async fn context() -> SessionContext {
    let context = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(1));
    let table = "CREATE TABLE t (id INT, k INT, x INT, d DECIMAL(10, 3)) AS VALUES (1, 1, 10, 1.234), \
                 (2, 1, NULL, 1.239), (3, 2, 5, 2.5), (4, NULL, 7, NULL), (5, 3, 1, -0.5)";
    context.sql(table).await.unwrap().collect().await.unwrap();
    context
}

fn text(plan: &Arc<dyn ExecutionPlan>) -> String {
    displayable(plan.as_ref()).indent(false).to_string()
}

#[tokio::test]
async fn the_rule_rewrites_projections_and_aggregates_and_keeps_their_results() {
    let context = context().await;
    for (sql, changes, shown) in [
        ("SELECT d * (1 - d), id + 1 FROM t", true, "ancho_decimal_subtract("),
        ("SELECT CASE WHEN k = 1 THEN d * x ELSE 0 END FROM t", true, "ancho_integer_to_decimal(x@"),
        ("SELECT sum(d * d), avg(d * (d + k)), count(*) FROM t", true, "AggregateExec"),
        ("SELECT d / 2, CAST(x AS DECIMAL(5, 0)), id * k FROM t", false, "CAST(x@"),
    ] {
        let plan = context.sql(sql).await.unwrap().create_physical_plan().await.unwrap();
        let rewritten = DecimalKernels.optimize(Arc::clone(&plan), &ConfigOptions::default()).unwrap();
        assert_eq!(!Arc::ptr_eq(&plan, &rewritten), changes, "{sql}");
        assert!(text(&rewritten).contains(shown), "{}", text(&rewritten));
        let expected = context.sql(sql).await.unwrap().collect().await.unwrap();
        assert_eq!(collect(rewritten, context.task_ctx()).await.unwrap(), expected, "{sql}");
    }
}

#[tokio::test]
async fn a_projection_that_carries_an_order_keeps_its_operators() {
    let context = context().await;
    let sql = "SELECT d * d, rank() OVER (ORDER BY d * d) FROM t";
    let plan = context.sql(sql).await.unwrap().create_physical_plan().await.unwrap();
    let rewritten = DecimalKernels.optimize(Arc::clone(&plan), &ConfigOptions::default()).unwrap();
    assert!(plan.properties().output_ordering().is_some(), "{}", text(&plan));
    assert_eq!(rewritten.properties().output_ordering(), plan.properties().output_ordering());
}
