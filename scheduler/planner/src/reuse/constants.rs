//! Operands of filters that are constant within a run, such as `current_date - 7` and `$1 + 5`.
//!
//! Each becomes a further parameter of a generic plan, which each run computes.
use std::sync::Arc;

use ancho_core::{
    calendar::instants::{is_utc, resolution, zone_of},
    tree::{PlanTree, Tree},
};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, TimeUnit};
use datafusion::{
    common::{
        DFSchema, ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    execution::SessionState,
    logical_expr::{
        Between, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, Volatility, binary_expr,
        expr::Placeholder, utils::merge_schema,
    },
};

use super::bind;
use crate::{
    catalog::scope::Scope,
    lookup::parameters::{is_comparison, position},
    optimizer::rules::logical::{analyze, optimize},
};

/// Times further from 1970 may stand for infinity.
const MAX_NANOSECONDS: u64 = 9_000_000_000_000_000_000;

/// The right side of `column op expr`.
#[derive(Debug)]
pub(super) struct Constant {
    expr: Expr,
    op: Operator,
    /// Of the column.
    data_type: DataType,
}

/// The plan with a parameter for each constant, the types of all its parameters, and those constants.
pub(super) fn lift(plan: LogicalPlan, given: &Schema) -> Option<(LogicalPlan, Schema, Vec<Constant>)> {
    // A new parameter could have the number of one behind a gap.
    if !given.fields().iter().enumerate().all(|(at, field)| *field.name() == format!("${}", at + 1)) {
        return None;
    }
    let mut lifted = Lifted { given, fields: given.fields().to_vec(), constants: Vec::new() };
    let plan = plan.transform_up(|node| {
        if !matches!(node, LogicalPlan::Filter(_)) {
            return Ok(Transformed::no(node));
        }
        let columns = merge_schema(&node.inputs());
        node.map_exprs(|root| {
            root.transform_up(|expr| {
                Ok(lifted.comparison(&expr, &columns).map_or(Transformed::no(expr), Transformed::yes))
            })
        })
    });
    Some((plan.data().ok()?, Schema::new(lifted.fields), lifted.constants))
}

/// Their values in this run. `None` if one fails or does not fit its column.
pub(super) fn evaluate(
    constants: &[Constant],
    given: &[ScalarValue],
    session: &SessionState,
) -> Option<Vec<ScalarValue>> {
    let mut columns: Vec<Expr> = Vec::new();
    for (at, constant) in constants.iter().enumerate() {
        columns.push(bind::filter(&constant.expr, given).ok()?.alias(format!("constant {at}")));
    }
    let row = LogicalPlanBuilder::empty(true).project(columns).ok()?.build().ok()?;
    let folded = optimize(analyze(row, session).ok()?, session).ok()?.expressions();
    if folded.len() != constants.len() {
        return None;
    }
    let is_in_utc = session.config().get_extension::<Scope>().is_none_or(|scope| scope.time_zone.is_none());
    let value = |(expr, constant): (Expr, &Constant)| match expr.unalias_nested().data {
        Expr::Literal(value, _) => comparable(&value, constant.op, &constant.data_type, is_in_utc),
        _ => None,
    };
    folded.into_iter().zip(constants).map(value).collect()
}

struct Lifted<'a> {
    given: &'a Schema,
    /// Of all parameters so far.
    fields: Vec<FieldRef>,
    constants: Vec<Constant>,
}

impl Lifted<'_> {
    /// `None` unless it compares a column with what varies between runs.
    fn comparison(&mut self, expr: &Expr, columns: &DFSchema) -> Option<Expr> {
        let type_of = |column: &Expr| column.try_as_col().and_then(|_| column.get_type(columns).ok());
        match expr {
            Expr::BinaryExpr(both) if is_comparison(both.op) => {
                let (column, op, value) = match both.left.as_ref() {
                    left @ Expr::Column(_) => (left, both.op, both.right.as_ref()),
                    left => (both.right.as_ref(), both.op.swap()?, left),
                };
                let data_type = type_of(column).filter(|_| self.is_constant(value) && varies(value))?;
                Some(binary_expr(column.clone(), op, self.parameter(value, op, data_type)))
            }
            Expr::Between(Between { expr: column, negated, low, high }) => {
                let bounds = [low.as_ref(), high.as_ref()];
                let qualifies = bounds.into_iter().any(varies) && bounds.iter().all(|bound| self.is_constant(bound));
                let data_type = type_of(column.as_ref()).filter(|_| qualifies)?;
                let low = Box::new(self.parameter(low, Operator::GtEq, data_type.clone()));
                let high = Box::new(self.parameter(high, Operator::LtEq, data_type));
                Some(Expr::Between(Between::new(column.clone(), *negated, low, high)))
            }
            _ => None,
        }
    }

    fn parameter(&mut self, expr: &Expr, op: Operator, data_type: DataType) -> Expr {
        if matches!(expr, Expr::Placeholder(_)) {
            return expr.clone();
        }
        let id = format!("${}", self.fields.len() + 1);
        let field = Arc::new(Field::new(id.clone(), data_type.clone(), true));
        self.fields.push(Arc::clone(&field));
        self.constants.push(Constant { expr: expr.clone(), op, data_type });
        Expr::Placeholder(Placeholder::new_with_field(id, Some(field)))
    }

    fn is_constant(&self, expr: &Expr) -> bool {
        let is_allowed = |part: &Expr| match part {
            Expr::Literal(..)
            | Expr::Alias(_)
            | Expr::Cast(_)
            | Expr::TryCast(_)
            | Expr::Negative(_)
            | Expr::BinaryExpr(_)
            | Expr::Case(_) => true,
            Expr::ScalarFunction(call) => match call.func.signature().volatility {
                Volatility::Immutable => true,
                Volatility::Stable => call.args.is_empty(),
                Volatility::Volatile => false,
            },
            // The value of a string or a time can decide on the types around it.
            Expr::Placeholder(own) => {
                position(own, self.given).is_some_and(|at| self.given.field(at).data_type().is_integer())
            }
            _ => false,
        };
        matches!(expr, Expr::Placeholder(_)) || matches!(expr.exists(|part| Ok(!is_allowed(part))), Ok(false))
    }
}

