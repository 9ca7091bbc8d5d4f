//! Rewrites and checks of logical plans.
pub mod intervals;
pub mod misplaced;
pub mod parameters;
pub mod result_types;
pub mod set_ops;
pub mod unsupported;
