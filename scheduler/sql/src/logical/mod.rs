//! Rewrites and checks of logical plans.
pub(crate) mod asof_join;
pub mod client_types;
pub mod collations;
pub(crate) mod equal_sets;
pub(crate) mod intervals;
pub mod parameters;
pub mod result_types;
pub mod set_ops;
pub mod text_types;
pub(crate) mod unsupported;
