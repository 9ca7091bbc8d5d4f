//! The partitions of Debezium's topics, with the registry that their messages need.
use std::{ops::Deref, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    source::remote::Remote,
};
use krafka::ConsumerRecord;

use super::{
    message::{Message, Record},
    registry::Registry,
};
use crate::{
    kafka::{self, Client},
    schema_registry::Part,
};

/// Small, since batches that repeat a schema grow many times over when they are decompressed.
const FETCH_BYTES: i32 = 256 << 10;

/// What a topic holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Changes,
    Transactions,
}

/// A client and a registry.
pub(super) struct Kafka {
    client: Arc<Client>,
    registry: Registry,
}

impl Kafka {
    pub(super) async fn connect(remote: &Remote) -> Result<Arc<Self>> {
        let registry = Registry::of(remote)?;
        Ok(Arc::new(Self { client: Client::connect(remote, FETCH_BYTES).await?, registry }))
    }

    /// The partitions of a topic from number `first` on.
    pub(super) async fn partitions(self: &Arc<Self>, topic: &str, first: usize) -> Result<Vec<Arc<Partition>>> {
        let count = self.client.partition_count(topic).await?;
        let mut partitions = Vec::new();
        for number in (0_i32..).take(count).skip(first) {
            let records = self.client.partition(topic, number).await?;
            partitions.push(Arc::new(Partition { kafka: Arc::clone(self), records }));
        }
        Ok(partitions)
    }
}

impl Deref for Kafka {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

/// One partition, whose records can be decoded.
pub(super) struct Partition {
    kafka: Arc<Kafka>,
    records: kafka::Partition,
}

impl Partition {
    /// Decodes one of its records.
    pub(super) async fn message(&self, record: ConsumerRecord, content: Content) -> Result<Message> {
        let (registry, offset) = (&self.kafka.registry, record.offset);
        let at = |error: Error| self.at(offset, error);
        let changes_key =
            record.headers.iter().any(|(name, _)| name == "__debezium.newkey" || name == "__debezium.oldkey");
        let key = record.key.filter(|_| content == Content::Changes);
        let key = registry.as_json(key, &record.topic, Part::Key).await.map_err(at)?;
        let value = registry.as_json(record.value, &record.topic, Part::Value).await.map_err(at)?;
        let record = Record { time_ms: record.timestamp, key, value, changes_key };
        match content {
            Content::Changes => Message::of_table(record).map_err(at),
            Content::Transactions => Message::of_transactions(record).map_err(at),
        }
    }
}

impl Deref for Partition {
    type Target = kafka::Partition;

    fn deref(&self) -> &kafka::Partition {
        &self.records
    }
}

/// Reading a topic again loses the rows whose messages are gone.
pub(super) async fn check_history(partitions: &[Arc<Partition>]) -> Result<()> {
    for partition in partitions {
        if partition.start().await? > 0 {
            return Err(Error::corrupt("the topic has lost its first messages, so a new copy may lack rows"));
        }
    }
    Ok(())
}
