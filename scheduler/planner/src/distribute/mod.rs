//! Cuts a plan into stages and routes each task to the owner of its partitions.
//!
//! [`topology`] is the view of the cluster that a query is planned on. [`guard`] rejects a plan that would not read each
//! partition exactly once.
pub(crate) mod compute_group;
mod demand;
mod detector;
pub(crate) mod gather;
pub mod guard;
pub(crate) mod handlers;
mod health;
pub mod partitioners;
mod probes;
pub(crate) mod slots;
pub mod suspects;
pub mod topology;
