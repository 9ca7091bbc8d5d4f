//! Runs one SQL statement.
//!
//! [`statement`] parses and classifies it. `query`, `update` and `prepare` dispatch to the module of its kind.
pub mod alter;
mod analyze;
mod arrow_types;
mod caching;
pub mod catalog;
mod cluster_by;
mod constraints;
pub mod copy;
pub mod ddl;
mod discard;
pub mod dml;
pub(crate) mod explain;
pub(crate) mod grants;
pub(crate) mod ingest;
mod kill;
pub(crate) mod materialized;
mod names;
mod partition_by;
mod parts;
pub(crate) mod prepare;
mod query;
mod replay;
mod resume;
mod serializable;
pub mod settings;
mod show_create;
pub mod snapshot_sql;
pub mod statement;
mod text_columns;
mod through;
mod transactional;
pub(crate) mod undo;
mod update;
pub mod users;
mod vacuum;
pub mod views;
