//! Lets a transaction write rows to a table whose columns it has changed.
use ancho_control::state::{TableName, definitions::Step};
use ancho_core::error::Result;
use datafusion::sql::parser::Statement as DfStatement;
use futures::future::BoxFuture;

use super::dml;
use crate::context::StatementContext;

impl StatementContext {
    /// To be called before a statement that writes to a table is planned.
    pub(crate) fn prepare_for_rows<'a>(&'a self, name: &'a TableName) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if !self.transaction().is_some_and(|own| own.is_defining()) {
                return Ok(());
            }
            let state = self.state().await?;
            let Some(table) = state.table(name) else { return Ok(()) };
            if state.draft(table.id).is_none_or(|draft| draft.holds_rows(table)) {
                return Ok(());
            }
            self.defer(Step::StageColumns { table: table.id }).await
        })
    }

    /// The same for the table of an `INSERT`.
    pub(crate) async fn prepare_for_insert(&self, insert: &DfStatement) -> Result<()> {
        match self.transaction().and_then(|_| dml::insert::table(insert)) {
            Some(name) => self.prepare_for_rows(&name).await,
            None => Ok(()),
        }
    }
}
