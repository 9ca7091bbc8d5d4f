//! The syntax of the undo statements.
use ancho_common::{
    error::{Error, Result},
    ids::TableId,
    table_options::undo::{UNDO_RETENTION, parse_retention},
};
use ancho_planner::catalog::time_travel::TimeTravel;
use ancho_sql::parse::{after_word, parse_with};
use datafusion::logical_expr::sqlparser::{ast::ObjectName, parser::Parser, tokenizer::Token};

use super::{UndoStatement, restore::Source};
use crate::statements::snapshot_sql::{end, id, table, word};

/// Most tokens from the version or time on, which bounds the depth of that expression.
const MAX_TOKENS: usize = 200;

type Parsed<T = UndoStatement> = Result<T, String>;

/// The first words, the whole form, and the parser of the rest.
const FORMS: [(&[&str], &str, fn(&mut Parser<'_>) -> Parsed); 4] = [
    (&["UNDROP"], "UNDROP TABLE table [ID n] [AS name]", undrop),
    (
        &["RESTORE", "TABLE"],
        "RESTORE TABLE table FROM SNAPSHOT 'id' | TO TIMESTAMP time | TO VERSION n, and optionally AS name",
        restore,
    ),
    (&["PURGE"], "PURGE DROPPED TABLE table [ID n], PURGE DROPPED TABLES or PURGE HISTORY OF table", purge),
    (&["ALTER", "SYSTEM"], "ALTER SYSTEM SET undo_retention = '7d' or ALTER SYSTEM RESET undo_retention", setting),
];

impl UndoStatement {
    /// `None` for any other statement.
    pub(in crate::statements) fn parse(sql: &str) -> Option<Result<Self>> {
        FORMS.iter().find_map(|(words, form, parse)| {
            let rest = words.iter().try_fold(sql, |rest, word| after_word(rest, word))?;
            Some(parse_with(rest, |outer| {
                let parsed = parse(&mut outer.parser).and_then(|statement| end(&mut outer.parser).map(|()| statement));
                parsed.map_err(|why| Error::invalid(format!("write {form}: {why}")))
            }))
        })
    }
}

/// Takes a word if it is next.
fn takes(parser: &mut Parser<'_>, wanted: &str) -> bool {
    let is_next = matches!(
        parser.peek_token().token,
        Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted)
    );
    if is_next {
        parser.advance_token();
    }
    is_next
}

fn new_name(parser: &mut Parser<'_>) -> Parsed<Option<ObjectName>> {
    takes(parser, "AS").then(|| table(parser)).transpose()
}

fn table_id(parser: &mut Parser<'_>) -> Parsed<Option<TableId>> {
    takes(parser, "ID").then(|| parser.parse_literal_uint().map(TableId).map_err(|e| e.to_string())).transpose()
}

fn undrop(parser: &mut Parser<'_>) -> Parsed {
    word(parser, "TABLE")?;
    Ok(UndoStatement::Undrop { table: table(parser)?, id: table_id(parser)?, to: new_name(parser)? })
}

fn restore(parser: &mut Parser<'_>) -> Parsed {
    Ok(UndoStatement::Restore { table: table(parser)?, source: source(parser)?, to: new_name(parser)? })
}

fn source(parser: &mut Parser<'_>) -> Parsed<Source> {
    if !takes(parser, "TO") {
        word(parser, "FROM")?;
        word(parser, "SNAPSHOT")?;
        return id(parser).map(Source::Snapshot);
    }
    let kind = match takes(parser, "VERSION") {
        true => TimeTravel::Version,
        false => word(parser, "TIMESTAMP").map(|()| TimeTravel::Time)?,
    };
    // As in Delta Lake.
    if takes(parser, "AS") {
        word(parser, "OF")?;
    }
    if parser.peek_nth_token(MAX_TOKENS).token != Token::EOF {
        return Err(format!("the version or time has more than {MAX_TOKENS} tokens"));
    }
    Ok(Source::Point(kind, parser.parse_expr().map_err(|e| e.to_string())?.to_string()))
}

fn purge(parser: &mut Parser<'_>) -> Parsed {
    if takes(parser, "HISTORY") {
        word(parser, "OF")?;
        return Ok(UndoStatement::PurgeHistory { table: table(parser)? });
    }
    word(parser, "DROPPED")?;
    if takes(parser, "TABLES") {
        return Ok(UndoStatement::PurgeAllDropped);
    }
    word(parser, "TABLE")?;
    Ok(UndoStatement::PurgeDropped { table: table(parser)?, id: table_id(parser)? })
}

fn setting(parser: &mut Parser<'_>) -> Parsed {
    if takes(parser, "RESET") {
        return word(parser, UNDO_RETENTION).map(|()| UndoStatement::SetRetention(None));
    }
    word(parser, "SET")?;
    word(parser, UNDO_RETENTION)?;
    if !parser.consume_token(&Token::Eq) {
        word(parser, "TO")?;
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
    use super::*;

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
            let error = UndoStatement::parse(sql).unwrap().unwrap_err();
            assert!(error.message.starts_with("write ") && error.message.contains(what), "{error}");
        }
        assert!(UndoStatement::parse("ALTER TABLE system RENAME TO purge").is_none());
    }
}
