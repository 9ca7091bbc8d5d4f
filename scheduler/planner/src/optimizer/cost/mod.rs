//! Cost-based rewrites of logical plans. `optimizer::cost_phase` runs them, once, after the logical optimizer.
//!
//! * [`size`] – what a join's input weighs, and how it reaches the other input
//! * [`join_order`] – the rule that orders inner joins. It reads a `region` of the plan as a `graph` of relations, and
//!   `enumerate` finds the cheapest tree for that
//! * `join_plan` – the build side and exchange that a finished join gets
pub(crate) mod buckets;
mod enumerate;
mod graph;
pub(crate) mod infallible;
pub(crate) mod join_order;
pub(crate) mod join_plan;
mod key_ranges;
mod region;
pub mod size;
