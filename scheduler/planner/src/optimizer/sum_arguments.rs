//! Moves exact arithmetic from a projection into the sums and averages above it.
//!
//! A projection, such as that of common subexpressions, writes whole columns of up to 128 bits. The aggregate computes
//! each subexpression once as well, but in 64 bits and within the processor's cache.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{expressions::try_changed, tree::Tree};
use ancho_semantics::{
    exact::steps::{Step, limit_of},
    workarounds::logical::unaliased,
};
use datafusion::{
    common::{
        Column, DFSchema,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan},
};

/// Of an expression that is copied into each call.
const MAX_PARTS: usize = 16;

/// Of the arithmetic around such a copy.
const MAX_DEPTH: usize = 8;

type Definitions = HashMap<Column, Expr>;

pub(super) fn inline(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.transform_up(|node| {
        let LogicalPlan::Aggregate(mut aggregate) = node else { return Ok(Transformed::no(node)) };
        let Some((input, definitions)) = inlinable(&aggregate) else {
            return Ok(Transformed::no(LogicalPlan::Aggregate(aggregate)));
        };
        aggregate.input = input;
        let inlined = try_changed(LogicalPlan::Aggregate(aggregate), |part| {
            let definition = part.try_as_col().and_then(|column| definitions.get(column)).cloned();
            Ok(definition.map_or_else(|| Transformed::no(part), Transformed::yes))
        });
        Ok(Transformed::yes(inlined?.data))
    })
    .data()
}

/// The input and the computed columns of the projection below, if they are arithmetic that is only added up.
fn inlinable(aggregate: &Aggregate) -> Option<(Arc<LogicalPlan>, Definitions)> {
    let LogicalPlan::Projection(projection) = aggregate.input.as_ref() else { return None };
    let mut definitions = Definitions::new();
    for (column, expr) in projection.schema.columns().into_iter().zip(&projection.expr) {
        if expr.try_as_col() != Some(&column) {
            is_arithmetic(expr, projection.input.schema()).then_some(())?;
            definitions.insert(column, unaliased(expr).clone());
        }
    }
    // Any other spelling of a column could mean another one below the projection.
    let columns = projection.schema.columns();
    let is_resolved = |expr: &Expr| expr.column_refs().into_iter().all(|column| columns.contains(column));
    let only_adds = |expr: &Expr| match unaliased(expr) {
        Expr::AggregateFunction(call) if matches!(call.func.name(), "sum" | "avg") && !call.params.distinct => {
            call.params.filter.as_ref().is_none_or(|filter| !uses(filter, &definitions))
                && call.params.args.iter().all(|arg| uses_exactly(arg, &definitions, &projection.schema, MAX_DEPTH))
        }
        other => !uses(other, &definitions),
    };
    let applies = !definitions.is_empty()
        && aggregate.group_expr.iter().all(|key| is_resolved(key) && !uses(key, &definitions))
        && aggregate.aggr_expr.iter().all(|call| is_resolved(call) && only_adds(call));
    applies.then(|| (Arc::clone(&projection.input), definitions))
}

/// The operands of a step of exact arithmetic.
fn operands<'a>(expr: &'a Expr, schema: &DFSchema) -> Option<Vec<&'a Expr>> {
    let operands: Vec<&Expr> = match expr {
        Expr::Column(_) | Expr::Literal(..) => Vec::new(),
        Expr::Alias(alias) => vec![alias.expr.as_ref()],
        Expr::Cast(cast) => vec![cast.expr.as_ref()],
        Expr::Negative(operand) => vec![operand.as_ref()],
        Expr::BinaryExpr(binary) if Step::of_operator(binary.op).is_some() => {
            vec![binary.left.as_ref(), binary.right.as_ref()]
        }
        Expr::ScalarFunction(call) if Step::of_function(call.name()).is_some() => call.args.iter().collect(),
        _ => return None,
    };
    limit_of(&expr.get_type(schema).ok()?).and(Some(operands))
}

fn is_arithmetic(expr: &Expr, schema: &DFSchema) -> bool {
    let mut open = vec![expr];
    for _ in 0..=MAX_PARTS {
        let Some(part) = open.pop() else { return true };
        let Some(more) = operands(part, schema) else { return false };
        open.extend(more);
    }
    false
}

fn uses(expr: &Expr, definitions: &Definitions) -> bool {
    expr.column_refs().into_iter().any(|column| definitions.contains_key(column))
}

/// Whether only exact arithmetic, and branches of a CASE, lead to the defined columns.
fn uses_exactly(expr: &Expr, definitions: &Definitions, schema: &DFSchema, depth: usize) -> bool {
    if !uses(expr, definitions) {
        return true;
    }
    let below = |operand: &Expr| depth > 0 && uses_exactly(operand, definitions, schema, depth - 1);
    if let Expr::Case(case) = expr
        && let (None, [(when, then)]) = (&case.expr, case.when_then_expr.as_slice())
    {
        return !uses(when, definitions) && below(then) && case.else_expr.as_deref().is_none_or(below);
    }
    operands(expr, schema).is_some_and(|operands| operands.into_iter().all(below))
}
