//! Places the calls with side effects where PostgreSQL makes them, since it matters for which rows they are made.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::tree::{PlanTree, Tree};
use arrow::array::{ArrayRef, BooleanArray};
use datafusion::{
    common::{
        Column,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{Expr, Filter, LogicalPlan, Projection, Sort, SubqueryAlias},
};
use futures::FutureExt;

use super::{Body, KEEP, by_row, function, is_effect};

pub(crate) fn place_calls(plan: LogicalPlan) -> Result<LogicalPlan> {
    let found = plan.apply_plans(|node| {
        let is_listed = matches!(node, LogicalPlan::Values(list) if by_row::listed(list)?.is_some());
        Ok(if is_listed || !results(node).is_empty() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if found != TreeNodeRecursion::Stop {
        return Ok(plan);
    }
    let placed = plan.transform_plans_up(|node| {
        let changed = match &node {
            LogicalPlan::Sort(sort) => after_sort(sort)?,
            LogicalPlan::Values(list) => by_row::listed(list)?,
            LogicalPlan::SubqueryAlias(alias) => {
                let aliased = kept(&alias.input)?.map(|input| SubqueryAlias::try_new(input, alias.alias.clone()));
                aliased.transpose()?.map(LogicalPlan::SubqueryAlias)
            }
            _ => None,
        };
        Ok(changed.map_or(Transformed::no(node), Transformed::yes))
    });
    Ok(placed?.data)
}

/// The columns of a projection that have calls.
fn results(plan: &LogicalPlan) -> Vec<Column> {
    let LogicalPlan::Projection(projection) = plan else { return Vec::new() };
    let is_call = |expr: &Expr| Ok(matches!(expr, Expr::ScalarFunction(call) if is_effect(&call.func)));
    let columns = projection.expr.iter().zip(projection.schema.iter());
    columns.filter(|(expr, _)| expr.exists(is_call).unwrap_or(false)).map(|(_, field)| Column::from(field)).collect()
}

/// Moves the calls that are no sort keys above the sort. Otherwise `SELECT pg_terminate_backend(pid) … ORDER BY
/// query_start LIMIT 1` would end every session.
fn after_sort(sort: &Sort) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Projection(projection) = sort.input.as_ref() else { return Ok(None) };
    let mut moved = results(&sort.input);
    moved.retain(|column| {
        !sort.expr.iter().any(|key| key.expr.column_refs().iter().any(|used| used.name == column.name))
    });
    let has_subquery =
        |expr: &Expr| Ok(matches!(expr, Expr::ScalarSubquery(_) | Expr::InSubquery(_) | Expr::Exists(_)));
    let (mut below, mut above, mut arguments) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (expr, field) in projection.expr.iter().zip(projection.schema.iter()) {
        let column = Column::from(field);
        // A subquery may refer to columns that the sort does not pass on.
        if !moved.contains(&column) || expr.exists(has_subquery)? {
            below.push(expr.clone());
            above.push(Expr::Column(column));
            continue;
        }
        let call = expr.clone().unalias().transform_up(|part| {
            let Expr::Column(argument) = &part else { return Ok(Transformed::no(part)) };
            let name = format!("ancho_argument_{}", projection.input.schema().index_of_column(argument)?);
            if arguments.insert(name.clone()) {
                below.push(part.alias(&name));
            }
            Ok(Transformed::yes(Expr::Column(Column::new_unqualified(name))))
        })?;
        above.push(call.data.alias_qualified(column.relation, column.name));
    }
    if above.iter().all(|expr| matches!(expr, Expr::Column(_))) {
        return Ok(None);
    }
    let input = Arc::new(LogicalPlan::Projection(Projection::try_new(below, Arc::clone(&projection.input))?));
    let sorted = Arc::new(LogicalPlan::Sort(Sort { expr: sort.expr.clone(), input, fetch: sort.fetch }));
    Ok(Some(LogicalPlan::Projection(Projection::try_new(above, sorted)?)))
}

/// Keeps the optimizer from removing the calls in a subquery of `FROM` whose results nothing uses, as in
/// `SELECT 1 FROM pg_advisory_lock(1)`: a filter that passes every row reads them.
fn kept(plan: &Arc<LogicalPlan>) -> Result<Option<Arc<LogicalPlan>>> {
    let LogicalPlan::Projection(projection) = plan.as_ref() else { return Ok(None) };
    let results = results(plan);
    // The binder may have added a projection that renames the columns.
    let mut input = match kept(&projection.input)? {
        Some(below) => {
            let (columns, schema) = (projection.expr.clone(), Arc::clone(&projection.schema));
            Arc::new(LogicalPlan::Projection(Projection::try_new_with_schema(columns, below, schema)?))
        }
        None if results.is_empty() => return Ok(None),
        None => Arc::clone(plan),
    };
    for result in results {
        let pass: Body = Box::new(|_, rows| {
            let all: ArrayRef = Arc::new(BooleanArray::from(vec![true; rows]));
            std::future::ready(Ok(all)).boxed()
        });
        let predicate = function(&KEEP, pass).call(vec![Expr::Column(result)]);
        input = Arc::new(LogicalPlan::Filter(Filter::try_new(predicate, input)?));
    }
    Ok(Some(input))
}
