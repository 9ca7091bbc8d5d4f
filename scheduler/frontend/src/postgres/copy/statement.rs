//! Parses `COPY … FROM STDIN` and `COPY … TO STDOUT`.
//!
//! sqlparser expects the rows inside the statement, and refuses what clients send: `freeze on`, `FORMAT 'binary'`.
use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
    sql_text::significant,
};
use datafusion::logical_expr::sqlparser::{
    dialect::PostgreSqlDialect,
    keywords::Keyword,
    parser::{Parser, ParserError},
    tokenizer::{Location, Span, Token, Tokenizer},
};

use super::options::{Options, Written, syntax};
use crate::positions::at_offset;

/// Most bytes of the column list, and of the options.
const MAX_CLAUSE_BYTES: usize = 256 << 10;

type Parsed<T> = std::result::Result<T, ParserError>;
/// An entry of [`Written`].
type Entry = (String, (Vec<String>, Span));

/// A `COPY` whose rows travel on the connection.
#[derive(Debug, Clone)]
pub struct CopyStatement {
    pub(super) sql: String,
    pub(super) rows: Rows,
    pub(super) options: Options,
}

#[derive(Debug, Clone)]
pub(super) enum Rows {
    IntoTable(Target),
    OfTable(Target),
    /// With its offset in the statement.
    OfQuery(String, usize),
}

#[derive(Debug, Clone)]
pub(super) struct Target {
    pub(super) name: Vec<String>,
    /// Empty for all.
    pub(super) columns: Vec<(String, Span)>,
}

impl CopyStatement {
    /// `None` for any other statement, such as a `COPY` of files.
    pub fn parse(sql: &str) -> Result<Option<Self>> {
        let Some((subject, is_in, rest)) = split(sql) else { return Ok(None) };
        let mut written = Written::new();
        let mut options = parse_all(sql, rest, options)?;
        let rows = match (significant(subject).next(), significant(subject).last()) {
            (Some(open), Some(close)) if open.is("(") && close.is(")") && !is_in => {
                let start = subject.as_ptr().addr() - sql.as_ptr().addr() + open.start + 1;
                Rows::OfQuery(subject[open.start + 1..close.start].to_owned(), start)
            }
            _ => {
                let (is_binary, target) =
                    parse_all(sql, subject, |parser| Ok((parser.parse_keyword(Keyword::BINARY), target(parser)?)))?;
                options.extend(is_binary.then(|| ("format".to_owned(), (vec!["binary".to_owned()], Span::empty()))));
                if is_in { Rows::IntoTable(target) } else { Rows::OfTable(target) }
            }
        };
        for (name, (values, span)) in options {
            if let Some((_, former)) = written.insert(name.clone(), (values, span)) {
                return Err(syntax(format!("COPY option {name} is given twice")).at(span).at(former));
            }
        }
        Ok(Some(Self { sql: sql.to_owned(), rows, options: Options::new(written, is_in)? }))
    }
}

/// What is copied, whether it is copied in, and the text of the options.
fn split(sql: &str) -> Option<(&str, bool, &str)> {
    let mut tokens = significant(sql);
    let copy = tokens.next().filter(|token| token.is("copy"))?;
    let mut depth = 0_i64;
    let direction = tokens.find(|token| {
        depth += i64::from(token.is("(")) - i64::from(token.is(")"));
        token.is(";") || (depth == 0 && (token.is("from") || token.is("to")))
    })?;
    let stream = tokens.next().filter(|token| !direction.is(";") && (token.is("stdin") || token.is("stdout")))?;
    Some((
        &sql[copy.start + copy.text.len()..direction.start],
        direction.is("from"),
        &sql[stream.start + stream.text.len()..],
    ))
}

