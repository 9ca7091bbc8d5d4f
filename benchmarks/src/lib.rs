//! TPC-H data, queries and answers, the comparison of results, and the suite that runs the same
//! queries on several engines in turn.
//!
//! * [`tpch`]: tables, generator, queries and reference answers;
//! * [`tpcds`]: the same for TPC-DS, from a generator package;
//! * [`events`]: the same for event analytics;
//! * [`dataset`]: the generated tables of each, as engines load them;
//! * [`compare`]: equality of results under SQL's rules, also used by the differential tests;
//! * [`runner`]: engines behind one trait and [`runner::run_suite`];
//! * [`scale_out`]: CPU time by the number of executors;
//! * [`storage`]: what writes, look-ups and changed tables cost, next to DuckDB and SQLite;
//! * [`short`]: look-ups and small writes from many clients, next to DuckDB and PostgreSQL;
//! * [`findings`]: the figures and failures of a run in sections;
//! * [`clients`]: concurrent clients, checked answers and alternating rounds, for such sections;
//! * [`load`]: how fast files load, next to DuckDB;
//! * [`refresh`]: how fast and how fresh a dataset's copy of its source is;
//! * [`postgres`]: a PostgreSQL server of one's own, also used by the end-to-end tests;
//! * [`s3`]: an S3 server of one's own, also used by the end-to-end tests;
//! * [`python`]: the virtual environment with the pinned Python peers.

pub mod clients;
pub mod compare;
pub mod dataset;
pub mod events;
pub mod findings;
mod generator;
pub mod load;
mod measure;
mod peer;
pub mod postgres;
pub mod python;
pub mod refresh;
pub mod runner;
pub mod s3;
pub mod scale_out;
pub mod short;
pub mod storage;
pub mod tpcds;
pub mod tpch;
