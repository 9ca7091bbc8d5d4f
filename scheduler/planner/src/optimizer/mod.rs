//! Optimizer rules. [`rules`] lists all of them in order; [`hints`] lets a statement disable some.
mod bucket_lineage;
pub mod colocate;
pub(crate) mod cost;
pub mod cost_phase;
pub mod distinct;
pub mod hints;
pub mod hot_keys;
pub mod join_distribution;
pub mod join_filters;
pub mod join_selection;
pub(crate) mod maintained;
pub mod projections;
pub mod pushdown;
pub(crate) mod reduce;
pub mod rules;
pub(crate) mod shared;
pub mod stages;
pub mod top_n_per_group;
