//! The tables that `FOR UPDATE` and `FOR SHARE` concern: those in the query's `FROM`, also in its subqueries there.
//!
//! No row is locked. But as in PostgreSQL, such a table needs `UPDATE`, and shows only the rows that its user may update.
use std::ops::ControlFlow;

use ancho_core::{dialect::folded, walk::Walk};
use datafusion::{
    common::TableReference,
    logical_expr::sqlparser::ast::{
        Expr, Ident, ObjectName, Query, SetExpr, TableAlias, TableFactor, TableWithJoins, Visitor, VisitorMut,
    },
    sql::{parser::Statement, resolve::resolve_table_references},
};

use crate::syntax::reference_of;

/// The table hint that tells the binder of such a table.
const HINT: &str = "__ancho_locked";

/// Those of a statement, without its `WITH` queries.
#[must_use]
pub fn tables(statement: &Statement) -> Vec<TableReference> {
    if !matches!(statement, Statement::Statement(sql) if sql.walk(&mut FindClause).is_break()) {
        return Vec::new();
    }
    let (_, defined) = resolve_table_references(statement, true).unwrap_or_default();
    let mut found = mark(&mut statement.clone());
    found.retain(|name| !defined.contains(name));
    found
}

/// Gives each the hint, and returns their names.
pub(crate) fn mark(statement: &mut Statement) -> Vec<TableReference> {
    let mut marked = Marked(Vec::new());
    if let Statement::Statement(sql) = statement {
        let _ = sql.walk_mut(&mut marked);
    }
    marked.0
}

pub(crate) fn is_marked(hints: &[Expr]) -> bool {
    hints.iter().any(|hint| matches!(hint, Expr::Identifier(name) if name.value == HINT))
}

struct FindClause;

impl Visitor for FindClause {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        if query.locks.is_empty() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}

struct Marked(Vec<TableReference>);

impl VisitorMut for Marked {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        for clause in &query.locks {
            self.add_body(&mut query.body, clause.of.as_ref().and_then(last_part));
        }
        ControlFlow::Continue(())
    }
}

impl Marked {
    /// With `OF name`, `only` that table or subquery.
    fn add_body(&mut self, body: &mut SetExpr, only: Option<&Ident>) {
        match body {
            SetExpr::Select(select) => select.from.iter_mut().for_each(|joined| self.add_joined(joined, only)),
            SetExpr::Query(inner) => self.add_body(&mut inner.body, only),
            _ => {}
        }
    }

    fn add_joined(&mut self, joined: &mut TableWithJoins, only: Option<&Ident>) {
        let is_meant = |alias: Option<&TableAlias>, name: Option<&Ident>| {
            only.is_none_or(|only| alias.map(|alias| &alias.name).or(name).map(folded) == Some(folded(only)))
        };
        for table in joined.joins.iter_mut().map(|join| &mut join.relation).chain([&mut joined.relation]) {
            match table {
                TableFactor::Table { name, alias, args: None, with_hints, .. }
                    if is_meant(alias.as_ref(), last_part(name)) =>
                {
                    with_hints.push(Expr::Identifier(Ident::new(HINT)));
                    self.0.extend(reference_of(name));
                }
                TableFactor::Derived { subquery, alias, .. } if is_meant(alias.as_ref(), None) => {
                    self.add_body(&mut subquery.body, None);
                }
                TableFactor::NestedJoin { table_with_joins, .. } => self.add_joined(table_with_joins, only),
                _ => {}
            }
        }
    }
}

fn last_part(name: &ObjectName) -> Option<&Ident> {
    name.0.last()?.as_ident()
}
