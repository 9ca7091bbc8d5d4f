//! TPC-H data, queries and answers, the comparison of results, and the suite that runs the same
//! queries on several engines in turn.
//!
//! * [`tpch`]: tables, generator, queries and reference answers;
//! * [`tpcds`]: the same for TPC-DS, from a generator package;
//! * [`events`]: the same for event analytics;
//! * [`dataset`]: the generated tables of each, as engines load them;
//! * [`compare`]: equality of results under SQL's rules, also used by the differential tests;
//! * [`runner`]: engines behind one trait and [`runner::run_suite`];
//! * [`scale_out`]: elapsed and CPU time by the number of executors;
//! * [`storage`]: what writes, look-ups and changed tables cost, next to DuckDB and SQLite;
//! * [`short`]: look-ups and small writes from many clients, next to DuckDB and PostgreSQL;
//! * `dashboard`: short queries next to DuckDB, and beside other work on the same cluster;
//! * `aged`: keyed tables that are written to, next to DuckDB;
//! * `pipeline`: Kafka topics, JSON documents and incremental views;
//! * [`findings`]: the figures and failures of a run in sections;
//! * [`clients`]: concurrent clients, checked answers and alternating rounds, for such sections;
//! * [`load`]: how fast files load, next to DuckDB;
//! * [`refresh`]: how fast and how fresh a dataset's copy of its source is;
//! * [`postgres`]: a PostgreSQL server of one's own, also used by the end-to-end tests;
//! * [`s3`]: an S3 server of one's own, also used by the end-to-end tests;
//! * [`python`]: the virtual environment with the pinned Python peers.
//!
//! With the feature `no-bench`, only what `ancho demo` needs is built.

#[cfg(not(feature = "no-bench"))]
pub mod aged;
#[cfg(not(feature = "no-bench"))]
pub mod clients;
pub mod compare;
#[cfg(not(feature = "no-bench"))]
pub mod conda;
#[cfg(not(feature = "no-bench"))]
pub mod dashboard;
pub mod dataset;
#[cfg(not(feature = "no-bench"))]
pub mod events;
#[cfg(not(feature = "no-bench"))]
pub mod findings;
#[cfg(not(feature = "no-bench"))]
mod generator;
#[cfg(not(feature = "no-bench"))]
pub mod load;
#[cfg(not(feature = "no-bench"))]
pub mod measure;
#[cfg(not(feature = "no-bench"))]
pub mod namespaces;
#[cfg(not(feature = "no-bench"))]
mod output;
#[cfg(not(feature = "no-bench"))]
mod peer;
#[cfg(not(feature = "no-bench"))]
pub mod pipeline;
#[cfg(not(feature = "no-bench"))]
pub mod postgres;
#[cfg(not(feature = "no-bench"))]
pub mod python;
#[cfg(not(feature = "no-bench"))]
pub mod refresh;
#[cfg(not(feature = "no-bench"))]
pub mod resident;
pub mod runner;
#[cfg(not(feature = "no-bench"))]
pub mod s3;
#[cfg(not(feature = "no-bench"))]
pub mod scale_out;
#[cfg(not(feature = "no-bench"))]
pub mod short;
#[cfg(not(feature = "no-bench"))]
pub mod storage;
#[cfg(not(feature = "no-bench"))]
pub mod tpcds;
pub mod tpch;
