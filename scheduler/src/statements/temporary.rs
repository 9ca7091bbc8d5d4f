//! The forms of temporary tables: `ON COMMIT`, `LOCAL` and `GLOBAL`. Also `SELECT … INTO`.
use ancho_core::{
    error::{Condition, Error, Result},
    sql_text::Text,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::object_name;
use datafusion::logical_expr::sqlparser::ast::{
    CreateTable, OnCommit, SetExpr, Statement as Sql, helpers::stmt_create_table::CreateTableBuilder,
};
use futures::future::BoxFuture;

use crate::{
    context::StatementContext,
    temporary::{AtCommit, CommitAction},
};

/// Makes `SELECT … INTO name` a `CREATE TABLE name AS`, and checks the words that only a temporary table may have.
pub(super) fn normalize(sql: &mut Sql) -> Result<()> {
    if let Sql::Query(query) = sql {
        let mut first = query.body.as_mut();
        let into = loop {
            first = match first {
                SetExpr::Query(inner) => inner.body.as_mut(),
                SetExpr::SetOperation { left, .. } => left.as_mut(),
                SetExpr::Select(select) => break select.into.take(),
                _ => break None,
            };
        };
        if let Some(into) = into {
            let create = CreateTableBuilder::new(into.name).temporary(into.temporary).query(Some(query.clone()));
            *sql = Sql::CreateTable(create.build());
        }
    }
    // Neither word means anything in PostgreSQL.
    if let Sql::CreateTable(create) = sql
        && create.global.take().is_some()
        && !create.temporary
    {
        return Err(Error::invalid("LOCAL and GLOBAL must be followed by TEMPORARY").with(Condition::Syntax));
    }
    Ok(())
}

impl StatementContext {
    /// Runs the creation of a table, and notes what each commit is to do with it.
    pub(super) async fn with_on_commit(&self, create: &CreateTable, work: BoxFuture<'_, Result<u64>>) -> Result<u64> {
        let Some(on_commit) = create.on_commit else { return work.await };
        let name = object_name(&create.name)?;
        let Some(session) = self.request.session.as_ref().filter(|_| name.is_temporary()) else {
            return Err(Error::invalid("only a temporary table can have ON COMMIT").with(Condition::BadDefinition));
        };
        let action = match on_commit {
            OnCommit::PreserveRows => return work.await,
            OnCommit::DeleteRows => AtCommit::DeleteRows,
            OnCommit::Drop => AtCommit::Drop,
        };
        let before = self.state().await?.table(&name).map(|table| table.id);
        let rows = work.await?;
        // `IF NOT EXISTS` may have kept a table.
        if let Some(table) = self.state().await?.table(&name).filter(|table| Some(table.id) != before) {
            self.temporary.at_commit(session, table.id, CommitAction { action, is_overdue: false });
        }
        Ok(rows)
    }

    /// Empties and drops the session's tables with `ON COMMIT`. Only the session sees them, so this can follow the commit.
    /// The next statement asks for `only_overdue`: what has failed.
    pub(crate) fn after_commit(&self, only_overdue: bool) -> Option<BoxFuture<'static, Result<()>>> {
        let session = self.request.session.as_ref()?;
        let mut tables = self.temporary.commit_actions(session, self.node())?;
        tables.retain(|_, table| table.is_overdue || !only_overdue);
        if tables.is_empty() {
            return None;
        }
        let session = session.clone();
        let mut statement = self.outside_transaction();
        Some(Box::pin(async move {
            // The statement that has committed may have been stopped since.
            (statement.request.query_id, statement.request.deadline) = (None, None);
            let (state, mut outcome) = (statement.node().state(), Ok(()));
            // The newest first, since its foreign keys may refer to the others.
            for (id, CommitAction { action, .. }) in tables.into_iter().rev() {
                // Another transaction of the session may still be creating it.
                let Some(table) = state.tables.get(&id).filter(|table| !table.is_hidden()) else { continue };
                let name = table.name.quoted();
                let sql = match action {
                    AtCommit::Drop => Some(format!("DROP TABLE IF EXISTS {name} CASCADE")),
                    AtCommit::DeleteRows => (table.rows() > 0).then(|| format!("DELETE FROM {name}")),
                };
                let (own, caller, mut is_overdue) = (statement.outside_transaction(), Caller::default(), false);
                if let Some(sql) = sql
                    && let Err(error) = own.run_update(&Text::new(&sql), None, &caller).await
                {
                    let text = format!(
                        "no statement runs until ON COMMIT of table {} succeeds, or it is dropped outside a transaction",
                        table.name.table
                    );
                    (outcome, is_overdue) = (Err(error.context(&text)), true);
                }
                statement.temporary.at_commit(&session, id, CommitAction { action, is_overdue });
            }
            outcome
        }))
    }
}
