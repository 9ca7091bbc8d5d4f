//! Debezium's change events, from a Kafka topic or from HTTP requests.
//!
//! Decoding:
//! * `message` – the envelope; `schema` – its columns; `value`, `extended_json` – their values
//! * `registry`, `avro` – Avro, which is rewritten as JSON
//! * `rows` – batches of changes; `cells` – their values; `poison` – those that cannot be stored
//! * `before` – whether the old values of an event are real; `lineage` – added and renamed columns
//! * `defaults` – columns whose NULLs may arrive as their default
//! * `pushed` – the events of a request
//!
//! Topics:
//! * `topic` – the source; `kafka` – its partitions
//! * `cursor` – one partition, message by message; `position` – their offsets
//! * `newest` – the table as its newest message describes it; `history` – its earlier columns
//! * `stream` – the partitions merged into the source's order; `transactions` – where that order can be cut
// The decoder also reads what only topics need, such as the order and the transaction of an event.
#![cfg_attr(not(feature = "kafka"), allow(dead_code))]
mod avro;
mod before;
mod cells;
#[cfg(feature = "kafka")]
mod cursor;
mod defaults;
mod extended_json;
#[cfg(feature = "kafka")]
mod history;
#[cfg(feature = "kafka")]
mod kafka;
mod lineage;
mod message;
#[cfg(feature = "kafka")]
mod newest;
mod poison;
mod position;
mod pushed;
mod registry;
mod rows;
mod schema;
#[cfg(feature = "kafka")]
mod stream;
#[cfg(test)]
mod tests;
#[cfg(feature = "kafka")]
mod topic;
mod transactions;
mod value;

pub(crate) use self::pushed::decoder;
#[cfg(feature = "kafka")]
pub(crate) use self::topic::{changes, open};
