//! A Kafka topic of plain messages. A scheduler chooses ranges of offsets, and executors fetch and decode them.
//!
//! * `columns` – those that do not come from the message's value
//! * `scan` – ranges as a table, and its splits
//! * `broker` – what a scheduler asks of the brokers; `pool` – the clients that stay open
//! * `rows` – the rows of a split
#![cfg_attr(not(feature = "kafka"), allow(dead_code))]
#[cfg(feature = "kafka")]
mod broker;
pub mod columns;
#[cfg(feature = "kafka")]
mod pool;
#[cfg(feature = "kafka")]
mod rows;
mod scan;

use ancho_core::{
    error::{Error, Result},
    source::remote::{
        Remote,
        kafka::position::{Extent, Range},
    },
};
use ancho_macros::async_trait;
use arrow::datatypes::Field;

#[cfg(feature = "kafka")]
pub(crate) use self::rows::read;
pub use self::scan::Scan;

/// See the module.
#[async_trait]
pub trait Topic: Send + Sync {
    /// The ends of so many partitions. It costs one request to each broker.
    async fn ends(&self, partitions: usize) -> Result<Vec<i64>>;

    /// What it holds now.
    async fn extent(&self) -> Result<Extent>;

    /// For each partition, the first offset from a time on, or else its end.
    async fn offsets_at(&self, ends: &[i64], time_ms: i64) -> Result<Vec<i64>>;

    /// The columns of the messages' values: the declared ones, or those of a sample from the offsets `firsts` on and from the
    /// ends. `None` if there is nothing to infer them from.
    async fn columns(&self, extent: &Extent, firsts: &[i64]) -> Result<Option<Vec<Field>>>;

    /// The columns that the settings add to a table that exists.
    async fn required_columns(&self) -> Result<Vec<Field>>;

    /// Looks for a message that cannot be stored. Returns the ranges before such messages, and the error of one.
    async fn before_bad_message(&self, scan: &Scan) -> Result<Option<(Vec<Range>, Error)>>;
}

/// The topic of a `kafka:` source. It does not contact the brokers.
///
/// # Errors
/// `Unsupported` if this build lacks the connector.
#[cfg_attr(feature = "kafka", allow(clippy::unnecessary_wraps))]
pub fn open(remote: &Remote) -> Result<Box<dyn Topic>> {
    #[cfg(feature = "kafka")]
    let topic = Ok(Box::new(broker::Broker(remote.clone())) as Box<dyn Topic>);
    #[cfg(not(feature = "kafka"))]
    let topic = Err(crate::not_built(remote));
    topic
}
