//! Parses statements about users. Errors never quote the text, where any word may be a password.
use ancho_control::state::Update;
use ancho_core::{
    duration,
    error::{Error, Result},
    identity::{Role, Secret},
    sql_text::{Group, Text, Verb, after_word},
};
use ancho_sql::parse::statement::{after_keywords, end, takes};
use arrow::compute::kernels::cast_utils::string_to_datetime;
use datafusion::logical_expr::sqlparser::{parser::Parser, tokenizer::Token};

use super::{Expiry, Password, UserStatement};

pub(crate) const MAX_STATEMENT_BYTES: usize = 64 * 1024;

const UNITS: &[&str] = &[
    "s", "second", "seconds", "m", "minute", "minutes", "h", "hour", "hours", "d", "day", "days", "week", "weeks",
    "month", "months", "year", "years",
];

/// A statement, or what was expected.
type Parsed<T> = Result<T, &'static str>;

/// Parses a statement with one of the readers below.
pub(crate) fn whole(text: &Text, read: fn(&mut Parser<'_>) -> Parsed<UserStatement>) -> Result<UserStatement> {
    let expected =
        |what: &str| Error::invalid(format!("syntax error, expected {what}; write {}", text.verb().syntax()));
    if text.len() > MAX_STATEMENT_BYTES {
        return Err(expected("at most 64 KiB of text"));
    }
    let parsed = after_keywords(text, |parser| {
        Ok(read(parser).and_then(|statement| end(parser).map(|()| statement).map_err(|_| "the end of the statement")))
    });
    parsed.unwrap_or(Err("a closing quote")).map_err(expected)
}

/// Refuses the `EXPLAIN` of such a statement before sqlparser can quote it.
pub(crate) fn refuse_explain(sql: &str) -> Result<()> {
    let words = ["EXPLAIN", "ANALYZE", "VERBOSE"];
    let verb = Verb::of(words.iter().fold(sql, |rest, word| after_word(rest, word).unwrap_or(rest)));
    match verb.group() {
        Group::Users => Err(Error::unsupported(format!("EXPLAIN {} is not supported", verb.keywords()))),
        _ => Ok(()),
    }
}

fn name(parser: &mut Parser<'_>) -> Parsed<String> {
    match parser.next_token().token {
        Token::Word(word) if word.quote_style.is_none() => Ok(word.value.to_ascii_lowercase()),
        Token::Word(word) => Ok(word.value),
        Token::SingleQuotedString(name) => Ok(name),
        _ => Err("a name"),
    }
}

fn user(parser: &mut Parser<'_>) -> Parsed<Option<String>> {
    if takes(parser, "CURRENT_USER") { Ok(None) } else { name(parser).map(Some) }
}

pub(crate) fn string(parser: &mut Parser<'_>) -> Parsed<String> {
    match parser.next_token().token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => Ok(text),
        Token::DollarQuotedString(text) => Ok(text.value),
        _ => Err("a string in single quotes"),
    }
}

pub(crate) fn new_password(parser: &mut Parser<'_>) -> Parsed<Update<Password>> {
    let _ = parser.consume_token(&Token::Eq);
    Ok(if takes(parser, "NULL") {
        Update::Clear
    } else if parser.consume_token(&Token::Placeholder("$1".to_owned())) {
        Update::Set(Password::Parameter)
    } else {
        Update::Set(Password::Literal(Secret::new(string(parser)?)))
    })
}

pub(crate) fn new_role(parser: &mut Parser<'_>) -> Parsed<Update<Role>> {
    let _ = parser.consume_token(&Token::Eq);
    match name(parser).as_deref() {
        Ok("read") => Ok(Update::Set(Role::Read)),
        Ok("write") => Ok(Update::Set(Role::Write)),
        Ok("admin") => Ok(Update::Set(Role::Admin)),
        Ok("none") => Ok(Update::Clear),
        _ => Err("a role"),
    }
}

/// `PASSWORD` and `ROLE`, in any order.
fn attributes(parser: &mut Parser<'_>) -> Parsed<(Update<Password>, Update<Role>)> {
    takes(parser, "WITH");
    let (mut password, mut role) = (Update::Keep, Update::Keep);
    loop {
        if password == Update::Keep && takes(parser, "PASSWORD") {
            password = new_password(parser)?;
        } else if role == Update::Keep && takes(parser, "ROLE") {
            role = new_role(parser)?;
        } else {
            return Ok((password, role));
        }
    }
}

pub(crate) fn create(parser: &mut Parser<'_>) -> Parsed<UserStatement> {
    let if_not_exists = takes(parser, "IF NOT EXISTS");
    let name = user(parser)?.ok_or("a name")?;
    let (password, role) = attributes(parser)?;
    Ok(UserStatement::Create { name, password, role: role.applied_to(None), if_not_exists })
}

