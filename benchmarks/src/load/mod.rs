//! How fast TPC-H's `lineitem` loads from Parquet files and from one CSV file, next to DuckDB on the same cores.

mod checksum;
mod duckdb;
mod input;
mod report;

pub use checksum::Checksum;
pub use duckdb::load_in_duckdb;
pub use input::{FileFormat, Input};
pub use report::{FormatReport, LoadReport, ProcessMemory};
