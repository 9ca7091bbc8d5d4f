//! Datasets whose source is a query of this cluster. Their loads and refreshes are those of every dataset.
//!
//! * `graph` – what each reads, and whether that has changed
//! * `plan` – the query on one snapshot, with its owner's privileges
//! * `applying` – the `localpod:` datasets and `views` of a spec
//! * `materialized` – the first load of a materialized view
//! * `refresh` – an incremental refresh; `state`: what a full one stores for it
pub(super) mod applying;
pub(super) mod graph;
pub(crate) mod materialized;
pub(crate) mod plan;
pub(super) mod refresh;
pub(super) mod state;
