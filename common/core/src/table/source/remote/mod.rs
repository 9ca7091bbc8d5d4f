//! Sources that are not plain files: databases, change streams, lake tables and HTTP endpoints.
#[doc(hidden)]
pub mod cdc;
#[doc(hidden)]
pub mod databricks;
pub mod debezium;
#[doc(hidden)]
pub mod dynamodb;
#[doc(hidden)]
pub mod flight_sql;
pub mod http;
pub mod lake;
#[doc(hidden)]
pub mod localpod;
#[doc(hidden)]
pub mod mapping;
#[doc(hidden)]
pub mod mongodb;
pub mod mysql;
pub mod postgres;
mod rules;
#[doc(hidden)]
pub mod schema_registry;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use self::http::pagination::Pagination;
use super::Secret;
use crate::runtime::error::Result;

pub(super) const SUPPORTED: &str = "use file://, s3://, gs://, abfss://, http(s)://, postgres:, mysql:, mongodb:, dynamodb:, flightsql:, \
    debezium:, cdc:, localpod:, databricks:, delta_lake: or iceberg:";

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
    /// `mongodb:collection`
    Mongodb,
    /// `cdc:name`
    Cdc,
    /// `localpod:dataset`
    Localpod,
    /// `dynamodb:table`
    Dynamodb,
    /// `databricks:catalog.schema.table`
    Databricks,
    /// `flightsql:table` or `spice.ai/…`
    #[serde(rename = "flightsql")]
    FlightSql,
}

/// What is known of a kind of source without its connector, which a build may lack.
pub(crate) struct Declaration {
    /// The values of `refresh_mode`, the default first.
    pub(crate) modes: &'static [&'static str],
    /// Whether `from` names a table or topic, instead of a URL.
    is_database: bool,
    problems: fn(&Remote) -> Vec<Problem>,
    /// Whether the source, with its parameters, needs cluster version 3 in the given refresh mode.
    needs_version_3: fn(&Remote, &str) -> bool,
    /// Whether a key of `params` has no effect.
    pub(super) is_ignored: fn(&str) -> bool,
    /// The local files that using the source opens.
    pub(super) local_paths: fn(&Remote) -> Result<Vec<String>>,
}

impl RemoteKind {
    pub(crate) fn declaration(self) -> Declaration {
        match self {
            Self::Postgres => Declaration {
                modes: &["full", "append", "changes", "disabled"],
                is_database: true,
                problems: postgres::problems,
                needs_version_3: |remote, _| {
                    postgres::trims_char(remote) == Some(true) || postgres::EVENT_TRIGGERS.get(remote).is_some()
                },
                is_ignored: postgres::is_ignored,
                local_paths: |remote| Ok(Vec::from_iter(postgres::ConnectOptions::resolve(remote)?.root_certificate)),
            },
            Self::Mysql => Declaration {
                modes: &["full", "append", "changes", "disabled"],
                is_database: true,
                problems: mysql::problems,
                needs_version_3: mysql::needs_version_3,
                is_ignored: mysql::is_ignored,
                local_paths: |remote| Ok(Vec::from_iter(mysql::ConnectOptions::resolve(remote)?.root_certificate)),
            },
            Self::Debezium => Declaration {
                modes: &["changes"],
                is_database: true,
                problems: debezium::problems,
                needs_version_3: |remote, _| debezium::needs_version_3(remote),
                is_ignored: debezium::is_ignored,
                local_paths: debezium::local_paths,
            },
            Self::DeltaLake | Self::Iceberg => Declaration {
                modes: &["full", "append", "disabled"],
                is_database: false,
                problems: lake::problems,
                needs_version_3: |remote, _| lake::needs_version_3(remote),
                is_ignored: |_| false,
                local_paths: lake::local_paths,
            },
            Self::Http => Declaration {
                modes: &["full", "caching", "disabled"],
                is_database: false,
                problems: http::problems,
                needs_version_3: |remote, _| Pagination::of(remote) != Pagination::Unstated,
                is_ignored: |_| false,
                local_paths: |remote| http::Options::of(remote)?.root_certificate.iter().map(Secret::resolve).collect(),
            },
            Self::Mongodb => mongodb::DECLARATION,
            Self::Cdc => cdc::DECLARATION,
            Self::Localpod => localpod::DECLARATION,
            Self::Dynamodb => dynamodb::DECLARATION,
            Self::Databricks => databricks::DECLARATION,
            Self::FlightSql => flight_sql::DECLARATION,
        }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn is_database(self) -> bool {
        self.declaration().is_database
    }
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

    pub(crate) fn needs_version_3(&self, refresh_mode: &str) -> bool {
        mapping::is_used(self) || (self.kind.declaration().needs_version_3)(self, refresh_mode)
    }

    /// Checks `from` and `params` without resolving secrets or contacting the source.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let params = self.own_params().map(|(key, value)| (key.clone(), value.clone())).collect();
        let own = Self { kind: self.kind, from: self.from.clone(), params };
        (self.kind.declaration().problems)(&own).into_iter().chain(mapping::problems(self)).collect()
    }
}
