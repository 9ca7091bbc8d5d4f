//! The statements about workload classes.
use ancho_control::{
    raft::submit::propose,
    state::{
        Command,
        workload_classes::{ClassChange, ClassOption},
    },
};
use ancho_core::{
    error::{Error, Result},
    machine::parse_size,
    sql_text::{Text, significant},
};
use ancho_frontend::session::Settings;
use ancho_sql::parse::statement::{after_keywords, end, expect, identifier, takes};
use datafusion::logical_expr::sqlparser::{parser::Parser, tokenizer::Token};
use futures::future::BoxFuture;

use crate::context::StatementContext;

/// What errors call these statements.
pub(crate) const NAME: &str = "a change of workload classes";
/// `SHOW WORKLOAD CLASSES`.
pub(super) const LISTING: &str = "SELECT * FROM system.workload_classes ORDER BY class_name";

pub(super) fn create(parser: &mut Parser<'_>) -> Result<ClassChange, String> {
    let if_not_exists = takes(parser, "IF NOT EXISTS");
    let name = identifier(parser)?;
    let Options { options, group } = if takes(parser, "WITH") { options(parser)? } else { Options::default() };
    Ok(ClassChange::Create { name, options, group, if_not_exists })
}

pub(super) fn alter(parser: &mut Parser<'_>) -> Result<ClassChange, String> {
    let name = identifier(parser)?;
    expect(parser, "SET")?;
    let Options { options, group } = options(parser)?;
    Ok(ClassChange::Alter { name, options, group })
}

pub(super) fn drop_class(parser: &mut Parser<'_>) -> Result<ClassChange, String> {
    let if_exists = takes(parser, "IF EXISTS");
    Ok(ClassChange::Drop { name: identifier(parser)?, if_exists })
}

pub(super) fn grantees(parser: &mut Parser<'_>, revoke: bool) -> Result<ClassChange, String> {
    let name = identifier(parser)?;
    expect(parser, if revoke { "FROM" } else { "TO" })?;
    let mut users = vec![identifier(parser)?];
    while parser.consume_token(&Token::Comma) {
        users.push(identifier(parser)?);
    }
    Ok(ClassChange::Grant { name, users, revoke })
}

/// Whether an `ALTER USER` sets the user's class.
pub(super) fn is_assignment(text: &Text) -> bool {
    significant(text).nth(3).is_some_and(|word| word.is("set"))
        && significant(text).nth(4).is_some_and(|word| word.is("workload_class"))
}

/// The error quotes nothing, since any word of an `ALTER USER` may be a password.
pub(super) fn assignment(text: &Text) -> Result<ClassChange> {
    fn read(parser: &mut Parser<'_>) -> Result<ClassChange, String> {
        let user = identifier(parser)?;
        expect(parser, "SET WORKLOAD_CLASS")?;
        if !parser.consume_token(&Token::Eq) {
            expect(parser, "TO")?;
        }
        let name = identifier(parser)?;
        end(parser).map(|()| ClassChange::Assign { name, user })
    }
    after_keywords(text, |parser| {
        read(parser).map_err(|_| Error::invalid("write ALTER USER name SET workload_class = class | DEFAULT"))
    })
}

fn sign(parser: &mut Parser<'_>, token: &Token) -> Result<(), String> {
    if parser.consume_token(token) { Ok(()) } else { Err(format!("{token} is missing")) }
}

/// As in a [`ClassChange`].
#[derive(Default)]
struct Options {
    options: Vec<(ClassOption, Option<u64>)>,
    group: Option<String>,
}

fn options(parser: &mut Parser<'_>) -> Result<Options, String> {
    sign(parser, &Token::LParen)?;
    let mut all = Options::default();
    loop {
        let name = identifier(parser)?;
        if name == "compute_group" {
            sign(parser, &Token::Eq)?;
            all.group = Some(if takes(parser, "DEFAULT") { String::new() } else { identifier(parser)? });
        } else {
            all.options.push(option(parser, &name)?);
        }
        if !parser.consume_token(&Token::Comma) {
            return sign(parser, &Token::RParen).map(|()| all);
        }
    }
}

