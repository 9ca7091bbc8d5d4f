//! Parses statements about users. Errors never quote the text, where any word may be a password.
use ancho_common::{
    duration,
    error::{Error, Result},
    identity::{Role, Secret},
};
use ancho_control::state::Update;
use ancho_sql::parse::after_word;
use arrow::compute::kernels::cast_utils::string_to_datetime;
use datafusion::logical_expr::sqlparser::{
    dialect::GenericDialect,
    tokenizer::{Token, Tokenizer},
};

use super::{Expiry, Password, UserStatement};

const MAX_STATEMENT_BYTES: usize = 64 * 1024;

const UNITS: &[&str] = &[
    "s", "second", "seconds", "m", "minute", "minutes", "h", "hour", "hours", "d", "day", "days", "week", "weeks",
    "month", "months", "year", "years",
];

/// A statement, or what was expected.
type Parsed<T> = Result<T, &'static str>;

/// First words, syntax, and the parser of the rest.
const FORMS: [(&[&str], &str, fn(&mut Words) -> Parsed<UserStatement>); 5] = [
    (&["CREATE", "USER"], "[IF NOT EXISTS] name [PASSWORD 'text'] [ROLE read | write | admin | none]", Words::create),
    (&["ALTER", "USER"], "name [PASSWORD 'text' | NULL] [ROLE read | write | admin | none]", Words::alter),
    (&["DROP", "USER"], "[IF EXISTS] name", Words::drop_user),
    (&["CREATE", "API", "KEY"], "name [FOR user] [EXPIRES IN '30 days' | VALID UNTIL 'timestamp']", Words::create_key),
    (&["DROP", "API", "KEY"], "[IF EXISTS] name", Words::drop_key),
];

impl UserStatement {
    /// Parses one; `None` for any other statement.
    pub fn parse(sql: &str) -> Option<Result<Self>> {
        let explained = after_word(sql, "EXPLAIN")
            .map(|rest| ["ANALYZE", "VERBOSE"].iter().fold(rest, |rest, word| after_word(rest, word).unwrap_or(rest)));
        FORMS.iter().find_map(|(keywords, syntax, parse)| {
            let rest = keywords.iter().try_fold(explained.unwrap_or(sql), |rest, word| after_word(rest, word))?;
            let name = keywords.join(" ");
            if explained.is_some() {
                return Some(Err(Error::unsupported(format!("EXPLAIN {name} is not supported"))));
            }
            let parsed = Words::of(rest).and_then(|mut words| {
                let statement = parse(&mut words)?;
                words.end().map(|()| statement)
            });
            Some(parsed.map_err(|what| Error::invalid(format!("syntax error, expected {what}; write {name} {syntax}"))))
        })
    }
}

/// The remaining tokens, last first.
struct Words(Vec<Token>);

impl Words {
    fn of(sql: &str) -> Parsed<Self> {
        if sql.len() > MAX_STATEMENT_BYTES {
            return Err("at most 64 KiB of text");
        }
        let tokens = Tokenizer::new(&GenericDialect {}, sql).tokenize().map_err(|_| "a closing quote")?;
        Ok(Self(tokens.into_iter().rev().filter(|token| !matches!(token, Token::Whitespace(_))).collect()))
    }

    /// Consumes these keywords if all are next.
    fn keywords(&mut self, keywords: &[&str]) -> bool {
        let is = |(token, keyword): (&Token, &&str)| match token {
            Token::Word(word) => word.quote_style.is_none() && word.value.eq_ignore_ascii_case(keyword),
            _ => false,
        };
        let found = self.0.len() >= keywords.len() && self.0.iter().rev().zip(keywords).all(is);
        if found {
            self.0.truncate(self.0.len() - keywords.len());
        }
        found
    }

    fn token(&mut self, wanted: &Token) -> bool {
        self.0.pop_if(|token| *token == *wanted).is_some()
    }

    fn end(&mut self) -> Parsed<()> {
        while self.token(&Token::SemiColon) {}
        if self.0.is_empty() { Ok(()) } else { Err("the end of the statement") }
    }

    fn name(&mut self) -> Parsed<String> {
        match self.0.pop() {
            Some(Token::Word(word)) if word.quote_style.is_none() => Ok(word.value.to_ascii_lowercase()),
            Some(Token::Word(word)) => Ok(word.value),
            Some(Token::SingleQuotedString(name)) => Ok(name),
            _ => Err("a name"),
        }
    }

