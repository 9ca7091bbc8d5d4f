//! Takes the password out of the URL of a database or a topic. The connector reads the rest, and no error here quotes it.
//!
//! The crate `url` refuses MongoDB's lists of hosts, and would encode a reference.
use std::collections::BTreeMap;

use ancho_core::{
    error::{Error, Result},
    source::Secret,
};

pub(super) struct DatabaseUrl<'a> {
    /// The catalog's `from`, and the prefix of its parameters.
    pub(super) connector: &'static str,
    pub(super) scheme: &'a str,
    pub(super) user: &'a str,
    /// Percent-encoded, as it was written.
    pub(super) password: &'a str,
    pub(super) hosts: &'a str,
    pub(super) database: &'a str,
    pub(super) query: &'a str,
}

impl<'a> DatabaseUrl<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self> {
        let (scheme, rest) = text.trim().split_once("://").unwrap_or_default();
        let (connector, scheme) = match scheme {
            "postgres" | "postgresql" => ("pg", "postgres"),
            "mysql" => ("mysql", scheme),
            "mongodb" | "mongodb+srv" => ("mongodb", scheme),
            "kafka" | "kafka+ssl" => ("kafka", scheme),
            _ => return Err(Error::invalid("the URL must start with postgres://, mysql://, mongodb:// or kafka://")),
        };
        let (login, address) = rest.rsplit_once('@').unwrap_or(("", rest));
        if login.contains(['/', '?', '#']) {
            return Err(Error::invalid(
                "the URL is ambiguous: write `/`, `?`, `#` and `@` in its values as %2F, %3F, %23 and %40",
            ));
        }
        // The user may be a reference, which has a colon of its own.
        let skipped = login.find('}').filter(|_| login.starts_with("${")).unwrap_or(0);
        let colon = login[skipped..].find(':').map(|at| skipped + at);
        let (user, password) = colon.map_or((login, ""), |at| (&login[..at], &login[at + 1..]));
        let (address, query) = address.split_once('?').unwrap_or((address, ""));
        let (hosts, database) = address.split_once('/').unwrap_or((address, ""));
        if hosts.is_empty() || database.is_empty() || query.contains("password=") {
            let last = if connector == "kafka" { "topic" } else { "database" };
            return Err(Error::invalid(format!("write the URL as {scheme}://user:password@host:port/{last}")));
        }
        Ok(Self { connector, scheme, user, password, hosts, database, query })
    }

    pub(super) fn is_topic(&self) -> bool {
        self.connector == "kafka"
    }

    pub(super) fn literal_password(&self) -> Option<&'a str> {
        Some(self.password).filter(|text| !text.is_empty() && !Secret::new(*text).is_reference())
    }

    /// Which database it is.
    pub(super) fn location(&self) -> String {
        format!("{}://{}/{}", self.scheme, self.hosts, self.database)
    }

    /// Whose password it has.
    pub(super) fn account(&self) -> String {
        format!("{} {}", self.user, self.location())
    }

    pub(super) fn catalog_name(&self) -> String {
        self.database.chars().take(63).map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect()
    }

    /// The catalog's `params`, with `reference` for the password. TLS has the default of the database's own client.
    pub(super) fn params(&self, reference: Option<&str>) -> BTreeMap<String, String> {
        let Self { connector, scheme, user, hosts, database, query, .. } = self;
        let login = match reference.unwrap_or(self.password) {
            "" if user.is_empty() => String::new(),
            "" => format!("{user}@"),
            password => format!("{user}:{password}@"),
        };
        let url = format!("{scheme}://{login}{hosts}/{database}?{query}").trim_end_matches('?').to_owned();
        let mut params = BTreeMap::from([(format!("{connector}_connection_string"), url)]);
        let mode = match *connector {
            _ if query.to_lowercase().contains("ssl") => None,
            "pg" => Some("prefer"),
            "mysql" => Some("preferred"),
            _ => None,
        };
        params.extend(mode.map(|mode| (format!("{connector}_sslmode"), mode.to_owned())));
        params
    }
}
