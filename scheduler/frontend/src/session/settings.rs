//! The settings of a session by name: which there are, and which values they take.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_core::{
    dialect::SqlDialect,
    error::{Condition, Error, Result},
    limits::too_large,
    tls,
};

use super::{
    isolation::Isolation,
    postgresql::{self, Effect},
    values,
};
use crate::parts::MAX_PARTS;

/// Longest value. All settings together must fit a cookie of 4 KiB.
const MAX_VALUE_BYTES: usize = 512;
/// The names and values of PostgreSQL's and of custom settings together.
const MAX_OTHER_BYTES: usize = 64 << 10;
/// No custom setting begins with these, since it would seem to configure the engine.
const RESERVED_PREFIXES: [&str; 3] = ["ancho", "datafusion", "distributed"];
/// Most schemas in a search path.
const MAX_SCHEMAS: usize = 32;

/// The settings that a client can change. `schema` is another view of `search_path`, and outside a transaction
/// `transaction_isolation` is one of `default_transaction_isolation`.
const VARIABLE: [&str; 15] = [
    "application_name",
    "client_min_messages",
    "compute_group",
    "default_transaction_isolation",
    "default_transaction_read_only",
    "dialect",
    "planning_timeout",
    "result_endpoints",
    "role",
    "search_path",
    "session_authorization",
    "short_paths",
    "statement_timeout",
    "timezone",
    "workload_class",
];

/// Settings that drivers set or read and that cannot change: name, value, and other spellings that mean the same here.
const FIXED: &[(&str, &str, &[&str])] = &[
    ("catalog", "ancho", &[]),
    ("bytea_output", "hex", &[]),
    ("check_function_bodies", "off", &["false", "on", "true"]),
    ("client_encoding", "UTF8", &["utf-8", "'utf-8'", "unicode", "utf8mb4", "sql_ascii"]),
    ("datestyle", "ISO, YMD", &["iso", "iso,ymd", "iso, mdy", "iso,mdy"]),
    ("default_table_access_method", "heap", &[]),
    ("default_tablespace", "", &[]),
    // Every positive value asks for the shortest text that reads back exactly.
    ("extra_float_digits", "1", &["2", "3"]),
    ("integer_datetimes", "on", &[]),
    ("intervalstyle", "postgres", &[]),
    ("max_identifier_length", "63", &[]),
    ("max_index_keys", "32", &[]),
    ("server_encoding", "UTF8", &[]),
    ("server_version", env!("CARGO_PKG_VERSION"), &[]),
    ("server_version_num", "150000", &[]),
    ("standard_conforming_strings", "on", &["true", "1"]),
    ("xmloption", "content", &[]),
];

/// The values of `client_min_messages`. The last two turn notices off, and the last warnings too.
const MESSAGE_LEVELS: [&str; 11] =
    ["debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning", "error"];

/// What a request wants to differ from the scheduler's flags.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// A limit on planning time. It cannot exceed `--planning-timeout`.
    pub planning_timeout: Option<Duration>,
    /// The session's `statement_timeout`; zero for none. Without it the scheduler's default applies.
    pub statement_timeout: Option<Duration>,
    /// The schemas in which unqualified names are looked up; `public` if empty.
    pub search_path: Vec<String>,
    /// The session's time zone; UTC if unset.
    pub time_zone: Option<String>,
    /// What the client calls itself.
    pub application_name: Option<String>,
    /// The session's isolation level. Without it the cluster's default applies.
    pub isolation: Option<Isolation>,
    /// The level of the transaction that a statement runs in. The scheduler fills it in; no session stores it.
    pub transaction_isolation: Option<Isolation>,
    /// `short_paths` is off.
    plans_every_statement: bool,
    result_endpoints: Option<usize>,
    message_level: Option<&'static str>,
    default_read_only: bool,
    /// The mode of the transaction that a statement runs in, if it chose one. No session stores it.
    pub transaction_read_only: Option<bool>,
    /// The session's workload class; without it the user's. The scheduler replaces it by the class that applies.
    pub workload_class: Option<String>,
    /// The session's compute group; without it that of the class. The scheduler replaces it by the group that applies.
    pub compute_group: Option<String>,
    /// That of `SET ROLE`. A client can put any name here, so the scheduler checks it for each statement.
    pub role: Option<String>,
    /// The same for `SET SESSION AUTHORIZATION`.
    pub session_authorization: Option<String>,
    /// Whether the current role is an admin. The scheduler fills it in; no session stores it.
    pub is_superuser: bool,
    /// The limit of the PostgreSQL port, in the same way.
    pub max_connections: usize,
    dialect: SqlDialect,
    /// That of the front end, to which `RESET` returns.
    default_dialect: SqlDialect,
    /// The values of PostgreSQL's settings, and of custom ones such as `app.tenant`. Each request clones the settings.
    others: Option<Arc<BTreeMap<String, String>>>,
}

