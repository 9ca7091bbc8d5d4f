//! Scalar subqueries that filters compare a column with, as in `amount > (SELECT avg(amount) …)`.
//!
//! Once they have run, each value becomes a further parameter of a generic plan, of its column's type.
use std::sync::Arc;

use ancho_core::tree::{PlanTree, Tree};
use arrow::datatypes::{DataType, Field, i256};
use datafusion::{
    common::{
        DFSchema, ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator, binary_expr, expr::Placeholder, utils::merge_schema},
};

use super::{constants::comparable, generic::is_plain};
use crate::{lookup::parameters::is_comparison, subqueries};

/// From here on, several integers are the same `DOUBLE`.
const MAX_EXACT_DOUBLE: f64 = 9_007_199_254_740_992.0;

/// A plan with parameters for such subqueries.
pub(super) struct Lifted {
    pub(super) plan: LogicalPlan,
    /// For each such comparison, whether it got one. That and `remaining` determine the plan.
    pub(super) comparisons: Vec<bool>,
    /// The values of the subqueries that it still has.
    pub(super) remaining: Vec<ScalarValue>,
    /// The values of all its parameters.
    pub(super) parameters: Vec<ScalarValue>,
}

/// `found` are the plan's subqueries, and `given` the values of its parameters. `None` if it gets no further one.
pub(super) fn lift(
    plan: &LogicalPlan,
    (found, values): (&[LogicalPlan], &[ScalarValue]),
    given: &[ScalarValue],
) -> Option<Lifted> {
    let value_of = |subquery: &LogicalPlan| values.get(found.iter().position(|own| own == subquery)?);
    let (mut comparisons, mut parameters) = (Vec::new(), given.to_vec());
    let mut with_parameter = |expr: &Expr, columns: &DFSchema| -> Option<Expr> {
        let (column, op, subquery) = comparison(expr)?;
        let (value, to) = (value_of(subquery)?, column.get_type(columns).ok().filter(is_plain)?);
        let value = comparable(value, op, &to, false).or_else(|| rounded(value, op, &to));
        comparisons.push(value.is_some());
        parameters.push(value?);
        let id = format!("${}", parameters.len());
        let field = Arc::new(Field::new(id.clone(), to, true));
        Some(binary_expr(column.clone(), op, Expr::Placeholder(Placeholder::new_with_field(id, Some(field)))))
    };
    let plan = plan.clone().transform_up(|node| {
        if !matches!(node, LogicalPlan::Filter(_)) {
            return Ok(Transformed::no(node));
        }
        let columns = merge_schema(&node.inputs());
        node.map_exprs(|root| {
            root.transform_up(
                |expr| Ok(with_parameter(&expr, &columns).map_or(Transformed::no(expr), Transformed::yes)),
            )
        })
    });
    let plan = plan.data().ok().filter(|_| comparisons.contains(&true))?;
    let left = subqueries::find(&plan).ok()?;
    let remaining = left.iter().map(|subquery| value_of(subquery).cloned()).collect::<Option<_>>()?;
    Some(Lifted { plan, comparisons, remaining, parameters })
}

/// As `column op subquery`.
fn comparison(expr: &Expr) -> Option<(&Expr, Operator, &LogicalPlan)> {
    let Expr::BinaryExpr(both) = expr else { return None };
    let (column, op, subquery) = match (both.left.as_ref(), both.right.as_ref()) {
        (column @ Expr::Column(_), Expr::ScalarSubquery(own)) => (column, both.op, own),
        (Expr::ScalarSubquery(own), column @ Expr::Column(_)) => (column, both.op.swap()?, own),
        _ => return None,
    };
    is_comparison(op).then_some((column, op, subquery.subquery.as_ref()))
}

/// As [`comparable`], for a number with more fractional digits than its column, such as an average.
fn rounded(value: &ScalarValue, op: Operator, to: &DataType) -> Option<ScalarValue> {
    let scale = match to {
        DataType::Decimal128(_, scale @ 0..) => *scale,
        other if other.is_integer() => 0,
        _ => return None,
    };
    let (floor, is_exact) = match value {
        ScalarValue::Float64(Some(number)) if to.is_integer() && number.abs() < MAX_EXACT_DOUBLE => {
            (number.floor() as i128, number.fract() == 0.0)
        }
        ScalarValue::Decimal128(Some(number), _, own) => shortened(i256::from_i128(*number), own.checked_sub(scale)?)?,
        ScalarValue::Decimal256(Some(number), _, own) => shortened(*number, own.checked_sub(scale)?)?,
        _ => return None,
    };
    let number = match op {
        _ if is_exact => floor,
        Operator::Gt | Operator::LtEq => floor,
        Operator::GtEq | Operator::Lt => floor.checked_add(1)?,
        _ => return None,
    };
    let DataType::Decimal128(precision, _) = to else {
        return ScalarValue::Int64(Some(i64::try_from(number).ok()?)).cast_to(to).ok();
    };
    let fits = number.unsigned_abs() < 10_u128.checked_pow(u32::from(*precision))?;
    fits.then_some(ScalarValue::Decimal128(Some(number), *precision, scale))
}

/// The number without so many last digits, rounded down, and whether those were zeros.
fn shortened(number: i256, digits: i8) -> Option<(i128, bool)> {
    let step = i256::from_i128(10).checked_pow(u32::try_from(digits).ok()?)?;
    let (whole, rest) = (number.checked_div(step)?.to_i128()?, number.checked_rem(step)?);
    Some((whole.checked_sub(i128::from(rest.is_negative()))?, rest == i256::ZERO))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_rounded_as_its_comparison_needs() {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        for (tenths, expected) in [
            (20_i16, [Some(2_i8); 6]),
            (25, [Some(2), Some(2), Some(3), Some(3), None, None]),
            (-25, [Some(-3), Some(-3), Some(-2), Some(-2), None, None]),
            (1275, [Some(127), Some(127), None, None, None, None]),
        ] {
            for value in [
                ScalarValue::Float64(Some(f64::from(tenths) / 10.0)),
                ScalarValue::Decimal128(Some(i128::from(tenths)), 9, 1),
                ScalarValue::Decimal256(Some(i256::from_i128(i128::from(tenths) * 100)), 75, 3),
            ] {
                let all = [Gt, LtEq, GtEq, Lt, Eq, NotEq].map(|op| rounded(&value, op, &DataType::Int8));
                assert_eq!(all, expected.map(|number| number.map(ScalarValue::from)), "{value:?}");
            }
        }
    }

    #[test]
    fn what_a_column_does_not_hold_or_compares_inexactly_is_refused() {
        let (cents, decimal) = (DataType::Decimal128(3, 2), |number: i128| ScalarValue::Decimal128(Some(number), 9, 3));
        assert_eq!(rounded(&decimal(1234), Operator::Lt, &cents), Some(ScalarValue::Decimal128(Some(124), 3, 2)));
        for refused in [decimal(9991), ScalarValue::from(1.5_f64), ScalarValue::Decimal128(None, 9, 3)] {
            assert_eq!(rounded(&refused, Operator::Lt, &cents), None);
        }
        for refused in [MAX_EXACT_DOUBLE, f64::NAN, f64::NEG_INFINITY] {
            assert_eq!(rounded(&ScalarValue::from(refused), Operator::Lt, &DataType::Int64), None);
        }
    }
}
