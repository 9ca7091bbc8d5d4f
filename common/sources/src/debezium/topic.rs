//! A Kafka topic as a change source. The initial copy replays it from its first message. Ancho stores the offsets with
//! the rows, and joins no consumer group.
use std::sync::Arc;

use ancho_core::{error::Result, source::remote::Remote};
use ancho_macros::async_trait;
use arrow::datatypes::SchemaRef;

use super::{
    defaults::{self, Defaults},
    kafka::{Kafka, Partition, check_history},
    newest,
    position::{self, Offset, Offsets},
    stream,
};
use crate::{
    changes::{ChangeSource, ChangeStream, Followed, InitialCopy, Position},
    table::SourceTableRef,
};

pub(crate) async fn open(remote: &Remote) -> Result<SourceTableRef> {
    Topic::new(remote).describe().await
}

pub(crate) fn changes(remote: &Remote) -> Result<Arc<dyn ChangeSource>> {
    Ok(Arc::new(Topic::new(remote)))
}

#[derive(Debug)]
struct Topic {
    remote: Remote,
}

impl Topic {
    fn new(remote: &Remote) -> Self {
        Self { remote: remote.clone() }
    }

    async fn partitions(&self) -> Result<Vec<Arc<Partition>>> {
        Kafka::connect(&self.remote).await?.partitions(self.remote.target(), 0).await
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
        Ok(Arc::new(newest::table(&self.remote, &partitions, None).await?))
    }

    async fn describe_at(&self, _position: &Position, stored: &SchemaRef) -> Result<SourceTableRef> {
        let partitions = self.partitions().await?;
        Ok(Arc::new(newest::table(&self.remote, &partitions, Some(stored)).await?))
    }

    async fn subscribe(&self, _subscriber: &str, _primary_key: &[String]) -> Result<InitialCopy> {
        let kafka = Kafka::connect(&self.remote).await?;
        if let Some(metadata) = &kafka.options.transaction_topic {
            kafka.partition_count(metadata).await?;
        }
        let partitions = kafka.partitions(self.remote.target(), 0).await?;
        let mut changes = Vec::new();
        for partition in &partitions {
            changes.push(Offset::at(partition.start().await?));
        }
        let is_partial = changes.iter().any(|offset| offset.next > 0);
        let table = Arc::new(newest::table(&self.remote, &partitions, None).await?);
        let offsets =
            Offsets { is_new: true, changes, transactions: Vec::new(), is_partial, defaults: Defaults::new() };
        Ok(InitialCopy { table, position: offsets.position()? })
    }

    async fn follow(
        &self,
        _subscriber: &str,
        position: &Position,
        columns: &Followed,
    ) -> Result<Box<dyn ChangeStream>> {
        Box::pin(stream::follow(&self.remote, Offsets::of(position)?, columns)).await
    }

    async fn end_order(&self) -> Result<Option<u64>> {
        let mut ends = Vec::new();
        for partition in self.partitions().await? {
            ends.push(Offset::at(partition.end().await?));
        }
        Ok(Some(position::order(&ends)))
    }

    fn warning(&self, position: &Position) -> Option<String> {
        let offsets = Offsets::of(position).ok()?;
        let partial = offsets.is_partial.then(|| {
            "the topic had lost its first messages when it was loaded, so rows are missing unless the connector took a \
             snapshot after those"
                .to_owned()
        });
        partial.into_iter().chain(defaults::warning(&offsets.defaults)).reduce(|first, next| format!("{first}; {next}"))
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