fn option(parser: &mut Parser<'_>, name: &str) -> Result<(ClassOption, Option<u64>), String> {
    let option = match name {
        "weight" => ClassOption::Weight,
        "memory_percent" => ClassOption::MemoryPercent,
        "spill_quota" => ClassOption::SpillBytes,
        "slots" => ClassOption::Slots,
        "statement_timeout" => ClassOption::TimeoutMs,
        _ => {
            let known = "weight, memory_percent, spill_quota, slots, statement_timeout and compute_group";
            return Err(format!("{name} is not an option; there are {known}"));
        }
    };
    sign(parser, &Token::Eq)?;
    if takes(parser, "DEFAULT") {
        return Ok((option, None));
    }
    let (Token::Number(text, _) | Token::SingleQuotedString(text)) = parser.next_token().token else {
        return Err(format!("{name} takes a number, a string in quotes or DEFAULT"));
    };
    let value = match option {
        ClassOption::SpillBytes => parse_size(&text)?,
        ClassOption::TimeoutMs => {
            let mut settings = Settings::default();
            settings.set(name, Some(&text)).map_err(|error| error.message)?;
            settings.statement_timeout.unwrap_or_default().as_millis() as u64
        }
        _ => text.parse::<u64>().map_err(|_| format!("{name} takes a whole number, not {text}"))?,
    };
    Ok((option, Some(value)))
}

impl StatementContext {
    pub(super) fn change_classes(&self, change: ClassChange) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            self.check_outside_transaction(NAME)?;
            propose(self.node(), Command::WorkloadClasses(change)).await?;
            Ok(0)
        })
    }

    /// Checks that the user may choose a class with `SET`.
    pub(super) fn check_class<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let state = self.node().linearizable().await?;
            state.check_workload_class(&self.login_access(&state)?, name)
        })
    }

    /// Checks that the user may choose a compute group with `SET`.
    pub(super) fn check_group<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let state = self.node().linearizable().await?;
            if !state.has_compute_group(name) {
                return Err(Error::not_found(format!("compute group {name} does not exist")));
            }
            state.check_compute_group(&self.login_access(&state)?, name)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::statements::statement::Statement;

    #[test]
    fn each_statement_becomes_one_change() {
        let name = || "etl".to_owned();
        let options = vec![
            (ClassOption::SpillBytes, Some(2048)),
            (ClassOption::TimeoutMs, Some(60_000)),
            (ClassOption::Slots, Some(2)),
        ];
        for (sql, expected) in [
            (
                "create workload class ETL with (spill_quota = '2KiB', statement_timeout = '1min', slots = 2);",
                ClassChange::Create { name: name(), options, group: None, if_not_exists: false },
            ),
            (
                "ALTER WORKLOAD CLASS etl SET (weight = DEFAULT, compute_group = 'bi')",
                ClassChange::Alter {
                    name: name(),
                    options: vec![(ClassOption::Weight, None)],
                    group: Some("bi".into()),
                },
            ),
            ("DROP WORKLOAD CLASS IF EXISTS etl", ClassChange::Drop { name: name(), if_exists: true }),
            (
                "REVOKE WORKLOAD CLASS etl FROM ann, PUBLIC",
                ClassChange::Grant { name: name(), users: vec!["ann".into(), "public".into()], revoke: true },
            ),
            ("ALTER USER ann SET workload_class TO 'etl'", ClassChange::Assign { name: name(), user: "ann".into() }),
            (
                "ALTER USER ann SET workload_class = DEFAULT",
                ClassChange::Assign { name: "default".into(), user: "ann".into() },
            ),
        ] {
            assert!(matches!(Statement::parse(sql), Ok(Statement::Workload(change)) if change == expected), "{sql}");
        }
    }

    #[test]
    fn errors_name_their_cause() {
        for (sql, cause) in [
            ("CREATE WORKLOAD CLASS", "a name is needed"),
            ("CREATE WORKLOAD CLASS c WITH (cores = 1)", "cores is not an option"),
            ("CREATE WORKLOAD CLASS c WITH (slots = 1.5)", "whole number"),
            ("CREATE WORKLOAD CLASS c WITH (slots = -1)", "takes a number"),
            ("ALTER WORKLOAD CLASS c SET (spill_quota = 'much')", "not a size"),
            ("GRANT WORKLOAD CLASS c FROM ann", "TO is missing"),
            ("ALTER USER ann SET workload_class = c PASSWORD 'x'", "SET workload_class = class"),
        ] {
            let message = Statement::parse(sql).unwrap_err().message;
            assert!(message.contains(cause), "{sql}: {message}");
        }
    }
}
