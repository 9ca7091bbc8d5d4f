//! Workarounds for wrong results and failures in the query libraries.
//!
//! Each file names its upstream report and has a canary: a test that runs a query on unmodified DataFusion and passes
//! only on the failure that it names. When an upgrade fails a canary, remove that workaround. The right answers are
//! held by the SQL corpus (`integration/sql/`).
pub mod barrier;
#[cfg(test)]
pub(crate) mod canary;
pub mod casts;
pub mod correlated;
pub mod float_precision;
pub mod functions;
pub(crate) mod group_by;
pub mod logical;
pub mod operators;
pub mod options;
pub mod sort_keys;
pub mod subquery_order;
pub mod table_calls;
pub(crate) mod time_units;
pub mod unread_probe;
pub mod volatile_ctes;
