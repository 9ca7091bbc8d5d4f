//! What clients talk to: Flight SQL, HTTP, the PostgreSQL protocol and Prometheus, as thin adapters over one trait.
//!
//! * [`service`] – the trait, implemented by the query side of the scheduler
//! * [`statements`] – rules that hold for every front end: rows per binding, updates run as queries
//! * [`script`] – a whole transaction in one request
//! * [`request`] – the principal, settings and deadline of a call
//! * [`session`] – the settings that a client keeps between statements
//! * [`jobs`] – statements that run in the background
//! * [`caller`] – whether somebody still waits for a statement
//! * [`binding`], [`handle`] – parameters in the types wanted, and carried by the client
//! * [`edge`], [`split`] – Arrow types that leave the cluster, and how much of them at a time
//! * [`flight`] – Flight SQL over gRPC
//! * [`ingest_options`] – Ancho's own options of bulk ingestion
//! * [`http`] – health, readiness and SQL over HTTP
//! * `postgres` – the PostgreSQL protocol
//! * `console` – the files of the web console
//! * [`metrics`] – the Prometheus recorder and what is counted
//! * [`connection`] – the peer of a request, and whether it uses TLS
//! * [`auth`] – credentials, logins, and the rule of each route
//! * [`server`] – sockets, and an orderly end
pub mod auth;
pub mod binding;
mod block;
mod cache_control;
pub mod caller;
pub mod connection;
mod console;
pub mod edge;
pub mod flight;
pub mod handle;
pub mod http;
pub mod ingest_options;
pub mod jobs;
mod message_size;
pub mod metrics;
mod named;
pub mod parts;
pub mod positions;
pub mod postgres;
mod probes;
mod query_stream;
pub mod request;
pub mod returned;
pub mod script;
pub mod server;
pub mod service;
pub mod session;
pub mod split;
pub mod statements;
pub mod status;

pub use self::{
    server::{FrontendOptions, Frontends, FrontendsHandle},
    service::{CatalogListing, PreparedStatement, QueryStream, Readiness, StatementKind, TableInfo, TableType},
};

#[cfg(test)]
mod tests;
