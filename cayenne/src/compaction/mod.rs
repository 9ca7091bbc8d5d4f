//! Rewriting small, old and thinned-out files as few full ones, beside readers and writers.
//!
//! * [`policy`] says which files: a pure function;
//! * [`resources`] holds memory and disk space for sorting;
//! * [`pass`] rewrites what was picked, in the table's [`RowOrder`](crate::RowOrder);
//! * `order` chooses one where none is declared, from what `zones` show; `sort` applies it;
//! * `learn` takes on the order that scans would gain from;
//! * `reorder` rewrites files only for their order;
//! * [`build_indexes`] makes secondary indexes for files that have none;
//! * `cold` rewrites files before and after they go to the cold tier;
//! * [`runner`] does so in the background for all partitions of a process, and `schedule` says when.

pub(crate) mod build_indexes;
mod cold;
mod learn;
mod order;
pub(crate) mod pass;
pub(crate) mod policy;
mod reorder;
pub(crate) mod resources;
pub(crate) mod runner;
mod schedule;
mod sort;
mod zones;

pub use pass::CompactionReport;
pub use policy::CompactionTrigger;
pub use resources::{CompactionResources, DEFAULT_MEMORY_FRACTION};
pub use runner::{CompactionRunner, CompactionRunnerOptions, CompactionStats};
