//! Plan nodes of Ancho's own, and what carries them between processes.
//!
//! * [`scan`] – the leaf of every query: partitions pinned to their owners
//! * [`aggregate_scan`] – makes that leaf return the states of a maintained aggregate; [`aggregate_call`] reads them without a plan
//! * [`change_scan`] – makes it return the change between two versions
//! * [`split_scan`] – the node of the snapshot, stable, file and source scans
//! * [`snapshot_scan`] – the leaf of what reads a snapshot in an object store
//! * [`stable_scan`] – the leaf of what executors with another plan key read, and that of cached small tables
//! * [`write`] – routes rows to the owners of their partitions
//! * [`changes`] – what the rows that a write is given stand for
//! * [`row_ids`] – hidden columns that name stored rows
//! * [`pace`], [`pacing`] – what keeps operators from holding a thread for long, and where it goes
//! * [`join_filters`] – the keys of a join's build side filter the scans on its probe side
//! * `top_rows` – a sort with a limit lets its scan read only the first rows whole
//! * [`group_top_n`] – drops rows that cannot be among the first of their group
//! * [`salt`] – an extra join key that spreads the rows of hot keys
//! * [`window_pieces`] – cuts large window partitions into ranges of their order
//! * [`exchange`] – fewer streams and bytes between stages
//! * [`figures`] – what our nodes tell `EXPLAIN ANALYZE`
//! * [`file_scan`] – the leaf of what reads source files
//! * [`source_scan`] – the leaf of what reads a remote source
//! * [`csv`] – the CSV source of release 0.1.0, kept for its public items
//! * [`codec`] – all of them, as bytes
//! * [`host`] – what an executor offers to the leaf
//! * [`router`] – the sending side of a write
//! * [`channels`] – connections between processes
//! * [`calls`] – calls to workers: errors that name both ends, and tasks that are kept alive
//! * [`one_call`] – a task that the scheduler reads is sent, started and read in one call
//! * [`reports`] – every task reports what it took
//! * [`profile`] – what the stages of a statement did, and how far they are
//! * [`running`] – queries whose stages run in this process
//! * [`budget`] – a query's part of a node's memory and spill space
//! * [`memory_settings`] – settings that a task chooses from the free memory
//! * [`session`] – what every session has in common, on schedulers and executors
pub mod aggregate_call;
pub mod aggregate_scan;
mod back_pressure;
pub mod bucket_route;
pub mod budget;
pub mod calls;
pub mod change_scan;
pub mod changes;
pub mod channels;
pub(crate) mod codec;
#[cfg(test)]
mod deep_plans;
mod default_options;
pub mod difference_call;
pub mod exchange;
pub mod file_scan;
pub mod file_write;
pub mod fitting;
pub mod forward;
pub mod group_top_n;
pub mod host;
pub mod join_filters;
mod keep_alive;
pub mod layout_calls;
mod local_plan;
pub mod memory_settings;
pub mod one_call;
pub mod pace;
pub mod pacing;
mod packed_row_ids;
pub mod parameters;
pub mod profile;
pub(crate) mod reports;
mod round_robin;
pub mod router;
pub mod row_changes;
pub mod row_checks;
pub mod running;
pub mod salt;
pub mod scan;
pub mod session;
pub mod small_batches;
pub mod snapshot_scan;
pub mod source_scan;
pub mod split_scan;
pub mod stable_scan;
pub mod task_functions;
mod task_root;
mod task_span;
pub mod teardown;
pub mod template;
mod top_rows;
mod undelivered;
pub mod window_pieces;
pub mod write;
