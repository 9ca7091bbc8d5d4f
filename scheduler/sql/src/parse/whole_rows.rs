//! `(t.*)::text`, by which `postgres_fdw` tells whether a join has found a row. The parser takes `t.*` only as an argument.
use datafusion::logical_expr::sqlparser::tokenizer::{Token, TokenWithSpan};

use super::is;

/// Gives the row of the table in its argument.
pub(crate) const ROW_OF: &str = "ancho_row_of";

/// Makes each such pair of parentheses a call.
pub(super) fn called(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let starts = Vec::from_iter((0..tokens.len()).filter(|at| begins_row(&tokens, *at)));
    if starts.is_empty() {
        return tokens;
    }
    let mut all = Vec::with_capacity(tokens.len() + starts.len());
    for (at, token) in tokens.into_iter().enumerate() {
        if starts.binary_search(&at).is_ok() {
            all.push(TokenWithSpan::new(Token::make_word(ROW_OF, None), token.span));
        }
        all.push(token);
    }
    all
}

/// What precedes it tells it from `count(t.*)::text`.
fn begins_row(tokens: &[TokenWithSpan], at: usize) -> bool {
    let wanted = [Token::Period, Token::Mul, Token::RParen, Token::DoubleColon];
    tokens[at].token == Token::LParen
        && tokens.get(at + 2..at + 6).is_some_and(|found| found.iter().map(|own| &own.token).eq(&wanted))
        && tokens[..at].iter().rfind(|own| !matches!(own.token, Token::Whitespace(_))).is_some_and(|before| {
            matches!(before.token, Token::Comma | Token::LParen)
                || is(&before.token, &["select", "where", "when", "then", "else", "and", "or", "not"])
        })
}
