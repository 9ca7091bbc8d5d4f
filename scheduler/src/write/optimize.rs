//! `OPTIMIZE TABLE`: the owners rewrite the files of a table. No row and no version changes, so the log is not asked.
use std::collections::HashMap;

use ancho_common::error::{Error, Result};
use ancho_control::state::{ClusterState, Partition, Table};
use ancho_proto::v1::{CompactPartition, CompactRequest};
use futures::future::try_join_all;

use super::{Writer, routes};

/// Has all partitions of a table that hold rows rewritten, on all owners side by side.
///
/// # Errors
/// `Unavailable` while a partition has no serving owner; what an owner raises, naming it. Partitions that were rewritten
/// before stay so.
pub(crate) async fn optimize(writer: &Writer, state: &ClusterState, table: &Table) -> Result<()> {
    let mut by_owner: HashMap<String, Vec<&Partition>> = HashMap::new();
    for route in routes(state, table)? {
        if let Some(filled) = table.partitions.get(&route.partition).filter(|partition| partition.version > 0) {
            by_owner.entry(route.url).or_default().push(filled);
        }
    }
    let mut calls = Vec::with_capacity(by_owner.len());
    for (url, partitions) in &by_owner {
        calls.push(optimize_on(writer, table, url, partitions));
    }
    try_join_all(calls).await.map(|_| ())
}

async fn optimize_on(writer: &Writer, table: &Table, url: &str, filled: &[&Partition]) -> Result<()> {
    // The request names no version.
    writer.publish_newest(url, filled).await;
    let partitions = filled.iter().map(|p| CompactPartition { partition_id: p.id.0, epoch: p.epoch }).collect();
    let reply = writer.client(url)?.compact(CompactRequest { partitions }).await.map_err(Error::from);
    let done = reply.map_err(|e| e.context(&format!("executor {url}")))?.into_inner();
    tracing::info!(
        table = %table.name, %url, files_in = done.files_in, files_out = done.files_out,
        bytes_in = done.bytes_in, bytes_out = done.bytes_out, "optimized"
    );
    Ok(())
}
