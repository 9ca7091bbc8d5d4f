//! Parses statements about settings. sqlparser reads their values as expressions, and lacks several forms.
use ancho_core::{
    error::{Condition, Error, Result},
    sql_text::{Kind, Scanner, Text, Token, Verb},
};
use ancho_frontend::session::{Isolation, Settings, commands::SessionCommand, quoted};

use super::SettingStatement;

/// No statement about settings has more tokens, so longer ones are not collected.
const MAX_TOKENS: usize = 256;

impl SettingStatement {
    /// Parses `SET`, `RESET`, `USE` or `SHOW`; `None` for `SHOW` of something that is no setting.
    pub(crate) fn parse(sql: &Text) -> Option<Result<Self>> {
        let tokens = Scanner::DEFAULT.tokens(sql).filter(|token| token.unterminated || !token.is_blank());
        let mut rest: Vec<Token<'_>> = tokens.skip(1).take(MAX_TOKENS + 1).collect();
        let is_whole = rest.len() <= MAX_TOKENS && !rest.iter().any(|token| token.unterminated);
        while rest.pop_if(|token| token.text == ";").is_some() {}
        if is_whole && let Some(command) = custom(sql.verb(), &rest) {
            return Some(command.map(Self::Session));
        }
        match sql.verb() {
            Verb::Show if !is_whole => None,
            Verb::Show if is(&rest, &["all"]) => Some(Ok(Self::ShowAll)),
            Verb::Show => setting(&rest).ok().map(|name| Ok(Self::Show(name))),
            _ if !is_whole => {
                Some(Err(Error::invalid("the statement is too long, or a quote or comment is not closed")))
            }
            _ if rest.iter().any(|token| token.text == ";") => {
                Some(Err(Error::invalid("several statements in one request; send them one by one")))
            }
            Verb::Reset if is(&rest, &["all"]) => Some(Ok(Self::ResetAll)),
            Verb::Reset => Some(setting(&rest).map(|name| Self::Set { name, value: None })),
            Verb::Use => Some(parse_use(&rest)),
            _ => Some(parse_set(&rest)),
        }
    }
}

/// The tokens after these keywords, if they begin with them.
fn after<'a, 'b>(tokens: &'a [Token<'b>], words: &[&str]) -> Option<&'a [Token<'b>]> {
    let (start, rest) = tokens.split_at_checked(words.len())?;
    start.iter().zip(words).all(|(token, word)| token.is(word)).then_some(rest)
}

