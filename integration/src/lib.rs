//! What the end-to-end tests stand on: clusters, a client, and the SQL corpus.
//!
//! * [`cluster`] – clusters in this process ([`cluster::in_process`]) and as real processes ([`cluster::processes`])
//! * [`client`] – Flight SQL statements with typed errors
//! * [`slt`] – the SQL corpus, `sql/*.slt`, and whether an outcome is the expected one; see `sql/README.md`
//! * [`object_store`](mod@object_store) – a real S3 server on the loopback address
//! * [`store_proxy`] – the same server, failing in chosen ways
//! * [`mysql`] – a real MariaDB server on the loopback address
//! * [`postgres`] – a real PostgreSQL server on the loopback address
//! * [`kafka`] – a mock or a real Kafka broker on the loopback address
//! * [`gate`], [`wait`], [`ports`], [`turns`], [`runtime`], [`sources`] – the small things
//!
//! The tests themselves are one binary, `tests/suite`, with a module for each subject.
pub mod client;
pub mod cluster;
pub mod conda;
pub mod gate;
pub mod history;
pub mod kafka;
pub mod mysql;
pub mod object_store;
pub mod ports;
pub mod postgres;
pub mod runtime;
pub mod slt;
pub mod sources;
pub mod store_proxy;
pub mod turns;
pub mod wait;

pub use client::{Answer, Client, Failure};
pub use runtime::run;
pub use wait::wait_until;
