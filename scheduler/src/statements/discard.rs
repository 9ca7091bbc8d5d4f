//! `DISCARD PENDING WRITES OF dataset`: gives up the writes that its source has not confirmed.
use ancho_common::{
    error::{Condition, Error, Result},
    spec::Writes,
};
use ancho_control::{
    raft::submit::propose,
    state::{Command, TableName, lookup::existing},
};
use ancho_planner::catalog::names::Names;
use ancho_sql::parse::after_word;
use datafusion::logical_expr::sqlparser::{ast::ObjectName, dialect::GenericDialect, parser::Parser, tokenizer::Token};

use crate::context::QueryEngine;

/// The dataset that the statement names; `None` for any other statement.
pub(super) fn parse(sql: &str, names: &Names<'_>) -> Option<Result<ObjectName>> {
    let rest = after_word(after_word(sql, "DISCARD")?, "PENDING")?;
    let Some(mut name) = named(rest) else {
        return Some(Err(Error::invalid("write DISCARD PENDING WRITES OF dataset").with(Condition::Syntax)));
    };
    Some(names.existing(&mut name).map(|_| name))
}

fn named(rest: &str) -> Option<ObjectName> {
    let rest = after_word(after_word(rest, "WRITES")?, "OF")?;
    let mut parser = Parser::new(&GenericDialect {}).try_with_sql(rest).ok()?;
    let name = parser.parse_object_name(false).ok()?;
    while parser.consume_token(&Token::SemiColon) {}
    (parser.peek_token().token == Token::EOF).then_some(name)
}

impl QueryEngine {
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
