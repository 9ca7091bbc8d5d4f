//! `t.ctid = u.ctid`, by which ORMs join the target of an `UPDATE` or `DELETE` to a second reference to its table.
//!
//! Rows store no `ctid`. But both references read the same commits, so they are at the same row just if its key is equal.
use ancho_control::state::Table;
use ancho_core::error::{Error, Result};
use ancho_planner::catalog::{keys::unique_key, object_name};
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, Expr, Ident, Query, SetExpr, Spanned, TableFactor, TableWithJoins,
};

use super::{folded, quoted};

pub(super) const CTID: &str = "ctid";

/// Rewrites the conditions that the `WHERE` of a change's query joins by `AND`. Its first table is the target.
pub(super) fn compare_keys(query: &mut Query, table: &Table) -> Result<()> {
    let SetExpr::Select(select) = query.body.as_mut() else { return Ok(()) };
    if select.from.len() < 2 || table.schema.0.index_of(CTID).is_ok() {
        return Ok(());
    }
    let ctes = query.with.iter().flat_map(|with| &with.cte_tables).map(|cte| folded(&cte.alias.name));
    let references = references(&select.from, table, &Vec::from_iter(ctes));
    let mut conditions = Vec::from_iter(select.selection.as_mut());
    while let Some(condition) = conditions.pop() {
        if let Some(keys) = equal_keys(condition, &references, table)? {
            *condition = keys;
            continue;
        }
        match condition {
            Expr::Nested(inner) => conditions.push(inner),
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => conditions.extend([&mut **left, &mut **right]),
            _ => {}
        }
    }
    Ok(())
}

/// The names under which `from` reads the current rows of the table, with the columns' own names.
fn references(from: &[TableWithJoins], table: &Table, ctes: &[String]) -> Vec<String> {
    let factors = from.iter().flat_map(|item| item.joins.iter().map(|join| &join.relation).chain([&item.relation]));
    let called = |factor: &TableFactor| {
        let TableFactor::Table { name, alias, args: None, version: None, .. } = factor else { return None };
        let is_cte = name.0.len() == 1 && ctes.contains(&table.name.table);
        let is_target = std::ptr::eq(factor, &raw const from[0].relation);
        let is_table = is_target || (!is_cte && object_name(name).is_ok_and(|name| name == table.name));
        match alias {
            Some(alias) => (is_table && alias.columns.is_empty()).then(|| folded(&alias.name)),
            None => is_table.then(|| table.name.table.clone()),
        }
    };
    factors.filter_map(called).collect()
}

fn equal_keys(condition: &Expr, references: &[String], table: &Table) -> Result<Option<Expr>> {
    let Expr::BinaryOp { left, op: BinaryOperator::Eq, right } = condition else { return Ok(None) };
    let (Some(left), Some(right)) = (owner(left, references), owner(right, references)) else { return Ok(None) };
    let Some(key) = unique_key(table) else {
        let text = format!("comparing ctid is not supported for table {}, which has no primary key", table.name);
        return Err(Error::unsupported(text).at(condition.span()));
    };
    let of = |owner: &Ident, column: &str| Expr::CompoundIdentifier(vec![owner.clone(), quoted(column)]);
    let joined = |left, op, right| Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) };
    let parts = key.iter().map(|column| joined(of(left, column), BinaryOperator::Eq, of(right, column)));
    Ok(parts.reduce(|all, part| joined(all, BinaryOperator::And, part)).map(|all| Expr::Nested(Box::new(all))))
}

/// The `t` of `t.ctid`, if it is one of the references.
fn owner<'a>(value: &'a Expr, references: &[String]) -> Option<&'a Ident> {
    let Expr::CompoundIdentifier(parts) = value else { return None };
    let [owner, column] = parts.as_slice() else { return None };
    (folded(column) == CTID && references.contains(&folded(owner))).then_some(owner)
}
