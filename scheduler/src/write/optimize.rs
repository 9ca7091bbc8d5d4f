//! `OPTIMIZE TABLE`: the owners rewrite the files of a table. No row and no version changes, so the log is not asked.
use std::collections::HashMap;

use ancho_control::state::{ClusterState, Partition, Table};
use ancho_core::{
    error::{Error, Result},
    rpc::EXPECTED_CLUSTERING,
    table_options::TableOptions,
};
use ancho_proto::v1::{CompactPartition, CompactRequest};
use futures::future::try_join_all;
use tonic::{Request, metadata::MetadataValue};

use super::{Writer, routes};

/// What a statement leaves that stops waiting for a rewrite.
pub(crate) const UNFINISHED: &str = "no row was changed, but the executors may still be rewriting files";

/// Has all partitions of a table that hold rows rewritten, on all owners side by side.
///
/// # Errors
/// `Unavailable` while a partition has no serving owner; what an owner raises, naming it. Partitions that were rewritten
/// before stay so.
pub(crate) async fn optimize(writer: &Writer, state: &ClusterState, table: &Table) -> Result<()> {
    rewrite(writer, state, table, None).await
}

/// As [`optimize`], right after the table's clustering was set.
///
/// # Errors
/// Also `StaleRoute` while an owner has not learned of that.
pub(crate) async fn recluster(writer: &Writer, state: &ClusterState, table: &Table) -> Result<()> {
    let columns = TableOptions::parse(&table.params).cluster_by.join(",");
    rewrite(writer, state, table, (!columns.is_empty()).then_some(columns.as_str())).await
}

async fn rewrite(writer: &Writer, state: &ClusterState, table: &Table, clustering: Option<&str>) -> Result<()> {
    let mut by_owner: HashMap<String, Vec<&Partition>> = HashMap::new();
    for route in routes(state, table)? {
        if let Some(filled) = table.partitions.get(&route.partition).filter(|partition| partition.version > 0) {
            by_owner.entry(route.url).or_default().push(filled);
        }
    }
    let mut calls = Vec::with_capacity(by_owner.len());
    for (url, partitions) in &by_owner {
        calls.push(optimize_on(writer, table, url, partitions, clustering));
    }
    try_join_all(calls).await.map(|_| ())
}

async fn optimize_on(
    writer: &Writer,
    table: &Table,
    url: &str,
    filled: &[&Partition],
    clustering: Option<&str>,
) -> Result<()> {
    // The request names no version.
    writer.publish_newest(url, filled).await;
    let partitions = filled.iter().map(|p| CompactPartition { partition_id: p.id.0, epoch: p.epoch }).collect();
    let mut request = Request::new(CompactRequest { partitions });
    if let Some(columns) = clustering {
        request.metadata_mut().insert_bin(EXPECTED_CLUSTERING, MetadataValue::from_bytes(columns.as_bytes()));
    }
    let reply = writer.client(url)?.compact(request).await.map_err(Error::from);
    let done = reply.map_err(|e| e.context(&format!("executor {url}")))?.into_inner();
    tracing::info!(
        table = %table.name, %url, files_in = done.files_in, files_out = done.files_out,
        bytes_in = done.bytes_in, bytes_out = done.bytes_out, "optimized"
    );
    Ok(())
}
