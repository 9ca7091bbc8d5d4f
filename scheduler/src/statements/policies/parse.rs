//! The syntax of the statements about row security. Conditions are kept as they are written.
use ancho_control::state::policies::{PolicyAction, PolicyCommand};
use ancho_core::{
    error::{Condition, Error, Result},
    sql_text::{Text, Token as Word, Verb, significant},
};
use ancho_planner::catalog::{names::Names, object_name};
use ancho_sql::parse::statement::{after_keywords, end, expect, identifier, table, takes};
use datafusion::logical_expr::sqlparser::{ast::ObjectName, parser::Parser, tokenizer::Token};

use super::{Clauses, Form, PolicyStatement, condition::offset};
use crate::statements::{roles::parse::role_spec, statement::Statement, users::parse::string};

type Read<T> = std::result::Result<T, String>;

/// Whether it is an `ALTER TABLE` whose actions all end in `ROW LEVEL SECURITY`.
pub(crate) fn is_switch(text: &Text) -> bool {
    let words = Vec::from_iter(significant(text).filter(|token| !token.is(";")));
    let ends_so = |action: &[Word<'_>]| matches!(action, [.., row, level, security] if row.is("row") && level.is("level") && security.is("security"));
    words.get(1).is_some_and(|kind| kind.is("table")) && words.split(|word| word.is(",")).all(ends_so)
}

/// Whether a statement that begins with `COMMENT` is about a policy.
pub(crate) fn is_comment(text: &Text) -> bool {
    significant(text).nth(2).is_some_and(|kind| kind.is("policy"))
}

pub(crate) fn statement(text: &Text, names: &Names<'_>) -> Result<Statement> {
    let verb = text.verb();
    let (mut name, if_exists, form) = after_keywords(text, |parser| {
        let read = if verb == Verb::Alter { switch(parser) } else { policy(parser, verb, text) };
        read.and_then(|found| end(parser).map(|()| found)).map_err(|why| {
            let syntax = match verb {
                Verb::Alter => SWITCH,
                Verb::Comment => "COMMENT ON POLICY name ON table IS 'text' | NULL",
                _ => verb.syntax(),
            };
            Error::invalid(format!("write {syntax}: {why}")).with(Condition::Syntax).with_parser_position()
        })
    })?;
    names.existing(&mut name)?;
    Ok(Statement::Policy(Box::new(PolicyStatement { table: object_name(&name)?, if_exists, form })))
}

const SWITCH: &str = "ALTER TABLE table ENABLE | DISABLE | FORCE | NO FORCE ROW LEVEL SECURITY";

fn switch(parser: &mut Parser<'_>) -> Read<(ObjectName, bool, Form)> {
    expect(parser, "TABLE")?;
    let if_exists = takes(parser, "IF EXISTS");
    takes(parser, "ONLY");
    let (name, mut is_enabled, mut is_forced) = (table(parser)?, None, None);
    loop {
        let is_negated = takes(parser, "NO FORCE");
        if is_negated || takes(parser, "FORCE") {
            is_forced = Some(!is_negated);
        } else if takes(parser, "DISABLE") {
            is_enabled = Some(false);
        } else {
            expect(parser, "ENABLE")?;
            is_enabled = Some(true);
        }
        expect(parser, "ROW LEVEL SECURITY")?;
        if !parser.consume_token(&Token::Comma) {
            return Ok((name, if_exists, Form::Ready(PolicyAction::Switch { is_enabled, is_forced })));
        }
    }
}

fn policy(parser: &mut Parser<'_>, verb: Verb, sql: &str) -> Read<(ObjectName, bool, Form)> {
    if verb == Verb::Comment {
        expect(parser, "ON POLICY")?;
    }
    let if_exists = verb == Verb::DropPolicy && takes(parser, "IF EXISTS");
    let name = identifier(parser)?;
    expect(parser, "ON")?;
    let on = table(parser)?;
    let form = match verb {
        Verb::DropPolicy => {
            // Nothing depends on a policy.
            let _ = takes(parser, "CASCADE") || takes(parser, "RESTRICT");
            Form::Ready(PolicyAction::Drop { name })
        }
        Verb::Comment => {
            expect(parser, "IS")?;
            let text = if takes(parser, "NULL") {
                None
            } else {
                Some(string(parser).map_err(|what| format!("{what} is missing"))?)
            };
            Form::Ready(PolicyAction::Comment { name, text: text.filter(|text| !text.is_empty()) })
        }
        Verb::AlterPolicy if takes(parser, "RENAME TO") => {
            Form::Ready(PolicyAction::Rename { name, to: identifier(parser)? })
        }
        Verb::AlterPolicy => Form::Alter { name, clauses: clauses(parser, sql)? },
        _ => {
            let is_permissive = takes(parser, "AS PERMISSIVE") || !takes(parser, "AS RESTRICTIVE");
            let command = match takes(parser, "FOR") {
                true => PolicyCommand::EACH.into_iter().find(|command| takes(parser, command.keyword())),
                false => Some(PolicyCommand::All),
            };
            let command = command.ok_or("ALL, SELECT, INSERT, UPDATE or DELETE is missing")?;
            Form::Create { name, is_permissive, command, clauses: clauses(parser, sql)? }
        }
    };
    Ok((on, if_exists, form))
}

fn clauses(parser: &mut Parser<'_>, sql: &str) -> Read<Clauses> {
    let roles = takes(parser, "TO").then(|| parser.parse_comma_separated(role_spec));
    let roles = roles.transpose().map_err(|error| error.to_string())?;
    let using = takes(parser, "USING").then(|| in_parentheses(parser, sql)).transpose()?;
    let check = takes(parser, "WITH CHECK").then(|| in_parentheses(parser, sql)).transpose()?;
    Ok(Clauses { roles, using, check })
}

fn in_parentheses(parser: &mut Parser<'_>, sql: &str) -> Read<String> {
    let open = parser.expect_token(&Token::LParen).map_err(|error| error.to_string())?;
    let mut depth = 1;
    loop {
        let next = parser.next_token();
        match next.token {
            Token::LParen => depth += 1,
            Token::RParen if depth > 1 => depth -= 1,
            Token::RParen => {
                let text = offset(sql, open.span.end).zip(offset(sql, next.span.start));
                let text = text.and_then(|(from, to)| sql.get(from..to)).ok_or("the condition cannot be read")?;
                // A comment may need the end of its line.
                return Ok(if text.contains("--") { text.trim_start() } else { text.trim() }.to_owned());
            }
            Token::EOF => return Err(") is missing".to_owned()),
            _ => {}
        }
    }
}
