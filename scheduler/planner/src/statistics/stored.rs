//! Asks the executors for the sketches and samples that they keep with a table's data files.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_control::state::{Partition, Table};
use ancho_core::{
    error::{Error, Result},
    ipc, schema, trace,
};
use ancho_exec::plan::stable_scan::wire::{MAX_MESSAGE, encode_partition};
use ancho_proto::v1::{StableScanRequest, StatisticsReply, StatisticsRequest, statistics_client::StatisticsClient};
use ancho_types::{json_paths::PathColumn, sketch::Sketch};
use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
};
use datafusion::execution::SessionState;
use futures::future::try_join_all;
use http::HeaderMap;

use super::{paths::Path, sample::sampling_rate};
use crate::distribute::topology::Topology;

/// In the session of an internal query: the headers that name its account to the executors.
pub(crate) struct AccountHeaders(pub(crate) HeaderMap);

/// The merged answers of all executors.
pub(super) struct Stored {
    pub(super) distinct: BTreeMap<usize, f64>,
    /// The sampled columns, in ascending order.
    pub(super) sample: Vec<RecordBatch>,
}

/// `None` if the executors cannot tell.
pub(super) async fn fetch(
    session: &SessionState,
    table: &Table,
    counted: &BTreeSet<usize>,
    sampled: &BTreeSet<usize>,
) -> Option<Stored> {
    let request = StatisticsRequest {
        rate: sampling_rate(table, sampled),
        counted: counted.iter().map(|column| *column as u64).collect(),
        ..StatisticsRequest::default()
    };
    let replies = ask_primaries(session, table, (&table.schema.0, sampled), request).await?;
    let mut sample = Vec::new();
    for bytes in replies.iter().flat_map(|reply| &reply.sample) {
        sample.push(ipc::read_batch(bytes).ok().filter(|batch| batch.num_columns() == sampled.len())?);
    }
    Some(Stored { distinct: counted.iter().copied().zip(estimates(&replies, counted.len())?).collect(), sample })
}

/// The distinct values at each path, or 0 if the files keep no sketch of it. They are asked for as columns of the schema.
pub(super) async fn count_paths(session: &SessionState, table: &Table, paths: &BTreeSet<Path>) -> Option<Vec<f64>> {
    let mut fields = table.schema.0.fields().to_vec();
    for (column, keys) in paths {
        let path = PathColumn::text(fields.get(*column)?.name(), keys.clone());
        fields.push(Arc::new(path.field(fields.len())));
    }
    let (columns, request) = (Arc::new(Schema::new(fields)), StatisticsRequest::default());
    estimates(&ask_primaries(session, table, (&columns, &BTreeSet::new()), request).await?, paths.len())
}

/// Of the first so many sketches, merged over all replies.
fn estimates(replies: &[StatisticsReply], count: usize) -> Option<Vec<f64>> {
    let mut sketches = vec![Sketch::default(); count];
    for reply in replies {
        for (column, sketch) in sketches.iter_mut().enumerate() {
            sketch.merge(&Sketch::decode(reply.sketches.get(column)?)?);
        }
    }
    Some(sketches.iter().map(Sketch::estimate).collect())
}

/// Has the executors compute and store the statistics that data files lack, if they can.
pub(super) async fn store_missing(session: &SessionState, table: &Table) {
    let request = StatisticsRequest { analyze: true, ..StatisticsRequest::default() };
    ask_primaries(session, table, (&table.schema.0, &BTreeSet::new()), request).await;
}

/// The primaries wrote the files; followers hold copies, which come without statistics.
async fn ask_primaries(
    session: &SessionState,
    table: &Table,
    (columns, sampled): (&SchemaRef, &BTreeSet<usize>),
    template: StatisticsRequest,
) -> Option<Vec<StatisticsReply>> {
    let topology = session.config().get_extension::<Topology>()?;
    let partitions: Vec<&Partition> = table.partitions.values().filter(|partition| partition.rows > 0).collect();
    if partitions.iter().any(|partition| partition.version == 0 || topology.state.serving_primary(partition).is_none())
    {
        return None;
    }
    let mut scans: BTreeMap<String, StableScanRequest> = BTreeMap::new();
    for placed in topology.place(table, &partitions, true).ok()? {
        let scan = scans.entry(placed.owner.url).or_insert_with(|| StableScanRequest {
            executor_id: placed.owner.executor,
            table: table.name.to_string(),
            schema: schema::to_ipc(columns).into(),
            projection: sampled.iter().map(|column| *column as u64).collect(),
            ..StableScanRequest::default()
        });
        scan.partitions.push(encode_partition(&placed.scan));
    }
    let (account, mut calls) = (session.config().get_extension::<AccountHeaders>(), Vec::new());
    for (url, scan) in scans {
        let request = StatisticsRequest { scan: Some(scan), ..template.clone() };
        calls.push(call(&topology, url, request, account.as_deref()));
    }
    match try_join_all(calls).await {
        Ok(replies) => Some(replies),
        Err(error) => {
            tracing::info!(table = %table.name, %error, "the executors gave no statistics");
            None
        }
    }
}

async fn call(
    topology: &Topology,
    url: String,
    request: StatisticsRequest,
    account: Option<&AccountHeaders>,
) -> Result<StatisticsReply> {
    let mut request = trace::request(request);
    if let Some(account) = account {
        let headers: &mut HeaderMap = request.metadata_mut().as_mut();
        headers.extend(account.0.clone());
    }
    let mut client = StatisticsClient::new(topology.channels.get(&url)?).max_decoding_message_size(MAX_MESSAGE);
    let reply = client.collect(request).await.map_err(|status| Error::of_call("the scheduler", &url, status))?;
    Ok(reply.into_inner())
}
