//! `SELECT set_config(…)`. Planning folds the calls into constants and collects them; they take effect afterwards.
use std::ops::ControlFlow;

use ancho_common::{dialect::folded, error::Result, walk::walk_expressions};
use ancho_frontend::session::Settings;
use ancho_planner::catalog::set_config::{self, Assignment, SET_CONFIG, misplaced};
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{Expr, SelectItem, Statement as Sql},
    sql::parser::Statement as DfStatement,
};

use crate::context::StatementContext;

/// Whether a query has calls, and evaluates each exactly once.
pub(crate) fn calls_set_config(statement: &DfStatement) -> bool {
    let DfStatement::Statement(sql) = statement else { return false };
    let Sql::Query(query) = sql.as_ref() else { return false };
    let Some(select) = query.body.as_select() else { return false };
    let is_filtered = select.prewhere.is_some() || select.selection.is_some() || select.having.is_some();
    if !select.from.is_empty() || is_filtered || query.limit_clause.is_some() {
        return false;
    }
    let mut calls = 0;
    let _: ControlFlow<()> = walk_expressions(sql.as_ref(), |expr| {
        calls += usize::from(is_call(expr));
        ControlFlow::Continue(())
    });
    let columns = select.projection.iter().filter(
        |item| matches!(item, SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } if is_call(expr)),
    );
    calls > 0 && calls == columns.count()
}

fn is_call(expr: &Expr) -> bool {
    let Expr::Function(call) = expr else { return false };
    call.name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| folded(name) == SET_CONFIG)
}

impl StatementContext {
    pub(crate) fn register_set_config(&self, session: &mut SessionState) -> Result<()> {
        let collecting = self.assignments.clone().map(|all| (all, self.request.settings.clone()));
        set_config::register(session, move |assignment: Assignment| {
            let (all, mut settings) = collecting.clone().ok_or_else(misplaced)?;
            settings.set(&assignment.name, assignment.value.as_deref())?;
            let value = settings.get(&assignment.name);
            all.lock().push(assignment);
            value
        })
    }

    pub(crate) async fn assign_collected(&self) -> Result<()> {
        let all = self.assignments.as_ref().map(|all| std::mem::take(&mut *all.lock())).unwrap_or_default();
        for Assignment { name, value, is_local } in all {
            self.assign(Settings::canonical(&name)?, value, is_local).await?;
        }
        Ok(())
    }
}
