//! Reads a maintained aggregate with one call to each owner.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::Executor;
use ancho_core::{ids::ExecutorId, lookup::Target, node_calls};
use ancho_exec::plan::{
    aggregate_call::{AggregateCall, CALL, decode_reply},
    host::ScanPartition,
    session::plan_key,
};
use ancho_planner::lookup::MaintainedScan;
use arrow::array::RecordBatch;
use bytes::Bytes;
use futures::future::join_all;

use super::{
    owners::CALL_TIMEOUT,
    run::{Run, declined, target},
    template::Template,
};

/// The groups of all owners together. They are charged to no memory pool.
const MAX_BYTES: usize = 8 << 20;

/// The result, as at most one batch. `None` means that the ordinary path is to run.
pub(super) async fn rows(run: &Run<'_>, scan: &MaintainedScan) -> Option<Vec<RecordBatch>> {
    let table = run.state.tables.get(&scan.table)?;
    let mut owners = BTreeMap::<&ExecutorId, (&Executor, Vec<ScanPartition>)>::new();
    let group = run.group_readers(table);
    for partition in table.partitions.values().filter(|partition| partition.version > 0) {
        let owner = run.reader(group.as_ref(), partition)?;
        let Target { partition, epoch, version, write_id } = target(partition);
        let (_, partitions) = owners.entry(&owner.id).or_insert_with(|| (owner, Vec::new()));
        partitions.push(ScanPartition { partition, epoch, version, write_id, staged: None });
    }
    let (name, key, max_bytes) = (table.name.to_string(), plan_key(), MAX_BYTES / owners.len().max(1));
    let mut calls = Vec::with_capacity(owners.len());
    for (owner, partitions) in owners.into_values() {
        let channel = run.owners.channels().get(&owner.url).ok().filter(|_| owner.plan_key == key)?;
        let request = AggregateCall::encode(&scan.aggregate, &name, &owner.id.0, &partitions, max_bytes);
        calls.push(node_calls::call(channel, CALL, request, CALL_TIMEOUT));
    }
    let replies = join_all(calls).await.into_iter().map(declined).collect::<Option<Vec<Bytes>>>()?;
    let template = Arc::clone(run.template);
    run.runner.compute.run(async move { Ok(finish(&template, &replies).await) }).await.ok()?
}

async fn finish(template: &Template, replies: &[Bytes]) -> Option<Vec<RecordBatch>> {
    let scan = template.plan.aggregate.as_ref()?;
    let mut states = Vec::with_capacity(replies.len());
    for reply in replies {
        states.push(declined(decode_reply(reply, &scan.aggregate, &scan.states))??);
    }
    let groups = declined(scan.merge(states).await)?;
    Some(Vec::from_iter(declined(template.plan.steps.run(groups, &[]).map_err(Into::into))?))
}
