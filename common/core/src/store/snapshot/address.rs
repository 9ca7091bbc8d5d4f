//! Which objects a location stands for, whatever the credentials. Pure.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::table::table_options::cold::{CONNECTION, EXPRESS_CONNECTION, EXPRESS_PATH, LOCATION};

/// A directory or a prefix.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Address {
    url: String,
    /// Empty if the environment decides.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    server: String,
}

impl Address {
    /// Of a URL at a server, which may be empty.
    #[must_use]
    pub fn new(url: &str, server: &str) -> Self {
        let url = match url.trim().strip_prefix("file://") {
            Some(path) => {
                let parts: Vec<&str> = path.split('/').filter(|part| !["", "."].contains(part)).collect();
                format!("file:///{}", parts.join("/"))
            }
            None => url.trim().trim_end_matches('/').to_owned(),
        };
        Self { url, server: server.trim().trim_end_matches('/').to_owned() }
    }

    /// Of the cold tier of a table with these options.
    #[must_use]
    pub fn of_cold_tier(params: &BTreeMap<String, String>) -> Option<Self> {
        let (option, family) = cold_tier_options(params)?;
        Some(Self::new(params.get(option)?, params.get(&format!("{family}endpoint")).map_or("", String::as_str)))
    }

    /// Without a slash at its end.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Whether both name the same server, or neither names one.
    #[must_use]
    pub fn shares_server(&self, other: &Self) -> bool {
        self.server == other.server
    }

    /// The rest of its URL if that is at or below the URL of `root`: nothing, or a path that begins with a slash.
    #[must_use]
    pub fn below(&self, root: &Self) -> Option<&str> {
        self.url.strip_prefix(&root.url).filter(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Its parent, if its last part is `name`.
    #[must_use]
    pub fn parent_of(&self, name: &str) -> Option<Self> {
        let url = self.url.strip_suffix(name)?.strip_suffix('/').filter(|url| !url.ends_with('/'))?;
        Some(Self { url: url.to_owned(), server: self.server.clone() })
    }
}

/// The option that names a table's cold tier, and how the options of its connection begin.
#[must_use]
pub fn cold_tier_options(params: &BTreeMap<String, String>) -> Option<(&'static str, &'static str)> {
    let families = [(LOCATION, CONNECTION), (EXPRESS_PATH, EXPRESS_CONNECTION)];
    families.into_iter().find(|(option, _)| params.get(*option).is_some_and(|url| url.trim().starts_with("s3://")))
}