fn is(tokens: &[Token<'_>], words: &[&str]) -> bool {
    after(tokens, words).is_some_and(<[_]>::is_empty)
}

/// A word in lower case, or what is between single or double quotes.
fn text(token: &Token<'_>) -> Option<String> {
    if token.kind == Kind::Word {
        return Some(token.text.to_ascii_lowercase());
    }
    ["'", "\""]
        .into_iter()
        .find_map(|quote| Some(token.text.strip_prefix(quote)?.strip_suffix(quote)?.replace(&quote.repeat(2), quote)))
}

/// The setting that the tokens name.
fn setting(tokens: &[Token<'_>]) -> Result<&'static str> {
    if is(tokens, &["time", "zone"]) {
        return Ok("timezone");
    }
    if is(tokens, &["session", "authorization"]) {
        return Ok("session_authorization");
    }
    if is(tokens, &["transaction", "isolation", "level"]) {
        return Ok("transaction_isolation");
    }
    match tokens {
        [name] => Settings::canonical(&text(name).unwrap_or_default()),
        // What follows the name may be a secret.
        [first, dot, second, ..] if dot.text == "." => Settings::canonical(&format!("{}.{}", first.text, second.text)),
        _ => Err(Error::invalid("expected the name of a setting, as in SET name = value")),
    }
}

/// The statement, if it is about a custom setting such as `app.tenant`.
fn custom(verb: Verb, tokens: &[Token<'_>]) -> Option<Result<SessionCommand>> {
    let name = |tokens: &[Token<'_>]| {
        let part = |part: &[Token<'_>]| if let [one] = part { text(one) } else { None };
        Settings::custom(&tokens.split(|token| token.text == ".").map(part).collect::<Option<Vec<_>>>()?.join("."))
    };
    Some(match verb {
        Verb::Show => Ok(SessionCommand::ShowCustom(name(tokens)?)),
        Verb::Reset => Ok(SessionCommand::SetCustom { name: name(tokens)?, value: None, is_local: false }),
        Verb::Set => {
            let scope = |word: &str| after(tokens, &[word]).filter(|rest| after(rest, &["."]).is_none());
            let (is_local, tokens) =
                (scope("local").is_some(), scope("local").or_else(|| scope("session")).unwrap_or(tokens));
            let operator = tokens.iter().position(|token| token.text == "=" || token.is("to"))?;
            let (name, values) = (name(&tokens[..operator])?, &tokens[operator + 1..]);
            match (is(values, &["default"]), value(&name, values)) {
                (true, _) => Ok(SessionCommand::SetCustom { name, value: None, is_local }),
                (false, None) => {
                    Err(Error::invalid(format!("the value of {name} must be a string, a number or a name")))
                }
                (false, value) => Ok(SessionCommand::SetCustom { name, value, is_local }),
            }
        }
        _ => return None,
    })
}

fn parse_set(tokens: &[Token<'_>]) -> Result<SettingStatement> {
    if let Some(rest) = after(tokens, &["local"]) {
        return Ok(match parse_set(rest)? {
            SettingStatement::Set { name, value } => SettingStatement::SetLocal { name, value },
            SettingStatement::Use { name, .. } => SettingStatement::SetLocal { name: "schema", value: Some(name) },
            other => other,
        });
    }
    if after(tokens, &["global"]).is_some() {
        return Err(Error::unsupported("SET GLOBAL is not supported; SET changes settings of the session"));
    }
    if let Some(modes) = after(tokens, &["transaction"]) {
        return transaction_modes(["transaction_isolation", "transaction_read_only"], modes);
    }
    let tokens = after(tokens, &["session"]).unwrap_or(tokens);
    if let Some(modes) =
        after(tokens, &["transaction"]).or_else(|| after(tokens, &["characteristics", "as", "transaction"]))
    {
        return transaction_modes(["default_transaction_isolation", "default_transaction_read_only"], modes);
    }
    let operator = tokens.iter().position(|token| token.text == "=" || token.is("to"));
    let (name, values) = if let Some(values) = after(tokens, &["time", "zone"]) {
        ("timezone", after(values, &["="]).or_else(|| after(values, &["to"])).unwrap_or(values))
    } else if let Some(at) = operator {
        (setting(&tokens[..at])?, &tokens[at + 1..])
    } else if let Some(values) = after(tokens, &["role"]) {
        ("role", values)
    } else if let Some(values) =
        after(tokens, &["authorization"]).or_else(|| after(tokens, &["session", "authorization"]))
    {
        ("session_authorization", values)
    } else if let Some(values) = after(tokens, &["names"]) {
        ("client_encoding", values)
    } else if let Some(values) = after(tokens, &["schema"]) {
        ("schema", values)
    } else {
        return Err(Error::invalid("expected SET name = value"));
    };
    if is(values, &["default"]) || (name == "timezone" && is(values, &["local"])) {
        return Ok(SettingStatement::Set { name, value: None });
    }
    let value = value(name, values)
        .ok_or_else(|| Error::invalid(format!("the value of {name} must be a string, a number or a name")))?;
    Ok(match name {
        "schema" => SettingStatement::Use { name: value, may_be_catalog: false },
        _ => SettingStatement::Set { name, value: Some(value) },
    })
}

/// The value in the form that [`Settings::set`] takes.
fn value(name: &str, tokens: &[Token<'_>]) -> Option<String> {
    if name == "timezone"
        && let Some([amount, unit @ ..]) = after(tokens, &["interval"])
    {
        let is_offset = unit.is_empty() || is(unit, &["hour"]) || is(unit, &["hour", "to", "minute"]);
        return text(amount).filter(|_| is_offset).map(|offset| format!("interval {offset}"));
    }
    let items: Vec<String> =
        tokens.split(|token| token.text == ",").map(|item| item_text(name, item)).collect::<Option<_>>()?;
    (items.len() == 1 || ["search_path", "datestyle"].contains(&name)).then(|| items.join(", "))
}

fn item_text(name: &str, item: &[Token<'_>]) -> Option<String> {
    match item {
        // A string may hold the whole path, as in DuckDB.
        [one] if name == "search_path" && one.text.starts_with('"') => text(one).map(|schema| quoted(&schema)),
        [one] => text(one),
        // The sign and the point of a number are tokens of their own.
        _ => {
            let number: String = item.iter().map(|token| token.text).collect();
            let is_unbroken = item.windows(2).all(|pair| pair[0].kind != Kind::Word || pair[1].kind != Kind::Word);
            (is_unbroken && number.parse::<f64>().is_ok()).then_some(number)
        }
    }
}

/// The modes of a transaction, as values of these two settings.
fn transaction_modes([isolation, read_only]: [&'static str; 2], mut modes: &[Token<'_>]) -> Result<SettingStatement> {
    const LEVELS: [&[&str]; 5] =
        [&["serializable"], &["snapshot"], &["repeatable", "read"], &["read", "committed"], &["read", "uncommitted"]];
    let mut settings = Vec::new();
    loop {
        let rest = if let Some(named) = after(modes, &["isolation", "level"]) {
            let level = LEVELS.into_iter().find_map(|level| Some((level.join(" "), after(named, level)?)));
            let (level, rest) = level.ok_or_else(|| {
                Error::invalid(format!("unknown isolation level; expected {}", Isolation::EXPECTED))
                    .with(Condition::Syntax)
            })?;
            settings.push((isolation, level));
            rest
        } else if let Some([mode, rest @ ..]) = after(modes, &["read"])
            && (mode.is("only") || mode.is("write"))
        {
            settings.push((read_only, mode.is("only").to_string()));
            rest
        } else {
            // A transaction that only reads never conflicts, which is all that DEFERRABLE asks for.
            after(modes, &["deferrable"]).or_else(|| after(modes, &["not", "deferrable"])).ok_or_else(|| {
                Error::unsupported(
                    "the modes of a transaction are ISOLATION LEVEL, READ ONLY, READ WRITE and DEFERRABLE",
                )
            })?
        };
        if rest.is_empty() {
            return Ok(SettingStatement::SetModes(settings));
        }
        modes = after(rest, &[","]).unwrap_or(rest);
    }
}

fn parse_use(tokens: &[Token<'_>]) -> Result<SettingStatement> {
    let name = |token: &Token<'_>| text(token).ok_or_else(|| Error::invalid("expected USE schema"));
    if let Some([catalog]) = after(tokens, &["catalog"]) {
        return Ok(SettingStatement::Set { name: "catalog", value: Some(name(catalog)?) });
    }
    let keyword = |word: &str| after(tokens, &[word]).filter(|rest| !rest.is_empty());
    let of_schema = keyword("schema");
    match of_schema.or_else(|| keyword("database")).unwrap_or(tokens) {
        [schema] => Ok(SettingStatement::Use { name: name(schema)?, may_be_catalog: of_schema.is_none() }),
        [catalog, dot, schema] if dot.text == "." => {
            Settings::default().set("catalog", Some(&name(catalog)?))?;
            Ok(SettingStatement::Use { name: name(schema)?, may_be_catalog: false })
        }
        _ => Err(Error::invalid("expected USE schema")),
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;

    use super::*;
    use crate::statements::statement::Statement;

    #[test]
    fn the_forms_of_postgresql_and_duckdb_are_read() {
        let set = |name: &'static str, value: &str| SettingStatement::Set { name, value: Some(value.to_owned()) };
        let reset = |name: &'static str| SettingStatement::Set { name, value: None };
        let modes = |all: &[(&'static str, &str)]| {
            SettingStatement::SetModes(all.iter().map(|(name, value)| (*name, (*value).to_owned())).collect())
        };
        let using = |name: &str, may_be_catalog: bool| SettingStatement::Use { name: name.to_owned(), may_be_catalog };
        for (sql, expected) in [
            ("/* a */ SET TIME ZONE 'Europe/Madrid'; -- b", set("timezone", "Europe/Madrid")),
            ("set time zone -5.5", set("timezone", "-5.5")),
            ("SET TIME ZONE INTERVAL '+02:00' HOUR TO MINUTE", set("timezone", "interval +02:00")),
            ("SET TIME ZONE LOCAL", reset("timezone")),
            ("SET SESSION \"TimeZone\" TO UTC", set("timezone", "utc")),
            ("SET search_path = A, \"B,c\", 'D'", set("search_path", "a, \"B,c\", D")),
            ("SET application_name='it''s; to'", set("application_name", "it's; to")),
            ("SET statement_timeout TO DEFAULT", reset("statement_timeout")),
            ("SET NAMES 'UTF8'", set("client_encoding", "UTF8")),
            (
                "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ WRITE",
                modes(&[("transaction_isolation", "repeatable read"), ("transaction_read_only", "false")]),
            ),
            (
                "SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SNAPSHOT",
                modes(&[("default_transaction_isolation", "snapshot")]),
            ),
            ("SET TRANSACTION READ ONLY DEFERRABLE", modes(&[("transaction_read_only", "true")])),
            ("SET SCHEMA 'a'", using("a", false)),
            ("RESET TIME ZONE", reset("timezone")),
            ("reset all", SettingStatement::ResetAll),
            ("USE Sales", using("sales", true)),
            ("USE SCHEMA \"a\"\"b\"", using("a\"b", false)),
            ("USE ancho.public", using("public", false)),
            ("SHOW TRANSACTION ISOLATION LEVEL", SettingStatement::Show("transaction_isolation")),
            ("show all;", SettingStatement::ShowAll),
        ] {
            assert_eq!(SettingStatement::parse(&Text::new(sql)).unwrap().unwrap(), expected, "{sql}");
        }
    }

    #[test]
    fn other_statements_pass_and_mistakes_are_refused() {
        for sql in ["", "select 1", "SHOW TABLES", "SHOW datafusion.catalog.default_schema", "settle"] {
            assert!(!matches!(Statement::parse(sql), Ok(Statement::Setting(_))), "{sql}");
        }
        for (sql, kind) in [
            ("SET", ErrorKind::Invalid),
            ("SET worker_mem = 1", ErrorKind::Invalid),
            ("SET timezone =", ErrorKind::Invalid),
            ("SET timezone = 'a", ErrorKind::Invalid),
            ("SET timezone = $1", ErrorKind::Invalid),
            ("SET statement_timeout = 1 + 1", ErrorKind::Invalid),
            ("SET statement_timeout = 1 1", ErrorKind::Invalid),
            ("SET timezone = 'UTC'; SELECT 1", ErrorKind::Invalid),
            ("SET GLOBAL timezone = 'UTC'", ErrorKind::Unsupported),
            ("SET TRANSACTION SNAPSHOT '1'", ErrorKind::Unsupported),
            ("SET TRANSACTION ISOLATION LEVEL STRICT", ErrorKind::Invalid),
            ("USE other.public", ErrorKind::Unsupported),
        ] {
            assert_eq!(SettingStatement::parse(&Text::new(sql)).unwrap().unwrap_err().kind, kind, "{sql}");
        }
    }
}
