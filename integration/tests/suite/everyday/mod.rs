//! Views, schemas, sessions, constraints, and what clients ask of Flight SQL and HTTP.
mod catalog;
mod constraints;
mod sessions;
mod text_types;
