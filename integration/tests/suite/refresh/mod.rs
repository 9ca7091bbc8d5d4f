//! Datasets that stay fresh: schedules, remote sources and change streams.
//!
//! The tests in submodules named `full` run only in `make test-full`.
mod debezium;
mod federation;
mod http;
mod indexes;
mod lake;
mod loads;
mod mysql;
mod outages;
mod postgres;
mod replication;
mod scheduling;
mod settings;
mod snapshots;
mod streams;
mod threads;
pub(crate) mod writes;
