//! Rewrites PostgreSQL's spellings of definitions into those that the parser and the planner know.
use ancho_core::{dialect::SqlDialect, ignored::note};
use datafusion::logical_expr::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use super::is;

const BLANK: Token = Token::Whitespace(Whitespace::Space);

pub(super) fn rewrite(tokens: &mut Vec<TokenWithSpan>) {
    if !tokens.iter().any(|token| is(&token.token, &["character", "varying", "comment", "create"])) {
        return;
    }
    let mut words: Vec<&mut Token> = tokens
        .iter_mut()
        .map(|t| &mut t.token)
        .filter(|t| !matches!(t, Token::Whitespace(_) | Token::SemiColon))
        .collect();
    for at in 0..words.len() {
        let is_type = SqlDialect::parsing().is_postgresql() || precede_a_type(&words[..at]);
        match &mut words[at..] {
            [name, varying, ..] if is_type && is(name, &["character", "char"]) && is(varying, &["varying"]) => {
                (**name, **varying) = (Token::make_keyword("VARCHAR"), BLANK);
            }
            [name, Token::LParen, Token::Number(..), Token::RParen, ..] if is(name, &["character"]) => {
                **name = Token::make_keyword("CHAR");
            }
            [create, unlogged, ..] if at == 0 && is(create, &["create"]) && is(unlogged, &["unlogged"]) => {
                note("UNLOGGED");
                **unlogged = BLANK;
            }
            _ => {}
        }
    }
    let creates_table = words.first().is_some_and(|first| is(first, &["create"]))
        && words.iter().take(6).take_while(|word| !is(word, &["view"])).any(|word| is(word, &["table"]));
    match words.as_mut_slice() {
        [comment, .., text] if is(comment, &["comment"]) => {
            if let Token::DollarQuotedString(quoted) = &**text {
                **text = Token::SingleQuotedString(quoted.value.clone());
            }
        }
        [.., with, data] if creates_table && is(with, &["with"]) && is(data, &["data"]) => {
            (**with, **data) = (BLANK, BLANK);
        }
        [.., with, no, data] if creates_table && is(with, &["with"]) && is(no, &["no"]) && is(data, &["data"]) => {
            (**with, **no, **data) = (Token::RParen, Token::make_keyword("LIMIT"), Token::Number("0".into(), false));
            if let Some(at) = tokens.iter().position(|token| is(&token.token, &["as"])) {
                tokens.insert(at + 1, TokenWithSpan::wrap(Token::LParen));
            }
        }
        _ => {}
    }
}

/// Elsewhere, `character varying` is a name and its alias.
fn precede_a_type(words: &[&mut Token]) -> bool {
    let (Some(first), Some(last)) = (words.first(), words.last()) else { return false };
    let defines = is(first, &["create", "alter"]) && !is(last, &["select", "distinct", "from", "join"]);
    match &**last {
        Token::DoubleColon | Token::LParen => true,
        Token::Word(_) => defines || is(last, &["as"]),
        _ => false,
    }
}
