//! Decorrelates the subqueries and `LATERAL` joins that DataFusion gets wrong or cannot plan.
//!
//! A subquery is evaluated once for all distinct values of the outer columns that it reads, its *domain*. The domain is
//! joined to the subquery's leaves, every operator above keeps its rows apart ([`operators`]), and the result is joined
//! back to the outer query. Outer subqueries go first, so that an inner one only ever refers to its direct parent.
mod domain;
mod operators;
mod recursion;
mod references;

use std::{collections::HashMap, sync::Arc};

use ancho_core::tree::{PlanTree, Tree};
use ancho_semantics::workarounds::correlated::{
    has_subquery, is_decorrelated_correctly, outer_references, subquery_of,
};
use datafusion::{
    common::{
        Column, JoinConstraint, JoinType, NullEquality, not_impl_err,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{
        Aggregate, Expr, Filter, Join, LogicalPlan, Projection, Subquery, SubqueryAlias,
        expr_rewriter::NamePreserver,
        utils::{conjunction, split_conjunction_owned},
    },
    optimizer::{OptimizerContext, OptimizerRule, rewrite_set_comparison::RewriteSetComparison},
};

use self::{
    domain::{Domain, Names},
    operators::{PerOuterRow, is_row_wise, per_outer_row},
};
use super::{quantifiers::is_quantified, values};

/// Prepares a plan for the passes that look at correlation: `> ALL (…)` and its kin become `EXISTS`, and a subquery
/// counts as correlated also if only a subquery inside it refers to the outer query.
///
/// # Errors
/// Only what rewriting a plan can raise.
pub fn prepare(plan: LogicalPlan) -> Result<LogicalPlan> {
    let plan = plan.transform_plans_up(|node| {
        let is_comparison = |expr: &Expr| expr.exists(|part| Ok(is_quantified(part)));
        let expressions = node.expressions();
        if !expressions.iter().any(|expr| is_comparison(expr).unwrap_or(false)) {
            return Ok(Transformed::no(node));
        }
        let mut names =
            expressions.iter().map(|expr| NamePreserver::new(&node).save(expr)).collect::<Vec<_>>().into_iter();
        let node = node.map_exprs(|expr| expr.transform_up(with_own_qualifier))?.data;
        let rewritten = RewriteSetComparison::new().rewrite(node, &OptimizerContext::new())?.data;
        rewritten.map_exprs(|expr| {
            Ok(Transformed::yes(match names.next() {
                Some(name) => name.restore(expr),
                None => expr,
            }))
        })
    })?;
    references::refresh(plan.data)
}

/// In `x < ANY (SELECT x FROM t)` over `t`, both operands would be `t.x`, which only a domain can keep apart.
fn with_own_qualifier(mut expr: Expr) -> Result<Transformed<Expr>> {
    if let Expr::SetComparison(comparison) = &mut expr
        && outer_references(&comparison.subquery.subquery)?.is_empty()
    {
        let aliased = SubqueryAlias::try_new(Arc::clone(&comparison.subquery.subquery), "__ancho_set")?;
        comparison.subquery.subquery = Arc::new(LogicalPlan::SubqueryAlias(aliased));
        return Ok(Transformed::yes(expr));
    }
    Ok(Transformed::no(expr))
}

/// The plan with such subqueries as joins. Output names stay.
///
/// # Errors
/// `NotImplemented` for the few forms that have no domain.
pub fn rewrite(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !references::exist(&plan)? {
        return Ok(plan);
    }
    let mut names = Names::default();
    let plan = plan.transform_plans_down(|node| {
        let joined = match &node {
            LogicalPlan::Projection(projection) => of_projection(projection, &mut names)?,
            LogicalPlan::Filter(filter) => of_filter(filter, &mut names)?,
            LogicalPlan::Join(join) => of_lateral(join, &mut names)?,
            _ => None,
        };
        Ok(joined.map_or_else(|| Transformed::no(node), Transformed::yes))
    })?;
    references::refresh(plan.data)
}

fn of_projection(projection: &Projection, names: &mut Names) -> Result<Option<LogicalPlan>> {
    let saved: Vec<_> = projection.expr.iter().map(|expr| NamePreserver::new_for_projection().save(expr)).collect();
    let Some((input, values)) = join_values(&projection.input, projection.expr.clone(), names)? else {
        return Ok(None);
    };
    let values = saved.into_iter().zip(values).map(|(name, value)| name.restore(value));
    Ok(Some(LogicalPlan::Projection(Projection::try_new(values.collect(), Arc::new(input))?)))
}

fn of_filter(filter: &Filter, names: &mut Names) -> Result<Option<LogicalPlan>> {
    if !needs_domain(&filter.predicate)? {
        return Ok(None);
    }
    // The plain conditions go first: they are what makes joins of the tables in `FROM`.
    let is_plain =
        |condition: &Expr| !condition.contains_outer() && !condition.is_volatile() && !has_subquery(condition);
    let (plain, others): (Vec<_>, Vec<_>) =
        split_conjunction_owned(filter.predicate.clone()).into_iter().partition(is_plain);
    let outer = filtered(Arc::clone(&filter.input), plain);
    let counted = |condition: Expr| {
        let counted = condition.transform_up(|part| match is_decorrelated_correctly(&part)? {
            true => Ok(Transformed::no(part)),
            false => values::by_counts(part, outer.schema()),
        });
        counted.data()
    };
    let others = others.into_iter().map(counted).collect::<Result<Vec<_>>>()?;
    let (input, others) = match join_values(&outer, others.clone(), names)? {
        Some((input, others)) => (Arc::new(input), others),
        None => (outer, others),
    };
    select(filtered(input, others), visible_columns(&filter.input)).map(Some)
}

fn needs_domain(expr: &Expr) -> Result<bool> {
    expr.exists(|part| Ok(!is_decorrelated_correctly(part)?))
}

/// Joins the value of each scalar subquery that needs a domain to the outer rows, and has the expressions read it there.
fn join_values(
    outer: &Arc<LogicalPlan>,
    expressions: Vec<Expr>,
    names: &mut Names,
) -> Result<Option<(LogicalPlan, Vec<Expr>)>> {
    let mut plan = outer.as_ref().clone();
    let mut columns: HashMap<Subquery, Column> = HashMap::new();
    for expr in &expressions {
        expr.apply(|part| {
            if let Expr::ScalarSubquery(subquery) = part
                && subquery.subquery.schema().fields().len() == 1
                && !columns.contains_key(subquery)
                && !is_decorrelated_correctly(part)?
            {
                let domain = Domain::distinct(outer, &outer_references(&subquery.subquery)?)?;
                let rows = per_outer_row(&subquery.subquery, &domain, names)?;
                let (rows, value) = rows.with_value_named(names.next())?;
                plan = join_back(std::mem::take(&mut plan), &domain, rows, JoinType::Left, None)?;
                columns.insert(subquery.clone(), value);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    if columns.is_empty() {
        return Ok(None);
    }
    let read = |expr: Expr| {
        let read = expr.transform_up(|part| {
            let is_scalar = matches!(part, Expr::ScalarSubquery(_));
            Ok(match subquery_of(&part).and_then(|subquery| columns.get(subquery)).filter(|_| is_scalar) {
                Some(column) => Transformed::yes(Expr::Column(column.clone())),
                None => Transformed::no(part),
            })
        });
        read.data()
    };
    Ok(Some((plan, expressions.into_iter().map(read).collect::<Result<_>>()?)))
}

fn of_lateral(join: &Join, names: &mut Names) -> Result<Option<LogicalPlan>> {
    let references = outer_references(&join.right)?;
    if references.is_empty() {
        return Ok(None);
    }
    let condition =
        conjunction(join.on.iter().map(|(left, right)| left.clone().eq(right.clone())).chain(join.filter.clone()));
    let plan = match join.join_type {
        // Such as `UNNEST`: the left rows can flow through it, and need not be read twice.
        JoinType::Inner if is_row_wise(&join.right)? => {
            let domain = Domain::all_rows(&join.left);
            let rows = per_outer_row(&join.right, &domain, names)?;
            let left = rows.keys.iter().zip(join.left.schema().iter());
            let left = left
                .map(|(key, (table, field))| Expr::Column(key.clone()).alias_qualified(table.cloned(), field.name()));
            let columns = left.chain(join.right.schema().columns().into_iter().map(Expr::Column));
            let rows = LogicalPlan::Projection(Projection::try_new(columns.collect(), Arc::new(rows.plan))?);
            filtered(Arc::new(rows), condition)
        }
        JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti => {
            let domain = Domain::distinct(&join.left, &references)?;
            let rows = per_outer_row(&join.right, &domain, names)?;
            Arc::new(join_back(join.left.as_ref().clone(), &domain, rows, join.join_type, condition)?)
        }
        other => return not_impl_err!("LATERAL in a {other} join; use an inner or a left join"),
    };
    select(plan, join.schema.columns()).map(Some)
}

/// Joins each outer row with the subquery's rows for its values, NULL being a value like any other.
fn join_back(
    outer: LogicalPlan,
    domain: &Domain,
    rows: PerOuterRow,
    join_type: JoinType,
    condition: Option<Expr>,
) -> Result<LogicalPlan> {
    let on =
        domain.columns().iter().zip(rows.keys).map(|(outer, key)| (Expr::Column(outer.clone()), Expr::Column(key)));
    null_safe_join(outer, rows.plan, on.collect(), condition, join_type)
}

fn null_safe_join(
    left: LogicalPlan,
    right: LogicalPlan,
    on: Vec<(Expr, Expr)>,
    condition: Option<Expr>,
    join_type: JoinType,
) -> Result<LogicalPlan> {
    let (left, right, nulls) = (Arc::new(left), Arc::new(right), NullEquality::NullEqualsNull);
    Join::try_new(left, right, on, condition, join_type, JoinConstraint::On, nulls, false).map(LogicalPlan::Join)
}

fn filtered(input: Arc<LogicalPlan>, conditions: impl IntoIterator<Item = Expr>) -> Arc<LogicalPlan> {
    match conjunction(conditions) {
        Some(condition) => Arc::new(LogicalPlan::Filter(Filter::new(condition, input))),
        None => input,
    }
}

/// The columns of a node, without the one that numbers grouping sets: the analyzer may take that away.
fn visible_columns(node: &LogicalPlan) -> Vec<Column> {
    let mut columns = node.schema().columns();
    columns.retain(|column| column.name != Aggregate::INTERNAL_GROUPING_ID);
    columns
}

fn select(input: Arc<LogicalPlan>, columns: impl IntoIterator<Item = Column>) -> Result<LogicalPlan> {
    Projection::try_new(columns.into_iter().map(Expr::Column).collect(), input).map(LogicalPlan::Projection)
}
