//! Snapshots of tables in object stores, made by whichever scheduler holds the table's lease.
//!
//! ```text
//!   lease through the log ─► owners upload their partitions ─► set ─► head, by a conditional write ─► noted in the log
//! ```
//!
//! A snapshot is one table at one commit. What is uploaded before the head changes is named by nobody; what happens after it
//! changes nothing in the store. So a scheduler may die, or be overtaken, at any point.
//!
//! * [`publisher`] – makes a snapshot
//! * `lease` – the right to, kept while the work goes on
//! * `place` – where snapshots of a table go, and whether that place can be trusted
//! * [`contents`] – what is listed, and the rows of a snapshot; `pins`: which one readers are given; `room`: whether its copy fits
//! * [`automatic`] – snapshots that are made automatically; `due`: when; `withheld`: why they are refused
//! * `warnings` – settings that have no effect
//! * `cleanup` – what no snapshot names goes; [`journals`]: what no journal does
//! * `inventory` – whether what a snapshot names is there; `verify`: and unchanged
//! * `history` – former versions of journals; `filed`: the snapshots of a name; `past`: both, for the planner
//! * `metrics` – what is counted
//! * `backups` – journals that follow the commits of their tables; `checkpoints`: and their compactions
pub mod automatic;
pub(crate) mod backups;
pub(crate) mod checkpoints;
mod cleanup;
pub mod contents;
mod due;
pub(crate) mod filed;
pub(crate) mod history;
mod inventory;
pub mod journals;
mod lease;
pub(crate) mod metrics;
pub(crate) mod past;
mod pins;
mod place;
pub mod publisher;
mod room;
mod verify;
pub(crate) mod warnings;
mod withheld;

pub use self::publisher::Publisher;
