//! The suite runner: the same queries on several engines in turn, timed and verified.

#[cfg(feature = "bench")]
mod case;
mod cayenne_tables;
#[cfg(feature = "bench")]
mod chart;
#[cfg(feature = "bench")]
mod clickhouse;
#[cfg(feature = "bench")]
mod clients;
mod datafusion;
#[cfg(feature = "bench")]
mod duckdb;
#[cfg(feature = "bench")]
mod embedded;
mod engine;
mod flight_sql;
#[cfg(feature = "bench")]
mod report;
#[cfg(feature = "bench")]
mod suite;
#[cfg(feature = "bench")]
mod summary;

pub use self::datafusion::DataFusionEngine;
#[cfg(feature = "bench")]
pub use case::Workload;
#[cfg(feature = "bench")]
pub use chart::chart;
#[cfg(feature = "bench")]
pub use clickhouse::ClickHouseEngine;
#[cfg(feature = "bench")]
pub use clients::{ClientsReport, ClientsResult, run_clients};
#[cfg(feature = "bench")]
pub use duckdb::DuckDbEngine;
pub use engine::{ClientRun, ConcurrentRun, SqlEngine, TimedResult};
pub use flight_sql::FlightSqlEngine;
#[cfg(feature = "bench")]
pub use report::{EngineResult, QueryReport, Report};
#[cfg(feature = "bench")]
pub use suite::{SuiteOptions, run_suite, run_workload};
#[cfg(feature = "bench")]
pub use summary::Summary;
