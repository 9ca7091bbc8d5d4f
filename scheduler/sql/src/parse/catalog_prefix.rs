//! `pg_catalog.` before a type or a function with its own syntax, which the parser knows only by their bare names.
use ancho_core::postgres::PgType;
use datafusion::logical_expr::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use super::is;

const SPECIAL_FUNCTIONS: [&str; 4] = ["ceil", "floor", "substring", "unnest"];

pub(super) fn removed(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for at in 2..tokens.len() {
        if let (Token::Word(schema), Token::Period, Token::Word(name)) =
            (&tokens[at - 2].token, &tokens[at - 1].token, &tokens[at].token)
            && schema.value.eq_ignore_ascii_case("pg_catalog")
            && !names_table(&tokens[..at - 2], &tokens[at + 1..])
        {
            let name = name.value.to_lowercase();
            if SPECIAL_FUNCTIONS.contains(&name.as_str()) || PgType::from_name(&name).is_some() {
                // Without its schema or quotes, `char` is another type.
                tokens[at].token = Token::make_word(&name, (name == "char").then_some('"'));
                tokens[at - 2..at].iter_mut().for_each(|token| token.token = Token::Whitespace(Whitespace::Space));
            }
        }
    }
    tokens
}

/// Whether the name between these tokens is a table's, since users may have a schema `pg_catalog` of their own.
fn names_table(before: &[TokenWithSpan], after: &[TokenWithSpan]) -> bool {
    const INTRODUCERS: [&str; 8] = ["copy", "describe", "exists", "into", "table", "truncate", "update", "view"];
    let Some(previous) = before.iter().rfind(|t| !matches!(t.token, Token::Whitespace(_))) else { return false };
    let next = after.iter().map(|t| &t.token).find(|t| !matches!(t, Token::Whitespace(_)));
    let is_value = matches!(next, Some(Token::LParen | Token::SingleQuotedString(_)));
    previous.token == Token::Period
        || is(&previous.token, &INTRODUCERS)
        || (!is_value && is(&previous.token, &["from", "join", "using"]))
}
