//! The parameters of a PostgreSQL source. Nothing comes from `PG*` variables, `~/.pgpass` or service files.
mod connection_string;
#[cfg(test)]
mod tests;

use std::{fmt, time::Duration};

use super::{
    Problem, Remote,
    mapping::{CHAR_PADDING, Switch, TYPES},
    rules,
};
use crate::{
    runtime::error::{Error, Result},
    table::source::Secret,
};

const CONNECTION_STRING: &str = "pg_connection_string";
const EVENT_TRIGGERS: Switch = Switch { key: "pg_event_triggers", on: "enabled", off: "disabled" };

/// The keys of `params`, and the settings that they stand for.
const PARAMS: [(&str, &str); 10] = [
    ("pg_host", "host"),
    ("pg_port", "port"),
    ("pg_db", "dbname"),
    ("pg_user", "user"),
    ("pg_pass", "password"),
    ("pg_sslmode", "sslmode"),
    ("pg_sslrootcert", "sslrootcert"),
    ("pg_publication", "publication"),
    ("connection_pool_size", "connections"),
    ("pg_connection_pool_size", "connections"),
];

/// Whether and how a connection is encrypted, with the meanings that libpq gives these names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SslMode {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// How to reach a database, with secrets resolved.
#[derive(Clone, PartialEq, Eq)]
pub struct ConnectOptions {
    /// A name or an IP address, without brackets.
    pub host: String,
    pub port: u16,
    pub database: String,
    pub user: String,
    pub password: Option<String>,
    pub ssl_mode: SslMode,
    /// The path of a PEM file; `None` for the system's authorities.
    pub root_certificate: Option<String>,
    pub application_name: String,
    /// For the connection, TLS and authentication together.
    pub connect_timeout: Duration,
    /// How many connections read one scan.
    pub max_connections: usize,
    /// An existing publication for the changes; `None` to create one.
    pub publication: Option<String>,
    /// libpq's `options`, such as `-c search_path=shop`.
    pub server_options: Option<String>,
    /// The login must be SCRAM that is bound to the server's certificate.
    pub requires_channel_binding: bool,
}

impl ConnectOptions {
    /// The options of a source, with the variables of this process.
    ///
    /// # Errors
    /// A variable is not set, or has a bad value. The value is not quoted.
    pub fn resolve(remote: &Remote) -> Result<Self> {
        Self::resolve_with(remote, &crate::table::source::secret::lookup)
    }

    fn resolve_with(remote: &Remote, lookup: &dyn Fn(&str) -> Option<String>) -> Result<Self> {
        let invalid = |key: &str, message: String| Error::invalid(format!("`{key}`: {message}"));
        let mut options = Self::defaults();
        if let Some(text) = remote.params.get(CONNECTION_STRING) {
            let settings = connection_string::parse(&text.resolve_with(lookup)?);
            for (setting, value) in settings.map_err(|message| invalid(CONNECTION_STRING, message))? {
                options.set(&setting, &value).map_err(|message| invalid(CONNECTION_STRING, message))?;
            }
        }
        for (key, setting) in PARAMS {
            if let Some(value) = remote.params.get(key) {
                options.set(setting, &value.resolve_with(lookup)?).map_err(|message| invalid(key, message))?;
            }
        }
        if options.database.is_empty() {
            options.database.clone_from(&options.user);
        }
        if options.requires_channel_binding && options.ssl_mode == SslMode::Disable {
            return Err(invalid(CONNECTION_STRING, "channel_binding=require needs TLS, which is disabled".to_owned()));
        }
        Ok(options)
    }

    fn defaults() -> Self {
        Self {
            host: "localhost".to_owned(),
            port: 5432,
            database: String::new(),
            user: "postgres".to_owned(),
            password: None,
            ssl_mode: SslMode::VerifyFull,
            root_certificate: None,
            application_name: "ancho".to_owned(),
            connect_timeout: Duration::from_secs(10),
            max_connections: 8,
            publication: None,
            server_options: None,
            requires_channel_binding: false,
        }
    }

