//! Parses a client's statement, tokenized once: in sqlparser's grammar, or by a reader for one of Ancho's own.
use ancho_core::{
    dialect::{folded, tokens, with_dialect},
    error::{Condition, Error, Result},
    sql_text::Text,
};
use datafusion::{
    logical_expr::sqlparser::{
        ast::ObjectName,
        keywords::Keyword,
        parser::Parser,
        tokenizer::{Token, TokenWithSpan},
    },
    sql::parser::DFParser,
};

use super::{RECURSION_LIMIT, as_of, is, keyword, like, parser_of};

/// Runs `read` on a statement whose clauses are rewritten into forms that sqlparser knows. Tokens keep their positions.
pub fn standard<T>(sql: &str, read: impl FnOnce(&mut DFParser<'_>) -> Result<T>) -> Result<T> {
    with_dialect(sql.len(), |dialect| {
        let mut tokens = as_of::as_calls(tokens(dialect, sql)?)?;
        let first = tokens.iter().position(|token| !matches!(token.token, Token::Whitespace(_))).unwrap_or(0);
        match tokens.get(first).map(|token| (keyword(&token.token), token.span)) {
            Some((Keyword::CREATE, _)) => like::mark(&mut tokens)?,
            Some((Keyword::TABLE, span)) => {
                let select = [Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")];
                tokens.splice(first..=first, select.map(|token| TokenWithSpan::new(token, span)));
            }
            _ => {}
        }
        read(&mut parser_of(dialect, tokens)?)
    })
}

/// Runs `read` on what follows the keywords of a statement that sqlparser does not know.
pub fn after_keywords<T>(text: &Text, read: impl FnOnce(&mut Parser<'_>) -> Result<T>) -> Result<T> {
    with_dialect(text.len(), |dialect| {
        let parser = Parser::new(dialect).with_recursion_limit(RECURSION_LIMIT);
        let mut parser = parser.with_tokens_with_locations(tokens(dialect, text)?);
        for keyword in text.verb().keywords().split(' ') {
            // Only the content of `/*! … */` can stand between them.
            while !takes(&mut parser, keyword) && parser.next_token().token != Token::EOF {}
        }
        read(&mut parser)
    })
}

/// Reads the rest of a statement, or says what is wrong with it.
pub type Reader<T> = fn(&mut Parser<'_>) -> Result<T, String>;

/// As [`after_keywords`], up to the end of the statement. An error shows its syntax.
pub fn whole<T>(text: &Text, read: Reader<T>) -> Result<T> {
    after_keywords(text, |parser| {
        let parsed = read(parser).and_then(|statement| end(parser).map(|()| statement));
        parsed.map_err(|why| Error::invalid(format!("write {}: {why}", text.verb().syntax())).with_parser_position())
    })
}

/// The same for a statement so simple that its syntax is the whole error.
pub fn simple<T>(text: &Text, read: Reader<T>) -> Result<T> {
    whole(text, read).map_err(|_| Error::invalid(format!("write {}", text.verb().syntax())).with(Condition::Syntax))
}

/// Takes these unquoted words, separated by spaces, if all are next.
pub fn takes(parser: &mut Parser<'_>, words: &str) -> bool {
    let are_next = words.split(' ').enumerate().all(|(at, word)| is(&parser.peek_nth_token_ref(at).token, &[word]));
    if are_next {
        words.split(' ').for_each(|_| parser.advance_token());
    }
    are_next
}

/// Takes words that must be next.
pub fn expect(parser: &mut Parser<'_>, words: &str) -> Result<(), String> {
    words.split(' ').try_for_each(|word| match parser.next_token().token {
        token if is(&token, &[word]) => Ok(()),
        Token::EOF => Err(format!("{word} is missing")),
        other => Err(format!("{word} is missing before {other}")),
    })
}

/// Takes a string in single quotes, which is `what`.
pub fn string(parser: &mut Parser<'_>, what: &str) -> Result<String, String> {
    match parser.next_token().token {
        Token::SingleQuotedString(text) => Ok(text),
        other => Err(format!("{what} in quotes is needed, not {other}")),
    }
}

/// Takes a name, which is in lower case unless it is quoted.
pub fn identifier(parser: &mut Parser<'_>) -> Result<String, String> {
    let next = parser.peek_token().token;
    parser.parse_identifier().map(|name| folded(&name)).map_err(|_| format!("a name is needed, not {next}"))
}

pub fn table(parser: &mut Parser<'_>) -> Result<ObjectName, String> {
    parser.parse_object_name(false).map_err(|e| e.to_string())
}

/// Takes the semicolons, after which nothing may follow.
pub fn end(parser: &mut Parser<'_>) -> Result<(), String> {
    while parser.consume_token(&Token::SemiColon) {}
    match parser.peek_token().token {
        Token::EOF => Ok(()),
        other => Err(format!("{other} is too much")),
    }
}
