//! Which table the columns in a clause of `MERGE` belong to. `NOT MATCHED` sees only the source, and `NOT MATCHED BY
//! SOURCE` only the target, but both are computed over the join.
use std::{collections::HashSet, ops::ControlFlow, ptr};

use ancho_common::{
    dialect::folded,
    error::{Condition, Error, Result},
    walk::Walk,
};
use ancho_control::state::Table;
use datafusion::logical_expr::sqlparser::ast::{
    AccessExpr, Expr, Ident, Merge, MergeAction, MergeClauseKind, MergeInsertKind, Query, SetExpr, TableFactor,
    VisitorMut,
};

use crate::statements::constraints::defaults;

/// The statement with the visible table before the columns of these clauses.
pub(super) fn resolved(merge: &Merge, target: &Ident, table: &Table) -> Result<Merge> {
    let source = match &merge.source {
        TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
            Some(&alias.name)
        }
        TableFactor::Table { name, .. } => name.0.last().and_then(|part| part.as_ident()),
        _ => None,
    };
    let mut resolved = merge.clone();
    let Some(source) = source else { return Ok(resolved) };
    for clause in &mut resolved.clauses {
        let kind = clause.clause_kind;
        let (visible, hidden) = match kind {
            MergeClauseKind::Matched => continue,
            MergeClauseKind::NotMatched | MergeClauseKind::NotMatchedByTarget => (source, target),
            MergeClauseKind::NotMatchedBySource => (target, source),
        };
        let mut expressions: Vec<&mut Expr> = clause.predicate.iter_mut().collect();
        match &mut clause.action {
            MergeAction::Update(update) => expressions.extend(update.assignments.iter_mut().map(|a| &mut a.value)),
            MergeAction::Insert(insert) => {
                if let MergeInsertKind::Values(values) = &mut insert.kind {
                    expressions.extend(values.rows.iter_mut().flat_map(|row| &mut row.content));
                }
            }
            MergeAction::Delete { .. } => {}
        }
        for expr in expressions.into_iter().filter(|expr| !defaults::is_keyword(expr)) {
            let mut scope = Scope { kind, visible, hidden, table, subqueries: Vec::new(), no_columns: HashSet::new() };
            if let ControlFlow::Break(error) = expr.walk_mut(&mut scope) {
                return Err(error);
            }
        }
    }
    Ok(resolved)
}

struct Scope<'a> {
    kind: MergeClauseKind,
    visible: &'a Ident,
    hidden: &'a Ident,
    table: &'a Table,
    /// Whether each subquery around the node has tables, whose columns only the planner knows.
    subqueries: Vec<bool>,
    /// The identifiers that are parts of a path such as `s.list[1].field`.
    no_columns: HashSet<*const Expr>,
}

impl Scope<'_> {
    fn is_target_column(&self, name: &Ident) -> bool {
        self.table.schema.0.column_with_name(&folded(name)).is_some()
    }

    /// Whether the name before a dot is the visible table. The hidden one is an error.
    fn is_table(&self, name: &Ident) -> ControlFlow<Error, bool> {
        let is_visible = folded(name) == folded(self.visible);
        if !is_visible && folded(name) == folded(self.hidden) {
            let text = format!("WHEN {} cannot use the columns of {name}: it has no row there", self.kind);
            return ControlFlow::Break(Error::invalid(text).with(Condition::UnknownColumn));
        }
        ControlFlow::Continue(is_visible)
    }
}

impl VisitorMut for Scope<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.subqueries.push(!matches!(query.body.as_ref(), SetExpr::Select(select) if select.from.is_empty()));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.subqueries.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if self.subqueries.contains(&true) || self.no_columns.contains(&ptr::from_ref::<Expr>(expr)) {
            return ControlFlow::Continue(());
        }
        match expr {
            Expr::Identifier(name)
                if self.kind == MergeClauseKind::NotMatchedBySource || self.is_target_column(name) =>
            {
                *expr = Expr::CompoundIdentifier(vec![self.visible.clone(), name.clone()]);
            }
            Expr::CompoundIdentifier(parts) => {
                if let Some(first) = parts.first()
                    && !self.is_table(first)?
                    && self.is_target_column(first)
                {
                    parts.insert(0, self.visible.clone());
                }
            }
            Expr::CompoundFieldAccess { root, access_chain } => {
                if let (Expr::Identifier(first), Some(AccessExpr::Dot(_))) = (&**root, access_chain.first())
                    && (self.is_table(first)? || !self.is_target_column(first))
                {
                    self.no_columns.insert(ptr::from_ref::<Expr>(root));
                }
                for access in access_chain.iter() {
                    if let AccessExpr::Dot(field) = access {
                        self.no_columns.insert(ptr::from_ref(field));
                    }
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
