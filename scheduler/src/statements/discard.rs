//! `DISCARD PENDING WRITES OF dataset`: gives up the writes that its source has not confirmed.
use ancho_control::{
    raft::submit::propose,
    state::{Command, TableName, lookup::existing},
};
use ancho_core::{
    error::{Error, Result},
    spec::Writes,
};
use ancho_sql::parse::statement::{expect, table};
use datafusion::logical_expr::sqlparser::{ast::ObjectName, parser::Parser};

use crate::context::StatementContext;

pub(super) fn dataset(parser: &mut Parser<'_>) -> Result<ObjectName, String> {
    expect(parser, "WRITES OF")?;
    table(parser)
}

impl StatementContext {
    /// Returns how many writes were pending.
    pub(super) async fn discard_pending(&self, name: &TableName) -> Result<u64> {
        let state = self.state().await?;
        let table = existing(&state, name)?;
        if table.writes() != Writes::Back {
            return Err(Error::invalid(format!("{name} is no dataset with `write_mode: write_back`")));
        }
        propose(self.node(), Command::DiscardPending { table: table.id }).await?;
        Ok(state.pending_writes(table.id))
    }
}