pub(crate) fn alter(parser: &mut Parser<'_>) -> Parsed<UserStatement> {
    let user = user(parser)?;
    takes(parser, "SET");
    match attributes(parser)? {
        (Update::Keep, Update::Keep) => Err("PASSWORD or ROLE"),
        (password, role) => Ok(UserStatement::Alter { user, password, role }),
    }
}

pub(crate) fn drop_user(parser: &mut Parser<'_>) -> Parsed<UserStatement> {
    let if_exists = takes(parser, "IF EXISTS");
    Ok(UserStatement::Drop { name: name(parser)?, if_exists })
}

pub(crate) fn create_key(parser: &mut Parser<'_>) -> Parsed<UserStatement> {
    if takes(parser, "FOR") || takes(parser, "EXPIRES IN") {
        return Err("a name");
    }
    let name = name(parser)?;
    let user = if takes(parser, "FOR USER") || takes(parser, "FOR") { user(parser)? } else { None };
    let expiry = if takes(parser, "EXPIRES IN") {
        takes(parser, "INTERVAL");
        Some(Expiry::After(duration::parse_with(&string(parser)?, UNITS, false).ok_or("a number and a unit of time")?))
    } else if takes(parser, "VALID UNTIL") || takes(parser, "EXPIRES AT") {
        let time = string_to_datetime(&chrono::Utc, &string(parser)?).map_err(|_| "a date or timestamp")?;
        Some(Expiry::At(u64::try_from(time.timestamp_millis()).unwrap_or(0)))
    } else {
        None
    };
    Ok(UserStatement::CreateKey { name, user, expiry })
}

pub(crate) fn drop_key(parser: &mut Parser<'_>) -> Parsed<UserStatement> {
    let if_exists = takes(parser, "IF EXISTS");
    Ok(UserStatement::DropKey { name: name(parser)?, if_exists })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::statements::statement::Statement;

    #[test]
    fn statements_are_parsed() {
        let password = Update::Set(Password::Literal(Secret::new("it's; ?")));
        let key = |user: Option<&str>, expiry| UserStatement::CreateKey {
            name: "etl".into(),
            user: user.map(str::to_owned),
            expiry: Some(expiry),
        };
        for (sql, expected) in [
            (
                "/* a */ create -- b\n user if not exists Ann with role WRITE password 'it''s; ?';",
                UserStatement::Create { name: "ann".into(), password, role: Some(Role::Write), if_not_exists: true },
            ),
            (
                "ALTER USER CURRENT_USER PASSWORD $1",
                UserStatement::Alter { user: None, password: Update::Set(Password::Parameter), role: Update::Keep },
            ),
            (
                "ALTER USER \"A b\" PASSWORD NULL ROLE none",
                UserStatement::Alter { user: Some("A b".into()), password: Update::Clear, role: Update::Clear },
            ),
            ("DROP USER IF EXISTS ann", UserStatement::Drop { name: "ann".into(), if_exists: true }),
            (
                "CREATE API KEY etl FOR ann EXPIRES IN '2 days'",
                key(Some("ann"), Expiry::After(Duration::from_secs(172_800))),
            ),
            ("CREATE API KEY etl VALID UNTIL '1970-01-02'", key(None, Expiry::At(86_400_000))),
            ("DROP API KEY etl", UserStatement::DropKey { name: "etl".into(), if_exists: false }),
        ] {
            assert!(matches!(Statement::parse(sql), Ok(Statement::User(parsed)) if parsed == expected), "{sql}");
        }
        for other in ["", "CREATE TABLE user (a int)", "DROP USERS", "EXPLAIN SELECT 1", "-- CREATE USER a", "é€"] {
            assert!(!matches!(Statement::parse(other), Ok(Statement::User(_))), "{other}");
        }
    }

    #[test]
    fn errors_do_not_quote_the_text() {
        for sql in [
            "CREATE USER ann PASSWORD hunter2",
            "CREATE USER ann PASSWORD 'hunter2",
            "CREATE USER ann IDENTIFIED BY 'hunter2'",
            "CREATE USER ann PASSWORD 'a' PASSWORD 'hunter2'",
            "ALTER USER ann ROLE 'hunter2'",
            "ALTER USER ann",
            "DROP USER ann; SELECT 'hunter2'",
            "EXPLAIN ANALYZE CREATE USER ann PASSWORD 'hunter2'",
            "CREATE API KEY k EXPIRES IN 'hunter2'",
        ] {
            let error = Statement::parse(sql).unwrap_err();
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }
}
