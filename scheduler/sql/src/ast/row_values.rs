//! Comparisons of rows, such as `(a, b) = (1, 2)` and `(a, b) IN ((1, 2), (3, 4))`, as those of their columns.
//!
//! As values of a struct type, NULL would equal NULL.
use std::mem;

use ancho_core::error::{Condition, Error, Result};
use datafusion::logical_expr::sqlparser::ast::{BinaryOperator, Expr, UnaryOperator, Value};

use crate::limits::balanced;

/// Name of a subquery whose rows are compared.
pub const ROWS: &str = "__ancho_row";

pub(crate) fn unnested(mut expr: &mut Expr) -> &mut Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}

/// Takes an expression apart that compares rows; others stay.
pub(crate) fn in_place(expr: &mut Expr) -> Result<()> {
    match expr {
        Expr::BinaryOp { left, op, right } => {
            let op = op.clone();
            if let (Expr::Tuple(left), Expr::Tuple(right)) = (unnested(left), unnested(right))
                && let Some(compare) = comparison(&op)
            {
                let (left, right) = (mem::take(left), mem::take(right));
                check_lengths(left.len(), right.len())?;
                *expr = nested(compare(left, right));
            }
        }
        Expr::InList { expr: row, list, negated } => {
            let Expr::Tuple(row) = unnested(row) else { return Ok(()) };
            let negated = *negated;
            let any = list.iter_mut().map(|item| match unnested(item) {
                Expr::Tuple(item) => {
                    check_lengths(row.len(), item.len())?;
                    Ok(nested(equal(row.clone(), mem::take(item))))
                }
                other => Err(Error::invalid(format!("{other} is compared with a row of {} values", row.len()))
                    .with(Condition::TypeMismatch)),
            });
            let any = balanced(any.collect::<Result<Vec<_>>>()?, |a, b| joined(a, BinaryOperator::Or, b));
            let any = nested(any.unwrap_or_else(|| Expr::value(Value::Boolean(false))));
            *expr = if negated { not(any) } else { any };
        }
        _ => {}
    }
    Ok(())
}

pub(crate) fn check_lengths(left: usize, right: usize) -> Result<()> {
    if left == right {
        return Ok(());
    }
    let text = format!("a row of {left} values is compared with one of {right}; give both the same number");
    Err(Error::invalid(text).with(Condition::Syntax))
}

type Compare = fn(Vec<Expr>, Vec<Expr>) -> Expr;

fn comparison(op: &BinaryOperator) -> Option<Compare> {
    Some(match op {
        BinaryOperator::Eq => equal,
        BinaryOperator::NotEq => |left, right| not(nested(equal(left, right))),
        BinaryOperator::Lt => |left, right| ordered(left, right, BinaryOperator::Lt, BinaryOperator::Lt),
        BinaryOperator::LtEq => |left, right| ordered(left, right, BinaryOperator::Lt, BinaryOperator::LtEq),
        BinaryOperator::Gt => |left, right| ordered(left, right, BinaryOperator::Gt, BinaryOperator::Gt),
        BinaryOperator::GtEq => |left, right| ordered(left, right, BinaryOperator::Gt, BinaryOperator::GtEq),
        _ => return None,
    })
}

fn equal(left: Vec<Expr>, right: Vec<Expr>) -> Expr {
    all(left.into_iter().zip(right).map(|(a, b)| compared(a, BinaryOperator::Eq, b)))
}

/// Column by column: `a < c OR (a = c AND b < d)`; the last column decides by `last`.
fn ordered(left: Vec<Expr>, right: Vec<Expr>, by: BinaryOperator, last: BinaryOperator) -> Expr {
    let mut pairs: Vec<(Expr, Expr)> = left.into_iter().zip(right).collect();
    let Some((a, b)) = pairs.pop() else { return Expr::value(Value::Boolean(last != by)) };
    pairs.into_iter().rev().fold(compared(a, last, b), |rest, (a, b)| {
        let same = joined(compared(a.clone(), BinaryOperator::Eq, b.clone()), BinaryOperator::And, nested(rest));
        joined(compared(a, by.clone(), b), BinaryOperator::Or, nested(same))
    })
}

pub(crate) fn all(conditions: impl Iterator<Item = Expr>) -> Expr {
    let all = balanced(conditions.collect(), |a, b| joined(a, BinaryOperator::And, b));
    all.unwrap_or_else(|| Expr::value(Value::Boolean(true)))
}

/// A comparison of two values that may be expressions themselves.
pub(crate) fn compared(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    joined(nested(left), op, nested(right))
}

fn joined(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

pub(crate) fn nested(expr: Expr) -> Expr {
    match expr {
        plain @ (Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Value(_) | Expr::Nested(_)) => plain,
        other => Expr::Nested(Box::new(other)),
    }
}

fn not(expr: Expr) -> Expr {
    Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(expr) }
}
