//! `KILL QUERY 'id'`.
use ancho_common::{
    dialect::{tokens, with_dialect},
    error::{Condition, Error, Result},
};
use datafusion::logical_expr::sqlparser::tokenizer::Token;

use crate::{admission::next_word, context::QueryEngine};

/// The ID that a `KILL` statement names; `None` for any other statement.
pub(super) fn parse(sql: &str) -> Option<Result<String>> {
    let (first, rest) = next_word(sql);
    (first == "kill").then(|| named(rest))
}

fn named(rest: &str) -> Result<String> {
    let tokens = with_dialect(rest.len(), |dialect| tokens(dialect, rest))?;
    let tokens = tokens.into_iter().map(|token| token.token).filter(|token| !matches!(token, Token::Whitespace(_)));
    match &tokens.collect::<Vec<_>>()[..] {
        [Token::Word(word), Token::SingleQuotedString(id)]
        | [Token::Word(word), Token::SingleQuotedString(id), Token::SemiColon]
            if word.value.eq_ignore_ascii_case("query") =>
        {
            Ok(id.clone())
        }
        _ => Err(Error::invalid("write KILL QUERY 'id', with a query_id of system.queries").with(Condition::Syntax)),
    }
}

impl QueryEngine {
    /// 1 if this stopped the statement; 0 if it had ended, or ended by itself.
    pub(super) async fn kill(&self, id: &str) -> Result<u64> {
        self.registry.kill(&self.request.principal, id).await.map(u64::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_is_one_string_literal() {
        assert_eq!(parse("/* now */ kill Query 'it''s' ;"), Some(Ok("it's".to_owned())));
        assert_eq!(parse("SELECT 'KILL QUERY'"), None);
        for wrong in ["KILL", "KILL 5", "KILL QUERY a", "KILL CONNECTION 'a'", "KILL QUERY 'a' 'b'", "KILL QUERY 'a"] {
            assert!(parse(wrong).unwrap().is_err(), "{wrong}");
        }
    }
}
