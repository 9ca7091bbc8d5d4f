//! `ON CONFLICT` with an expression or a condition, for which the parser would report a syntax error.
use ancho_core::error::{Error, Result};
use datafusion::logical_expr::sqlparser::{
    keywords::Keyword,
    tokenizer::{Token, TokenWithSpan},
};

use super::{is, keyword};

pub(super) fn check(tokens: &[TokenWithSpan]) -> Result<()> {
    let is_word = |token: &&TokenWithSpan| !matches!(token.token, Token::Whitespace(_));
    for at in (0..tokens.len()).filter(|at| keyword(&tokens[*at].token) == Keyword::CONFLICT) {
        let mut rest = tokens[at + 1..].iter().filter(is_word).map(|token| &token.token);
        let is_target = tokens[..at].iter().rfind(is_word).is_some_and(|before| is(&before.token, &["on"]))
            && rest.next() == Some(&Token::LParen);
        let is_computed = is_target
            && match rest.find(|token| matches!(token, Token::LParen | Token::RParen)) {
                Some(Token::LParen) => true,
                _ => rest.next().is_some_and(|next| is(next, &["where"])),
            };
        // Without `DO`, it may be a join by a function of that name.
        if is_computed && rest.any(|token| keyword(token) == Keyword::DO) {
            let text =
                "ON CONFLICT with an expression or WHERE in its key is not supported; name columns, or use MERGE";
            return Err(Error::unsupported(text).at(tokens[at].span));
        }
    }
    Ok(())
}
