//! Debezium's change events in a Kafka topic, as JSON with Kafka Connect schemas.
//!
//! The initial copy replays the topic from its first message. Ancho stores the offsets with the rows,
//! and joins no consumer group.
//!
//! * `kafka` – brokers, topics and partitions; `cursor` – one partition, message by message; `position` – their offsets
//! * `message` – the envelope; `schema` – its columns; `value` – their values; `rows` – batches of changes
//! * `before` – whether the old values of an event are real
//! * `newest` – the table as its newest message describes it
//! * `stream` – the partitions merged into the source's order; `transactions` – where that order can be cut
mod before;
mod cursor;
mod kafka;
mod message;
mod newest;
mod position;
mod rows;
mod schema;
mod stream;
#[cfg(test)]
mod tests;
mod transactions;
mod value;

use std::sync::Arc;

use ancho_common::{
    error::{Error, Result},
    source::remote::{Remote, debezium::KafkaOptions},
};
use async_trait::async_trait;

use self::{
    kafka::{Kafka, Partition},
    position::{Offset, Offsets},
};
use crate::{
    changes::{ChangeSource, ChangeStream, Followed, InitialCopy, Position},
    table::SourceTableRef,
};

pub(crate) async fn open(remote: &Remote) -> Result<SourceTableRef> {
    Topic(remote.clone()).describe().await
}

pub(crate) fn changes(remote: &Remote) -> Result<Arc<dyn ChangeSource>> {
    Ok(Arc::new(Topic(remote.clone())))
}

/// Reading a topic again loses the rows whose messages are gone.
async fn check_history(partitions: &[Arc<Partition>]) -> Result<()> {
    for partition in partitions {
        if partition.start().await? > 0 {
            return Err(Error::corrupt("the topic has lost its first messages, so a new copy may lack rows"));
        }
    }
    Ok(())
}

#[derive(Debug)]
struct Topic(Remote);

impl Topic {
    async fn partitions(&self) -> Result<Vec<Arc<Partition>>> {
        Kafka::connect(&KafkaOptions::resolve(&self.0)?).await?.partitions(self.0.target(), 0).await
    }
}

#[async_trait]
impl ChangeSource for Topic {
    /// Offsets of different topics have no common order.
    fn group(&self) -> Option<String> {
        None
    }

    async fn describe(&self) -> Result<SourceTableRef> {
        let partitions = self.partitions().await?;
        Ok(Arc::new(newest::table(self.0.target(), &partitions).await?))
    }

    async fn subscribe(&self, _subscriber: &str, _primary_key: &[String]) -> Result<InitialCopy> {
        let (topic, options) = (self.0.target(), KafkaOptions::resolve(&self.0)?);
        let kafka = Kafka::connect(&options).await?;
        if let Some(metadata) = &options.transaction_topic {
            kafka.partition_count(metadata).await?;
        }
        let partitions = kafka.partitions(topic, 0).await?;
        let mut changes = Vec::new();
        for partition in &partitions {
            changes.push(Offset::at(partition.start().await?));
        }
        if changes.iter().any(|offset| offset.next > 0) {
            tracing::warn!(topic, "the topic has lost its first messages; rows that only they had will be missing");
        }
        let table = Arc::new(newest::table(topic, &partitions).await?);
        let offsets = Offsets { is_new: true, changes, transactions: Vec::new() };
        Ok(InitialCopy { table, position: offsets.position()? })
    }

    async fn follow(
        &self,
        _subscriber: &str,
        position: &Position,
        columns: &Followed,
    ) -> Result<Box<dyn ChangeStream>> {
        let options = KafkaOptions::resolve(&self.0)?;
        Box::pin(stream::follow(&options, self.0.target(), Offsets::of(position)?, columns)).await
    }

    async fn end_order(&self) -> Result<Option<u64>> {
        let mut ends = Vec::new();
        for partition in self.partitions().await? {
            ends.push(Offset::at(partition.end().await?));
        }
        Ok(Some(position::order(&ends)))
    }

    fn replays(&self) -> bool {
        true
    }

    async fn check_history(&self) -> Result<()> {
        check_history(&self.partitions().await?).await
    }

    async fn unsubscribe(&self, _subscriber: &str) -> Result<()> {
        Ok(())
    }
}
