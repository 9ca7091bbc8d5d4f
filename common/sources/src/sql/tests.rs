//! Tests of the translation, with a dialect whose texts compare loosely.
use arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use datafusion::{
    common::ScalarValue,
    logical_expr::{Expr, TableProviderFilterPushDown, cast, col, lit},
};

use super::*;

struct Loose;

impl Dialect for Loose {
    fn column(&self, name: &str) -> Option<String> {
        Some(name.to_owned())
    }

    fn compare(&self, name: &str, comparison: Comparison, values: &[Value<'_>]) -> Option<Condition> {
        let literal = |value: &Value<'_>| match value {
            Value::Number(digits) => digits.clone(),
            Value::Timestamp(time) => time.to_string(),
            Value::Text(text) => (*text).to_owned(),
            other => format!("{other:?}"),
        };
        let sql = comparison.sql(name, &values.iter().map(literal).collect::<Vec<_>>());
        match name {
            "s" => (comparison == Comparison::Eq).then(|| Condition::superset(sql)),
            _ => Some(Condition::exact(sql)),
        }
    }
}

/// The SQL, after `~` if it is inexact; empty if there is none.
fn translated(filter: Expr) -> String {
    let schema = Schema::new(vec![
        Field::new("n", DataType::Int32, true),
        Field::new("d", DataType::Decimal128(9, 2), true),
        Field::new("s", DataType::Utf8, true),
        Field::new("t", DataType::Timestamp(TimeUnit::Microsecond, None), true),
    ]);
    let translator = Translator { dialect: &Loose, schema: &schema };
    let mark = if translator.pushdown(&filter) == TableProviderFilterPushDown::Inexact { "~" } else { "" };
    format!("{mark}{}", translator.conjunction(&[filter]).unwrap_or_default())
}

#[test]
fn negation_never_applies_to_a_superset() {
    let (number, text) = (|| col("n").lt(lit(5)), || col("s").eq(lit("a")));
    assert_eq!(translated(number().or(text())), "~(n < 5 OR s = a)");
    assert_eq!(translated(!number().or(text())), "~n >= 5");
    assert_eq!(translated(!number().and(text())), "");
    assert_eq!(translated(!col("n").between(lit(1), lit(2))), "(n < 1 OR n > 2)");
    assert_eq!(translated(!col("n").in_list(vec![lit(1), lit(-2)], false)), "n NOT IN (1, -2)");
    assert_eq!(translated(col("n").in_list(vec![lit(1), lit(ScalarValue::Int32(None))], true)), "");
    assert_eq!(translated(!lit(5).lt(col("n")).or(col("s").is_null())), "(n <= 5 AND s IS NOT NULL)");
}

#[test]
fn only_casts_that_keep_values_are_seen_through() {
    let decimal =
        |scale| cast(col("d"), DataType::Decimal128(20, scale)).gt(lit(ScalarValue::Decimal128(Some(-5), 20, scale)));
    assert_eq!(translated(decimal(3)), "d > -0.005");
    assert_eq!(translated(decimal(1)), "");
    assert_eq!(translated(cast(col("n"), DataType::Int64).lt(lit(1_i64 << 40))), "n < 1099511627776");
    assert_eq!(translated(cast(col("n"), DataType::Utf8).eq(lit("1"))), "");
}

#[test]
fn timestamps_are_not_rounded() {
    let column = |zone: Option<&str>| cast(col("t"), DataType::Timestamp(TimeUnit::Nanosecond, zone.map(Into::into)));
    let nanos = |zone: Option<&str>| lit(ScalarValue::TimestampNanosecond(Some(-1), zone.map(Into::into)));
    assert_eq!(translated(column(None).gt_eq(nanos(None))), "t > 1969-12-31 23:59:59.999999");
    assert_eq!(translated(column(None).lt(nanos(None))), "t <= 1969-12-31 23:59:59.999999");
    assert_eq!(translated(column(None).not_eq(nanos(None))), "");
    assert_eq!(translated(column(Some("+02:00")).lt(nanos(Some("+02:00")))), "");
    assert_eq!(translated(col("t").lt(lit(ScalarValue::TimestampMicrosecond(Some(i64::MAX), None)))), "");
}
