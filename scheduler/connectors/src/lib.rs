//! Reads the outside sources of datasets and of `COPY`.
pub mod file;
