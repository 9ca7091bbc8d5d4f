//! Rewrites PostgreSQL's spellings of definitions into those that the parser and the planner know.
use ancho_core::ignored::note;
use datafusion::logical_expr::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use super::is;

const BLANK: Token = Token::Whitespace(Whitespace::Space);

pub(super) fn rewrite(tokens: &mut Vec<TokenWithSpan>) {
    let first = tokens.iter().find(|t| !matches!(t.token, Token::Whitespace(_) | Token::SemiColon));
    if !first.is_some_and(|first| is(&first.token, &["alter", "comment", "create", "drop"])) {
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
    if let [verb, index, concurrently, _, ..] = words.as_mut_slice()
        && !is(verb, &["alter"])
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
    let alters_table = matches!(words.as_slice(), [alter, table, ..] if is(alter, &["alter"]) && is(table, &["table"]));
    if alters_table {
        blank_descendants(&mut words[2..]);
    }
    if creates_table || alters_table {
        blank_index_parameters(&mut words);
        blank_column_clauses(&mut words);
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

/// Removes the `*` after the name of a table, or the parentheses of `ONLY (name)`. No table inherits from another.
fn blank_descendants(words: &mut [&mut Token]) {
    let has = |at: usize, token: &Token| words.get(at).is_some_and(|word| **word == *token);
    let start = words.iter().take_while(|word| is(word, &["if", "exists", "only"])).count();
    let is_enclosed = start > 0 && is(words[start - 1], &["only"]) && has(start, &Token::LParen);
    let mut end = start + usize::from(is_enclosed) + 1;
    while has(end, &Token::Period) {
        end += 2;
    }
    if has(end, if is_enclosed { &Token::RParen } else { &Token::Mul }) {
        *words[end] = BLANK;
        if is_enclosed {
            *words[start] = BLANK;
        }
    }
}

/// Removes `NO INHERIT` after a `CHECK`, and `COMPRESSION` after the type of a column.
fn blank_column_clauses(words: &mut [&mut Token]) {
    for at in 2..words.len() {
        let (before, first, second) = (&*words[at - 2], &*words[at - 1], &*words[at]);
        let is_elsewhere = matches!(before, Token::LParen | Token::Comma | Token::Period)
            || is(before, &["set", "add", "column", "exists", "select", "from", "join"]);
        if *before == Token::RParen && is(first, &["no"]) && is(second, &["inherit"]) {
            note("NO INHERIT");
        } else if !is_elsewhere && is(first, &["compression"]) && is(second, &["pglz", "lz4"]) {
            note("COMPRESSION");
        } else {
            continue;
        }
        *words[at - 1] = BLANK;
        *words[at] = BLANK;
    }
}

/// Removes `INCLUDE (…)`, `WITH (…)` and `USING INDEX TABLESPACE name` after `PRIMARY KEY` and `UNIQUE`.
fn blank_index_parameters(words: &mut [&mut Token]) {
    // The position after a list in parentheses, if one starts here.
    let after_list = |words: &[&mut Token], at: usize| {
        let rest = words.get(at..).filter(|rest| rest.first().is_some_and(|first| **first == Token::LParen))?;
        Some(at + rest.iter().position(|word| **word == Token::RParen)? + 1)
    };
    let are = |words: &[&mut Token], at: usize, wanted: &[&str]| {
        wanted.iter().enumerate().all(|(ahead, own)| words.get(at + ahead).is_some_and(|word| is(word, &[own])))
    };
    let mut at = 0;
    while at < words.len() {
        let is_key = are(words, at, &["unique"]) || (at > 0 && are(words, at - 1, &["primary", "key"]));
        at += 1;
        if !is_key {
            continue;
        }
        at = after_list(words, at).unwrap_or(at);
        loop {
            let end = match are(words, at, &["include"]) || are(words, at, &["with"]) {
                true => after_list(words, at + 1),
                false => (are(words, at, &["using", "index", "tablespace"]) && at + 4 <= words.len()).then_some(at + 4),
            };
            let Some(end) = end else { break };
            note("INCLUDE, WITH or TABLESPACE of a key");
            words[at..end].iter_mut().for_each(|word| **word = BLANK);
            at = end;
        }
    }
}
