//! Which table a bare column in a clause of `MERGE` belongs to: the source under `NOT MATCHED`, and the target under `NOT
//! MATCHED BY SOURCE`. Both are computed over the join, where the name may be ambiguous.
use std::{collections::HashSet, ops::ControlFlow, ptr};

use ancho_control::state::Table;
use ancho_core::{
    dialect::folded,
    walk::{Walk, walk_expressions},
};
use ancho_sql::passes::{bare_unit, lambda_of};
use datafusion::logical_expr::sqlparser::ast::{
    AccessExpr, Expr, Function, Ident, Merge, MergeAction, MergeClauseKind, MergeInsertKind, Query, SetExpr,
    TableFactor, VisitorMut,
};

use crate::statements::constraints::defaults;

/// What the statement calls its source or its target.
pub(super) fn name_of(relation: &TableFactor) -> Option<&Ident> {
    match relation {
        TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
            Some(&alias.name)
        }
        TableFactor::Table { name, .. } => name.0.last().and_then(|part| part.as_ident()),
        _ => None,
    }
}

/// The statement with the visible table before the columns of these clauses.
pub(super) fn resolved(merge: &Merge, target: &Ident, table: &Table) -> Merge {
    let mut resolved = merge.clone();
    let Some(source) = name_of(&merge.source) else { return resolved };
    for clause in &mut resolved.clauses {
        let (visible, hidden) = match clause.clause_kind {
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
            let mut scope = Scope { visible, hidden, table, subqueries: Vec::new(), no_columns: HashSet::new() };
            let _ = expr.walk_mut(&mut scope);
        }
    }
    resolved
}

struct Scope<'a> {
    visible: &'a Ident,
    hidden: &'a Ident,
    table: &'a Table,
    /// Whether each subquery around the node has tables, whose columns only the planner knows.
    subqueries: Vec<bool>,
    /// The identifiers that are parts of a path such as `s.list[1].field`, parameters of lambdas, or units.
    no_columns: HashSet<*const Expr>,
}

impl Scope<'_> {
    fn is_target_column(&self, name: &Ident) -> bool {
        self.table.schema.0.column_with_name(&folded(name)).is_some()
    }

    /// Whether the name before a dot is a struct column, not a table.
    fn is_struct(&self, name: &Ident) -> bool {
        self.is_target_column(name) && ![self.visible, self.hidden].map(folded).contains(&folded(name))
    }

    /// The visible table, at the position of its column.
    fn qualifier_of(&self, column: &Ident) -> Ident {
        Ident { span: column.span, ..self.visible.clone() }
    }

    fn note_names_of(&mut self, call: &Function) {
        if let Some((lambda, parameters)) = lambda_of(call) {
            let _: ControlFlow<()> = walk_expressions(lambda, |part| {
                let first = match part {
                    Expr::Identifier(name) => Some(name),
                    Expr::CompoundIdentifier(parts) => parts.first(),
                    _ => None,
                };
                if first.is_some_and(|name| parameters.contains(&folded(name))) {
                    self.no_columns.insert(ptr::from_ref(part));
                }
                ControlFlow::Continue(())
            });
        }
        if let Some(unit @ Expr::Identifier(word)) = bare_unit(call)
            && self.table.schema.0.column_with_name(&folded(word)).is_some_and(|(_, own)| !own.data_type().is_string())
        {
            self.no_columns.insert(ptr::from_ref(unit));
        }
    }
}

impl VisitorMut for Scope<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.subqueries.push(!matches!(query.body.as_ref(), SetExpr::Select(select) if select.from.is_empty()));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.subqueries.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if self.subqueries.contains(&true) || self.no_columns.contains(&ptr::from_ref::<Expr>(expr)) {
            return ControlFlow::Continue(());
        }
        match expr {
            Expr::Identifier(name) if self.is_target_column(name) => {
                *expr = Expr::CompoundIdentifier(vec![self.qualifier_of(name), name.clone()]);
            }
            Expr::CompoundIdentifier(parts) => {
                if let Some(first) = parts.first()
                    && self.is_struct(first)
                {
                    let qualifier = self.qualifier_of(first);
                    parts.insert(0, qualifier);
                }
            }
            Expr::Function(call) => self.note_names_of(call),
            Expr::CompoundFieldAccess { root, access_chain } => {
                if let (Expr::Identifier(first), Some(AccessExpr::Dot(_))) = (&**root, access_chain.first())
                    && !self.is_struct(first)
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
