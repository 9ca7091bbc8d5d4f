//! The kinds of remote sources.
use serde::{Deserialize, Serialize};

use super::{
    Declaration, Problem, cdc, databricks, debezium, dynamodb, flight_sql, http, kafka, lake, localpod, mongodb, mysql,
    postgres,
};
use crate::table::source::Secret;

pub(crate) const SUPPORTED: &str = "use file://, s3://, gs://, abfss://, http(s)://, postgres:, mysql:, mongodb:, dynamodb:, flightsql:, \
    kafka:, debezium:, cdc:, localpod:, sink, databricks:, delta_lake: or iceberg:";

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
    /// `kafka:topic`
    Kafka,
    /// `sink` or `sink:name`: there is no source.
    Sink,
}

impl RemoteKind {
    /// The connector that the value of `from` names, if it is a remote one.
    #[must_use]
    pub fn of(from: &str) -> Option<Self> {
        if from.trim().strip_prefix("spice.ai").is_some_and(|rest| rest.starts_with(['/', ':'])) {
            return Some(Self::FlightSql);
        }
        if from.trim() == "sink" {
            return Some(Self::Sink);
        }
        match from.trim().split_once(':')?.0 {
            "http" | "https" => Some(Self::Http),
            // The name of a kind is its prefix.
            prefix => serde_json::from_value(prefix.into()).ok(),
        }
    }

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
                modes: &["full", "append", "changes", "disabled"],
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
                local_paths: debezium::local_paths,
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
            Self::Mongodb => mongodb::DECLARATION,
            Self::Cdc => cdc::DECLARATION,
            Self::Localpod => localpod::DECLARATION,
            Self::Dynamodb => dynamodb::DECLARATION,
            Self::Databricks => databricks::DECLARATION,
            Self::FlightSql => flight_sql::DECLARATION,
            Self::Kafka => kafka::DECLARATION,
            Self::Sink => Declaration {
                modes: &["disabled"],
                is_database: false,
                problems: |remote| {
                    let message = "`sink` has no parameters: remove it";
                    let problem = |name: &String| Problem { param: Some(name.clone()), message: message.to_owned() };
                    remote.params.keys().map(problem).collect()
                },
                is_ignored: |_| false,
                local_paths: |_| Ok(Vec::new()),
            },
        }
    }

    #[must_use]
    pub fn is_database(self) -> bool {
        self.declaration().is_database
    }
}
