//! The control plane: what the schedulers agree on, and how.
//!
//! * [`state`] – the replicated state and its pure transition function
//! * [`placement`] – which executor should hold which partition, as a pure function of the state
//! * [`refresh`] – when each dataset is refreshed next, likewise
//! * `commit` – the steps of a commit, likewise
//! * `collector` – the sweep that deletes unused objects from a store
//! * [`raft`] – the replicated log
//! * [`sessions`] – executors' leases, heartbeats and assignments
pub mod archive;
pub mod collector;
pub mod commit;
pub mod placement;
pub mod raft;
pub mod refresh;
pub mod sessions;
pub mod state;
