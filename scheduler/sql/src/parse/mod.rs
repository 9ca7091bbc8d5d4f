//! Text to syntax trees.
pub mod as_of;
mod column_names;
mod definitions;
pub(crate) mod frame_exclusion;
#[doc(hidden)]
pub mod identity;
pub mod positions;
pub mod precedence;
#[cfg(test)]
mod tests;

use ancho_common::{
    dialect::tokens,
    error::{Error, Result},
    sql_text::skip_comments,
    walk::Shared,
};
use datafusion::{
    logical_expr::sqlparser::ast::{self, Statement as Sql},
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
    match parse_with(sql, |parser| parser.parse_statement().map_err(|e| wrong(e.to_string())))? {
        DfStatement::Statement(statement) => match *statement {
            Sql::Query(mut query) => {
                limits::admit_query(&mut query)?;
                precedence::restore(&mut Shared(&mut query));
                positions::resolve(&mut Shared(&mut query))?;
                Ok(query)
            }
            other => Err(wrong(other.to_string())),
        },
        other => Err(wrong(other.to_string())),
    }
}

/// What follows a word that the text begins with, comments aside.
pub fn after_word<'a>(sql: &'a str, word: &str) -> Option<&'a str> {
    let (first, rest) = skip_comments(sql).split_at_checked(word.len())?;
    let is_whole = !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
    (first.eq_ignore_ascii_case(word) && is_whole).then_some(rest)
}

/// Runs `parse` on a parser for the text, with the limits on nesting and backtracking.
///
/// # Errors
/// Those of `parse`; a limit was reached.
pub fn parse_with<T>(sql: &str, parse: impl FnOnce(&mut DFParser<'_>) -> Result<T>) -> Result<T> {
    limits::with_dialect(sql.len(), |dialect| {
        parse(
            &mut DFParserBuilder::new(frame_exclusion::moved(identity::rewritten(definitions::prepared(tokens(
                dialect, sql,
            )?))))
            .with_dialect(dialect)
            .with_recursion_limit(RECURSION_LIMIT)
            .build()?,
        )
    })
}

/// Depth of nested expressions that the parser follows.
const RECURSION_LIMIT: usize = 200;
