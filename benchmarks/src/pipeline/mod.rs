//! The way of events to a dashboard: Kafka topics, JSON documents, and materialized views that follow their tables.

mod broker;
pub mod documents;
pub mod topics;
pub mod views;

pub use broker::{Broker, Produced};

/// A query of `rows` rows with `id` and its hash `h`, which Ancho and DuckDB compute alike.
fn hashed_ids(rows: u64) -> String {
    const SEED: &str = "(n * 48271 % 2147483647)";
    format!("SELECT n AS id, {SEED} * {SEED} % 2147483647 AS h FROM range({rows}) s(n)")
}
