//! What writes, look-ups and scans of changed tables cost, next to DuckDB and SQLite on the same rows and cores.
//!
//! The parts that a client of a cluster sees run through Flight SQL; look-ups by key and the size of files are those of
//! the storage engine in this process. After every change both sides must hold the same rows.
//!
//! That is the section `peers`. Each other one of [`SECTIONS`] measures one storage feature against Ancho without it.

mod aggregates;
mod bench;
mod cluster;
mod clustering;
mod cold_tier;
mod index_joins;
mod keys;
mod lookups;
pub(crate) mod peer;
mod report;
mod scan_metrics;
mod scrub;
mod sections;
pub(crate) mod tables;
mod transactions;
mod write_back;

pub use bench::{BenchOptions, Cluster, ClusterShape, Host, StorageBench};
pub use cluster::{Loader, StorageOptions, run_storage};
pub use report::StorageReport;
pub use sections::{SECTIONS, Section};