    fn user(&mut self) -> Parsed<Option<String>> {
        if self.keywords(&["CURRENT_USER"]) { Ok(None) } else { self.name().map(Some) }
    }

    fn string(&mut self) -> Parsed<String> {
        match self.0.pop() {
            Some(Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text)) => Ok(text),
            Some(Token::DollarQuotedString(text)) => Ok(text.value),
            _ => Err("a string in single quotes"),
        }
    }

    fn password(&mut self) -> Parsed<Update<Password>> {
        self.token(&Token::Eq);
        Ok(if self.keywords(&["NULL"]) {
            Update::Clear
        } else if self.token(&Token::Placeholder("$1".to_owned())) {
            Update::Set(Password::Parameter)
        } else {
            Update::Set(Password::Literal(Secret::new(self.string()?)))
        })
    }

    fn role(&mut self) -> Parsed<Update<Role>> {
        self.token(&Token::Eq);
        match self.name().as_deref() {
            Ok("read") => Ok(Update::Set(Role::Read)),
            Ok("write") => Ok(Update::Set(Role::Write)),
            Ok("admin") => Ok(Update::Set(Role::Admin)),
            Ok("none") => Ok(Update::Clear),
            _ => Err("a role"),
        }
    }

    /// `PASSWORD` and `ROLE`, in any order.
    fn attributes(&mut self) -> Parsed<(Update<Password>, Update<Role>)> {
        self.keywords(&["WITH"]);
        let (mut password, mut role) = (Update::Keep, Update::Keep);
        loop {
            if password == Update::Keep && self.keywords(&["PASSWORD"]) {
                password = self.password()?;
            } else if role == Update::Keep && self.keywords(&["ROLE"]) {
                role = self.role()?;
            } else {
                return Ok((password, role));
            }
        }
    }

    fn create(&mut self) -> Parsed<UserStatement> {
        let if_not_exists = self.keywords(&["IF", "NOT", "EXISTS"]);
        let name = self.user()?.ok_or("a name")?;
        let (password, role) = self.attributes()?;
        Ok(UserStatement::Create { name, password, role: role.applied_to(None), if_not_exists })
    }

    fn alter(&mut self) -> Parsed<UserStatement> {
        let user = self.user()?;
        self.keywords(&["SET"]);
        match self.attributes()? {
            (Update::Keep, Update::Keep) => Err("PASSWORD or ROLE"),
            (password, role) => Ok(UserStatement::Alter { user, password, role }),
        }
    }

    fn drop_user(&mut self) -> Parsed<UserStatement> {
        let if_exists = self.keywords(&["IF", "EXISTS"]);
        Ok(UserStatement::Drop { name: self.name()?, if_exists })
    }

    fn create_key(&mut self) -> Parsed<UserStatement> {
        if self.keywords(&["FOR"]) || self.keywords(&["EXPIRES", "IN"]) {
            return Err("a name");
        }
        let name = self.name()?;
        let user = if self.keywords(&["FOR", "USER"]) || self.keywords(&["FOR"]) { self.user()? } else { None };
        let expiry = if self.keywords(&["EXPIRES", "IN"]) {
            self.keywords(&["INTERVAL"]);
            Some(Expiry::After(
                duration::parse_with(&self.string()?, UNITS, false).ok_or("a number and a unit of time")?,
            ))
        } else if self.keywords(&["VALID", "UNTIL"]) || self.keywords(&["EXPIRES", "AT"]) {
            let time = string_to_datetime(&chrono::Utc, &self.string()?).map_err(|_| "a date or timestamp")?;
            Some(Expiry::At(u64::try_from(time.timestamp_millis()).unwrap_or(0)))
        } else {
            None
        };
        Ok(UserStatement::CreateKey { name, user, expiry })
    }

    fn drop_key(&mut self) -> Parsed<UserStatement> {
        let if_exists = self.keywords(&["IF", "EXISTS"]);
        Ok(UserStatement::DropKey { name: self.name()?, if_exists })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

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
            assert_eq!(UserStatement::parse(sql), Some(Ok(expected)), "{sql}");
        }
        for other in ["", "CREATE TABLE user (a int)", "DROP USERS", "EXPLAIN SELECT 1", "-- CREATE USER a", "é€"] {
            assert_eq!(UserStatement::parse(other), None, "{other}");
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
            let error = UserStatement::parse(sql).unwrap().unwrap_err();
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }
}
