//! Physical optimizer rules. [`rules`] lists them in order; [`hints`] lets a statement disable some.
pub mod colocate;
pub mod hints;
pub mod join_distribution;
pub mod projections;
pub mod pushdown;
pub mod rules;