/// Parses a slice of `sql`, with the positions that its tokens have in `sql`.
fn parse_all<T>(sql: &str, clause: &str, parse: impl FnOnce(&mut Parser<'_>) -> Parsed<T>) -> Result<T> {
    if clause.len() > MAX_CLAUSE_BYTES {
        return Err(Error::invalid("the columns or options of COPY exceed 256 KiB").with(Condition::LimitExceeded));
    }
    let before = &sql[..clause.as_ptr().addr() - sql.as_ptr().addr()];
    if let Some(word) = significant(clause).find(|token| token.is("where")) {
        return Err(at_offset(Error::unsupported("COPY with WHERE is not supported"), sql, before.len() + word.start));
    }
    let (lines, columns) = (before.matches('\n').count(), before.chars().rev().take_while(|own| *own != '\n').count());
    let shift = |at: &mut Location| {
        at.column += if at.line == 1 { columns as u64 } else { 0 };
        at.line += lines as u64;
    };
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, clause).tokenize_with_location().map_err(|mut error| {
        shift(&mut error.location);
        ParserError::from(error)
    });
    let parsed = tokens.and_then(|mut tokens| {
        tokens.iter_mut().flat_map(|token| [&mut token.span.start, &mut token.span.end]).for_each(shift);
        let mut parser = Parser::new(&PostgreSqlDialect {}).with_tokens_with_locations(tokens);
        let value = parse(&mut parser)?;
        while parser.consume_token(&Token::SemiColon) {}
        parser.expect_token(&Token::EOF).map(|_| value)
    });
    parsed.map_err(|error| syntax(format!("COPY: {error}")).with_parser_position())
}

fn name(parser: &mut Parser<'_>) -> Parsed<String> {
    name_and_span(parser).map(|(name, _)| name)
}

fn name_and_span(parser: &mut Parser<'_>) -> Parsed<(String, Span)> {
    parser.parse_identifier().map(|name| (folded(&name), name.span))
}

fn target(parser: &mut Parser<'_>) -> Parsed<Target> {
    let mut parts = vec![name(parser)?];
    while parts.len() < 3 && parser.consume_token(&Token::Period) {
        parts.push(name(parser)?);
    }
    Ok(Target { name: parts, columns: in_parentheses(parser, name_and_span)?.unwrap_or_default() })
}

fn in_parentheses<T>(parser: &mut Parser<'_>, item: fn(&mut Parser<'_>) -> Parsed<T>) -> Parsed<Option<Vec<T>>> {
    if !parser.consume_token(&Token::LParen) {
        return Ok(None);
    }
    let items = parser.parse_comma_separated(item)?;
    parser.expect_token(&Token::RParen).map(|_| Some(items))
}

fn value(parser: &mut Parser<'_>) -> Parsed<String> {
    let text = match parser.peek_token().token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) | Token::Number(text, _) => text,
        Token::DollarQuotedString(text) => text.value,
        Token::Mul => "*".to_owned(),
        _ => return name(parser),
    };
    parser.advance_token();
    Ok(text)
}

fn options(parser: &mut Parser<'_>) -> Parsed<Vec<Entry>> {
    let mut options = Vec::new();
    loop {
        let _ = parser.parse_one_of_keywords(&[Keyword::WITH, Keyword::USING]);
        if let Some(listed) = in_parentheses(parser, option)? {
            options.extend(listed);
            return Ok(options);
        }
        if !matches!(parser.peek_token().token, Token::Word(_)) {
            return Ok(options);
        }
        options.push(old_option(parser)?);
    }
}

fn option(parser: &mut Parser<'_>) -> Parsed<Entry> {
    let (option, span) = name_and_span(parser)?;
    let values = match in_parentheses(parser, value)? {
        Some(values) => values,
        None if matches!(parser.peek_token().token, Token::Comma | Token::RParen) => Vec::new(),
        None => vec![value(parser)?],
    };
    Ok((option, (values, span)))
}

/// The syntax without parentheses.
fn old_option(parser: &mut Parser<'_>) -> Parsed<Entry> {
    let (word, span) = name_and_span(parser)?;
    let (option, values) = match word.as_str() {
        "binary" | "csv" => ("format".to_owned(), vec![word]),
        "force" => {
            let not = if parser.parse_keyword(Keyword::NOT) { "not_" } else { "" };
            (format!("force_{not}{}", name(parser)?), parser.parse_comma_separated(value)?)
        }
        "delimiter" | "delimiters" | "null" | "quote" | "escape" | "encoding" => {
            let _ = parser.parse_keyword(Keyword::AS);
            (word.trim_end_matches('s').to_owned(), vec![value(parser)?])
        }
        _ => (word, Vec::new()),
    };
    Ok((option, (values, span)))
}
