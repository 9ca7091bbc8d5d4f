//! The settings that a client sends when it connects, and those that it is kept informed of.
use std::collections::BTreeMap;

use pgwire::messages::startup::ParameterStatus;

use super::failure::{Failure, Result, SYNTAX, UNDEFINED_DATABASE};
use crate::session::{Session, Settings};

/// In the spelling that clients look for.
const REPORTED: [&str; 10] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "integer_datetimes",
    "IntervalStyle",
    "server_encoding",
    "server_version",
    "standard_conforming_strings",
    "TimeZone",
];

/// Makes the parameters of a start-up message the session's defaults.
pub(super) fn apply(session: &Session, mut parameters: BTreeMap<String, String>) -> Result<()> {
    // Tools connect to `postgres` to list the databases. Any other name would suggest separate data.
    if let Some(name) = parameters.remove("database").filter(|name| !matches!(name.as_str(), "" | "ancho" | "postgres"))
    {
        return Err(Failure::new(
            UNDEFINED_DATABASE,
            format!("database {name:?} does not exist; connect to \"ancho\""),
        ));
    }
    session.set("dialect", Some("postgresql"))?;
    // It reads costs from `EXPLAIN`, and cannot be told to ask for them.
    if parameters.get("application_name").is_some_and(|name| name == "postgres_fdw") {
        session.set("explain_format", Some("postgresql"))?;
    }
    let options = options(&parameters.remove("options").unwrap_or_default())?;
    for (name, value) in options.into_iter().chain(parameters) {
        let value = match (name.as_str(), value.as_str()) {
            // It asks for no conversion; psql sends it in the C locale.
            ("client_encoding", "SQL_ASCII") => continue,
            ("client_encoding", value) => value.trim_matches('\''),
            (_, value) => value,
        };
        session.set(&name, Some(value))?;
    }
    session.keep_as_defaults();
    Ok(())
}

/// Reads `-c name=value --name=value`, where a backslash escapes the next character.
fn options(text: &str) -> Result<Vec<(String, String)>> {
    let (mut words, mut word, mut letters) = (Vec::new(), String::new(), text.chars());
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => word.extend(letters.next()),
            _ if letter.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(letter),
        }
    }
    words.push(word);
    let settings = words.iter().filter(|word| !matches!(word.as_str(), "" | "-c")).map(|word| {
        let setting = word.strip_prefix("--").or_else(|| word.strip_prefix("-c")).unwrap_or(word);
        let pair = setting.split_once('=').map(|(name, value)| (name.replace('-', "_"), value.to_owned()));
        pair.ok_or_else(|| Failure::new(SYNTAX, format!("invalid option {word:?}; expected -c name=value")))
    });
    settings.collect()
}

/// What a client that knows `before` has to be told.
pub(super) fn changes(before: Option<&Settings>, now: &Settings) -> Vec<ParameterStatus> {
    let changed = REPORTED.into_iter().filter_map(|name| {
        let (old, value) = (before.and_then(|before| before.get(name).ok()), now.get(name).ok()?);
        (old.as_ref() != Some(&value)).then(|| ParameterStatus::new(name.to_owned(), value))
    });
    changed.collect()
}
