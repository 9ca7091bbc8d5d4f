//! Rewrites PostgreSQL's spellings of definitions into those that the parser and the planner know.
use ancho_core::ignored::note;
use datafusion::logical_expr::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use super::is;

const BLANK: Token = Token::Whitespace(Whitespace::Space);

pub(super) fn rewrite(tokens: &mut Vec<TokenWithSpan>) {
    let first = tokens.iter().find(|t| !matches!(t.token, Token::Whitespace(_) | Token::SemiColon));
    if !first.is_some_and(|first| is(&first.token, &["comment", "create", "drop"])) {
        return;
    }
    let mut words: Vec<&mut Token> = tokens
        .iter_mut()
        .map(|t| &mut t.token)
        .filter(|t| !matches!(t, Token::Whitespace(_) | Token::SemiColon))
        .collect();
    if let [create, unlogged, ..] = words.as_mut_slice()
        && is(create, &["create"])
        && is(unlogged, &["unlogged"])
    {
        note("UNLOGGED");
        **unlogged = BLANK;
    }
    if let [_, index, concurrently, _, ..] = words.as_mut_slice()
        && is(index, &["index"])
        && is(concurrently, &["concurrently"])
    {
        note("CONCURRENTLY");
        **concurrently = BLANK;
    }
    // `CREATE VIEW` finds the word in its text.
    if let Some(at) = words.windows(2).take(5).position(|pair| is(pair[0], &["recursive"]) && is(pair[1], &["view"])) {
        *words[at] = BLANK;
    }
    let creates_table = words.first().is_some_and(|first| is(first, &["create"]))
        && words.iter().take(6).take_while(|word| !is(word, &["view"])).any(|word| is(word, &["table"]));
    if creates_table {
        blank_placement(&mut words);
    }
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

/// Removes what says where PostgreSQL stores a table, after its list of columns.
fn blank_placement(words: &mut [&mut Token]) {
    let (mut depth, mut has_columns) = (0, false);
    for at in 1..words.len() {
        let (first, second) = (&*words[at - 1], &*words[at]);
        depth += i32::from(*first == Token::LParen) - i32::from(*first == Token::RParen);
        has_columns |= *first == Token::RParen;
        let clause = match depth {
            0 if is(first, &["as"]) => return,
            0 if has_columns && is(first, &["tablespace"]) && matches!(second, Token::Word(_)) => "TABLESPACE",
            0 if has_columns && is(first, &["using"]) && is(second, &["heap"]) => "USING heap",
            0 if has_columns && is(first, &["without"]) && is(second, &["oids"]) => "WITHOUT OIDS",
            _ => continue,
        };
        note(clause);
        *words[at - 1] = BLANK;
        *words[at] = BLANK;
    }
}
