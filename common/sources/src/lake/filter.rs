//! The filters by which files can be skipped. The engine evaluates every filter again on the rows that are read.
use arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use datafusion::{
    common::ScalarValue,
    logical_expr::{BinaryExpr, Expr, Operator, TableProviderFilterPushDown},
};
use serde::{Deserialize, Serialize};

use super::value::Value;

/// Longer `IN` lists skip no files: every split carries its condition.
const MAX_LIST: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    Less,
    AtMost,
    Equal,
    AtLeast,
    Greater,
}

/// A condition on top-level columns that holds for every row that passes a filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// The value is in the unit of the column.
    Compare(String, Comparison, Value),
    IsNull(String),
    IsNotNull(String),
    All(Vec<Condition>),
    Any(Vec<Condition>),
}

/// What is known about a column in a file. The default is nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Bounds {
    pub lower: Option<Value>,
    pub upper: Option<Value>,
    pub no_nulls: bool,
    pub only_nulls: bool,
}

/// `Inexact` for the filters that can skip files.
pub fn pushdown(filter: &Expr, schema: &Schema) -> TableProviderFilterPushDown {
    match Condition::of(filter, schema) {
        Some(_) => TableProviderFilterPushDown::Inexact,
        None => TableProviderFilterPushDown::Unsupported,
    }
}

impl Condition {
    /// What the filters imply together; `None` if nothing.
    pub fn of_all(filters: &[Expr], schema: &Schema) -> Option<Self> {
        Self::all(filters.iter().map(|filter| Self::of(filter, schema)).collect())
    }

    /// Whether a file with these bounds may have a matching row.
    pub fn may_match(&self, bounds: &dyn Fn(&str) -> Bounds) -> bool {
        match self {
            Self::All(parts) => parts.iter().all(|part| part.may_match(bounds)),
            Self::Any(parts) => parts.iter().any(|part| part.may_match(bounds)),
            Self::IsNull(column) => !bounds(column).no_nulls,
            Self::IsNotNull(column) => !bounds(column).only_nulls,
            Self::Compare(column, comparison, value) => {
                let Bounds { lower, upper, only_nulls, .. } = bounds(column);
                let (lower, upper) = (lower.as_ref(), upper.as_ref());
                let (at_most, at_least) = (lower.is_none_or(|v| v <= value), upper.is_none_or(|v| v >= value));
                !only_nulls
                    && match comparison {
                        Comparison::Less => lower.is_none_or(|lower| lower < value),
                        Comparison::AtMost => at_most,
                        Comparison::Equal => at_most && at_least,
                        Comparison::AtLeast => at_least,
                        Comparison::Greater => upper.is_none_or(|upper| upper > value),
                    }
            }
        }
    }

    fn all(parts: Vec<Option<Self>>) -> Option<Self> {
        let parts: Vec<Self> = parts.into_iter().flatten().collect();
        (!parts.is_empty()).then_some(Self::All(parts))
    }

    fn of(filter: &Expr, schema: &Schema) -> Option<Self> {
        match filter {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
                Self::all(vec![Self::of(left, schema), Self::of(right, schema)])
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
                Some(Self::Any(vec![Self::of(left, schema)?, Self::of(right, schema)?]))
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                compare(left, *op, right, schema).or_else(|| compare(right, op.swap()?, left, schema))
            }
            Expr::Between(between) if !between.negated => Self::all(vec![
                compare(&between.expr, Operator::GtEq, &between.low, schema),
                compare(&between.expr, Operator::LtEq, &between.high, schema),
            ]),
            Expr::InList(list) if !list.negated && list.list.len() <= MAX_LIST => {
                let parts = list.list.iter().map(|item| compare(&list.expr, Operator::Eq, item, schema));
                parts.collect::<Option<Vec<_>>>().map(Self::Any)
            }
            Expr::IsNull(inner) => flat_column(inner, schema).map(Self::IsNull),
            Expr::IsNotNull(inner) => flat_column(inner, schema).map(Self::IsNotNull),
            _ => None,
        }
    }
}

/// The NULL counts of nested columns are those of their leaves.
fn flat_column(expr: &Expr, schema: &Schema) -> Option<String> {
    let Expr::Column(column) = expr else { return None };
    let field = schema.field_with_name(&column.name).ok()?;
    (!field.data_type().is_nested()).then(|| column.name.clone())
}

/// The column that `expr` is, perhaps under a cast that changes no value.
fn operand<'a>(expr: &Expr, schema: &'a Schema) -> Option<&'a Field> {
    match expr {
        Expr::Column(column) => schema.field_with_name(&column.name).ok(),
        Expr::Cast(cast) if matches!(*cast.expr, Expr::Column(_)) => {
            let field = operand(&cast.expr, schema)?;
            let (from, to) = (field.data_type(), cast.field.data_type());
            let is_finer = tick(from).zip(tick(to)).is_some_and(|(old, new)| old % new == 0) && is_utc(to);
            (is_finer || (from.is_signed_integer() && *to == DataType::Int64)).then_some(field)
        }
        _ => None,
    }
}

