//! Views, schemas, sessions, constraints, and what clients ask of Flight SQL and HTTP.
mod added_columns;
mod booleans;
mod catalog;
mod clauses;
pub(crate) mod constraints;
mod foreign_keys;
mod generated_columns;
mod notices;
mod sessions;
mod text_types;
mod unique_across;
