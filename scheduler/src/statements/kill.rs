//! `KILL QUERY 'id'`.
use ancho_core::error::Result;
use ancho_sql::parse::statement::{expect, string};
use datafusion::logical_expr::sqlparser::parser::Parser;

use crate::context::StatementContext;

pub(super) fn id(parser: &mut Parser<'_>) -> Result<String, String> {
    expect(parser, "QUERY")?;
    string(parser, "an ID")
}

impl StatementContext {
    /// 1 if this stopped the statement; 0 if it had ended, or ended by itself.
    pub(super) async fn kill(&self, id: &str) -> Result<u64> {
        self.registry.kill(&self.request.principal, id).await.map(u64::from)
    }
}

#[cfg(test)]
mod tests {
    use crate::statements::statement::Statement;

    #[test]
    fn the_id_is_one_string_literal() {
        assert!(matches!(Statement::parse("/* now */ kill Query 'it''s' ;"), Ok(Statement::Kill(id)) if id == "it's"));
        assert!(matches!(Statement::parse("SELECT 'KILL QUERY'"), Ok(Statement::Query(_))));
        for wrong in ["KILL", "KILL 5", "KILL QUERY a", "KILL CONNECTION 'a'", "KILL QUERY 'a' 'b'", "KILL QUERY 'a"] {
            assert_eq!(Statement::parse(wrong).unwrap_err().sqlstate(), "42601", "{wrong}");
        }
    }
}
