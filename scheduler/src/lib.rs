//! The scheduler of Ancho: runs statements, loads datasets and takes snapshots.
//!
//! Each module uses only those after it:
//!
//! * [`node`] – the process, started and stopped in order
//! * `duties` – the list of its background work
//! * `spreading` – automatic partitioning of tables that have grown
//! * `service` – what the front ends call
//! * `short` – look-ups and small inserts, without planning each
//! * `admin` – admin actions
//! * `authorization` – what a user may do
//! * `statements` – SQL statements
//! * [`authentication`] – passwords, tokens, API keys and JWTs
//! * `relayout` – gives a table other partitions while it is in use
//! * `datasets` – tables that are loaded from a source
//! * `context` – what all of these run on
//! * `files` – the files that SQL names
//! * `snapshot` – tables into object stores
//! * `write` – the commit protocol and transactions
//! * `results_cache` – the rows of earlier queries
//! * `retry`, `plan_cache` – planning again, and not planning again
//! * `spool` – what a result or an ingestion keeps for its next attempt
//! * `planning` – where and how long statements are planned
//! * `temporary` – the lifetime of temporary schemas
//! * `departures` – executors that stop, return or stay away; `former_owners` – ends moves once their readers have ended
//! * `compute_groups` – tells their members where partitions are
//! * `version_pins` – keeps the versions that long statements read
//! * `queries`, `admission` – which statements run, and which may
//! * `locks` – the advisory and table locks of sessions
//! * `cold_tier` – deletes the objects of cold tiers that nobody uses
//! * `collector` – the sweep that cold tiers, journals and snapshots share
//! * `scrub` – sources of repairs for the executors, and their findings
//! * `failover` – suspicions to the leader, and its address to the executors
//! * `health` – what probes and Prometheus see of the cluster
//! * `filter_counts` – the filters that all schedulers have seen, for advice on clustering; `reorders` – executors sort by them
//! * `working_columns` – the new columns that statements are filling
//! * `peers` – calls to the other schedulers
//! * `background` – work that outlives its statement
//! * `permit`, `audit` – what a statement needs, and the record of what was done
//!
//! The cluster state, SQL rewrites, planner, connectors and front ends are crates in the directories beside this one.
// Proving that a refresh is `Send` descends through its commit into the types of SQL statements.
#![recursion_limit = "256"]
mod admin;
mod admission;
mod audit;
pub mod authentication;
mod authorization;
mod background;
mod cold_tier;
mod collector;
mod compute_groups;
mod context;
mod datasets;
mod departures;
mod disks;
mod duties;
mod failover;
mod files;
mod filter_counts;
mod former_owners;
mod health;
mod locks;
pub mod node;
mod peers;
mod permit;
mod plan_cache;
mod planning;
mod queries;
mod relayout;
mod reorders;
mod rerun;
mod results_cache;
mod retry;
mod scrub;
mod service;
mod short;
mod snapshot;
mod spool;
mod spreading;
mod statements;
mod store_only;
mod survey;
mod temporary;
mod usage;
mod version_pins;
mod working_columns;
mod write;

pub use self::node::{Scheduler, SchedulerHandle, SchedulerOptions};
pub use self::{
    snapshot::journals::clean as clean_journals,
    statements::{ingest::ingested_table, statement::Statement},
};
