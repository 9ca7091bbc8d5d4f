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

use crate::{context::StatementContext, temporary::AtCommit};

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
            self.temporary.at_commit(session, table.id, action);
        }
        Ok(rows)
    }

    /// Empties and drops the session's tables with `ON COMMIT`. Only the session sees them, so this can follow the commit.
    pub(crate) fn after_commit(&self) -> Option<BoxFuture<'static, Result<()>>> {
        let tables = self.temporary.commit_actions(self.request.session.as_ref()?, self.node())?;
        let mut statement = self.outside_transaction();
        Some(Box::pin(async move {
            // The statement that has committed may have been stopped since.
            (statement.request.query_id, statement.request.deadline) = (None, None);
            let state = statement.node().state();
            for (id, action) in tables {
                // Another transaction of the session may still be creating it.
                let Some(table) = state.tables.get(&id).filter(|table| !table.is_hidden()) else { continue };
                let name = table.name.quoted();
                let sql = match action {
                    AtCommit::Drop => format!("DROP TABLE IF EXISTS {name} CASCADE"),
                    AtCommit::DeleteRows if table.rows() > 0 => format!("DELETE FROM {name}"),
                    AtCommit::DeleteRows => continue,
                };
                let (own, caller) = (statement.outside_transaction(), Caller::default());
                if let Err(error) = own.run_update(&Text::new(&sql), None, &caller).await {
                    let table = &table.name.table;
                    statement.request.notices.warn(format!("ON COMMIT of table {table} failed: {}", error.message));
                }
            }
            Ok(())
        }))
    }
}
