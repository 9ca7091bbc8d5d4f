//! Reads from the primaries which rows differ between two versions of a table.
use std::{collections::BTreeMap, time::Duration};

use ancho_control::{
    sessions::unserved,
    state::{ClusterState, Table},
};
use ancho_core::{
    error::{Error, Result},
    ids::PartitionId,
    node_calls::{call, encode},
};
use ancho_exec::plan::row_changes::{CHANGES_CALL, ChangedRows, ChangesRequest, FREEZE_CALL};
use futures::{
    StreamExt,
    future::join_all,
    stream::{self, BoxStream},
};
use tonic::transport::Channel;
use uuid::Uuid;

use crate::context::Engine;

/// Partitions that are read at a time.
const AT_ONCE: usize = 8;
const PAGE_TIMEOUT: Duration = Duration::from_secs(120);
const FREEZE_TIMEOUT: Duration = Duration::from_secs(3);

/// Of each partition, the removed rows come before the added ones.
pub(super) type Pages = BoxStream<'static, Result<Vec<ChangedRows>>>;

pub(super) fn between(engine: &Engine, state: &ClusterState, before: &Table, after: &Table) -> Result<Pages> {
    let mut all = Vec::new();
    for (id, old, new) in after.partitions.changes_since(&before.partitions) {
        let version = old.map_or(0, |old| old.version);
        if new.map_or(0, |new| new.version) == version {
            continue;
        }
        let new = new.ok_or_else(|| Error::conflict(format!("the loss of partition {id} was accepted")))?;
        let owner = state.serving_primary(new).ok_or_else(|| unserved(state, after, new))?;
        let request = ChangesRequest {
            cursor: Uuid::now_v7(),
            page: 0,
            partition: *id,
            epoch: new.epoch,
            before: version,
            after: new.version,
            write: new.commits.last().map(|commit| commit.write_id),
        };
        all.push(pages(engine.channels().get(&owner.url)?, request));
    }
    Ok(stream::iter(all).flatten_unordered(AT_ONCE).boxed())
}

fn pages(channel: Channel, first: ChangesRequest) -> Pages {
    stream::try_unfold(Some(first), move |request| page(channel.clone(), request)).boxed()
}

async fn page(
    channel: Channel,
    request: Option<ChangesRequest>,
) -> Result<Option<(Vec<ChangedRows>, Option<ChangesRequest>)>> {
    let Some(request) = request else { return Ok(None) };
    let (rows, is_last) = ChangedRows::of_page(&call(channel, CHANGES_CALL, encode(&request)?, PAGE_TIMEOUT).await?)?;
    Ok(Some((rows, (!is_last).then_some(ChangesRequest { page: request.page + 1, ..request }))))
}

/// Keeps a version of a table readable for a while, and its files as they are: rewritten rows look changed.
pub(super) async fn freeze(engine: &Engine, copied: &Table) {
    let state = engine.node().state();
    let mut by_owner: BTreeMap<String, Vec<(PartitionId, u64)>> = BTreeMap::new();
    for partition in state.tables.get(&copied.id).into_iter().flat_map(|table| table.partitions.values()) {
        let version = copied.partitions.get(&partition.id).map_or(0, |then| then.version);
        for owner in partition.owners.iter().filter_map(|owner| state.serving(owner, partition)) {
            by_owner.entry(owner.url.clone()).or_default().push((partition.id, version));
        }
    }
    let calls: Vec<_> = by_owner.into_iter().map(|(url, versions)| freeze_on(engine, url, versions)).collect();
    for error in join_all(calls).await.into_iter().filter_map(Result::err) {
        tracing::debug!(%error, "an executor has not renewed the pins of a relayout");
    }
}

async fn freeze_on(engine: &Engine, url: String, versions: Vec<(PartitionId, u64)>) -> Result<()> {
    call(engine.channels().get(&url)?, FREEZE_CALL, encode(&versions)?, FREEZE_TIMEOUT).await.map(drop)
}
