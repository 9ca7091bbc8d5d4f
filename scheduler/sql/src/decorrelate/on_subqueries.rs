//! Subqueries in the `ON` of joins.
//!
//! The engine plans subqueries as conditions of a filter. In an `ON` it takes one that refers to the tables outside for a
//! condition about nothing, and pushes it to a side of the join that lacks the columns. So it becomes a filter: of an inner
//! join above it; of an outer join below it, on the side that may be missing, if it is about that side alone. Otherwise
//! each part that is about one side becomes a column of that side. If a subquery is left, the side that may be missing
//! becomes a lateral subquery.
use std::sync::Arc;

use ancho_core::{
    error::Error,
    tree::{PlanTree, Tree},
};
use ancho_semantics::{
    asof,
    workarounds::correlated::{is_lateral, outer_references, subquery_of},
};
use datafusion::{
    common::{
        Column, DFSchema, JoinType, Spans,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{
        Expr, Filter, Join, LogicalPlan, LogicalPlanBuilder, Subquery,
        utils::{conjunction, split_conjunction_owned},
    },
};

/// The plan with such conditions as filters.
///
/// # Errors
/// `Unsupported`: a subquery is about both sides of a full, semi, anti or ASOF join.
pub fn rewrite(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.transform_plans_up(|node| match node {
        LogicalPlan::Join(join) if join.filter.as_ref().is_some_and(has_subquery) => moved(join).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    })
    .data()
}

fn moved(mut join: Join) -> Result<LogicalPlan> {
    let conditions = join.filter.take().map(split_conjunction_owned).unwrap_or_default();
    let (with, mut stay): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().partition(has_subquery);
    let mut above = Vec::new();
    let (mut below, mut lateral) = (Vec::new(), Vec::new());
    let mut columns = [Vec::new(), Vec::new()];
    for condition in with {
        match join.join_type {
            JoinType::Inner => above.push(condition),
            JoinType::Left if is_about(&condition, join.right.schema())? => below.push(condition),
            JoinType::Right if is_about(&condition, join.left.schema())? => below.push(condition),
            // Without an outer row it is a value that is computed first.
            _ if !refers_outside(&condition)? && !has_in(&condition)? => stay.push(condition),
            JoinType::Left | JoinType::Right | JoinType::Full => {
                let condition = with_columns(condition, &join, &mut columns)?;
                if has_subquery(&condition) { &mut lateral } else { &mut stay }.push(condition);
            }
            _ => return Err(about_both_sides().into()),
        }
    }
    let shown = join.schema.columns();
    let has_columns = columns.iter().any(|columns| !columns.is_empty());
    for (side, columns) in [&mut join.left, &mut join.right].into_iter().zip(columns) {
        if !columns.is_empty() {
            let all = side.schema().columns().into_iter().map(Expr::Column).chain(columns);
            *side = Arc::new(LogicalPlanBuilder::from(Arc::clone(side)).project(all)?.build()?);
        }
    }
    if let Some(condition) = conjunction(below) {
        let side = if join.join_type == JoinType::Left { &mut join.right } else { &mut join.left };
        *side = Arc::new(LogicalPlan::Filter(Filter::try_new(condition, Arc::clone(side))?));
    }
    let has_lateral = !lateral.is_empty();
    match has_lateral {
        true => make_lateral(&mut join, [stay, lateral].concat())?,
        false => join.filter = conjunction(stay),
    }
    let mut plan = LogicalPlan::Join(join);
    if has_columns || has_lateral {
        let shown = shown.into_iter().map(Expr::Column);
        plan = LogicalPlanBuilder::from(plan.recompute_schema()?).project(shown)?.build()?;
    }
    Ok(match conjunction(above) {
        Some(condition) => LogicalPlan::Filter(Filter::try_new(condition, Arc::new(plan))?),
        None => plan,
    })
}

/// The condition with its largest parts that have a subquery and are about one side as new columns of that side.
fn with_columns(condition: Expr, join: &Join, columns: &mut [Vec<Expr>; 2]) -> Result<Expr> {
    let rewritten = condition.transform_down(|part| {
        for (side, input) in [&join.left, &join.right].into_iter().enumerate() {
            if has_subquery(&part) && is_about(&part, input.schema())? {
                let name = format!("__ancho_on_{side}_{}", columns[side].len());
                columns[side].push(part.alias(&name));
                return Ok(Transformed::yes(Expr::Column(Column::from_name(name))));
            }
        }
        Ok(Transformed::no(part))
    });
    rewritten.data()
}

/// Makes it a left join with the rows that the conditions keep of the other side, for each row of the preserved one.
fn make_lateral(join: &mut Join, conditions: Vec<Expr>) -> Result<()> {
    if join.join_type == JoinType::Right {
        std::mem::swap(&mut join.left, &mut join.right);
        join.on.iter_mut().for_each(|(left, right)| std::mem::swap(left, right));
        join.join_type = JoinType::Left;
    }
    let is_asof = |part: &Expr| matches!(part, Expr::ScalarFunction(call) if call.name() == asof::NEAREST);
    if join.join_type != JoinType::Left || conditions.iter().any(is_asof) || is_lateral(&join.right) {
        return Err(about_both_sides().into());
    }
    let preserved = join.left.schema();
    let condition = conjunction(conditions).unwrap_or_default().transform_up(|part| {
        Ok(match part.try_as_col().and_then(|column| Some((preserved.maybe_index_of_column(column)?, column))) {
            Some((at, column)) => {
                Transformed::yes(Expr::OuterReferenceColumn(preserved.field(at).clone(), column.clone()))
            }
            None => Transformed::no(part),
        })
    })?;
    let rows = LogicalPlan::Filter(Filter::try_new(condition.data, Arc::clone(&join.right))?);
    let outer_ref_columns = outer_references(&rows)?;
    join.right =
        Arc::new(LogicalPlan::Subquery(Subquery { subquery: Arc::new(rows), outer_ref_columns, spans: Spans::new() }));
    Ok(())
}

fn about_both_sides() -> Error {
    Error::unsupported(
        "a subquery that refers to both sides is not supported in the ON of a FULL, SEMI, ANTI, ASOF or lateral outer join; \
         join the sides by an inner join first, and the outer side with that",
    )
}

/// Scalar subqueries that refer to nothing outside are run first.
fn has_subquery(condition: &Expr) -> bool {
    let is_one = |e: &Expr| match e {
        Expr::ScalarSubquery(subquery) => !subquery.outer_ref_columns.is_empty(),
        other => subquery_of(other).is_some(),
    };
    condition.exists(|e| Ok(is_one(e))).unwrap_or(true)
}

fn has_in(condition: &Expr) -> Result<bool> {
    condition.exists(|e| Ok(matches!(e, Expr::InSubquery(_) | Expr::SetComparison(_))))
}

fn refers_outside(condition: &Expr) -> Result<bool> {
    condition.exists(|e| Ok(subquery_of(e).is_some_and(|subquery| !subquery.outer_ref_columns.is_empty())))
}

/// Whether a condition refers to columns of one side of a join only.
fn is_about(condition: &Expr, side: &DFSchema) -> Result<bool> {
    let mut about = true;
    let mut check = |column: &Column| about &= side.has_column(column);
    condition.apply(|e| {
        if let Expr::Column(column) = e {
            check(column);
        }
        for outer in subquery_of(e).into_iter().flat_map(|subquery| &subquery.outer_ref_columns) {
            if let Expr::OuterReferenceColumn(_, column) = outer {
                check(column);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(about)
}