    fn set(&mut self, setting: &str, value: &str) -> Result<(), String> {
        let number = |what: &str, max: u16| {
            let number = value.parse::<u16>().ok().filter(|number| (1..=max).contains(number));
            number.ok_or_else(|| format!("{what} must be a number from 1 to {max}"))
        };
        if value.contains('\0') {
            return Err("a value contains a NUL character".to_owned());
        }
        match setting {
            "host" if value.is_empty() || value.contains(['/', ',', '@', ' ']) => {
                return Err("the host must be one name or IP address; Unix sockets are not supported".to_owned());
            }
            "host" => self.host = value.trim_matches(['[', ']']).to_owned(),
            "port" => self.port = number("the port", u16::MAX)?,
            "dbname" => self.database = value.to_owned(),
            "user" if value.is_empty() => return Err("the user is empty".to_owned()),
            "user" => self.user = value.to_owned(),
            "password" => self.password = Some(value.to_owned()),
            "sslmode" => self.ssl_mode = ssl_mode(value)?,
            "sslrootcert" if value.contains("-----BEGIN") => {
                return Err("the root certificate must be the path of a PEM file".to_owned());
            }
            "sslrootcert" => self.root_certificate = (!matches!(value, "" | "system")).then(|| value.to_owned()),
            "application_name" => self.application_name = value.to_owned(),
            "connect_timeout" => self.connect_timeout = Duration::from_secs(number("connect_timeout", 600)?.into()),
            "publication" if !(1..=63).contains(&value.len()) => {
                return Err("the name of a publication has 1 to 63 bytes".to_owned());
            }
            "publication" => self.publication = Some(value.to_owned()),
            "connections" => self.max_connections = number("the number of connections", 256)?.into(),
            "options" => self.server_options = Some(value.to_owned()),
            "channel_binding" if matches!(value, "disable" | "prefer" | "require") => {
                self.requires_channel_binding = value == "require";
            }
            "channel_binding" => return Err("channel_binding must be disable, prefer or require".to_owned()),
            // The URLs of hosted services have these. Values that demand nothing are accepted.
            "gssencmode" if matches!(value, "disable" | "prefer") => {}
            "target_session_attrs" if matches!(value, "any" | "prefer-standby") => {}
            "gssencmode" => {
                return Err(format!("requiring {setting} is not supported; replace it by sslmode=verify-full"));
            }
            "target_session_attrs" => {
                return Err(
                    "target_session_attrs is not supported; remove it, and name the server that you want".to_owned()
                );
            }
            // Not named, since it may be part of a badly quoted password.
            _ => {
                return Err(
                    "it has a setting that is not supported; use host, port, dbname, user, password, sslmode, \
                            sslrootcert, channel_binding, options, application_name and connect_timeout"
                        .to_owned(),
                );
            }
        }
        Ok(())
    }
}

impl fmt::Debug for ConnectOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectOptions").field("host", &self.host).field("port", &self.port).finish_non_exhaustive()
    }
}

fn ssl_mode(value: &str) -> Result<SslMode, String> {
    match value.to_ascii_lowercase().as_str() {
        "disable" => Ok(SslMode::Disable),
        "prefer" => Ok(SslMode::Prefer),
        "require" => Ok(SslMode::Require),
        "verify-ca" => Ok(SslMode::VerifyCa),
        "verify-full" => Ok(SslMode::VerifyFull),
        _ => Err("the SSL mode must be disable, prefer, require, verify-ca or verify-full".to_owned()),
    }
}

/// The parts of `[[database.]schema.]table` in `from`. As in SQL, those without double quotes fold to lower case.
///
/// # Errors
/// It is no such name.
pub fn table_name(remote: &Remote) -> Result<Vec<String>> {
    let malformed =
        || Error::invalid("expected `postgres:table` or `postgres:schema.table`, with the server in `params`");
    let (mut parts, mut part, mut quoted) = (Vec::new(), String::new(), false);
    let mut characters = remote.target().trim().chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\0' => return Err(malformed()),
            '"' if quoted && characters.next_if_eq(&'"').is_some() => part.push('"'),
            '"' => quoted = !quoted,
            _ if quoted => part.push(character),
            '/' | '@' | ':' => return Err(malformed()),
            '.' => parts.push(std::mem::take(&mut part)),
            _ => part.push(character.to_ascii_lowercase()),
        }
    }
    parts.push(part);
    if quoted || parts.len() > 3 || parts.iter().any(String::is_empty) { Err(malformed()) } else { Ok(parts) }
}

/// Whether `key` tunes a connection pool or a replication slot, which Ancho manages itself. It is accepted with a warning.
#[must_use]
pub fn is_ignored(key: &str) -> bool {
    matches!(key, "connection_pool_min_idle" | "pg_connection_pool_min_idle") || key.starts_with("pg_replication_")
}

/// Whether `char(n)` values lose their padding, if that is stated. A stored definition that does not say keeps it.
#[must_use]
pub fn trims_char(remote: &Remote) -> Option<bool> {
    CHAR_PADDING.get(remote)
}

/// Whether a change stream creates event triggers in the source, if its user may.
#[must_use]
pub fn wants_event_triggers(remote: &Remote) -> bool {
    remote.params.get(EVENT_TRIGGERS.key) != Some(&Secret::new(EVENT_TRIGGERS.off))
}

/// What is wrong with the declaration.
#[must_use]
pub fn problems(remote: &Remote) -> Vec<Problem> {
    rules::checked(remote, table_name(remote).err(), |key, value| {
        let setting = PARAMS.iter().find(|(known, _)| *known == key).map(|(_, setting)| *setting);
        value.check().and_then(|()| match (key, setting) {
            ("pg_pass" | CONNECTION_STRING, _) if value.is_reference() => Ok(()),
            ("pg_pass" | CONNECTION_STRING, _) => Err(rules::NOT_A_REFERENCE.to_owned()),
            _ if key == CHAR_PADDING.key => CHAR_PADDING.check(value),
            _ if key == EVENT_TRIGGERS.key => EVENT_TRIGGERS.check(value),
            _ if key == TYPES.key => TYPES.check(value),
            // A value with references is checked when it is resolved.
            (_, Some(setting)) => {
                value.resolve_with(|_| None).map_or(Ok(()), |text| ConnectOptions::defaults().set(setting, &text))
            }
            _ if is_ignored(key) => Ok(()),
            _ => Err(format!(
                "unknown key; expected {}, pg_char_padding, pg_event_triggers, pg_types or {CONNECTION_STRING}",
                PARAMS.map(|(key, _)| key).join(", ")
            )),
        })
    })
}
