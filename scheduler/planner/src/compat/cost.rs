//! Cost-based rewrites of logical plans, at their released path.
pub use crate::optimizer::cost::{Rule, join_order, size};
