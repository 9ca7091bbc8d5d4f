//! Owners are told which partitions queries wait for, so that they restore these first.
use std::{collections::BTreeMap, time::Duration};

use ancho_control::state::{ClusterState, Partition};
use ancho_exec::plan::channels::Channels;
use ancho_proto::v1::{DemandRequest, executor_client::ExecutorClient};

/// Nobody waits for the answer: the query's next attempt says it again.
const LIMIT: Duration = Duration::from_secs(2);

/// Tells the owners that are up of those of the partitions that they do not serve yet.
pub(super) fn demand(channels: &Channels, state: &ClusterState, partitions: &[&Partition]) {
    let mut wanted: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for partition in partitions.iter().filter(|partition| state.serving_owner(partition).is_none()) {
        for owner in state.live_executors().filter(|executor| partition.owners.contains(&executor.id)) {
            wanted.entry(&owner.url).or_default().push(partition.id.0);
        }
    }
    for (url, partition_ids) in wanted {
        let Ok(mut client) = channels.get(url).map(ExecutorClient::new) else { continue };
        tokio::spawn(async move { tokio::time::timeout(LIMIT, client.demand(DemandRequest { partition_ids })).await });
    }
}
