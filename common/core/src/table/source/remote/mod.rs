//! Sources that are not plain files: databases, change streams, lake tables and HTTP endpoints.
pub mod cdc;
pub mod databricks;
pub mod debezium;
pub mod dynamodb;
pub mod flight_sql;
pub mod http;
pub mod kafka;
mod kind;
pub mod lake;
pub mod localpod;
pub mod mapping;
pub mod messages;
pub mod mongodb;
pub mod mysql;
pub mod postgres;
mod rules;
pub mod schema_registry;

use std::collections::BTreeMap;

pub use self::kind::RemoteKind;
pub(crate) use self::kind::SUPPORTED;
use super::Secret;
use crate::runtime::error::Result;

/// What is known of a kind of source without its connector, which a build may lack.
pub(crate) struct Declaration {
    /// The values of `refresh_mode`, the default first.
    pub(crate) modes: &'static [&'static str],
    /// Whether `from` names a table or topic, instead of a URL.
    is_database: bool,
    problems: fn(&Remote) -> Vec<Problem>,
    /// Whether a key of `params` has no effect.
    pub(super) is_ignored: fn(&str) -> bool,
    /// The local files that using the source opens.
    pub(super) local_paths: fn(&Remote) -> Result<Vec<String>>,
}

/// A source as declared. It is stored and sent with its secrets as references, which the reading process resolves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remote {
    pub kind: RemoteKind,
    /// The `from` key, with its prefix. It contains no credentials.
    pub from: String,
    /// The `params` key.
    pub params: BTreeMap<String, Secret>,
}

/// What is wrong with a declaration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The key of `params`; `None` for `from`.
    pub param: Option<String>,
    pub message: String,
}

impl Remote {
    /// `from` without the connector's prefix; for HTTP, the whole URL.
    #[must_use]
    pub fn target(&self) -> &str {
        match (self.kind, self.from.split_once(':')) {
            (RemoteKind::Http, _) | (_, None) => &self.from,
            (_, Some((_, target))) => target,
        }
    }

    /// Checks `from` and `params` without resolving secrets or contacting the source.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let params = self.own_params().map(|(key, value)| (key.clone(), value.clone())).collect();
        let own = Self { kind: self.kind, from: self.from.clone(), params };
        (self.kind.declaration().problems)(&own).into_iter().chain(mapping::problems(self)).collect()
    }
}
