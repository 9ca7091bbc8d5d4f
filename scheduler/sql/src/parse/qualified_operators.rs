//! `x OPERATOR(pg_catalog.=) ANY (…)`, where the parser takes only a plain operator.
use datafusion::logical_expr::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use super::is;

/// Leaves only the symbol of each such operator.
pub(super) fn rewritten(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|t| is(&t.token, &["operator"])) {
        return tokens;
    }
    let mut words: Vec<&mut Token> =
        tokens.iter_mut().map(|t| &mut t.token).filter(|t| !matches!(t, Token::Whitespace(_))).collect();
    for at in 0..words.len() {
        if let [operator, open, schema, period, _, close, quantifier, ..] = &mut words[at..]
            && is(operator, &["operator"])
            && is(schema, &["pg_catalog"])
            && is(quantifier, &["any", "all", "some"])
            && matches!((&**open, &**period, &**close), (Token::LParen, Token::Period, Token::RParen))
        {
            for token in [operator, open, schema, period, close] {
                **token = Token::Whitespace(Whitespace::Space);
            }
        }
    }
    tokens
}
