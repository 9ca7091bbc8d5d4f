//! The parameters of a `kafka:` source: a topic of plain messages. Those of the connection are Debezium's.
pub mod position;

use chrono::DateTime;

use super::{Declaration, Problem, Remote, debezium, messages, rules, schema_registry};
use crate::{
    runtime::error::{Error, Result},
    table::source::Secret,
};

const START: &str = "kafka_start";
const METADATA_COLUMNS: &str = "kafka_metadata_columns";
pub const ON_LOST_MESSAGES: &str = "kafka_on_lost_messages";
pub const PAUSED: &str = "kafka_paused";

/// The columns that every table of a topic has.
pub const PARTITION: &str = "_partition";
pub const OFFSET: &str = "_offset";
/// The optional ones.
pub const KEY: &str = "_key";
pub const TIMESTAMP: &str = "_timestamp";
pub const HEADERS: &str = "_headers";

pub(super) const DECLARATION: Declaration = Declaration {
    modes: &["append"],
    is_database: true,
    problems,
    is_ignored: debezium::is_ignored,
    local_paths: debezium::local_paths,
};

/// Where a new dataset begins to read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Start {
    #[default]
    Earliest,
    Latest,
    /// Milliseconds since the epoch.
    Time(i64),
}

/// How a topic is read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadOptions {
    pub start: Start,
    /// The optional columns that are asked for.
    pub metadata_columns: Vec<&'static str>,
    /// Reading goes on after messages that the topic lost before they were loaded.
    pub skips_lost: bool,
}

impl ReadOptions {
    /// # Errors
    /// A reference is not set, or has a wrong value.
    pub fn of(remote: &Remote) -> Result<Self> {
        let mut options = Self::default();
        for (key, value) in remote.params.iter().filter(|(key, _)| is_own_key(key)) {
            options.set(key, &value.resolve()?).map_err(|message| Error::invalid(format!("`{key}`: {message}")))?;
        }
        Ok(options)
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        match (key, value.trim()) {
            (START, "earliest") => self.start = Start::Earliest,
            (START, "latest") => self.start = Start::Latest,
            (START, time) => {
                let ms = DateTime::parse_from_rfc3339(time).ok().map(|time| time.timestamp_millis());
                let expected = "write earliest, latest, or a time from 1970 on, such as 2027-01-31T12:00:00Z";
                self.start = Start::Time(ms.filter(|ms| *ms >= 0).ok_or(expected)?);
            }
            (METADATA_COLUMNS, names) => {
                let column = |name: &str| [KEY, TIMESTAMP, HEADERS].into_iter().find(|own| own[1..] == *name.trim());
                let columns: Option<Vec<_>> = names.split(',').map(column).collect();
                self.metadata_columns =
                    columns.ok_or("write key, timestamp or headers, or several with commas between them")?;
            }
            (_, action @ ("stop" | "skip")) => self.skips_lost = action == "skip",
            _ => return Err("write stop or skip".to_owned()),
        }
        Ok(())
    }
}

/// Whether a table that exists gets no further messages.
#[must_use]
pub fn is_paused(remote: &Remote) -> bool {
    remote.params.get(PAUSED) == Some(&Secret::new("true"))
}

fn is_own_key(key: &str) -> bool {
    [START, METADATA_COLUMNS, ON_LOST_MESSAGES].contains(&key)
}

fn problems(remote: &Remote) -> Vec<Problem> {
    let is_shared = |key: &str| debezium::is_connection_key(key) || schema_registry::is_key(remote.kind, key);
    let mut shared = remote.clone();
    shared.params.retain(|key, _| is_shared(key));
    let own = rules::checked(remote, None, |key: &str, value: &Secret| {
        if is_own_key(key) {
            value.check()?;
            // A value with references is checked when it is resolved.
            value.resolve_with(|_| None).map_or(Ok(()), |text| ReadOptions::default().set(key, &text))
        } else if key == PAUSED {
            rules::Rule::OneOf(&["true", "false"]).check(value)
        } else if is_shared(key) || messages::is_key(key) || debezium::is_ignored(key) {
            Ok(())
        } else {
            Err("unknown parameter".to_owned())
        }
    });
    [debezium::problems(&shared), messages::problems(remote), own].concat()
}
