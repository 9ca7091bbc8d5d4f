//! Rewrites the predicates of a scan to compare plain columns again, so that statistics and indexes can serve them.
//!
//! DataFusion's comparison operators already treat the zeros as equal. NaNs lie beyond the infinities in their order, on
//! both sides, so `key(f) > 5` is exactly `f > 5 OR f < -inf`.
use std::sync::Arc;

use ancho_core::tree::Tree;
use arrow::datatypes::{DataType, Schema};
use datafusion::{
    common::{
        Result, ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    logical_expr::Operator,
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{
            BinaryExpr, CastExpr, Column, DynamicFilterPhysicalExpr, InListExpr, Literal, NegativeExpr, in_list, lit,
        },
    },
};

use super::canonical::Form;

type Predicate = Arc<dyn PhysicalExpr>;

/// A predicate over a table's columns as storage should get it.
pub fn for_storage(predicate: &Predicate, schema: &Schema) -> Predicate {
    let is_hint = predicate.is::<DynamicFilterPhysicalExpr>();
    let rewritten = Arc::clone(predicate).transform_up(|expr| {
        let plain = if is_hint {
            // Storage checks a dynamic filter on floats against file bounds only, and files with a NaN have none.
            keyed_column(&expr, schema).map(|column| column.expr)
        } else if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
            comparison(binary, schema)?
        } else if let Some(list) = expr.downcast_ref::<InListExpr>() {
            membership(list, schema)?
        } else {
            None
        };
        Ok(plain.map_or_else(|| Transformed::no(expr), Transformed::yes))
    });
    // The predicate is right as it is, only slower.
    rewritten.data().unwrap_or_else(|_| Arc::clone(predicate))
}

/// A float column, possibly cast or negated.
struct FloatColumn {
    expr: Predicate,
    data_type: DataType,
}

impl FloatColumn {
    fn constant(&self, value: f64) -> Result<Predicate> {
        Ok(lit(ScalarValue::Float64(Some(value)).cast_to(&self.data_type)?))
    }

    fn compare(&self, op: Operator, value: f64) -> Result<Predicate> {
        Ok(binary(Arc::clone(&self.expr), op, self.constant(value)?))
    }

    fn is_nan(&self) -> Result<Predicate> {
        let above = self.compare(Operator::Gt, f64::INFINITY)?;
        Ok(binary(above, Operator::Or, self.compare(Operator::Lt, f64::NEG_INFINITY)?))
    }

    fn is_number(&self) -> Result<Predicate> {
        let not_above = self.compare(Operator::LtEq, f64::INFINITY)?;
        Ok(binary(not_above, Operator::And, self.compare(Operator::GtEq, f64::NEG_INFINITY)?))
    }
}

fn binary(left: Predicate, op: Operator, right: Predicate) -> Predicate {
    Arc::new(BinaryExpr::new(left, op, right))
}

/// The column whose canonical key an expression is.
fn keyed_column(expr: &Predicate, schema: &Schema) -> Option<FloatColumn> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == Form::Key.name())?;
    let arg = call.args().first()?;
    // A key that was a common subexpression arrives with a second one around it.
    keyed_column(arg, schema).or_else(|| {
        is_float_column(arg, schema)
            .then(|| FloatColumn { expr: Arc::clone(arg), data_type: call.return_type().clone() })
    })
}

fn is_float_column(expr: &Predicate, schema: &Schema) -> bool {
    let is_column = if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        is_float_column(cast.expr(), schema)
    } else if let Some(negative) = expr.downcast_ref::<NegativeExpr>() {
        is_float_column(negative.arg(), schema)
    } else {
        expr.is::<Column>()
    };
    is_column && expr.data_type(schema).is_ok_and(|data_type| data_type.is_floating())
}

/// The value of a literal that is not NULL.
fn number(expr: &Predicate) -> Option<f64> {
    match expr.downcast_ref::<Literal>()?.value().cast_to(&DataType::Float64) {
        Ok(ScalarValue::Float64(value)) => value,
        _ => None,
    }
}

fn comparison(expr: &BinaryExpr, schema: &Schema) -> Result<Option<Predicate>> {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
    let sides = [(expr.left(), Some(*expr.op()), expr.right()), (expr.right(), expr.op().swap(), expr.left())];
    let found = sides.into_iter().find_map(|(key, op, value)| Some((keyed_column(key, schema)?, op?, number(value)?)));
    let Some((column, op, value)) = found else { return Ok(None) };
    Ok(Some(match (op, value.is_nan()) {
        (Eq | NotEq | IsDistinctFrom | IsNotDistinctFrom, false) => column.compare(op, value)?,
        (Gt | GtEq, false) => binary(column.compare(op, value)?, Or, column.compare(Lt, f64::NEG_INFINITY)?),
        (Lt | LtEq, false) => binary(column.compare(op, value)?, And, column.compare(GtEq, f64::NEG_INFINITY)?),
        (Eq | GtEq, true) => column.is_nan()?,
        (NotEq | Lt, true) => column.is_number()?,
        _ => return Ok(None),
    }))
}

/// An `IN` list compares bits, so it gets both zeros.
fn membership(expr: &InListExpr, schema: &Schema) -> Result<Option<Predicate>> {
    let all_literals = expr.list().iter().all(|item| item.is::<Literal>());
    let Some(column) = keyed_column(expr.expr(), schema).filter(|_| all_literals) else { return Ok(None) };
    let numbers: Vec<f64> = expr.list().iter().filter_map(number).collect();
    let mut list = expr.list().to_vec();
    if numbers.contains(&0.0) {
        list.push(column.constant(-0.0)?);
    }
    let listed = in_list(Arc::clone(&column.expr), list, &expr.negated(), schema)?;
    Ok(Some(match (numbers.iter().any(|value| value.is_nan()), expr.negated()) {
        (false, _) => listed,
        (true, false) => binary(listed, Operator::Or, column.is_nan()?),
        (true, true) => binary(listed, Operator::And, column.is_number()?),
    }))
}
