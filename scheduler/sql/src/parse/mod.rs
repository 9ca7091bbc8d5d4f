//! Text to syntax trees.
pub mod alter_table;
pub mod as_of;
mod asof_join;
mod builtin_names;
mod column_names;
mod conflict_targets;
mod ddl_spellings;
mod definitions;
pub(crate) mod frame_exclusion;
pub mod identity;
pub mod like;
pub(crate) mod precedence;
mod qualified_operators;
mod quantified_values;
pub(crate) mod query_forms;
pub mod spellings;
pub mod statement;
mod subscript_targets;
#[cfg(test)]
mod tests;
pub(crate) mod whole_rows;

use ancho_core::{
    dialect::tokens,
    error::{Error, Result},
    walk::Shared,
};
use datafusion::{
    logical_expr::sqlparser::{
        ast::{self, Statement as Sql},
        dialect::Dialect,
        keywords::Keyword,
        tokenizer::{Span, Token, TokenWithSpan},
    },
    sql::parser::{DFParser, DFParserBuilder, Statement as DfStatement},
};

use crate::limits;

/// A query that a statement of another kind was turned into.
///
/// # Errors
/// `Internal` if it is not one.
pub fn parse_query(sql: &str) -> Result<Box<ast::Query>> {
    let wrong =
        |why: String| Error::internal(format!("a statement was turned into a query that cannot be read: {why}"));
    match parse_unlocated(sql, |parser| parser.parse_statement().map_err(|e| wrong(e.to_string())))? {
        DfStatement::Statement(statement) => match *statement {
            Sql::Query(mut query) => {
                limits::admit_parsed(&mut query)?;
                precedence::restore(&mut Shared(&mut query));
                Ok(query)
            }
            other => Err(wrong(other.to_string())),
        },
        other => Err(wrong(other.to_string())),
    }
}

/// Runs `parse` on a parser for the text, with the limits on nesting and backtracking.
///
/// # Errors
/// Those of `parse`; a limit was reached.
pub fn parse_with<T>(sql: &str, parse: impl FnOnce(&mut DFParser<'_>) -> Result<T>) -> Result<T> {
    ancho_core::dialect::with_dialect(sql.len(), |dialect| parse(&mut parser_of(dialect, tokens(dialect, sql)?)?))
}

/// As [`parse_with`], for a text that is not the client's statement, so that no error may point into it.
///
/// # Errors
/// Those of `parse`; a limit was reached.
pub fn parse_unlocated<T>(sql: &str, parse: impl FnOnce(&mut DFParser<'_>) -> Result<T>) -> Result<T> {
    ancho_core::dialect::with_dialect(sql.len(), |dialect| {
        let mut tokens = tokens(dialect, sql).and_then(rewritten).map_err(|error| error.at_position(None))?;
        tokens.iter_mut().for_each(|token| token.span = Span::empty());
        parse(&mut parser_over(dialect, tokens)?)
    })
}

fn parser_of(dialect: &dyn Dialect, tokens: Vec<TokenWithSpan>) -> Result<DFParser<'_>> {
    parser_over(dialect, rewritten(tokens)?)
}

fn rewritten(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    conflict_targets::check(&tokens)?;
    let tokens = subscript_targets::rewritten(builtin_names::rewritten(tokens));
    let tokens = asof_join::marked(identity::rewritten(alter_table::rewritten(definitions::prepared(tokens)?)))?;
    let tokens = whole_rows::called(frame_exclusion::moved(spellings::rewritten(tokens)));
    Ok(query_forms::rewritten(quantified_values::wrapped(qualified_operators::rewritten(tokens))))
}

fn parser_over(dialect: &dyn Dialect, tokens: Vec<TokenWithSpan>) -> Result<DFParser<'_>> {
    Ok(DFParserBuilder::new(tokens).with_dialect(dialect).with_recursion_limit(RECURSION_LIMIT).build()?)
}

fn keyword(token: &Token) -> Keyword {
    if let Token::Word(word) = token { word.keyword } else { Keyword::NoKeyword }
}

/// Whether it is one of these words, unquoted. They need not be keywords of the parser.
fn is(token: &Token, words: &[&str]) -> bool {
    let Token::Word(found) = token else { return false };
    found.quote_style.is_none() && words.iter().any(|word| found.value.eq_ignore_ascii_case(word))
}

/// Depth of nested expressions that the parser follows.
const RECURSION_LIMIT: usize = 200;
