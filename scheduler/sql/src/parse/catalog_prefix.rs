//! `pg_catalog.` before a type or a function with its own syntax, which the parser knows only by their bare names.
use ancho_core::postgres::PgType;
use datafusion::logical_expr::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

const SPECIAL_FUNCTIONS: [&str; 4] = ["ceil", "floor", "substring", "unnest"];

pub(super) fn removed(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for at in 2..tokens.len() {
        if let (Token::Word(schema), Token::Period, Token::Word(name)) =
            (&tokens[at - 2].token, &tokens[at - 1].token, &tokens[at].token)
            && schema.value.eq_ignore_ascii_case("pg_catalog")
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
