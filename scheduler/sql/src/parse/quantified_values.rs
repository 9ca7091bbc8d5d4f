//! `x > ALL (VALUES …)`, where the parser takes only a query that begins with `SELECT` or `WITH`.
use datafusion::logical_expr::sqlparser::{
    keywords::Keyword,
    tokenizer::{Token, TokenWithSpan},
};

use super::keyword;

/// Wraps each such list in `SELECT * FROM (…)`.
pub(super) fn wrapped(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut starts = (0..tokens.len()).filter(|at| begins_list(&tokens, *at)).peekable();
    if starts.peek().is_none() {
        return tokens;
    }
    let (mut all, mut open, mut depth) = (Vec::with_capacity(tokens.len()), Vec::new(), 0_isize);
    for (at, token) in tokens.iter().enumerate() {
        depth += isize::from(token.token == Token::LParen) - isize::from(token.token == Token::RParen);
        if starts.next_if_eq(&at).is_some() {
            let select = [Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM"), Token::LParen];
            all.extend(select.map(|added| TokenWithSpan::new(added, token.span)));
            open.push(depth);
        } else if open.pop_if(|inner| *inner > depth).is_some() {
            all.push(token.clone());
        }
        all.push(token.clone());
    }
    all
}

/// The comparison tells it from `UNION ALL (VALUES …)`, and the last parenthesis from a column named `values`.
fn begins_list(tokens: &[TokenWithSpan], at: usize) -> bool {
    let mut before = words(&tokens[..at]).rev();
    keyword(&tokens[at].token) == Keyword::VALUES
        && before.next() == Some(&Token::LParen)
        && matches!(before.next().map(keyword), Some(Keyword::ALL | Keyword::ANY | Keyword::SOME))
        && matches!(
            before.next(),
            Some(Token::Eq | Token::DoubleEq | Token::Neq | Token::Lt | Token::LtEq | Token::Gt | Token::GtEq)
        )
        && words(&tokens[at + 1..]).next() == Some(&Token::LParen)
}

fn words(tokens: &[TokenWithSpan]) -> impl DoubleEndedIterator<Item = &Token> {
    tokens.iter().map(|token| &token.token).filter(|token| !matches!(token, Token::Whitespace(_)))
}

#[cfg(test)]
mod tests {
    use datafusion::sql::parser::DFParser;

    #[test]
    fn canary_values_are_no_subquery_of_a_quantifier() {
        let error = DFParser::parse_sql("SELECT 3 > ALL (VALUES (1), (2))").expect_err("remove the workaround");
        assert!(error.to_string().contains("Expected: )"), "{error}");
    }
}