impl Settings {
    /// The defaults of a front end with this dialect.
    #[must_use]
    pub fn in_dialect(dialect: SqlDialect) -> Self {
        Self { dialect, default_dialect: dialect, ..Self::default() }
    }

    /// The settings after `RESET ALL`.
    #[must_use]
    pub fn defaults(&self) -> Self {
        Self::in_dialect(self.default_dialect)
    }

    /// Whose meaning statements have.
    #[must_use]
    pub fn dialect(&self) -> SqlDialect {
        self.dialect
    }

    /// Whether look-ups and small inserts may take their short paths.
    #[must_use]
    pub fn short_paths(&self) -> bool {
        !self.plans_every_statement
    }

    /// Whether writes are refused.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.transaction_read_only.unwrap_or(self.default_read_only)
    }

    pub(crate) fn wants_notice(&self, is_warning: bool) -> bool {
        !matches!((self.message_level, is_warning), (Some("error"), _) | (Some("warning"), false))
    }

    /// The most endpoints that a Flight result may have.
    pub(crate) fn result_endpoints(&self) -> usize {
        self.result_endpoints.unwrap_or(1)
    }

    /// False if a statement is to fail rather than be filtered by a row policy.
    #[must_use]
    pub fn row_security(&self) -> bool {
        self.other("row_security") != Some("off")
    }

    /// Whether `EXPLAIN` gives one column with costs, as PostgreSQL does.
    #[must_use]
    pub fn explains_as_postgresql(&self) -> bool {
        self.other("explain_format") == Some("postgresql")
    }

    /// The value of a listed setting, in its unit.
    pub(super) fn value_of(&self, parameter: &postgresql::Parameter) -> String {
        match parameter.name {
            "is_superuser" => values::switch_text(self.is_superuser),
            "max_connections" => self.max_connections.to_string(),
            "ssl" => values::switch_text(tls::is_served_on(tls::Port::Flight)),
            name => self.other(name).unwrap_or(parameter.default).to_owned(),
        }
    }

    /// How long a statement may wait for a lock.
    #[must_use]
    pub fn lock_timeout(&self) -> Option<Duration> {
        self.timeout("lock_timeout")
    }

    /// How long the session may wait for its client, inside a transaction or outside one.
    #[must_use]
    pub fn idle_timeout(&self, in_transaction: bool) -> Option<Duration> {
        self.timeout(if in_transaction { "idle_in_transaction_session_timeout" } else { "idle_session_timeout" })
    }

    fn timeout(&self, name: &str) -> Option<Duration> {
        Some(Duration::from_millis(self.other(name)?.parse().ok()?)).filter(|timeout| !timeout.is_zero())
    }

    pub(super) fn other(&self, name: &str) -> Option<&str> {
        self.others.as_ref()?.get(name).map(String::as_str)
    }

    fn others(&self) -> impl Iterator<Item = (&String, &String)> {
        self.others.iter().flat_map(|others| others.iter())
    }

    pub(super) fn other_bytes(&self) -> usize {
        self.others().map(|(name, value)| name.len() + value.len()).sum()
    }

    /// Stores the value of one of PostgreSQL's settings, or of a custom one.
    fn set_other(&mut self, name: &str, value: Option<String>) -> Result<()> {
        let mut others = self.others.as_deref().cloned().unwrap_or_default();
        match value {
            Some(value) => others.insert(name.to_owned(), value),
            None => others.remove(name),
        };
        if others.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > MAX_OTHER_BYTES {
            return Err(too_large(format!("the settings of a session may have {MAX_OTHER_BYTES} bytes")));
        }
        self.others = (!others.is_empty()).then(|| Arc::new(others));
        Ok(())
    }

    /// Whether a setting that only tunes PostgreSQL has another value than its default.
    #[must_use]
    pub fn is_tuned(&self, name: &str) -> bool {
        let parameter = postgresql::find(name).filter(|parameter| parameter.effect == Effect::Tuning);
        parameter.zip(self.other(name)).is_some_and(|(parameter, value)| value != parameter.default)
    }

    /// The names that `RESET ALL` concerns beside those of [`Self::names`].
    #[must_use]
    pub fn other_names(&self) -> Vec<String> {
        self.others().map(|(name, _)| name.clone()).collect()
    }

    /// The name in lower case, if it is that of a custom setting: identifiers with dots between them.
    #[must_use]
    pub fn custom(name: &str) -> Option<String> {
        let is_identifier = |part: &str| {
            part.starts_with(|c: char| c.is_alphabetic() || c == '_')
                && part.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '$'))
        };
        let (prefix, _) = name.split_once('.')?;
        let is_reserved = RESERVED_PREFIXES.iter().any(|reserved| reserved.eq_ignore_ascii_case(prefix));
        (!is_reserved && name.split('.').all(is_identifier)).then(|| name.to_ascii_lowercase())
    }

    /// As [`Self::canonical`], also for a custom setting.
    ///
    /// # Errors
    /// `Invalid` if there can be no such setting.
    pub fn key(name: &str) -> Result<String> {
        Self::custom(name).map_or_else(|| Self::canonical(name).map(str::to_owned), Ok)
    }

    /// The names of all settings, except for custom ones and most that only PostgreSQL has.
    pub fn names() -> impl Iterator<Item = &'static str> {
        VARIABLE
            .into_iter()
            .chain(["schema", "transaction_isolation", "transaction_read_only"])
            .chain(["idle_in_transaction_session_timeout", "jit", "lock_timeout", "row_security", "synchronous_commit"])
            .chain(FIXED.iter().map(|(name, ..)| *name))
    }

    /// The name of a setting as [`Self::names`] spells it.
    ///
    /// # Errors
    /// `Invalid` if there is no such setting.
    pub fn canonical(name: &str) -> Result<&'static str> {
        let wanted = if name.eq_ignore_ascii_case("time_zone") { "timezone" } else { name };
        let of_postgresql = || postgresql::find(&wanted.to_ascii_lowercase()).map(|parameter| parameter.name);
        Self::names().find(|known| known.eq_ignore_ascii_case(wanted)).or_else(of_postgresql).ok_or_else(|| {
            Error::invalid(format!("unknown setting {name:?}; try one of {}", VARIABLE.join(", ")))
                .with(Condition::UnknownObject)
        })
    }

    /// The value of a setting, as `SHOW` gives it.
    ///
    /// # Errors
    /// `Invalid` if there is no such setting.
    pub fn get(&self, name: &str) -> Result<String> {
        if let Some(custom) = Self::custom(name) {
            return self.other(&custom).map(str::to_owned).ok_or_else(|| {
                Error::invalid(format!("unknown setting {name:?}; this session has not set it"))
                    .with(Condition::UnknownObject)
            });
        }
        let name = Self::canonical(name)?;
        if let Some(parameter) = postgresql::find(name) {
            return Ok(parameter.shown(&self.value_of(parameter)));
        }
        Ok(match name {
            "application_name" => self.application_name.clone().unwrap_or_default(),
            name @ ("default_transaction_isolation" | "transaction_isolation") => {
                let own = self.transaction_isolation.filter(|_| name == "transaction_isolation");
                own.or(self.isolation).unwrap_or(Isolation::Serializable).to_string()
            }
            "dialect" => self.dialect.name().to_owned(),
            "client_min_messages" => self.message_level.unwrap_or("notice").to_owned(),
            "default_transaction_read_only" => values::switch_text(self.default_read_only),
            "transaction_read_only" => values::switch_text(self.is_read_only()),
            "datestyle" if self.dialect.is_postgresql() => "ISO, MDY".to_owned(),
            "server_version" if self.dialect.is_postgresql() => {
                concat!("15.0 (Ancho ", env!("CARGO_PKG_VERSION"), ")").to_owned()
            }
            "planning_timeout" => values::duration_text(self.planning_timeout.unwrap_or_default()),
            "statement_timeout" => values::duration_text(self.statement_timeout.unwrap_or_default()),
            "result_endpoints" => self.result_endpoints().to_string(),
            "schema" => {
                self.search_path.first().filter(|name| !name.is_empty()).map_or("public", String::as_str).to_owned()
            }
            "search_path" if self.search_path.is_empty() => "public".to_owned(),
            "search_path" => values::names_text(&self.search_path),
            "short_paths" => values::switch_text(self.short_paths()),
            "timezone" => values::zone_text(self.time_zone.as_deref().unwrap_or("UTC"), self.dialect.is_postgresql()),
            "role" => self.role.as_deref().unwrap_or("none").to_owned(),
            "session_authorization" => self.session_authorization.clone().unwrap_or_default(),
            "compute_group" => self.compute_group.clone().unwrap_or_default(),
            "workload_class" => self.workload_class.clone().unwrap_or_default(),
            name => FIXED.iter().find(|fixed| fixed.0 == name).map_or("", |fixed| fixed.1).to_owned(),
        })
    }

    /// Changes a setting; without a value, to its default.
    ///
    /// # Errors
    /// `Invalid` for an unknown name or a bad value; `Unsupported` for another value of a fixed setting.
    pub fn set(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        // As in PostgreSQL, a custom setting is empty after a reset, and no longer unknown.
        if let Some(custom) = Self::custom(name) {
            return self.set_other(&custom, Some(value.unwrap_or_default().to_owned()));
        }
        let name = Self::canonical(name)?;
        if value.is_some_and(|value| value.len() > MAX_VALUE_BYTES || value.contains(char::is_control)) {
            let text = format!("{name} takes at most {MAX_VALUE_BYTES} bytes, and no control characters");
            return Err(Error::invalid(text));
        }
        if let Some(parameter) = postgresql::find(name) {
            return self.set_other(name, parameter.checked(value)?);
        }
        let bad = |expected: &str| {
            Error::invalid(format!("invalid value {:?} for {name}; expected {expected}", value.unwrap_or_default()))
                .with(Condition::BadArgument)
        };
        let timeout = || {
            let expected = "milliseconds or a duration such as '30s' or '5min', of at most 24 days";
            value.map(|value| values::duration(value).ok_or_else(|| bad(expected))).transpose()
        };
        match name {
            "application_name" => self.application_name = value.filter(|v| !v.is_empty()).map(str::to_owned),
            "default_transaction_isolation" | "transaction_isolation" => {
                let level = |value: &str| Isolation::named(value).ok_or_else(|| bad(Isolation::EXPECTED));
                self.isolation = value.map(level).transpose()?;
            }
            "dialect" => {
                let named = value.map_or(Some(self.default_dialect), SqlDialect::named);
                self.dialect = named.ok_or_else(|| bad("ancho or postgresql"))?;
            }
            "planning_timeout" => self.planning_timeout = timeout()?.filter(|limit| !limit.is_zero()),
            "statement_timeout" => self.statement_timeout = timeout()?,
            "result_endpoints" => {
                let count =
                    value.unwrap_or("1").trim().parse::<usize>().ok().filter(|count| (1..=MAX_PARTS).contains(count));
                let count = count.ok_or_else(|| bad(&format!("a number from 1 to {MAX_PARTS}")))?;
                self.result_endpoints = (count > 1).then_some(count);
            }
            "schema" => self.search_path = value.filter(|v| !v.is_empty()).map(str::to_owned).into_iter().collect(),
            "search_path" if matches!(value, Some("" | "\"\"")) => self.search_path = vec![String::new()],
            "search_path" => {
                let path = values::names(value.unwrap_or_default())
                    .filter(|path| path.len() <= MAX_SCHEMAS && values::names_text(path).len() <= MAX_VALUE_BYTES);
                self.search_path = path.ok_or_else(|| bad(&format!("at most {MAX_SCHEMAS} names between commas")))?;
            }
            "short_paths" => {
                self.plans_every_statement = !values::switch(value.unwrap_or("on")).ok_or_else(|| bad("on or off"))?;
            }
            "default_transaction_read_only" | "transaction_read_only" => {
                self.default_read_only = values::switch(value.unwrap_or("off")).ok_or_else(|| bad("on or off"))?;
            }
            "client_min_messages" => {
                let level = |value: &str| MESSAGE_LEVELS.into_iter().find(|level| level.eq_ignore_ascii_case(value));
                self.message_level =
                    value.map(|value| level(value).ok_or_else(|| bad("notice, warning or error"))).transpose()?;
            }
            "timezone" => {
                let zone = values::time_zone(value.unwrap_or("UTC"))
                    .ok_or_else(|| bad("a time zone such as 'Europe/Madrid' or '+02:00'"))?;
                self.time_zone = Some(zone).filter(|zone| zone != "UTC");
            }
            "role" => self.role = value.filter(|v| *v != "none").map(str::to_owned),
            "session_authorization" => self.session_authorization = value.map(str::to_owned),
            "compute_group" => self.compute_group = value.filter(|v| !v.is_empty()).map(str::to_owned),
            "workload_class" => self.workload_class = value.filter(|v| !v.is_empty()).map(str::to_owned),
            _ => value.map_or(Ok(()), |value| check_fixed(name, value))?,
        }
        Ok(())
    }

    /// The settings that differ from the defaults, for a cookie or a ticket.
    pub(crate) fn changed(&self) -> BTreeMap<String, String> {
        let is_set = [
            self.application_name.is_some(),
            self.message_level.is_some(),
            self.compute_group.is_some(),
            self.isolation.is_some(),
            self.default_read_only,
            self.dialect.is_postgresql(),
            self.planning_timeout.is_some(),
            self.result_endpoints.is_some(),
            self.role.is_some(),
            !self.search_path.is_empty(),
            self.session_authorization.is_some(),
            self.plans_every_statement,
            self.statement_timeout.is_some(),
            self.time_zone.is_some(),
            self.workload_class.is_some(),
        ];
        let names = VARIABLE.into_iter().zip(is_set).filter(|(_, is_set)| *is_set);
        // Earlier releases cannot read a zone as PostgreSQL shows it.
        let value = |name: &str| if name == "timezone" { self.time_zone.clone() } else { self.get(name).ok() };
        let others = self.others().map(|(name, value)| (name.clone(), value.clone()));
        names.filter_map(|(name, _)| Some((name.to_owned(), value(name)?))).chain(others).collect()
    }

    /// The inverse of [`Self::changed`]. The values come from a client, so they are checked again.
    pub(crate) fn restored(changed: &BTreeMap<String, String>) -> Result<Self> {
        let mut settings = Self::default();
        for (name, value) in changed {
            settings.set(name, Some(value))?;
        }
        Ok(settings)
    }
}

