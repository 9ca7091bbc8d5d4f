//! What a source keeps for a table, such as a replication slot.
//!
//! A subscription is recorded after its table is created and before the source knows of it. So one whose table is gone
//! can be released, and none is forgotten.
use std::{sync::Arc, time::Duration};

use ancho_common::{
    error::{Error, Result},
    ids::TableId,
    source::remote::Remote,
    spec::DatasetSpec,
};
use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ClusterState, Command, Subscription, Table},
};
use tokio::time::sleep;

use super::{Streamed, pauses, remote_of};
use crate::context::StatementContext;

/// Characters of the cluster's ID in a name. With the longest table ID, a name then has 47.
const CLUSTER_CHARACTERS: usize = 20;
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// The name of a table's subscription. It has the end of the cluster's ID, which is random.
pub(super) fn name(cluster_id: &str, table: TableId) -> String {
    let id: String = cluster_id.chars().filter(char::is_ascii_alphanumeric).collect();
    format!("ancho_{}_{table}", id[id.len().saturating_sub(CLUSTER_CHARACTERS)..].to_ascii_lowercase())
}

/// Whether the table of a subscription is gone. A table that is still loading is in the state.
pub(super) fn is_abandoned(state: &ClusterState, subscriber: &str) -> bool {
    table_of(subscriber).is_some_and(|table| !state.tables.contains_key(&table))
}

fn table_of(subscriber: &str) -> Option<TableId> {
    subscriber.rsplit_once('_')?.1.parse().ok().map(TableId)
}

/// Records a subscription in the cluster state.
pub(super) async fn record(node: &RaftNode, subscriber: &str, spec: &DatasetSpec) -> Result<()> {
    let source = serde_json::to_string(remote_of(spec)?).map_err(|e| Error::internal(e.to_string()))?;
    let command = Command::Subscribe { subscriber: subscriber.to_owned(), dataset: spec.name.clone(), source };
    propose(node, command).await.map(drop)
}

/// Records the subscription of a table that a cluster restore found on the executors alone, so that it is released too.
pub(super) async fn adopt(node: &RaftNode, table: &Table) -> Result<()> {
    let Some(dataset) = table.dataset.as_ref().filter(|_| table.version > 0 && table.is_streamed()) else {
        return Ok(());
    };
    let subscriber = name(&node.state().cluster_id, table.id);
    if node.state().subscriptions().contains_key(&subscriber) {
        return Ok(());
    }
    record(node, &subscriber, &dataset.spec()?).await
}

/// Keeps the subscription of a halted or failing stream from making the source's own writes fail.
pub(super) async fn guard(dataset: Arc<Streamed>, subscriber: String) {
    let mut backoff = pauses(FIRST_PAUSE, LONGEST_PAUSE);
    while let Err(error) = dataset.source.guard(&subscriber).await {
        tracing::warn!(dataset = dataset.spec.name, subscriber, %error, "cannot check the subscription of a stopped stream");
        sleep(backoff.next().unwrap_or(LONGEST_PAUSE)).await;
    }
}

/// Releases a subscription, and tries until that works.
pub(super) async fn release(engine: Arc<StatementContext>, subscriber: String, subscription: Subscription) {
    let mut backoff = pauses(FIRST_PAUSE, LONGEST_PAUSE);
    while let Err(error) = try_release(engine.node(), &subscriber, &subscription).await {
        tracing::warn!(dataset = subscription.dataset, subscriber, %error, "the source still keeps changes for a dropped table");
        sleep(backoff.next().unwrap_or(LONGEST_PAUSE)).await;
    }
}

async fn try_release(node: &RaftNode, subscriber: &str, subscription: &Subscription) -> Result<()> {
    let remote: Remote = serde_json::from_str(&subscription.source).map_err(|e| Error::internal(e.to_string()))?;
    ancho_sources::changes(&remote)?.unsubscribe(subscriber).await?;
    propose(node, Command::Unsubscribe { subscriber: subscriber.to_owned() }).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_tells_cluster_and_table() {
        let cluster = "0199C5D2-7A10-7B3E-8F21-5D6E7F809A1B";
        assert_eq!(name(cluster, TableId(7)), "ancho_7b3e8f215d6e7f809a1b_7");
        let longest = name(cluster, TableId(u64::MAX));
        assert_eq!((longest.len(), table_of(&longest)), (47, Some(TableId(u64::MAX))));
        assert!(is_abandoned(&ClusterState::default(), &longest));
    }
}
