//! Which correlated subqueries DataFusion turns into joins correctly. The scheduler decorrelates all others itself.
//!
//! DataFusion lifts correlated conditions out of a subquery through whatever is above them, also where that changes the
//! rows: windows, outer joins, limits and grouping sets. It finds their columns again by bare name
//! (apache/datafusion#25273, #26657), and loses the row of an aggregate that sees no input (#25391).
use std::collections::HashSet;

use ancho_core::tree::Tree;
use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, DFSchema, tree_node::TreeNodeRecursion},
    error::Result,
    logical_expr::{
        BinaryExpr, Distinct, Expr, ExprSchemable, Filter, LogicalPlan, Operator, Subquery, utils::split_conjunction,
    },
};

/// The subquery of an expression, if it has one of its own.
#[must_use]
pub fn subquery_of(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery) => Some(subquery),
        Expr::Exists(exists) => Some(&exists.subquery),
        Expr::InSubquery(within) => Some(&within.subquery),
        Expr::SetComparison(comparison) => Some(&comparison.subquery),
        _ => None,
    }
}

/// The references of a plan to queries around it, each once, including those made by its own subqueries.
///
/// # Errors
/// Only what walking a plan can raise.
pub fn outer_references(plan: &LogicalPlan) -> Result<Vec<Expr>> {
    let mut found = own_references(plan)?;
    match plan {
        LogicalPlan::Join(join) if is_lateral(&join.right) => {
            add(&mut found, outer_references(&join.left)?, |_| false);
            add(&mut found, outer_references(&join.right)?, |column| join.left.schema().has_column(column));
        }
        _ => {
            plan.apply_children(|input| {
                add(&mut found, outer_references(input)?, |_| false);
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
    }
    Ok(found)
}

/// Whether the right input of a join can see the left one.
#[must_use]
pub fn is_lateral(right: &LogicalPlan) -> bool {
    right.exists(|node| Ok(matches!(node, LogicalPlan::Subquery(_)))).unwrap_or(false)
}

/// The outer references in a node's own expressions.
fn own_references(node: &LogicalPlan) -> Result<Vec<Expr>> {
    let mut found = Vec::new();
    let is_input = |column: &Column| node.inputs().iter().any(|input| input.schema().has_column(column));
    node.apply_expressions(|expr| {
        expr.apply(|part| {
            if let Expr::OuterReferenceColumn(..) = part {
                add(&mut found, vec![part.clone()], |_| false);
            } else if let Some(subquery) = subquery_of(part) {
                add(&mut found, outer_references(&subquery.subquery)?, is_input);
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(found)
}

fn add(found: &mut Vec<Expr>, references: Vec<Expr>, is_bound: impl Fn(&Column) -> bool) {
    for reference in references {
        let bound = matches!(&reference, Expr::OuterReferenceColumn(_, column) if is_bound(column));
        if !bound && !found.contains(&reference) {
            found.push(reference);
        }
    }
}

/// Whether an expression is no correlated subquery, or one that may be left to DataFusion: projections over filters
/// with the correlated conditions, and for a scalar subquery one aggregate without groups between the two.
///
/// # Errors
/// Only what walking a plan can raise.
pub fn is_decorrelated_correctly(expr: &Expr) -> Result<bool> {
    let Some(subquery) = subquery_of(expr) else { return Ok(true) };
    let references = outer_references(&subquery.subquery)?;
    if references.is_empty() {
        return Ok(true);
    }
    let scalar = matches!(expr, Expr::ScalarSubquery(_));
    let mut names: HashSet<Column> = subquery.subquery.schema().columns().into_iter().collect();
    let (mut correlated, mut aggregated) = (HashSet::new(), false);
    let mut node = subquery.subquery.as_ref();
    while !outer_references(node)?.is_empty() {
        let fits = match node {
            LogicalPlan::Filter(filter) => aggregated == scalar && note_conditions(filter, scalar, &mut correlated)?,
            _ if !own_references(node)?.is_empty() || has_subquery_or_volatile(node)? => false,
            // Above the aggregate a constant would be NULL for an outer row without a match.
            LogicalPlan::Projection(values) => !scalar || aggregated || values.expr.iter().all(Expr::any_column_refs),
            LogicalPlan::Aggregate(aggregate) => {
                scalar && aggregate.group_expr.is_empty() && !std::mem::replace(&mut aggregated, true)
            }
            LogicalPlan::Distinct(Distinct::All(_)) => !scalar,
            _ => false,
        };
        if let LogicalPlan::Projection(_) = node {
            names.extend(node.schema().columns());
        }
        match node.inputs().as_slice() {
            [input] if fits => node = input,
            _ => return Ok(false),
        }
    }
    let mut outer: Vec<&Column> = references.iter().filter_map(outer_column).collect();
    if let Expr::InSubquery(within) = expr {
        outer.extend(within.expr.column_refs());
    }
    let is_ambiguous = |column: &&Column| {
        let mut others = names.iter().chain(correlated.iter().copied()).filter(|other| other != column);
        outer.contains(column) || others.any(|other| other.name == column.name || other.name == column.flat_name())
    };
    Ok(!correlated.iter().any(is_ambiguous))
}

/// The column that an outer reference stands for.
#[must_use]
pub fn outer_column(reference: &Expr) -> Option<&Column> {
    match reference {
        Expr::OuterReferenceColumn(_, column) => Some(column),
        _ => None,
    }
}

/// Collects the columns of a filter's correlated conditions, and tells whether all of these can be lifted.
fn note_conditions<'a>(filter: &'a Filter, scalar: bool, columns: &mut HashSet<&'a Column>) -> Result<bool> {
    for condition in split_conjunction(&filter.predicate) {
        if has_subquery(condition) {
            let alone = LogicalPlan::Filter(Filter::new(condition.clone(), filter.input.clone()));
            if !own_references(&alone)?.is_empty() || !outer_references(&filter.input)?.is_empty() {
                return Ok(false);
            }
        } else if condition.contains_outer() {
            if condition.is_volatile() || (scalar && !is_key(condition, filter.input.schema())) {
                return Ok(false);
            }
            columns.extend(condition.column_refs());
        }
    }
    Ok(true)
}

/// `column = outer column`, in types for which each outer value matches one group of the column.
fn is_key(condition: &Expr, inner: &DFSchema) -> bool {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return false };
    let (column, outer) = if left.contains_outer() { (right, left) } else { (left, right) };
    if !matches!(column.as_ref(), Expr::Column(_)) || outer.any_column_refs() {
        return false;
    }
    let type_of = |expr: &Expr| expr.get_type(inner);
    let (Ok(own), Ok(other)) = (type_of(column), type_of(outer)) else { return false };
    let exact = |data_type: &DataType| data_type.is_integer() || data_type.is_decimal();
    (own == other && !own.is_floating() && !own.is_nested())
        || (exact(&own) && exact(&other))
        || (own.is_string() && other.is_string())
}

/// Whether an expression has a subquery anywhere.
#[must_use]
pub fn has_subquery(expr: &Expr) -> bool {
    expr.exists(|part| Ok(subquery_of(part).is_some())).unwrap_or(true)
}

fn has_subquery_or_volatile(node: &LogicalPlan) -> Result<bool> {
    let stopped = node.apply_expressions(|expr| {
        Ok(if has_subquery(expr) || expr.is_volatile() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(stopped == TreeNodeRecursion::Stop)
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, Rows, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_columns_of_one_name_are_mixed_up() {
        let query = "SELECT id FROM u o WHERE EXISTS (SELECT * FROM t a JOIN u b ON a.id = b.id WHERE b.k = o.k)";
        still_wrong_on_tables(query, &["1", "3", "4"], Rows(&["1", "4"])).await;
    }

    #[tokio::test]
    async fn canary_condition_is_lifted_through_a_window() {
        let query = "SELECT id FROM u WHERE 1 IN (SELECT row_number() OVER (ORDER BY t.id) FROM t WHERE t.id = u.id)";
        still_wrong_on_tables(query, &["1", "2", "3", "4"], Rows(&["1"])).await;
    }

    /// For `exact::not_in`.
    #[tokio::test]
    async fn canary_a_mark_join_projects_an_unqualified_column_twice() {
        let query = "SELECT id FROM t WHERE id IN (SELECT DISTINCT k + 1 FROM u) OR x > 100";
        still_wrong_on_tables(query, &["2", "5"], Fails("Projections require unique expression names")).await;
    }

    /// For `exact::operands`.
    #[tokio::test]
    async fn canary_an_outer_reference_keeps_the_type_of_a_first_branch() {
        let query = "SELECT c FROM (SELECT CASE WHEN id > 1 THEN id ELSE 1.5 END AS c FROM u) o \
                     WHERE EXISTS (SELECT 1 FROM t WHERE t.id + 0 = o.c)";
        still_wrong_on_tables(query, &["2.0", "3.0", "4.0"], Rows(&["1.5", "2.0", "3.0", "4.0"])).await;
    }

    #[tokio::test]
    async fn canary_lateral_whose_condition_is_folded() {
        let query = "SELECT c FROM u CROSS JOIN LATERAL (SELECT count(*) c FROM t WHERE u.k = t.k AND 1 = 0) l";
        still_wrong_on_tables(query, &["0", "0", "0", "0"], Fails("does not support undecorrelated Subquery")).await;
    }
}
