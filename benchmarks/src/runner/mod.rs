//! The suite runner: the same queries on several engines in turn, timed and verified.

#[cfg(not(feature = "no-bench"))]
mod case;
mod cayenne_tables;
#[cfg(not(feature = "no-bench"))]
pub(crate) mod chart;
#[cfg(not(feature = "no-bench"))]
mod clickhouse;
#[cfg(not(feature = "no-bench"))]
mod clients;
#[cfg(not(feature = "no-bench"))]
mod conditions;
mod datafusion;
#[cfg(not(feature = "no-bench"))]
mod digest;
#[cfg(not(feature = "no-bench"))]
mod duckdb;
#[cfg(not(feature = "no-bench"))]
mod embedded;
mod engine;
mod flight_sql;
#[cfg(not(feature = "no-bench"))]
mod growth;
#[cfg(not(feature = "no-bench"))]
mod measurement;
mod mixed;
#[cfg(not(feature = "no-bench"))]
mod recording;
#[cfg(not(feature = "no-bench"))]
mod report;
#[cfg(not(feature = "no-bench"))]
mod suite;
#[cfg(not(feature = "no-bench"))]
mod summary;

pub use self::datafusion::DataFusionEngine;
#[cfg(not(feature = "no-bench"))]
pub use case::Workload;
#[cfg(not(feature = "no-bench"))]
pub use chart::chart;
#[cfg(not(feature = "no-bench"))]
pub use clickhouse::ClickHouseEngine;
#[cfg(not(feature = "no-bench"))]
pub use clients::{ClientsReport, ClientsResult, run_clients};
#[cfg(not(feature = "no-bench"))]
pub use conditions::{Conditions, Restart, Writes};
#[cfg(not(feature = "no-bench"))]
pub use duckdb::DuckDbEngine;
pub use engine::{ClientRun, ConcurrentRun, SqlEngine, TimedResult};
pub use flight_sql::FlightSqlEngine;
#[cfg(not(feature = "no-bench"))]
pub use growth::Growth;
#[cfg(not(feature = "no-bench"))]
pub use measurement::{Measurement, Observations, stored_bytes, unix_seconds};
#[cfg(not(feature = "no-bench"))]
pub(crate) use measurement::{geometric_mean_ms, stored_files};
pub use mixed::{MixedLoad, MixedRun, Timing};
#[cfg(not(feature = "no-bench"))]
pub use recording::record;
#[cfg(not(feature = "no-bench"))]
pub use report::{EngineResult, QueryReport, Report};
#[cfg(not(feature = "no-bench"))]
pub use suite::{SuiteOptions, run_suite, run_under};
#[cfg(not(feature = "no-bench"))]
pub use summary::Summary;