/// Whether it is computed from the clock or from a parameter.
fn varies(expr: &Expr) -> bool {
    let is_source = |part: &Expr| match part {
        Expr::ScalarFunction(call) => call.func.signature().volatility == Volatility::Stable,
        other => matches!(other, Expr::Placeholder(_)),
    };
    !matches!(expr, Expr::Placeholder(_)) && matches!(expr.exists(|part| Ok(is_source(part))), Ok(true))
}

/// The value of type `to` for which `column op …` passes the same rows as for `value`.
pub(super) fn comparable(value: &ScalarValue, op: Operator, to: &DataType, is_in_utc: bool) -> Option<ScalarValue> {
    let from = value.data_type();
    if value.is_null() {
        return None;
    }
    let holds_integers = to.is_integer() || matches!(to, DataType::Decimal128(_, 0..));
    if from == *to || (from.is_integer() && holds_integers) || (from.is_string() && to.is_string()) {
        return value.cast_to(to).ok();
    }
    let (own, zone) = (zone_of(&from), zone_of(to));
    // Only in UTC is a local time the same number as its instant.
    if own.is_some() != zone.is_some() && !(is_in_utc && is_utc(own.as_deref()) && is_utc(zone.as_deref())) {
        return None;
    }
    let ticks = match value {
        ScalarValue::Date32(days) => i64::from((*days)?),
        ScalarValue::TimestampSecond(ticks, _)
        | ScalarValue::TimestampMillisecond(ticks, _)
        | ScalarValue::TimestampMicrosecond(ticks, _)
        | ScalarValue::TimestampNanosecond(ticks, _) => (*ticks)?,
        _ => return None,
    };
    let nanos = ticks.checked_mul(resolution(&from)?).filter(|nanos| nanos.unsigned_abs() < MAX_NANOSECONDS)?;
    let step = resolution(to)?;
    let floor = nanos.div_euclid(step);
    let ticks = match op {
        _ if nanos % step == 0 => floor,
        Operator::Gt | Operator::LtEq => floor,
        Operator::GtEq | Operator::Lt => floor + 1,
        _ => return None,
    };
    Some(match to {
        DataType::Date32 => ScalarValue::Date32(Some(i32::try_from(ticks).ok()?)),
        DataType::Timestamp(TimeUnit::Second, _) => ScalarValue::TimestampSecond(Some(ticks), zone),
        DataType::Timestamp(TimeUnit::Millisecond, _) => ScalarValue::TimestampMillisecond(Some(ticks), zone),
        DataType::Timestamp(TimeUnit::Microsecond, _) => ScalarValue::TimestampMicrosecond(Some(ticks), zone),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => ScalarValue::TimestampNanosecond(Some(ticks), zone),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_rounded_as_its_comparison_needs() {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        for (seconds, expected) in [
            (86_400, [Some(1); 6]),
            (86_401, [Some(1), Some(1), Some(2), Some(2), None, None]),
            (-1, [Some(-1), Some(-1), Some(0), Some(0), None, None]),
            (i64::MAX, [None; 6]),
        ] {
            let time = ScalarValue::TimestampSecond(Some(seconds), None);
            let days = [Gt, LtEq, GtEq, Lt, Eq, NotEq].map(|op| comparable(&time, op, &DataType::Date32, false));
            assert_eq!(days, expected.map(|day: Option<i32>| day.map(|day| ScalarValue::Date32(Some(day)))));
        }
    }

    #[test]
    fn what_another_type_or_zone_could_change_is_refused() {
        let instant = ScalarValue::TimestampSecond(Some(7), Some("+00:00".into()));
        let local = DataType::Timestamp(TimeUnit::Millisecond, None);
        let expected = ScalarValue::TimestampMillisecond(Some(7000), None);
        assert_eq!(comparable(&instant, Operator::Lt, &local, true), Some(expected));
        assert_eq!(comparable(&instant, Operator::Lt, &local, false), None);

        let tiny = |value: ScalarValue| comparable(&value, Operator::Lt, &DataType::Int8, true);
        assert_eq!(tiny(ScalarValue::Int64(Some(7))), Some(ScalarValue::Int8(Some(7))));
        for refused in [ScalarValue::Int64(Some(300)), ScalarValue::Int64(None), ScalarValue::from(1.5_f64), instant] {
            assert_eq!(tiny(refused), None);
        }
    }
}
