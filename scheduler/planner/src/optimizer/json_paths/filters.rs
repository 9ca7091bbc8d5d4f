//! Brings conditions on path columns into the place and form in which a scan tests them on encoded values and bounds.
use std::{collections::HashMap, sync::Arc};

use ancho_core::tree::Tree;
use ancho_semantics::workarounds::logical::unaliased;
use ancho_types::json_paths::is_path;
use datafusion::{
    common::{
        Column, DFSchema, ScalarValue,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{
        Expr, Filter, LogicalPlan, Operator, Projection,
        utils::{conjunction, split_binary, split_conjunction},
    },
};

use crate::optimizer::cost::infallible::is_infallible;

pub(super) fn prepare(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Filter(filter) = &node else { return Ok(Transformed::no(node)) };
    let conjuncts: Vec<Expr> = split_conjunction(&filter.predicate).into_iter().cloned().collect();
    if let LogicalPlan::Projection(projection) = filter.input.as_ref()
        && let Some(plan) = below_projection(&conjuncts, projection)?
    {
        return Ok(Transformed::yes(plan));
    }
    if !reads_path(&filter.predicate) {
        return Ok(Transformed::no(node));
    }
    filtered(&conjuncts, Arc::clone(&filter.input)).map(Transformed::yes)
}

fn reads_path(expr: &Expr) -> bool {
    expr.column_refs().iter().any(|column| is_path(&column.name))
}

/// Earlier rules have computed a repeated path in a projection below its filter. Conditions that cannot fail pass it. The
/// others keep their order: they move all together.
fn below_projection(conjuncts: &[Expr], projection: &Projection) -> Result<Option<LogicalPlan>> {
    let mut definitions = HashMap::new();
    for (column, expr) in projection.schema.columns().into_iter().zip(&projection.expr) {
        let defined = unaliased(expr).clone();
        if defined.try_as_col().is_some() || (reads_path(&defined) && !defined.is_volatile()) {
            definitions.insert(column, defined);
        }
    }
    let inlined = conjuncts.iter().map(|conjunct| inlined(conjunct, &definitions)).collect::<Result<Vec<_>>>()?;
    if !inlined.iter().flatten().any(reads_path) {
        return Ok(None);
    }
    let moves_all = inlined.iter().all(Option::is_some) && !projection.expr.iter().any(Expr::is_volatile);
    let (mut above, mut below) = (Vec::new(), Vec::new());
    for (conjunct, inlined) in conjuncts.iter().zip(inlined) {
        match inlined.filter(|inlined| moves_all || is_infallible(inlined, projection.input.schema())) {
            Some(inlined) => below.push(inlined),
            None => above.push(conjunct.clone()),
        }
    }
    let rows = Arc::new(prepare(filtered(&below, Arc::clone(&projection.input))?)?.data);
    let projection = Projection::try_new_with_schema(projection.expr.clone(), rows, Arc::clone(&projection.schema))?;
    filtered(&above, Arc::new(LogicalPlan::Projection(projection))).map(Some)
}

/// `None` if the condition must stay where it is.
fn inlined(conjunct: &Expr, definitions: &HashMap<Column, Expr>) -> Result<Option<Expr>> {
    if conjunct.is_volatile() || !conjunct.column_refs().iter().all(|column| definitions.contains_key(*column)) {
        return Ok(None);
    }
    let replaced = conjunct.clone().transform_up(|part| {
        let definition = part.try_as_col().and_then(|column| definitions.get(column)).cloned();
        Ok(definition.map_or_else(|| Transformed::no(part), Transformed::yes))
    });
    replaced.data().map(Some)
}

fn filtered(conjuncts: &[Expr], input: Arc<LogicalPlan>) -> Result<LogicalPlan> {
    let prepared = conjuncts.iter().map(|conjunct| by_branch(conjunct.clone(), conjuncts, input.schema()));
    match conjunction(prepared.collect::<Result<Vec<_>>>()?) {
        Some(predicate) => Filter::try_new(predicate, input).map(LogicalPlan::Filter),
        None => Ok(Arc::unwrap_or_clone(input)),
    }
}

/// The condition and the value of `CASE WHEN condition THEN NULL ELSE value END`, by which PostgreSQL's dialect keeps a cast
/// from the rows that an earlier condition rejects.
pub(super) fn guarded(expr: &Expr) -> Option<(&Expr, &Expr)> {
    let Expr::Case(case) = expr else { return None };
    let [(condition, then)] = case.when_then_expr.as_slice() else { return None };
    let is_guard =
        case.expr.is_none() && then.as_literal().is_some_and(ScalarValue::is_null) && !condition.is_volatile();
    is_guard.then_some((condition.as_ref(), case.else_expr.as_deref()?))
}

/// Without the guards that only concern rows which a filter of these conjuncts rejects anyway.
fn unguarded<'a>(value: &'a Expr, conjuncts: &[Expr]) -> &'a Expr {
    let is_rejected = |guard: &Expr| matches!(guard, Expr::IsFalse(earlier) if split_conjunction(earlier).iter().all(|part| conjuncts.contains(part)));
    match guarded(value) {
        Some((guards, inner)) if split_binary(guards, Operator::Or).into_iter().all(is_rejected) => {
            unguarded(inner, conjuncts)
        }
        _ => value,
    }
}

/// The column of the rest, the plain value and the cast of the rest, if this has taken the place of a cast.
fn branches(expr: &Expr) -> Option<(&Expr, &Expr, &Expr)> {
    let Expr::Case(case) = expr else { return None };
    let [(condition, value)] = case.when_then_expr.as_slice() else { return None };
    let Expr::IsNull(rest) = condition.as_ref() else { return None };
    (rest.try_as_col().is_some_and(|column| is_path(&column.name)) && case.expr.is_none()).then_some((
        rest.as_ref(),
        value.as_ref(),
        case.else_expr.as_deref()?,
    ))
}

/// A comparison of one cast becomes `rest IS NULL AND value > 5 OR rest IS NOT NULL AND CAST(rest …) > 5`. Nearly always a
/// zone has no rest, and then this is the test of a plain column.
fn by_branch(conjunct: Expr, conjuncts: &[Expr], schema: &DFSchema) -> Result<Expr> {
    let mut casts: Vec<Expr> = Vec::new();
    conjunct.apply(|part| {
        if branches(part).is_none() {
            return Ok(TreeNodeRecursion::Continue);
        }
        if !casts.contains(part) {
            casts.push(part.clone());
        }
        Ok(TreeNodeRecursion::Jump)
    })?;
    let [cast] = casts.as_slice() else { return Ok(conjunct) };
    let Some((rest, value, of_rest)) = branches(cast) else { return Ok(conjunct) };
    let with = |branch: &Expr| {
        let replace =
            |part: Expr| Ok(if part == *cast { Transformed::yes(branch.clone()) } else { Transformed::no(part) });
        conjunct.clone().transform_up(replace).data()
    };
    let (plain, other) = (with(unguarded(value, conjuncts))?, with(of_rest)?);
    // Each branch also sees the other's rows, as NULLs.
    if !is_infallible(&plain, schema) {
        return Ok(conjunct);
    }
    Ok(rest.clone().is_null().and(plain).or(rest.clone().is_not_null().and(other)))
}
