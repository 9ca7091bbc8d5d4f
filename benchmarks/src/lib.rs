//! TPC-H data, queries and answers, the comparison of results, and the suite that runs the same
//! queries on several engines in turn.
//!
//! * [`tpch`]: tables, generator, queries and reference answers;
//! * [`tpcds`]: the same for TPC-DS, from a generator package;
//! * [`dataset`]: the generated tables of either, as engines load them;
//! * [`compare`]: equality of results under SQL's rules, also used by the differential tests;
//! * [`runner`]: engines behind one trait and [`runner::run_suite`];
//! * [`storage`]: what writes, look-ups and changed tables cost, next to DuckDB and SQLite;
//! * [`load`]: how fast files load, next to DuckDB;
//! * [`python`]: the virtual environment with the pinned Python peers.

pub mod compare;
pub mod dataset;
pub mod load;
mod peer;
pub mod python;
pub mod runner;
pub mod storage;
pub mod tpcds;
pub mod tpch;
