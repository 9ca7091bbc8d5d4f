//! The parameters of a MySQL or MariaDB source. Nothing comes from `MYSQL_*` variables or option files.
#[cfg(test)]
mod tests;

use std::fmt;

use percent_encoding::percent_decode_str;
use url::Url;

use super::{Problem, Remote, rules};
use crate::{
    runtime::error::{Error, Result},
    table::source::Secret,
};

const CONNECTION_STRING: &str = "mysql_connection_string";
const PASSWORD: &str = "mysql_pass";

/// The keys of `params` that each set one option.
const PARAMS: [&str; 10] = [
    "mysql_host",
    "mysql_tcp_port",
    "mysql_db",
    "mysql_user",
    PASSWORD,
    "mysql_sslmode",
    "mysql_sslrootcert",
    "mysql_time_zone",
    "mysql_zero_date_behavior",
    "mysql_parallel_reads",
];

/// Whether a connection is encrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SslMode {
    Disabled,
    /// If the server offers TLS. Its certificate is verified only if a root certificate is given.
    Preferred,
    /// Always, with a certificate that a trusted authority signed for the host.
    Required,
    /// As `Required`, but with a root certificate it may be signed for any host.
    VerifyCa,
}

/// What becomes of dates that no calendar has, such as `0000-00-00` and `2026-02-30`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ZeroDates {
    Error,
    Null,
}

/// How to reach and read a database, with secrets resolved.
#[derive(Clone, PartialEq, Eq)]
pub struct ConnectOptions {
    /// A name or an IP address, without brackets.
    pub host: String,
    pub port: u16,
    pub database: Option<String>,
    pub user: String,
    pub password: Option<String>,
    pub ssl_mode: SslMode,
    /// The path of a PEM file; `None` for the system's authorities.
    pub root_certificate: Option<String>,
    pub zero_dates: ZeroDates,
    /// How many connections read one scan. Each sees its own state of the table.
    pub parallel_reads: u16,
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
            let settings = url_settings(&text.resolve_with(lookup)?);
            for (key, value) in settings.map_err(|message| invalid(CONNECTION_STRING, message))? {
                options.set(key, &value).map_err(|message| invalid(CONNECTION_STRING, message))?;
            }
        }
        for key in PARAMS {
            if let Some(value) = remote.params.get(key) {
                options.set(key, &value.resolve_with(lookup)?).map_err(|message| invalid(key, message))?;
            }
        }
        Ok(options)
    }

    fn defaults() -> Self {
        Self {
            host: "localhost".to_owned(),
            port: 3306,
            database: None,
            user: "root".to_owned(),
            password: None,
            ssl_mode: SslMode::Required,
            root_certificate: None,
            zero_dates: ZeroDates::Error,
            parallel_reads: 1,
        }
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let number = |what: &str, max: u16| {
            let number = value.parse::<u16>().ok().filter(|number| (1..=max).contains(number));
            number.ok_or_else(|| format!("{what} must be a number from 1 to {max}"))
        };
        let unless_empty = || (!value.is_empty()).then(|| value.to_owned());
        if value.contains('\0') {
            return Err("a value contains a NUL character".to_owned());
        }
        match (key, value.to_ascii_lowercase().as_str()) {
            ("mysql_host", _) if value.is_empty() || value.contains(['/', ',', '@', ' ']) => {
                return Err("the host must be one name or IP address; Unix sockets are not supported".to_owned());
            }
            ("mysql_host", _) => self.host = value.trim_matches(['[', ']']).to_owned(),
            ("mysql_tcp_port", _) => self.port = number("the port", u16::MAX)?,
            ("mysql_db", _) => self.database = unless_empty(),
            ("mysql_user", _) => self.user = unless_empty().ok_or("the user is empty")?,
            (PASSWORD, _) => self.password = unless_empty(),
            ("mysql_sslmode", "disabled") => self.ssl_mode = SslMode::Disabled,
            ("mysql_sslmode", "preferred") => self.ssl_mode = SslMode::Preferred,
            ("mysql_sslmode", "required" | "verify_identity") => self.ssl_mode = SslMode::Required,
            ("mysql_sslmode", "verify_ca") => self.ssl_mode = SslMode::VerifyCa,
            ("mysql_sslmode", _) => {
                return Err("the SSL mode must be disabled, preferred, required, verify_ca or verify_identity".into());
            }
            ("mysql_sslrootcert", _) if value.contains("-----BEGIN") => {
                return Err("the root certificate must be the path of a PEM file".to_owned());
            }
            ("mysql_sslrootcert", _) => self.root_certificate = unless_empty(),
            ("mysql_time_zone", "+00:00" | "utc") => {}
            ("mysql_time_zone", _) => return Err("only +00:00 is supported: TIMESTAMP is read as an instant".into()),
            ("mysql_zero_date_behavior", "error") => self.zero_dates = ZeroDates::Error,
            ("mysql_zero_date_behavior", "null") => self.zero_dates = ZeroDates::Null,
            ("mysql_zero_date_behavior", _) => return Err("expected 'error' or 'null'".to_owned()),
            ("mysql_parallel_reads", _) => self.parallel_reads = number("the number of connections", 256)?,
            _ => return Err(format!("unknown key; expected {} or {CONNECTION_STRING}", PARAMS.join(", "))),
        }
        Ok(())
    }
}

