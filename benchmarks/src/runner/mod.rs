//! The suite runner: the same queries on several engines in turn, timed and verified.

mod case;
mod cayenne_tables;
mod chart;
mod clickhouse;
mod clients;
mod datafusion;
mod duckdb;
mod embedded;
mod engine;
mod flight_sql;
mod report;
mod suite;
mod summary;

pub use self::datafusion::DataFusionEngine;
pub use case::Workload;
pub use chart::chart;
pub use clickhouse::ClickHouseEngine;
pub use clients::{ClientsReport, ClientsResult, run_clients};
pub use duckdb::DuckDbEngine;
pub use engine::{ClientRun, ConcurrentRun, SqlEngine, TimedResult};
pub use flight_sql::FlightSqlEngine;
pub use report::{EngineResult, QueryReport, Report};
pub use suite::{SuiteOptions, run_suite, run_workload};
pub use summary::Summary;
