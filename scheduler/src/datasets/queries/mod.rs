//! Datasets whose source is a query of this cluster. Their loads and refreshes are those of every dataset.
//!
//! * `graph` – what each reads, and whether that has changed
//! * `plan` – the query on one snapshot, with its owner's privileges
//! * `monotone` – whether it only gains rows
//! * `cached` – what the plan cache keeps of it between refreshes
//! * `applying` – the `localpod:` datasets and `views` of a spec
//! * `materialized` – the first load of a materialized view
//! * `refresh` – an incremental refresh; `state`: what a full one stores for it
//! * `transactional` – a refresh as a part of a transaction
//! * `input_indexes` – the indexes that it needs in the tables that it reads
pub(super) mod applying;
mod cached;
pub(super) mod graph;
pub(super) mod input_indexes;
pub(crate) mod materialized;
mod monotone;
pub(crate) mod plan;
pub(crate) mod refresh;
pub(super) mod state;
pub(crate) mod transactional;
