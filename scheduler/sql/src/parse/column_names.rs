//! Names of columns that the parser would take for keywords in a query, as in `SELECT id, cluster, interval FROM t`.
use datafusion::logical_expr::sqlparser::{
    keywords::Keyword,
    tokenizer::{Token, TokenWithSpan},
};

use super::keyword;

/// Makes plain words of those that cannot be keywords where they stand.
pub(super) fn unreserve(tokens: &mut [TokenWithSpan]) {
    let significant = tokens.iter_mut().map(|t| &mut t.token).filter(|t| !matches!(t, Token::Whitespace(_)));
    let (mut significant, mut expects_operand) = (significant.peekable(), false);
    while let Some(token) = significant.next() {
        let own = keyword(token);
        if expects_operand
            && is_column(own, significant.peek().map_or(&Token::EOF, |next| &**next))
            && let Token::Word(word) = token
        {
            word.keyword = Keyword::NoKeyword;
        }
        expects_operand = matches!(token, Token::Comma | Token::LParen)
            || matches!(
                own,
                Keyword::SELECT | Keyword::DISTINCT | Keyword::WHERE | Keyword::AND | Keyword::OR | Keyword::BY
            );
    }
}

fn is_column(word: Keyword, next: &Token) -> bool {
    use Token::{Comma, DoubleColon, EOF, Eq, Gt, GtEq, LParen, Lt, LtEq, Neq, Number, RParen, SemiColon};
    match word {
        Keyword::VIEW | Keyword::SORT | Keyword::CLUSTER | Keyword::DISTRIBUTE => keyword(next) != Keyword::BY,
        Keyword::TOP => !matches!(next, LParen | Number(..)),
        Keyword::INTERVAL | Keyword::EXCLUDE | Keyword::EXPLAIN | Keyword::MINUS | Keyword::VALUES => {
            matches!(next, Comma | RParen | SemiColon | EOF | Eq | Neq | Lt | LtEq | Gt | GtEq | DoubleColon)
                || matches!(
                    keyword(next),
                    Keyword::FROM | Keyword::AS | Keyword::IS | Keyword::IN | Keyword::ASC | Keyword::DESC
                )
        }
        _ => false,
    }
}
