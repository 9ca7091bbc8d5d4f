//! Views, schemas, sessions, constraints, and what clients ask of Flight SQL and HTTP.
mod booleans;
mod catalog;
mod constraints;
mod sessions;
mod text_types;
