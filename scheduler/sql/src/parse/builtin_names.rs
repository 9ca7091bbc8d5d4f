//! `pg_catalog.` before a type or a function with its own syntax, `CHARACTER [VARYING]` and `ARRAY(type)`, as the
//! parser and the planner know them. Users may have such names of their own, so they are rewritten only where those cannot stand.
use ancho_core::{dialect::SqlDialect, postgres::PgType};
use datafusion::logical_expr::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use super::is;

const BLANK: Token = Token::Whitespace(Whitespace::Space);
const SPECIAL_FUNCTIONS: [&str; 4] = ["ceil", "floor", "substring", "unnest"];
/// After these, a name and a parenthesis are a table and its columns or options.
const BEFORE_TABLES: [&str; 11] =
    ["analyze", "copy", "exists", "insert", "into", "on", "only", "overwrite", "references", "table", "view"];

pub(super) fn rewritten(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|t| is_catalog(&t.token) || is(&t.token, &["array", "character", "varying"])) {
        return tokens;
    }
    let mut words: Vec<&mut Token> =
        tokens.iter_mut().map(|t| &mut t.token).filter(|t| !matches!(t, Token::Whitespace(_))).collect();
    let is_postgresql = SqlDialect::parsing().is_postgresql();
    for (at, is_type) in type_positions(&words).into_iter().enumerate() {
        let may_be_table = words[..at].last().is_some_and(|last| **last == Token::Period || is(last, &BEFORE_TABLES));
        let is_call = !may_be_table && words.get(at + 3).is_some_and(|next| **next == Token::LParen);
        // In `ancho`, a string may be an alias.
        let is_literal =
            is_postgresql && words.get(at + 3).is_some_and(|next| matches!(**next, Token::SingleQuotedString(_)));
        match &mut words[at..] {
            [schema, period, name, ..] if is_catalog(schema) && **period == Token::Period => {
                let Token::Word(word) = &**name else { continue };
                let bare = word.value.to_lowercase();
                if (is_call && SPECIAL_FUNCTIONS.contains(&bare.as_str()))
                    || ((is_type || is_literal) && PgType::from_name(&bare).is_some())
                {
                    // Without its schema or quotes, `char` is another type.
                    (**schema, **period, **name) =
                        (BLANK, BLANK, Token::make_word(&bare, (bare == "char").then_some('"')));
                }
            }
            [name, varying, ..]
                if (is_type || is_postgresql) && is(name, &["character", "char"]) && is(varying, &["varying"]) =>
            {
                (**name, **varying) = (Token::make_keyword("VARCHAR"), BLANK);
            }
            [name, Token::LParen, Token::Number(..), Token::RParen, ..]
                if is_postgresql && is(name, &["character"]) =>
            {
                **name = Token::make_keyword("CHAR");
            }
            [name, Token::LParen, ..] if is_type && is(name, &["array"]) => angle_brackets(&mut words[at + 1..]),
            [name, ..] if is_type && is(name, &["character"]) => **name = Token::make_keyword("CHAR"),
            _ => {}
        }
    }
    tokens
}

/// `ARRAY(type)` as `ARRAY<type>`, also inside of itself. The words begin with the parenthesis.
fn angle_brackets(words: &mut [&mut Token]) {
    let (mut open, mut follows_array) = (Vec::new(), true);
    for word in words {
        match **word {
            Token::LParen if follows_array => {
                open.push(Token::Gt);
                **word = Token::Lt;
            }
            Token::LParen => open.push(Token::RParen),
            Token::RParen => **word = open.pop().unwrap_or(Token::RParen),
            _ => {}
        }
        follows_array = is(word, &["array"]);
        if open.is_empty() {
            return;
        }
    }
}

fn is_catalog(token: &Token) -> bool {
    matches!(token, Token::Word(word) if word.value.eq_ignore_ascii_case("pg_catalog"))
}

/// For each token, whether only a type can begin there.
fn type_positions(words: &[&mut Token]) -> Vec<bool> {
    let starts_with = |word: &str| words.first().is_some_and(|first| is(first, &[word]));
    // For each open parenthesis, whether it is that of a cast.
    let mut casts: Vec<bool> = Vec::new();
    let (mut in_query, mut positions) = (false, Vec::with_capacity(words.len()));
    for at in 0..words.len() {
        let [last, second, third] = [1, 2, 3].map(|back| at.checked_sub(back).map_or(&Token::EOF, |at| &*words[at]));
        match last {
            Token::LParen => casts.push(is(second, &["cast", "safe_cast", "try_cast"])),
            Token::RParen => casts.truncate(casts.len().saturating_sub(1)),
            _ => in_query |= casts.is_empty() && is(last, &["as"]) && !starts_with("alter"),
        }
        let follows_name = matches!(last, Token::Word(_)) && !is(last, &["column", "constraint", "like", "not"]);
        let is_declared = match casts.len() {
            // A type may be parsed by itself.
            _ if at == 0 => true,
            _ if in_query => false,
            0 if starts_with("alter") => {
                let adds = is(second, &["add"]) || (is(second, &["column", "exists"]) && is(third, &["add", "not"]));
                is(last, &["type"]) || (follows_name && adds && !is(third, &["table"]))
            }
            1 if starts_with("create") => follows_name && matches!(second, Token::LParen | Token::Comma),
            1 => starts_with("prepare") && matches!(last, Token::LParen | Token::Comma),
            _ => false,
        };
        positions
            .push(is_declared || *last == Token::DoubleColon || (is(last, &["as"]) && casts.last() == Some(&true)));
    }
    positions
}