/// Floats are left out, because bounds do not cover NaN.
fn compare(expr: &Expr, op: Operator, literal: &Expr, schema: &Schema) -> Option<Condition> {
    let field = operand(expr, schema)?;
    let Expr::Literal(literal, _) = literal else { return None };
    let mut comparison = match op {
        Operator::Lt => Comparison::Less,
        Operator::LtEq => Comparison::AtMost,
        Operator::Eq => Comparison::Equal,
        Operator::GtEq => Comparison::AtLeast,
        Operator::Gt => Comparison::Greater,
        _ => return None,
    };
    let (column, given) = (field.data_type(), literal.data_type());
    let value = if let (Some(unit), Some(given_unit)) = (tick(column), tick(&given)) {
        // A time without a zone would be read in the literal's.
        if !is_utc(&given) && !matches!(column, DataType::Timestamp(_, Some(_))) {
            return None;
        }
        let nanoseconds = number(literal)? * given_unit;
        if nanoseconds % unit != 0 {
            let is_after = matches!(comparison, Comparison::AtLeast | Comparison::Greater);
            comparison = if is_after { Comparison::Greater } else { Comparison::AtMost };
        }
        Value::Number(nanoseconds.div_euclid(unit))
    } else if column.is_string() {
        Value::Text(literal.try_as_str()??.to_owned())
    } else if (column.is_signed_integer() && given.is_signed_integer()) || *column == given {
        Value::Number(number(literal)?)
    } else {
        return None;
    };
    Some(Condition::Compare(field.name().clone(), comparison, value))
}

fn number(literal: &ScalarValue) -> Option<i128> {
    match literal {
        ScalarValue::Boolean(value) => value.map(i128::from),
        ScalarValue::Int8(value) => value.map(i128::from),
        ScalarValue::Int16(value) => value.map(i128::from),
        ScalarValue::Int32(value) | ScalarValue::Date32(value) => value.map(i128::from),
        ScalarValue::Int64(value)
        | ScalarValue::TimestampSecond(value, _)
        | ScalarValue::TimestampMillisecond(value, _)
        | ScalarValue::TimestampMicrosecond(value, _)
        | ScalarValue::TimestampNanosecond(value, _) => value.map(i128::from),
        ScalarValue::Decimal128(value, ..) => *value,
        _ => None,
    }
}

/// Nanoseconds in one unit of a date or a timestamp.
fn tick(data_type: &DataType) -> Option<i128> {
    match data_type {
        DataType::Date32 => Some(86_400_000_000_000),
        DataType::Timestamp(TimeUnit::Second, _) => Some(1_000_000_000),
        DataType::Timestamp(TimeUnit::Millisecond, _) => Some(1_000_000),
        DataType::Timestamp(TimeUnit::Microsecond, _) => Some(1_000),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => Some(1),
        _ => None,
    }
}

fn is_utc(data_type: &DataType) -> bool {
    !matches!(data_type, DataType::Timestamp(_, Some(zone)) if !matches!(&**zone, "UTC" | "+00:00"))
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::{cast, col, lit};

    use super::*;

    #[test]
    fn a_file_is_skipped_only_if_no_row_can_match() {
        let schema = Schema::new(vec![
            Field::new("n", DataType::Int32, true),
            Field::new("at", DataType::Timestamp(TimeUnit::Microsecond, None), true),
            Field::new("x", DataType::Float64, true),
        ]);
        let (lower, upper) = (Some(Value::Number(10)), Some(Value::Number(20)));
        let bounds = Bounds { lower, upper, no_nulls: true, only_nulls: false };
        let nanoseconds = |count: i64| lit(ScalarValue::TimestampNanosecond(Some(count), None));
        let at_in = |unit: TimeUnit| cast(col("at"), DataType::Timestamp(unit, None));
        for (filter, is_read) in [
            (col("n").gt(lit(20)), false),
            (col("n").gt_eq(lit(20_i64)), true),
            (lit(10).gt(col("n")), false),
            (col("n").in_list(vec![lit(9), lit(21)], false), false),
            (col("n").in_list(vec![lit(9), lit(21)], true), true),
            (col("n").between(lit(21), lit(30)), false),
            (col("n").is_null(), false),
            (col("n").gt(lit(20)).and(col("x").gt(lit(1.0))), false),
            (col("n").gt(lit(20)).or(col("x").gt(lit(99.0))), true),
            (at_in(TimeUnit::Nanosecond).gt_eq(nanoseconds(20_000)), true),
            (at_in(TimeUnit::Nanosecond).gt_eq(nanoseconds(20_001)), false),
            (at_in(TimeUnit::Nanosecond).lt(nanoseconds(10_001)), true),
            (at_in(TimeUnit::Second).lt_eq(lit(ScalarValue::TimestampSecond(Some(0), None))), true),
        ] {
            let condition = Condition::of(&filter, &schema);
            assert_eq!(condition.is_none_or(|found| found.may_match(&|_| bounds.clone())), is_read, "{filter}");
        }
    }
}
