//! A change as the client wrote it, for authorization.
use ancho_core::error::Result;
use ancho_sql::parse::parse_query;
use datafusion::logical_expr::sqlparser::ast::{SetExpr, Statement as Sql};

use super::{Change, Form};

impl Change {
    /// The statement without a leading `WITH`; `None` for `TRUNCATE`.
    pub(crate) fn statement(&self) -> Option<Sql> {
        match &self.form {
            Form::Delete(delete) => Some(Sql::Delete(delete.as_ref().clone())),
            Form::Update(update) => Some(Sql::Update(update.as_ref().clone())),
            Form::Merge(merge) => Some(Sql::Merge(merge.as_ref().clone())),
            Form::Truncate { .. } => None,
        }
    }

    /// [`Self::statement`] behind its `WITH`, to be walked over.
    pub(crate) fn with_definitions(&self, statement: Sql) -> Result<Sql> {
        let Some(with) = &self.with else { return Ok(statement) };
        let mut query = parse_query("SELECT 1")?;
        query.with = Some(with.clone());
        // The walk treats all variants that hold a statement alike.
        *query.body = SetExpr::Update(statement);
        Ok(Sql::Query(query))
    }
}
