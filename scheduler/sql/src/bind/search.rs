//! The columns that `SEARCH` and `CYCLE` add to a recursive query.
use ancho_core::{
    dialect::{folded, quoted},
    error::Condition,
};
use datafusion::{
    common::Column,
    logical_expr::{
        ExprSchemable,
        sqlparser::ast::{self, SelectItem, SetExpr},
    },
};

use super::{
    Binder,
    error::{Result, invalid, unsupported},
    scope::{HIDDEN, Reach, Relation, Scope, ScopeColumn, project},
    select::Clauses,
};
use crate::{
    ast::templates::filled,
    parse::query_forms::{BREADTH, CYCLE, DEPTH},
    syntax::{function, string},
};

/// Each column's name, its value in the first term, and that in the second, where the name means the previous value.
#[derive(Default)]
pub(super) struct Added {
    columns: Vec<(String, ast::Expr, ast::Expr)>,
    /// Whether a row is followed further.
    goes_on: Option<ast::Expr>,
}

pub(super) fn item(expr: ast::Expr, name: &str) -> SelectItem {
    SelectItem::ExprWithAlias { expr, alias: quoted(name) }
}

fn column(name: &str) -> ast::Expr {
    ast::Expr::Identifier(quoted(name))
}

fn previous_name(at: usize) -> String {
    format!("{HIDDEN}_previous_{at}")
}

impl Added {
    pub(super) fn of(query: &ast::Query) -> Result<Self> {
        use ast::Expr::Identifier;
        let mut added = Self::default();
        for ast::Setting { key, value } in query.settings.iter().flatten() {
            let parts = if let ast::Expr::Tuple(parts) = value { parts.as_slice() } else { &[] };
            match (key.value.as_str(), parts) {
                (DEPTH, [Identifier(name), keys @ ..]) => added.add_path(folded(name), keys),
                (BREADTH, [own @ Identifier(name), keys @ ..]) => {
                    let row = |depth: ast::Expr| function("row", [&[depth][..], keys].concat());
                    let next = filled("get_field($1, $2) + 1", &[own.clone(), string("c0")])?;
                    added.columns.push((folded(name), row(filled("CAST(0 AS BIGINT)", &[])?), row(next)));
                }
                (CYCLE, [mark @ Identifier(name), to, default, path @ Identifier(path_name), keys @ ..]) => {
                    let parts = [path.clone(), function("row", keys.to_vec()), to.clone(), default.clone()];
                    let next = filled("CASE WHEN array_has($1, $2) THEN $3 ELSE $4 END", &parts)?;
                    added.columns.push((folded(name), default.clone(), next));
                    added.add_path(folded(path_name), keys);
                    added.goes_on = Some(filled("$1 <> $2", &[mark.clone(), to.clone()])?);
                }
                _ => return invalid(Condition::Syntax, "SEARCH and CYCLE take names of columns"),
            }
        }
        Ok(added)
    }

    fn add_path(&mut self, name: String, keys: &[ast::Expr]) {
        let row = function("row", keys.to_vec());
        let next = function("array_append", vec![column(&name), row.clone()]);
        self.columns.push((name, function("make_array", vec![row]), next));
    }

    /// Keeps these columns of the previous round out of `*`, and gives them names that nothing else has.
    pub(super) fn hide(&self, previous: &mut Relation) {
        let first = previous.columns.len() - self.columns.len();
        for (at, own) in previous.columns[first..].iter_mut().enumerate() {
            (own.reach, own.other_name) = (Reach::Named, Some(previous_name(at)));
        }
    }

    /// The second term, which also selects the previous values. `None` if there are none.
    pub(super) fn carrying(&self, mut step: &SetExpr) -> Result<Option<SetExpr>> {
        if self.columns.is_empty() {
            return Ok(None);
        }
        while let SetExpr::Query(inner) = step
            && let ast::Query { with: None, limit_clause: None, fetch: None, pipe_operators, .. } = &**inner
            && pipe_operators.is_empty()
        {
            step = &inner.body;
        }
        let SetExpr::Select(select) = step else {
            return unsupported("SEARCH or CYCLE after a recursive term that is no plain SELECT");
        };
        let mut select = select.clone();
        select.projection.extend((0..self.columns.len()).map(previous_name).map(|name| item(column(&name), &name)));
        Ok(Some(SetExpr::Select(select)))
    }
}

impl Binder<'_> {
    pub(super) fn with_first_values(
        &mut self,
        start: Relation,
        added: &Added,
        outer: Option<&Scope<'_>>,
    ) -> Result<Relation> {
        if added.columns.is_empty() {
            return Ok(start);
        }
        let mut names = Vec::from_iter(start.columns.iter().map(|own| own.name.clone()));
        let mut items = vec![SelectItem::Wildcard(ast::WildcardAdditionalOptions::default())];
        for (name, first, _) in &added.columns {
            if names.contains(name) {
                return invalid(
                    Condition::Syntax,
                    format!("SEARCH or CYCLE adds column {name}, which is there already"),
                );
            }
            names.push(name.clone());
            items.push(item(first.clone(), name));
        }
        self.select_from(start.settled(), &Clauses::of(&items), outer)
    }

    /// `next` has the previous values, and `start` the names and types of all columns.
    pub(super) fn with_next_values(
        &mut self,
        next: Relation,
        start: &Relation,
        added: &Added,
        outer: Option<&Scope<'_>>,
    ) -> Result<Relation> {
        if added.columns.is_empty() || next.columns.len() != start.columns.len() {
            return Ok(next);
        }
        let (mut values, mut columns) = (Vec::new(), Vec::new());
        for (own, field) in next.columns.iter().zip(start.plan.schema().fields().iter()) {
            values.push(own.value().cast_to(field.data_type(), next.plan.schema())?.alias(field.name()));
            columns.push(ScopeColumn::new(Column::from_name(field.name()), own.sql_type));
        }
        let kept = columns[..columns.len() - added.columns.len()].iter().map(|own| item(column(&own.name), &own.name));
        let items = Vec::from_iter(kept.chain(added.columns.iter().map(|(name, _, value)| item(value.clone(), name))));
        let rows = Relation { plan: project(next.plan, values)?, columns }.settled();
        self.select_from(rows, &Clauses { filter: added.goes_on.as_ref(), ..Clauses::of(&items) }, outer)
    }
}
