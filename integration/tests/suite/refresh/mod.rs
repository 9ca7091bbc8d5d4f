//! Datasets that stay fresh: schedules, remote sources and change streams.
//!
//! The tests in submodules named `full` run only in `make test-full`.
mod catalogs;
mod cdc;
mod debezium;
mod dynamodb;
mod federation;
mod flight_sql;
mod http;
mod in_transactions;
mod incremental;
mod indexes;
pub(crate) mod kafka;
mod kafka_messages;
mod lake;
mod loads;
mod logs;
mod mysql;
mod outages;
mod postgres;
mod replication;
mod scheduling;
mod settings;
mod snapshots;
mod streams;
mod threads;
mod views;
mod whole_database;
pub(crate) mod writes;
