//! Canaries, and the parts that SQL cannot observe: NaN payloads, and what storage is given.
use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray, Float64Array, ListArray, RecordBatch},
    datatypes::Float64Type,
};
use datafusion::{
    common::{DFSchema, ScalarValue},
    logical_expr::{ColumnarValue, Expr, Operator, binary_expr, col, lit},
    physical_expr::{PhysicalExpr, expressions::DynamicFilterPhysicalExpr},
    prelude::SessionContext,
};

use super::{canonical::Form, for_storage};
use crate::workarounds::canary::{Rows, Wrong, still_wrong, still_wrong_in};

const TABLE: &str = "CREATE TABLE g (k INT, f DOUBLE) AS VALUES (1, 1e0), (1, CAST('NaN' AS DOUBLE)), (1, 2e0), \
    (2, CAST('-inf' AS DOUBLE)), (3, CAST('0' AS DOUBLE)), (3, CAST('-0' AS DOUBLE)), (4, CAST('-NaN' AS DOUBLE))";

/// Without decimal literals, which the floats of `VALUES` would be cast to.
async fn canary(query: &str, right: &[&str], wrong: Wrong<'_>) {
    let context = SessionContext::new();
    still_wrong_in(&context, &[TABLE, query], right, wrong).await;
}

#[tokio::test]
async fn canary_comparisons() {
    canary("SELECT count(*) FROM g WHERE f > 5", &["2"], Rows(&["1"])).await;
    canary("SELECT count(*) FROM g WHERE f IN (0, 7, 8, 9, 10)", &["2"], Rows(&["1"])).await;
}

#[tokio::test]
async fn canary_keys() {
    canary("SELECT rank() OVER (ORDER BY f) FROM g WHERE k = 3", &["1", "1"], Rows(&["1", "2"])).await;
    canary("SELECT count(*) FROM (SELECT DISTINCT f FROM g)", &["5"], Rows(&["6"])).await;
}

#[tokio::test]
async fn canary_matching() {
    still_wrong(&["SELECT nullif(CAST('-0' AS DOUBLE), CAST('0' AS DOUBLE))"], &["NULL"], Rows(&["-0.0"])).await;
}

#[tokio::test]
async fn canary_min_max() {
    canary("SELECT max(f) FROM g WHERE k < 3 GROUP BY k", &["NaN", "-inf"], Rows(&["-1.7976931348623157e308", "2.0"]))
        .await;
}

#[tokio::test]
async fn canary_top_k_aggregation() {
    let groups = "SELECT f * CAST('NaN' AS DOUBLE) AS n, max(k) AS m FROM g WHERE k = 1 GROUP BY 1";
    canary(&format!("SELECT count(*) FROM ({groups} ORDER BY m DESC NULLS LAST LIMIT 5)"), &["1"], Rows(&["3"])).await;
}

#[tokio::test]
async fn canary_sliding() {
    canary(
        "SELECT sum(f) OVER (ORDER BY f ROWS 0 PRECEDING) FROM g WHERE f < 2 AND k < 3",
        &["-inf", "1.0"],
        Rows(&["-inf", "NaN"]),
    )
    .await;
}

#[tokio::test]
async fn canary_moments() {
    let query = "SELECT var_pop(f) OVER (ORDER BY f ROWS 1 PRECEDING) AS v FROM g WHERE f BETWEEN CAST('-inf' AS DOUBLE) AND 2 AND k < 3";
    canary(&format!("SELECT count(*) FROM ({query}) WHERE v = 0.25"), &["1"], Rows(&["0"])).await;
}

fn values() -> Vec<Option<f64>> {
    let payload = f64::from_bits(f64::NAN.to_bits() | 7);
    let values = [f64::NEG_INFINITY, -1.5, -0.0, 0.0, 1.5, f64::INFINITY, f64::NAN, -f64::NAN, payload, -payload];
    values.into_iter().map(Some).chain([None]).collect()
}

#[test]
fn floats_inside_a_sliced_list_are_canonicalized() {
    let bits = |form: Form| {
        let lists = ListArray::from_iter_primitive::<Float64Type, _, _>([Some(vec![Some(9.0)]), Some(values())]);
        let canonical = form.of(&ColumnarValue::Array(Arc::new(lists.slice(1, 1)))).unwrap().unwrap();
        let floats = canonical.into_array(1).unwrap().as_list::<i32>().value(0);
        floats.as_primitive::<Float64Type>().iter().map(|value| value.map(f64::to_bits)).collect::<Vec<_>>()
    };
    let expected = |zero: f64| {
        let floats = [f64::NEG_INFINITY, -1.5, zero, 0.0, 1.5, f64::INFINITY].into_iter().chain([f64::NAN; 4]);
        floats.map(|value| Some(value.to_bits())).chain([None]).collect::<Vec<_>>()
    };
    assert_eq!(bits(Form::Key), expected(0.0));
    assert_eq!(bits(Form::Value), expected(-0.0));
}

fn rows() -> RecordBatch {
    RecordBatch::try_from_iter([("f", Arc::new(Float64Array::from(values())) as ArrayRef)]).unwrap()
}

fn physical(expr: Expr) -> Arc<dyn PhysicalExpr> {
    SessionContext::new().create_physical_expr(expr, &DFSchema::try_from(rows().schema()).unwrap()).unwrap()
}

fn key(expr: Expr) -> Expr {
    Form::Key.function().call(vec![expr])
}

#[test]
fn storage_gets_an_equivalent_predicate_over_the_plain_column() {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    let rows = rows();
    let evaluate = |predicate: &Arc<dyn PhysicalExpr>| predicate.evaluate(&rows).unwrap().into_array(0).unwrap();
    for value in [f64::NEG_INFINITY, 0.0, 1.5, f64::INFINITY, f64::NAN] {
        let mut predicates = Vec::new();
        for op in [Eq, NotEq, Lt, LtEq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom] {
            predicates.push(binary_expr(key(col("f")), op, lit(value)));
            predicates.push(binary_expr(lit(value), op, key(key(-col("f")))));
        }
        for other in [lit(7.0), lit(ScalarValue::Float64(None))] {
            predicates.extend([false, true].map(|not| key(col("f")).in_list(vec![lit(value), other.clone()], not)));
        }
        for predicate in predicates.into_iter().map(physical) {
            let plain = for_storage(&predicate, &rows.schema());
            assert_eq!(&evaluate(&plain), &evaluate(&predicate), "{predicate} as {plain}");
            assert!(value.is_nan() || !plain.to_string().contains(Form::Key.name()), "{plain}");
        }
    }
}

#[test]
fn storage_sees_the_updates_of_a_dynamic_filter_over_the_plain_column() {
    let filter = Arc::new(DynamicFilterPhysicalExpr::new(vec![physical(key(col("f")))], physical(lit(true))));
    let hint = for_storage(&(Arc::clone(&filter) as Arc<dyn PhysicalExpr>), &rows().schema());
    filter.update(physical(key(col("f")).lt(lit(1.5)))).unwrap();
    let current = hint.downcast_ref::<DynamicFilterPhysicalExpr>().unwrap().current().unwrap();
    assert_eq!(current.to_string(), "f@0 < 1.5");
}
