//! The TPC-DS benchmark. Its rows and its 99 query texts come from a generator package at run time.

mod generate;
mod query;

pub use generate::{DEFAULT_BUCKETS, GeneratedData, generate};
pub use query::{QUERY_COUNT, Query};
