//! A string literal that meets a boolean is a boolean, as in `flag = 'true'` or `flag IN ('t', 'no')`.
//! A `TINYINT`, which is MySQL's `BOOLEAN`, is a condition that holds unless it is 0, and compares with `true` as with 1.
//!
//! The literals of `array_strings` are found in the same way.
use std::sync::Arc;

use ancho_core::{
    error::{Condition, Error},
    expressions::compares,
};
use arrow::{compute::kernels::cast::cast_single_string_to_boolean_default as read_boolean, datatypes::DataType};
use datafusion::{
    common::DFSchema,
    error::Result,
    logical_expr::{
        Expr as Planned, ExprSchemable, cast, lit,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr},
        sqlparser::ast::{BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Value},
    },
};

use super::array_strings;
use crate::{dialect::numbers::text_of, syntax::function_name};

/// Functions whose arguments have one type.
const CHOICES: [&str; 7] = ["array_cat", "coalesce", "greatest", "ifnull", "least", "nullif", "nvl"];

/// Plans comparisons of booleans with strings.
#[must_use]
pub fn expr_planner() -> Arc<dyn ExprPlanner> {
    Arc::new(Booleans)
}

pub(crate) fn has_candidate(expr: &Expr) -> bool {
    match expr {
        Expr::IsDistinctFrom(a, b) | Expr::IsNotDistinctFrom(a, b) => {
            may_be_typed(a) || may_be_typed(b) || is_boolean(b)
        }
        Expr::Between { expr, low, high, .. } => may_be_typed(expr) || may_be_typed(low) || may_be_typed(high),
        Expr::InList { expr, list, .. } => {
            may_be_typed(expr) || list.iter().any(|item| may_be_typed(item) || is_boolean(item))
        }
        Expr::Case { operand, conditions, else_result, .. } => {
            operand.as_deref().into_iter().chain(else_result.as_deref()).any(may_be_typed)
                || conditions.iter().any(|when| may_be_typed(&when.condition) || may_be_typed(&when.result))
        }
        Expr::Function(call) if function_name(call).is_some_and(|name| CHOICES.contains(&name.as_str())) => {
            let FunctionArguments::List(list) = &call.args else { return false };
            list.args.iter().any(|a| matches!(a, FunctionArg::Unnamed(FunctionArgExpr::Expr(a)) if may_be_typed(a)))
        }
        _ => false,
    }
}

fn is_boolean(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, Value::Boolean(_)))
}

fn may_be_typed(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => may_be_typed(inner),
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => {
                read_boolean(text).is_some() || array_strings::has_brace(text) || text.starts_with("\\x")
            }
            _ => false,
        },
        _ => false,
    }
}

#[derive(Debug)]
struct Booleans;

impl ExprPlanner for Booleans {
    fn plan_binary_op(&self, mut raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or, Spaceship};
        match &raw.op {
            And | Or => {
                raw.left = condition(raw.left, schema);
                raw.right = condition(raw.right, schema);
                unify(vec![&mut raw.left, &mut raw.right], schema)?;
            }
            Eq | NotEq | Lt | LtEq | Gt | GtEq | Spaceship => {
                raw.left = compared_with(raw.left, &raw.right, schema);
                raw.right = compared_with(raw.right, &raw.left, schema);
                unify(vec![&mut raw.left, &mut raw.right], schema)?;
            }
            _ => {}
        }
        Ok(PlannerResult::Original(raw))
    }
}

/// Only columns are looked at: the type of each operand of a long chain would take quadratic time.
fn is_tinyint(expr: &Planned, schema: &DFSchema) -> bool {
    matches!(expr, Planned::Column(_) | Planned::OuterReferenceColumn(..))
        && matches!(expr.get_type(schema), Ok(DataType::Int8 | DataType::UInt8))
}

pub(crate) fn condition(expr: Planned, schema: &DFSchema) -> Planned {
    if is_tinyint(&expr, schema) { expr.not_eq(lit(0_i8)) } else { expr }
}

fn compared_with(expr: Planned, other: &Planned, schema: &DFSchema) -> Planned {
    let is_number = is_tinyint(other, schema) && matches!(expr.get_type(schema), Ok(DataType::Boolean));
    if is_number { cast(expr, DataType::Int8) } else { expr }
}

pub(crate) fn adapt(expr: &mut Planned, schema: &DFSchema) -> Result<()> {
    match expr {
        Planned::BinaryExpr(pair) if compares(pair.op) => {
            *pair.right = compared_with(std::mem::take(pair.right.as_mut()), &pair.left, schema);
            unify(vec![pair.left.as_mut(), pair.right.as_mut()], schema)
        }
        Planned::Between(range) => unify(vec![range.expr.as_mut(), range.low.as_mut(), range.high.as_mut()], schema),
        Planned::InList(list) => {
            for item in &mut list.list {
                *item = compared_with(std::mem::take(item), &list.expr, schema);
            }
            unify(list.list.iter_mut().chain([list.expr.as_mut()]).collect(), schema)
        }
        Planned::ScalarFunction(call) => unify(call.args.iter_mut().collect(), schema),
        // A function that was called by another of its names.
        Planned::Alias(alias) => adapt(&mut alias.expr, schema),
        Planned::Case(case) => {
            let whens = case.when_then_expr.iter_mut().map(|(when, _)| when.as_mut());
            unify(whens.chain(case.expr.as_deref_mut()).collect(), schema)?;
            let results = case.when_then_expr.iter_mut().map(|(_, then)| then.as_mut());
            unify(results.chain(case.else_expr.as_deref_mut()).collect(), schema)
        }
        _ => Ok(()),
    }
}

/// Makes the string literals booleans, arrays or binary strings if the other operands are, apart from `NULL`s.
fn unify(operands: Vec<&mut Planned>, schema: &DFSchema) -> Result<()> {
    let (literals, others): (Vec<_>, Vec<_>) = operands.into_iter().partition(|operand| text_of(operand).is_some());
    if literals.is_empty() {
        return Ok(());
    }
    let mut types = others.iter().map(|other| other.get_type(schema).ok()).filter(|t| *t != Some(DataType::Null));
    let Some(Some(first)) = types.next() else { return Ok(()) };
    if first != DataType::Boolean || types.any(|t| t != Some(DataType::Boolean)) {
        literals.into_iter().for_each(|literal| array_strings::adapt(literal, &first));
        return Ok(());
    }
    for literal in literals {
        let text = text_of(literal).unwrap_or_default();
        let Some(value) = read_boolean(text) else {
            return Err(Error::invalid(format!("'{text}' cannot be read as Boolean")).with(Condition::BadCast).into());
        };
        *literal = lit(value);
    }
    Ok(())
}
