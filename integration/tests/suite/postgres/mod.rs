//! The PostgreSQL protocol, its catalog and its dialect.
mod alterations;
mod casts;
mod catalog;
mod dialect;
mod dumps;
pub(crate) mod harness;
mod infinity;
mod mistakes;
mod numbers;
mod port_limits;
mod protocol;
mod query_forms;
mod raw;
mod schema_scripts;
mod tools;
mod transactions;
mod user_names;
mod values;
