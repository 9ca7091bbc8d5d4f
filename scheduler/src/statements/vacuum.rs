//! `VACUUM`. Compaction reclaims space by itself, so it only renews statistics; `VACUUM FULL` is `OPTIMIZE TABLE`.
use ancho_core::{
    error::{Error, Result},
    sql_text::Text,
};
use ancho_planner::catalog::names::Names;
use ancho_sql::parse::statement::{simple, table, takes};
use datafusion::logical_expr::sqlparser::{ast::ObjectName, parser::Parser, tokenizer::Token};

use super::statement::Statement;

pub(super) fn parse(text: &Text, names: &Names<'_>) -> Result<Statement> {
    let (is_full, mut name) = simple(text, read)?;
    name.iter_mut().try_for_each(|name| names.existing(name))?;
    match (is_full, name) {
        (true, Some(name)) => Ok(Statement::Optimize { name }),
        (true, None) => Err(Error::unsupported("VACUUM FULL of all tables is not supported; name one")),
        (false, name) => Ok(Statement::Analyze { name }),
    }
}

fn read(parser: &mut Parser<'_>) -> Result<(bool, Option<ObjectName>), String> {
    let (is_list, mut is_full) = (parser.consume_token(&Token::LParen), false);
    while let Some(option) = ["FULL", "FREEZE", "VERBOSE", "ANALYZE"].into_iter().find(|word| takes(parser, word)) {
        is_full |= option == "FULL";
        if is_list && !parser.consume_token(&Token::Comma) {
            break;
        }
    }
    if is_list {
        parser.expect_token(&Token::RParen).map_err(|error| error.to_string())?;
    }
    let has_name = matches!(parser.peek_token().token, Token::Word(_));
    Ok((is_full, has_name.then(|| table(parser)).transpose()?))
}