/// The setting that holds the value of one that is only a view of it.
pub(super) fn stored_as(name: &str) -> &str {
    match name {
        "schema" => "search_path",
        "transaction_isolation" => "default_transaction_isolation",
        "transaction_read_only" => "default_transaction_read_only",
        name => name,
    }
}

/// Whether PostgreSQL cannot change it either.
pub(super) fn is_read_only(name: &str) -> bool {
    name.starts_with("server_") || name.starts_with("max_") || name == "integer_datetimes"
}

fn check_fixed(name: &str, value: &str) -> Result<()> {
    let is_given = |known: &str| known.eq_ignore_ascii_case(value.trim());
    match FIXED.iter().find(|fixed| fixed.0 == name) {
        Some((_, actual, same)) if !is_given(actual) && !same.iter().copied().any(is_given) => {
            let error = Error::unsupported(format!("{name} = {value:?} is not supported; it is always '{actual}'"));
            Err(if is_read_only(name) { error.with(Condition::ReadOnlySetting) } else { error })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_normalized_and_survive_a_round_trip() {
        for (name, value, shown) in [
            ("TimeZone", "europe/madrid", "Europe/Madrid"),
            ("time_zone", "-7", "-07:00"),
            ("timezone", "5.5", "+05:30"),
            ("timezone", "+00:00", "UTC"),
            ("timezone", "<+05:30>-05:30", "+05:30"),
            ("statement_timeout", "1500", "1500ms"),
            ("statement_timeout", "120 s", "2min"),
            ("statement_timeout", "0.0001s", "1ms"),
            ("statement_timeout", "0", "0"),
            ("planning_timeout", "1.5h", "90min"),
            ("search_path", r#" a,B , "c,""d" "#, r#"a, "B", "c,""d""#),
            ("search_path", "", "\"\""),
            ("result_endpoints", "64", "64"),
            ("dialect", "PostgreSQL", "postgresql"),
            ("short_paths", "FALSE", "off"),
            ("workload_class", "default", "default"),
            ("compute_group", "bi", "bi"),
            ("default_transaction_isolation", "SNAPSHOT", "repeatable read"),
            ("transaction_isolation", "Serializable", "serializable"),
            ("schema", "a, b", "a, b"),
            ("application_name", "é; \"x\"", "é; \"x\""),
            ("client_encoding", "utf-8", "UTF8"),
            ("work_mem", "1.5GB", "1536MB"),
            ("lock_timeout", "120000", "2min"),
            ("synchronous_commit", "false", "off"),
        ] {
            let mut settings = Settings::default();
            settings.set(name, Some(value)).unwrap();
            assert_eq!(settings.get(name).unwrap(), shown, "{name} = {value}");
            assert_eq!(Settings::restored(&settings.changed()).unwrap(), settings, "{name} = {value}");
            settings.set(name, None).unwrap();
            assert_eq!(settings, Settings::default(), "{name}");
        }
    }

    #[test]
    fn bad_names_and_values_change_nothing() {
        let long = "x".repeat(MAX_VALUE_BYTES + 1);
        for (name, value) in [
            ("worker_mem", "1"),
            ("work_mem", "1"),
            ("lc_collate", "C"),
            ("array_nulls", "off"),
            ("timezone", "Mars/Olympus"),
            ("timezone", "+25:00"),
            ("timezone", ""),
            ("statement_timeout", "-1"),
            ("statement_timeout", "soon"),
            ("statement_timeout", "25d"),
            ("search_path", "a,,b"),
            ("result_endpoints", "0"),
            ("result_endpoints", "65"),
            ("dialect", "mysql"),
            ("short_paths", "maybe"),
            ("search_path", "\"a"),
            ("application_name", "a\nb"),
            ("application_name", long.as_str()),
            ("client_encoding", "LATIN1"),
            ("transaction_isolation", "strict"),
        ] {
            let mut settings = Settings::default();
            let error = settings.set(name, Some(value)).unwrap_err();
            assert!(error.message.contains(name), "{error}");
            assert_eq!(settings, Settings::default());
        }
    }
}
