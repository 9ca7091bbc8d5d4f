//! The syntax of the undo statements.
use ancho_core::{
    ids::TableId,
    table_options::undo::{UNDO_RETENTION, parse_retention},
};
use ancho_planner::catalog::time_travel::TimeTravel;
use ancho_sql::parse::statement::{expect, table, takes};
use datafusion::logical_expr::sqlparser::{ast::ObjectName, parser::Parser, tokenizer::Token};

use super::{UndoStatement, restore::Source};
use crate::statements::snapshot_sql::id;

/// Most tokens from the version or time on, which bounds the depth of that expression.
const MAX_TOKENS: usize = 200;

type Parsed<T = UndoStatement> = Result<T, String>;

fn new_name(parser: &mut Parser<'_>) -> Parsed<Option<ObjectName>> {
    takes(parser, "AS").then(|| table(parser)).transpose()
}

fn table_id(parser: &mut Parser<'_>) -> Parsed<Option<TableId>> {
    takes(parser, "ID").then(|| parser.parse_literal_uint().map(TableId).map_err(|e| e.to_string())).transpose()
}

pub(in crate::statements) fn undrop(parser: &mut Parser<'_>) -> Parsed {
    expect(parser, "TABLE")?;
    Ok(UndoStatement::Undrop { table: table(parser)?, id: table_id(parser)?, to: new_name(parser)? })
}

pub(in crate::statements) fn restore(parser: &mut Parser<'_>) -> Parsed {
    Ok(UndoStatement::Restore { table: table(parser)?, source: source(parser)?, to: new_name(parser)? })
}

fn source(parser: &mut Parser<'_>) -> Parsed<Source> {
    if !takes(parser, "TO") {
        expect(parser, "FROM SNAPSHOT")?;
        return id(parser).map(Source::Snapshot);
    }
    let kind = match takes(parser, "VERSION") {
        true => TimeTravel::Version,
        false => expect(parser, "TIMESTAMP").map(|()| TimeTravel::Time)?,
    };
    // As in Delta Lake.
    if takes(parser, "AS") {
        expect(parser, "OF")?;
    }
    if parser.peek_nth_token(MAX_TOKENS).token != Token::EOF {
        return Err(format!("the version or time has more than {MAX_TOKENS} tokens"));
    }
    Ok(Source::Point(kind, parser.parse_expr().map_err(|e| e.to_string())?.to_string()))
}

pub(in crate::statements) fn purge(parser: &mut Parser<'_>) -> Parsed {
    if takes(parser, "HISTORY") {
        expect(parser, "OF")?;
        return Ok(UndoStatement::PurgeHistory { table: table(parser)? });
    }
    expect(parser, "DROPPED")?;
    if takes(parser, "TABLES") {
        return Ok(UndoStatement::PurgeAllDropped);
    }
    expect(parser, "TABLE")?;
    Ok(UndoStatement::PurgeDropped { table: table(parser)?, id: table_id(parser)? })
}

pub(in crate::statements) fn setting(parser: &mut Parser<'_>) -> Parsed {
    if takes(parser, "RESET") {
        return expect(parser, UNDO_RETENTION).map(|()| UndoStatement::SetRetention(None));
    }
    expect(parser, "SET")?;
    expect(parser, UNDO_RETENTION)?;
    if !parser.consume_token(&Token::Eq) {
        expect(parser, "TO")?;
    }
    match parser.next_token().token {
        Token::SingleQuotedString(text) | Token::Number(text, _) => {
            parse_retention(&text).map(|retention| UndoStatement::SetRetention(Some(retention)))
        }
        other => Err(format!("a duration in quotes is needed, not {other}")),
    }
}

#[cfg(test)]
mod tests {
    use crate::statements::statement::Statement;

    #[test]
    fn a_wrong_statement_is_told_its_form_and_its_fault() {
        let long = format!("RESTORE TABLE t TO VERSION 1{}", " + 1".repeat(5000));
        for (sql, what) in [
            ("UNDROP SCHEMA s", "TABLE is missing before SCHEMA"),
            ("UNDROP TABLE t, u", "is too much"),
            ("UNDROP TABLE t ID -1", "literal int"),
            ("RESTORE TABLE t TO '2026-01-01'", "TIMESTAMP is missing"),
            ("RESTORE TABLE t TO VERSION 1 FROM u", "is too much"),
            (long.as_str(), "more than 200 tokens"),
            ("PURGE TABLE t", "DROPPED is missing"),
            ("PURGE DROPPED TABLES t", "is too much"),
            ("ALTER SYSTEM SET work_mem = 1", "undo_retention is missing"),
            ("ALTER SYSTEM SET undo_retention = '91d'", "from 0 to 90d"),
        ] {
            let error = Statement::parse(sql).unwrap_err();
            assert!(error.message.starts_with("write ") && error.message.contains(what), "{error}");
        }
        assert!(matches!(Statement::parse("ALTER TABLE system RENAME TO purge"), Ok(Statement::AlterTable(_))));
    }
}
