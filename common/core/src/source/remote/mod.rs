//! Sources that are not plain files: databases, change streams, lake tables and HTTP endpoints.
pub mod debezium;
pub mod http;
pub mod lake;
pub mod mysql;
pub mod postgres;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Secret;

/// Which connector reads a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RemoteKind {
    /// `postgres:schema.table`
    Postgres,
    /// `mysql:table`
    Mysql,
    /// `debezium:topic`
    Debezium,
    /// `delta_lake:location`
    DeltaLake,
    /// `iceberg:location`
    Iceberg,
    /// `http://…` or `https://…`
    Http,
}

/// A source as declared. It is stored and sent with its secrets as references, which the reading process resolves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
        match self.kind {
            RemoteKind::Postgres => postgres::problems(self),
            RemoteKind::Mysql => mysql::problems(self),
            RemoteKind::Debezium => debezium::problems(self),
            RemoteKind::DeltaLake | RemoteKind::Iceberg => lake::problems(self),
            RemoteKind::Http => http::problems(self),
        }
    }
}
