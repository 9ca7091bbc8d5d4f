//! Physical optimizer rules. [`rules`] lists them in order; [`hints`] lets a statement disable some.
//! [`cost_phase`] runs before them, on the logical plan, and [`stages`] after them, on the distributed one.
mod bucket_lineage;
pub mod colocate;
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
pub mod rules;
pub mod stages;
pub mod top_n_per_group;
