//! How a server quotes names. In MySQL's dialect, `"town"` is a string.
use std::time::{Duration, Instant};

use ancho_core::{
    error::Result,
    source::{
        Secret,
        remote::{Remote, flight_sql::Server},
    },
    sql_text::quoted_identifier,
};
use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::UInt32Type,
};
use arrow_flight::sql::{CommandGetSqlInfo, ProstMessageExt, SqlInfo};
use futures::TryStreamExt;
use parking_lot::Mutex;
use url::Url;

use super::connection::Connection;

const QUOTE_CHAR: u32 = SqlInfo::SqlIdentifierQuoteChar as u32;
const ALIAS: &str = "ancho_source";
/// Short, since another kind of server can take over an address.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// What servers have answered, and until when that is used.
static ANSWERS: Mutex<Vec<(ServerKey, Quoting, Instant)>> = Mutex::new(Vec::new());

/// A server's URL and parameters. A gateway may route by the credentials.
#[derive(PartialEq)]
pub(super) struct ServerKey(Url, Vec<(String, Secret)>);

impl ServerKey {
    pub(super) fn of(remote: &Remote) -> Result<Self> {
        let params = remote.own_params().map(|(key, value)| (key.clone(), value.clone())).collect();
        Ok(Self(Server::resolve(remote)?.endpoint, params))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Quoting {
    Double,
    Backtick,
    /// Double quotes after an alias, where a string is a syntax error instead of a wrong value.
    Unknown,
}

impl Quoting {
    /// The server's recent answer.
    pub(super) fn kept(server: &ServerKey, now: Instant) -> Option<Self> {
        let mut answers = ANSWERS.lock();
        answers.retain(|(_, _, until)| now < *until);
        answers.iter().find(|(known, ..)| known == server).map(|(_, quoting, _)| *quoting)
    }

    pub(super) fn keep(self, server: ServerKey, now: Instant) {
        ANSWERS.lock().push((server, self, now + KEPT_FOR));
    }

    pub(super) async fn of(connection: &Connection) -> Result<Self> {
        match Self::ask(connection).await {
            Err(error) if !error.kind.retryable() => Ok(Self::Unknown),
            answer => answer,
        }
    }

    async fn ask(connection: &Connection) -> Result<Self> {
        let info = connection.info(CommandGetSqlInfo { info: vec![QUOTE_CHAR] }.as_any()).await?;
        let (mut batches, mut quoting) = (connection.clone().batches(info), Self::Unknown);
        while let Some(batch) = batches.try_next().await? {
            quoting = Self::in_answer(&batch).unwrap_or(quoting);
        }
        Ok(quoting)
    }

    fn in_answer(batch: &RecordBatch) -> Option<Self> {
        let names = batch.column_by_name("info_name")?.as_primitive_opt::<UInt32Type>()?;
        let row = names.iter().position(|name| name == Some(QUOTE_CHAR))?;
        let value = batch.column_by_name("value")?.as_union_opt()?.value(row);
        match value.as_string_opt::<i32>()?.value(0) {
            "\"" => Some(Self::Double),
            "`" => Some(Self::Backtick),
            _ => None,
        }
    }

    pub(super) fn column(self, name: &str) -> String {
        match self {
            Self::Double => quoted_identifier(name),
            Self::Backtick => format!("`{}`", name.replace('`', "``")),
            Self::Unknown => format!("{ALIAS}.{}", quoted_identifier(name)),
        }
    }

    /// What follows `FROM`, for a name in standard SQL.
    pub(super) fn table(self, name: &str) -> String {
        match self {
            Self::Double => name.to_owned(),
            Self::Backtick => with_backticks(name),
            Self::Unknown => format!("{name} {ALIAS}"),
        }
    }
}

fn with_backticks(name: &str) -> String {
    let (mut written, mut is_quoted, mut rest) = (String::new(), false, name.chars().peekable());
    while let Some(character) = rest.next() {
        match character {
            '"' if is_quoted && rest.next_if_eq(&'"').is_some() => written.push('"'),
            '"' => {
                is_quoted = !is_quoted;
                written.push('`');
            }
            '`' => written.push_str("``"),
            other => written.push(other),
        }
    }
    written
}
