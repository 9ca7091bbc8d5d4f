//! Sources that are not plain files: databases, change streams, lake tables and HTTP endpoints.
pub mod debezium;
pub mod http;
pub mod lake;
pub mod mysql;
pub mod postgres;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Secret;
use crate::runtime::error::Result;

pub(super) const SUPPORTED: &str =
    "use file://, s3://, gs://, abfss://, http(s)://, postgres:, mysql:, debezium:, delta_lake: or iceberg:";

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

impl RemoteKind {
    pub(crate) fn declaration(self) -> Declaration {
        match self {
            Self::Postgres => Declaration {
                modes: &["full", "append", "changes", "disabled"],
                is_database: true,
                problems: postgres::problems,
                is_ignored: postgres::is_ignored,
                local_paths: |remote| Ok(Vec::from_iter(postgres::ConnectOptions::resolve(remote)?.root_certificate)),
            },
            Self::Mysql => Declaration {
                modes: &["full", "append", "disabled"],
                is_database: true,
                problems: mysql::problems,
                is_ignored: mysql::is_ignored,
                local_paths: |remote| Ok(Vec::from_iter(mysql::ConnectOptions::resolve(remote)?.root_certificate)),
            },
            Self::Debezium => Declaration {
                modes: &["changes"],
                is_database: true,
                problems: debezium::problems,
                is_ignored: debezium::is_ignored,
                local_paths: |remote| Ok(Vec::from_iter(debezium::KafkaOptions::resolve(remote)?.root_certificate)),
            },
            Self::DeltaLake | Self::Iceberg => Declaration {
                modes: &["full", "append", "disabled"],
                is_database: false,
                problems: lake::problems,
                is_ignored: |_| false,
                local_paths: lake::local_paths,
            },
            Self::Http => Declaration {
                modes: &["full", "caching", "disabled"],
                is_database: false,
                problems: http::problems,
                is_ignored: |_| false,
                local_paths: |remote| http::Options::of(remote)?.root_certificate.iter().map(Secret::resolve).collect(),
            },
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

    /// Checks `from` and `params` without resolving secrets or contacting the source.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        (self.kind.declaration().problems)(self)
    }
}
