//! Rewriting small, old and thinned-out files as few full ones, beside readers and writers.
//!
//! * [`policy`] says which files: a pure function;
//! * [`resources`] holds memory and disk space for sorting;
//! * [`pass`] rewrites what was picked, in the table's [`RowOrder`](crate::RowOrder);
//! * [`build_indexes`] makes secondary indexes for files that have none;
//! * `cold` rewrites files before and after they go to the cold tier;
//! * [`runner`] does so in the background for all partitions of a process, and `schedule` says when.

pub(crate) mod build_indexes;
mod cold;
pub(crate) mod pass;
pub(crate) mod policy;
pub(crate) mod resources;
pub(crate) mod runner;
mod schedule;

pub use pass::CompactionReport;
pub use policy::CompactionTrigger;
pub use resources::{CompactionResources, DEFAULT_MEMORY_FRACTION};
pub use runner::{CompactionRunner, CompactionRunnerOptions, CompactionStats};
