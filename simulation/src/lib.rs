//! A seeded simulation of the control plane.
//!
//! Schedulers, executors and clients run in one thread, on a simulated clock and a simulated network, and one seed decides
//! everything: delays, losses, repetitions, cut ways, crashes with and without their disk, processes that stop and go on,
//! elections, clocks of different speed and wall clocks that jump. The `oracle` checks the named invariants after each step.
//!
//! What decides is the product's own code, called from a thin simulated process around it:
//!
//! | of the product | in the simulation |
//! |---|---|
//! | `ClusterState::apply`, its stored form, `violations`, the memory of requests | applied by each scheduler from its own log |
//! | `placement::{plan, stamp, moves, replicas, failover, departures}`, `sessions::absence` | the leader, before it writes |
//! | `commit` | any scheduler, from a prepared write to its end |
//! | `sessions::moving` | the leader, who carries moves on |
//! | `sessions::{ledger, claims, assignments}` | the leader's end of a session |
//! | `snapshot::{change::step, Head}` | any scheduler, when it publishes or pins in the simulated `store` |
//! | `collector::Sweep`, `host::disk_cache::plan` | the leader's sweeps, and the executors' evictions and fills of data files |
//! | `Lease`, `Unacknowledged`, `Assignments`, `host::tenure` | the executor's end of it, and its partitions |
//!
//! The log under it is a model (`raft`) with the rules of the library, as are the calls of a write and of a read between these
//! decisions (`scheduler`) and the disk (`disk`).
//!
//! The README says how to run seeds, and how to remove a fencing check.
//!
//! A new command of the state needs a place that proposes it (`scheduler`) and, where it promises something, a check in the
//! `oracle`; everything it does to assignments and epochs is checked without being named.
mod client;
mod clock;
mod context;
mod disk;
mod executor;
mod fault;
mod fence;
mod files;
mod message;
mod network;
mod oracle;
mod raft;
mod run;
mod scheduler;
mod settings;
mod store;
mod world;

pub use fence::Fence;
pub use oracle::Counts;
pub use run::{Report, run};
