//! The executor: holds partitions on local disk, keeps a session with the leading scheduler, takes in rows of writes
//! and runs fragments of queries.
//!
//! ```text
//!            session (own thread)                 gRPC server
//!      Hello, Beat ▲   │ Assignments          rows │        │ fragments
//!                  │   ▼                           ▼        ▼
//!              ┌───────────────┐             ┌────────┐ ┌────────┐
//!   lease ◄────┤ PartitionHost │◄────────────┤ ingest │ │ worker │
//!              └───────┬───────┘             └────────┘ └────────┘
//!                      ▼
//!      <data_dir>/partitions/<id>/   one Cayenne partition each
//! ```
//!
//! The modules are layers, top first. A module imports only from the layers below its own.
//!
//! | layer | module | job |
//! |---|---|---|
//! | process | [`executor`] | starts and stops the parts |
//! | monitoring | `measure`, `metrics_server` | sample and serve metrics, health and readiness |
//! | services | [`session`] | the session with the leader, which renews the lease |
//! | | `hand_over` | has partitions moved away before a stop |
//! | | [`ingest`] | writes: stage, seal, publish, discard |
//! | | [`copy`] | serves partitions to other executors |
//! | | [`worker`] | runs tasks of distributed plans |
//! | | `lookup` | serves rows by key, without a plan |
//! | | `probes` | tells a scheduler which other executors do not answer |
//! | | `reads` | validates the reads of serializable transactions |
//! | | `statistics` | serves the sketches and samples of partitions |
//! | | `resources` | divides memory and disk between queries and partitions |
//! | host | [`host`] | the partitions: assigned, loaded, published, pinned, scanned |
//! | object store | `snapshots` | uploads, journals, restores, snapshot reads and the buckets of cold tiers |
//! | peers | `fetch` | fetches partitions and files from other executors |
//! | local resources | [`identity`] | the data directory: who this is, which cluster it belongs to, one process at a time |
//! | | `disk`, `server`, `failpoint` | disk space, the gRPC listener, fault injection |
//! | base | `storage` | translates between Ancho and Cayenne |
//! | | [`error`], [`options`], `cluster`, `ids`, `lease`, `metric` | shared types and metric names |
//!
//! Nothing here knows of Raft: a set of assignments, each partition with epoch, version and latest commits, is all that
//! an executor learns of the cluster, apart from its version and the addresses of its schedulers.
pub mod copy;
pub mod error;
pub mod executor;
pub mod host;
pub mod identity;
mod ingest;
pub mod options;
pub mod session;
mod worker;

mod cluster;
mod disk;
mod duties;
#[cfg(debug_assertions)]
mod failpoint;
mod fetch;
mod hand_over;
mod ids;
mod lease;
mod lookup;
mod measure;
mod metric;
mod metrics_server;
mod name;
mod probes;
mod reads;
mod recovery;
mod resources;
mod server;
mod snapshots;
mod statistics;
mod storage;
mod storage_class;
#[cfg(test)]
mod tests;

pub use executor::{Executor, ExecutorHandle};
pub use host::ScrubOptions;
pub use host::{HinderedPartition, HostOptions, LoadedPartition, PartitionHost, PartitionInfo, verify_directory};
pub use options::{ExecutorOptions, RestoreLimits};
