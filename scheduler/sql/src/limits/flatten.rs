//! Makes long chains shallow. The parser builds them as deep as they are long.
//!
//! Operands keep their order, and no parentheses are added, so names of result columns stay as they were.
use std::{mem, ops::ControlFlow};

use ancho_core::{
    dialect::SqlDialect,
    limits::chain_sql::{self, Link},
    walk::Walk,
};
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, Expr, Query, SetExpr, SetOperator, SetQuantifier, Value, Values, VisitorMut,
};

use super::measure::MAX_EXPRESSION_DEPTH;
use crate::syntax::function;

/// Chains of up to this many operators stay as they are.
const SHORT: usize = 32;
/// The same for arithmetic and `||` in PostgreSQL's dialect, which refuses the calls that would mean something else.
const SHORT_IN_POSTGRESQL: usize = 100;
/// Most operands that one call takes. It holds a batch of each at once.
const OPERANDS_PER_CALL: usize = 4096;

/// Flattens the chains in a part of a statement. It gives up where that is too deep anyway.
pub(super) fn flatten(node: &mut impl Walk) {
    let _: ControlFlow<()> = node.walk_mut(&mut Flatten::default());
}

/// Joins items in their order, as a tree of logarithmic depth.
pub(crate) fn balanced<T>(mut items: Vec<T>, join: impl Fn(T, T) -> T) -> Option<T> {
    while items.len() > 1 {
        let mut rest = mem::take(&mut items).into_iter();
        while let Some(left) = rest.next() {
            items.push(match rest.next() {
                Some(right) => join(left, right),
                None => left,
            });
        }
    }
    items.pop()
}

#[derive(Default)]
struct Flatten {
    depth: usize,
}

impl VisitorMut for Flatten {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let mut open = vec![query.body.as_mut()];
        while let Some(body) = open.pop() {
            balance_set_operations(body);
            if let SetExpr::SetOperation { left, right, .. } = body {
                open.extend([left.as_mut(), right.as_mut()]);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if self.depth > MAX_EXPRESSION_DEPTH {
            return ControlFlow::Break(());
        }
        self.depth += 1;
        match expr {
            Expr::BinaryOp { op: op @ (BinaryOperator::And | BinaryOperator::Or), .. } => {
                let op = op.clone();
                if let Some((_, terms)) = take_chain(expr, SHORT, |other| (*other == op).then_some(())) {
                    let join =
                        |left, right| Expr::BinaryOp { left: Box::new(left), op: op.clone(), right: Box::new(right) };
                    *expr = balanced(terms, join).unwrap_or_else(null);
                }
            }
            Expr::BinaryOp { .. } => {
                let short = if SqlDialect::parsing().is_postgresql() { SHORT_IN_POSTGRESQL } else { SHORT };
                if let Some((links, operands)) = take_chain(expr, short, Link::of) {
                    *expr = chain_call(&links, operands);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &mut Expr) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }
}

fn null() -> Expr {
    Expr::value(Value::Null)
}

/// Takes a long chain of the operators that `link` knows out of `expr`: these and the operands, from left to right.
fn take_chain<L>(
    expr: &mut Expr,
    short: usize,
    link: impl Fn(&BinaryOperator) -> Option<L>,
) -> Option<(Vec<L>, Vec<Expr>)> {
    let mut links = Vec::new();
    let mut at = &*expr;
    while let Expr::BinaryOp { left, op, .. } = at
        && let Some(link) = link(op)
    {
        links.push(link);
        at = left;
    }
    if links.len() <= short {
        return None;
    }
    let mut operands = Vec::with_capacity(links.len() + 1);
    let mut rest = mem::replace(expr, null());
    for _ in &links {
        if let Expr::BinaryOp { left, right, .. } = rest {
            operands.push(*right);
            rest = *left;
        }
    }
    operands.push(rest);
    operands.reverse();
    links.reverse();
    Some((links, operands))
}

fn chain_call(links: &[Link], operands: Vec<Expr>) -> Expr {
    let mut operands = operands.into_iter();
    let first = operands.next().unwrap_or_else(null);
    links.chunks(OPERANDS_PER_CALL).fold(first, |left, links| {
        let letters = Expr::value(Value::SingleQuotedString(links.iter().map(|link| link.letter()).collect()));
        function(chain_sql::NAME, [letters, left].into_iter().chain(operands.by_ref().take(links.len())).collect())
    })
}

/// Balances a long run of unions or intersections. The last operation stays on top, where a recursive query has its
/// recursive term.
fn balance_set_operations(body: &mut SetExpr) {
    use SetQuantifier::{All, Distinct, None as Plain};
    let SetExpr::SetOperation { left, op, set_quantifier: last, .. } = body else { return };
    let (op, last) = (*op, *last);
    // Below a UNION that removes duplicates, the others need not.
    let deduplicates = op == SetOperator::Union && matches!(last, Plain | Distinct);
    let belongs = |other: &SetOperator, quantifier: &SetQuantifier| {
        *other == op && (*quantifier == last || (deduplicates && matches!(quantifier, Plain | Distinct | All)))
    };
    let mut length = 0;
    let mut at = left.as_ref();
    while let SetExpr::SetOperation { left, op, set_quantifier, .. } = at
        && belongs(op, set_quantifier)
    {
        length += 1;
        at = left;
    }
    if length <= SHORT || !matches!(op, SetOperator::Union | SetOperator::Intersect) {
        return;
    }
    let nothing = || SetExpr::Values(Values { explicit_row: false, value_keyword: false, rows: Vec::new() });
    let mut branches = Vec::with_capacity(length + 1);
    let mut rest = mem::replace(left.as_mut(), nothing());
    for _ in 0..length {
        if let SetExpr::SetOperation { left, right, .. } = rest {
            branches.push(*right);
            rest = *left;
        }
    }
    branches.push(rest);
    branches.reverse();
    let set_quantifier = if deduplicates { All } else { last };
    let join = |left, right| SetExpr::SetOperation { left: Box::new(left), op, set_quantifier, right: Box::new(right) };
    **left = balanced(branches, join).unwrap_or_else(nothing);
}
