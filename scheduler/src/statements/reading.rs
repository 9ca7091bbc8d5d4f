//! The pieces of syntax that the readers of statements share.
use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
};
use ancho_sql::parse::statement::takes;
use datafusion::{
    error::DataFusionError,
    logical_expr::sqlparser::{
        ast::{Ident, ObjectName},
        parser::{Parser, ParserError},
        tokenizer::Token,
    },
};

pub(super) fn unreadable(error: ParserError) -> Error {
    DataFusionError::from(error).into()
}

pub(super) fn syntax(why: impl Into<String>) -> Error {
    Error::invalid(why).with(Condition::Syntax)
}

pub(super) fn expected<T>(parser: &Parser<'_>, what: &str) -> Result<T> {
    parser.expected(what, parser.peek_token()).map_err(unreadable)
}

pub(super) fn words(parser: &mut Parser<'_>, words: &str) -> Result<()> {
    if takes(parser, words) { Ok(()) } else { expected(parser, words) }
}

pub(super) fn identifier(parser: &mut Parser<'_>) -> Result<Ident> {
    parser.parse_identifier().map_err(unreadable)
}

pub(super) fn name(parser: &mut Parser<'_>) -> Result<String> {
    identifier(parser).map(|name| folded(&name))
}

pub(super) fn object(parser: &mut Parser<'_>) -> Result<ObjectName> {
    parser.parse_object_name(false).map_err(unreadable)
}

pub(super) fn is_at_end(parser: &mut Parser<'_>) -> bool {
    while parser.consume_token(&Token::SemiColon) {}
    parser.peek_token().token == Token::EOF
}

pub(super) fn end(parser: &mut Parser<'_>) -> Result<()> {
    if is_at_end(parser) { Ok(()) } else { expected(parser, "the end of the statement") }
}

/// Items in parentheses.
pub(super) fn list<T>(parser: &mut Parser<'_>, mut item: impl FnMut(&mut Parser<'_>) -> Result<T>) -> Result<Vec<T>> {
    parser.expect_token(&Token::LParen).map_err(unreadable)?;
    let mut items = vec![item(parser)?];
    while parser.consume_token(&Token::Comma) {
        items.push(item(parser)?);
    }
    parser.expect_token(&Token::RParen).map_err(unreadable)?;
    Ok(items)
}

/// A word, a string or a number, as text.
pub(super) fn value(parser: &mut Parser<'_>) -> Result<String> {
    let sign = if parser.consume_token(&Token::Minus) { "-" } else { "" };
    let text = match parser.peek_token().token {
        Token::Word(word) => word.value.to_lowercase(),
        Token::Number(text, _) | Token::SingleQuotedString(text) => text,
        _ => return expected(parser, "a value"),
    };
    parser.advance_token();
    Ok(format!("{sign}{text}"))
}

/// Storage parameters in parentheses. One without a value is true.
pub(super) fn parameters(parser: &mut Parser<'_>) -> Result<Vec<(String, String)>> {
    list(parser, |parser| {
        let mut key = name(parser)?;
        if parser.consume_token(&Token::Period) {
            key = format!("{key}.{}", name(parser)?);
        }
        let value = if parser.consume_token(&Token::Eq) { value(parser)? } else { "true".to_owned() };
        Ok((key, value))
    })
}

pub(super) fn bad_value(text: String) -> Error {
    Error::invalid(text).with(Condition::BadArgument)
}