impl fmt::Debug for ConnectOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectOptions").field("host", &self.host).field("port", &self.port).finish_non_exhaustive()
    }
}

fn tunes_replication(key: &str) -> bool {
    matches!(
        key.strip_prefix("mysql_replication_"),
        Some(
            "server_id"
                | "initial_snapshot"
                | "checkpoint_interval"
                | "bootstrap_batch_size"
                | "invalid_checkpoint_behavior"
                | "ready_lag"
        )
    )
}

/// The keys of `params` that a connection string sets. No error quotes the string, which holds a password.
fn url_settings(text: &str) -> Result<Vec<(&'static str, String)>, String> {
    let malformed = || "expected mysql://user:password@host:port/database, with percent-encoded parts".to_owned();
    let url = Url::parse(text.trim()).map_err(|_| malformed())?;
    // With a bare `/`, `?` or `#`, parts of a password would be taken for the port and database, which errors name.
    let misplaced = url.fragment().is_some() || url[url::Position::BeforePath..].contains('@');
    if !matches!(url.scheme(), "mysql" | "mariadb") || !url.has_host() || misplaced {
        return Err(malformed());
    }
    let port = url.port().map(|port| port.to_string()).unwrap_or_default();
    let mut parts = vec![
        ("mysql_host", url.host_str().unwrap_or_default()),
        ("mysql_tcp_port", port.as_str()),
        ("mysql_db", url.path().trim_start_matches('/')),
        ("mysql_user", url.username()),
        (PASSWORD, url.password().unwrap_or_default()),
    ];
    for pair in url.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        parts.push(match pair.split_once('=') {
            Some(("ssl-mode", value)) => ("mysql_sslmode", value),
            Some(("ssl-ca", value)) => ("mysql_sslrootcert", value),
            _ => return Err("it has an option that is not supported; use ssl-mode and ssl-ca".to_owned()),
        });
    }
    let mut settings = Vec::new();
    for (key, value) in parts.into_iter().filter(|(_, value)| !value.is_empty()) {
        settings.push((key, percent_decode_str(value).decode_utf8().map_err(|_| malformed())?.into_owned()));
    }
    Ok(settings)
}

/// The database, if `from` names one, and the table. Both keep their case; backticks or double quotes protect dots.
///
/// # Errors
/// It is no such name.
pub fn table_name(remote: &Remote) -> Result<(Option<String>, String)> {
    let malformed = || Error::invalid("expected `mysql:table` or `mysql:database.table`, with the server in `params`");
    let (mut database, mut part, mut quote) = (None, String::new(), None);
    let mut characters = remote.target().trim().chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\0' => return Err(malformed()),
            _ if quote == Some(character) => match characters.next_if_eq(&character) {
                Some(doubled) => part.push(doubled),
                None => quote = None,
            },
            _ if quote.is_some() => part.push(character),
            '`' | '"' => quote = Some(character),
            '.' if database.is_none() && !part.is_empty() => database = Some(std::mem::take(&mut part)),
            '.' | '/' | '@' | ':' => return Err(malformed()),
            _ => part.push(character),
        }
    }
    if quote.is_some() || part.is_empty() { Err(malformed()) } else { Ok((database, part)) }
}

/// Whether `key` tunes a connection pool or replication in a way that Ancho does not need. It is accepted with a warning.
#[must_use]
pub fn is_ignored(key: &str) -> bool {
    matches!(key, "mysql_pool_min" | "mysql_pool_max" | "connection_pool_size" | "connection_pool_min_idle")
        || tunes_replication(key)
}

/// What is wrong with the declaration.
#[must_use]
pub fn problems(remote: &Remote) -> Vec<Problem> {
    rules::checked(remote, table_name(remote).err(), check_param)
}

fn check_param(key: &str, value: &Secret) -> Result<(), String> {
    value.check()?;
    match key {
        PASSWORD | CONNECTION_STRING if value.is_reference() => Ok(()),
        CONNECTION_STRING if password_is_reference(value) => Ok(()),
        PASSWORD | CONNECTION_STRING => Err(rules::NOT_A_REFERENCE.to_owned()),
        _ if is_ignored(key) => Ok(()),
        _ => match value.resolve_with(|_| None) {
            Ok(text) => ConnectOptions::defaults().set(key, &text),
            // A value with references is checked when it is resolved.
            Err(_) if PARAMS.contains(&key) => Ok(()),
            Err(_) => ConnectOptions::defaults().set(key, ""),
        },
    }
}

/// Whether the password in a URL is one reference: then it equals whatever the variables are set to.
fn password_is_reference(url: &Secret) -> bool {
    ["1", "2"].into_iter().all(|probe| {
        let settings = url.resolve_with(|_| Some(probe.to_owned())).ok().and_then(|text| url_settings(&text).ok());
        settings.is_some_and(|settings| settings.iter().any(|(key, value)| *key == PASSWORD && value == probe))
    })
}
