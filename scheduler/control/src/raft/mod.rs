//! Consensus between schedulers: the replicated log that feeds [`ClusterState`](crate::state::ClusterState).
//!
//! [`RaftNode`] is the only thing the rest of the scheduler talks to. `OVERVIEW.md` beside this file tells how
//! a group is formed, restarted, written to and read from.
mod addresses;
mod catalog;
mod channels;
mod chunks;
mod coalesce;
pub(crate) mod compression;
mod database;
mod error;
mod forming;
mod identity;
mod inbound;
mod leadership;
mod log_store;
mod membership;
mod network;
mod node;
mod options;
mod peers;
mod propose;
mod raise;
mod read;
mod reserve;
mod routes;
mod rules;
mod service;
mod snapshot_store;
mod standing;
mod start;
mod state_machine;
pub mod submit;
mod tail;
mod timeline;
mod transfer;
mod types;
mod versions;
mod wire;

#[cfg(test)]
mod tests;

pub use error::{Error, Result};
pub use leadership::Leadership;
pub use membership::Member;
pub use node::{RaftNode, Stamper, Status};
pub use options::RaftOptions;
pub use service::{MAX_MESSAGE_BYTES, SchedulerService, SessionHandler, SessionStream};
pub use types::Node;
pub use versions::{MemberRelease, Reported};
