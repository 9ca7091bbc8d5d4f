//! Binds a change's query, and restates its errors in terms of the statement that the client wrote.
use std::ops::ControlFlow;

use ancho_common::{
    dialect::folded,
    error::{Condition, Error, Result},
    walk::Walk,
};
use ancho_planner::attempt::Attempt;
use ancho_sql::passes::{of_query, reference_of};
use arrow::array::RecordBatch;
use datafusion::{
    common::TableReference,
    execution::SessionState,
    logical_expr::{
        LogicalPlan,
        sqlparser::{
            ast::{Expr, Merge, MergeAction, MergeInsertKind, Query, Spanned, Visitor},
            tokenizer::Span,
        },
    },
};

use super::{Change, Form, merge_scope::name_of};

impl Change {
    /// The logical plan of the query of [`Self::plan`].
    pub(crate) async fn bind(
        &self,
        attempt: &Attempt,
        query: Box<Query>,
        parameters: Option<&RecordBatch>,
    ) -> Result<LogicalPlan> {
        attempt.logical(of_query(query)?, parameters).await.map_err(|error| self.restated(error, attempt.session()))
    }

    fn restated(&self, error: Error, session: &SessionState) -> Error {
        let is_grouping = error.has_condition(Condition::Grouping);
        let restated = match &self.form {
            Form::Update(update) if is_grouping => {
                misplaced_aggregate(update.assignments.iter().map(|set| &set.value), "UPDATE", session)
            }
            Form::Merge(merge) if is_grouping => misplaced_aggregate(of_clauses(merge), "MERGE", session),
            Form::Merge(merge) if error.has_condition(Condition::DuplicateAlias) => name_of(&merge.source)
                .filter(|source| name_of(&merge.table).is_some_and(|target| folded(target) == folded(source)))
                .map(|source| error.clone().at_position(None).at(source.span)),
            _ => None,
        };
        restated.unwrap_or(error)
    }
}

/// The conditions and values of the `WHEN` clauses.
fn of_clauses(merge: &Merge) -> Vec<&Expr> {
    let mut all: Vec<&Expr> = Vec::new();
    for clause in &merge.clauses {
        all.extend(clause.predicate.as_ref());
        match &clause.action {
            MergeAction::Update(update) => all.extend(update.assignments.iter().map(|set| &set.value)),
            MergeAction::Insert(insert) => {
                if let MergeInsertKind::Values(values) = &insert.kind {
                    all.extend(values.rows.iter().flat_map(|row| &row.content));
                }
            }
            MergeAction::Delete { .. } => {}
        }
    }
    all
}

/// These expressions are in the query's select list, where an aggregate makes the binder blame an ungrouped column.
fn misplaced_aggregate<'a>(
    written: impl IntoIterator<Item = &'a Expr>,
    statement: &str,
    session: &SessionState,
) -> Option<Error> {
    let span = written.into_iter().find_map(|expr| expr.walk(&mut Aggregates { session, depth: 0 }).break_value())?;
    let text = format!("aggregate functions are not allowed in {statement}; use a subquery");
    Some(Error::invalid(text).with(Condition::Grouping).at(span))
}

/// Finds the first call of an aggregate outside of subqueries.
struct Aggregates<'a> {
    session: &'a SessionState,
    depth: usize,
}

impl Visitor for Aggregates<'_> {
    type Break = Span;

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<Span> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<Span> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Span> {
        if self.depth == 0
            && let Expr::Function(call) = expr
            && call.over.is_none()
            && let Some(TableReference::Bare { table: name }) = reference_of(&call.name)
            && self.session.aggregate_functions().contains_key(&*name)
        {
            return ControlFlow::Break(call.name.span());
        }
        ControlFlow::Continue(())
    }
}
