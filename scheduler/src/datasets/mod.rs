//! Datasets: tables that are declared in a cluster spec and loaded from a source.
//!
//! * [`apply`] – creates, refreshes or replaces them
//! * `decision` – which of these; `load`: one commit of rows; `selection`: which rows; `checkpoint`: what the last load saw
//! * `origin` – the state of a source; `source`: its files and columns; `column_types`: the types that they declare
//! * `append`, `cdc` – what is new in a source that grows, and in a change log; `retention`: what is too old
//! * `survey` – what an append has received, and the count of the rows that it leaves out
//! * `federation` – their sources as queries read them; `caching`: the responses that those keep
//! * [`mirror`] – datasets that show another cluster's snapshots; [`mirroring`] and `mirrors` poll for new ones,
//!   and `notifications` receives the S3 events that announce them; `mirror_layout`: their tables
//! * `catalogs` – a dataset for each table of a database
//! * `alteration` – new column types without a new copy; `widening`: for numbers that outgrow theirs
//! * `indexes` – those that a dataset takes from its source
//! * `local_writes` – what keeps an apply or a refresh from discarding writes
//! * `pool` – the threads that loads run on
//! * `pinning` – datasets that show an older snapshot
//! * `queries` – datasets whose source is a query of this cluster
//! * `refresher` – runs refreshes on a schedule and on demand, and reports on them
//! * `streams` – datasets that follow a change stream; `topics`: a Kafka topic of plain messages
//! * [`reloading`] – datasets that lost a partition
mod aggregates;
mod alteration;
mod append;
pub mod apply;
mod caching;
pub(crate) mod catalogs;
mod cdc;
mod checkpoint;
mod column_types;
mod comparisons;
mod decision;
pub(crate) mod federation;
mod indexes;
mod load;
mod local_writes;
pub mod mirror;
mod mirror_layout;
pub mod mirroring;
mod mirrors;
mod notifications;
mod origin;
pub(crate) mod padding;
pub mod pinning;
mod pool;
pub(crate) mod queries;
pub(crate) mod refresher;
pub mod reloading;
pub mod retention;
mod selection;
mod source;
pub(crate) mod streams;
mod survey;
pub(crate) mod topics;
mod widening;

use ancho_control::{
    raft::{RaftNode, submit::propose},
    sessions::unserved,
    state::{ClusterState, Command, Table, TableName},
};
use ancho_core::error::{Error, ErrorKind, Result};
use arrow::temporal_conversions::timestamp_ms_to_datetime;
use futures::future::BoxFuture;
use serde_json::{Value, json};

use self::apply::Applier;
use crate::context::StatementContext;

pub(crate) fn standing(state: &ClusterState, table: &Table) -> Value {
    let shown = state.pinned_copy(table).map_or(table, AsRef::as_ref);
    let lacking = shown.partitions.values().find(|p| p.version > 0 && state.serving_owner(p).is_none());
    let error = lacking.map(|partition| format!("Not served: {}", unserved(state, shown, partition).message));
    let error = error.or_else(|| state.dataset_error(table));
    let is_loading = table.load.is_some() || refresher::status::waits_for_append(state, shown);
    let status = match (&error, is_loading) {
        (Some(_), _) => "Error",
        (None, true) => "Initializing",
        (None, false) => "Ready",
    };
    let dataset = table.dataset.as_ref();
    let refreshed = dataset.and_then(|dataset| timestamp_ms_to_datetime(dataset.refreshed_at_ms?.try_into().ok()?));
    json!({
        "name": table.name.to_string(),
        "from": dataset.map(|dataset| &dataset.from),
        "ready": lacking.is_none() && !is_loading,
        "status": status,
        "error_message": error,
        "last_refresh": refreshed.map(|at| at.and_utc().to_rfc3339()),
    })
}

/// Makes a dataset anew that has lost a partition.
pub(crate) fn reloaded<'a>(engine: &'a StatementContext, lost: &'a Table) -> BoxFuture<'a, Result<()>> {
    queries::plan::watched(lost.query(), Box::pin(async move { Applier::new(engine).reload(lost).await }))
}

/// Lets all schedulers know how the latest load of a dataset ended. That another load came between says nothing.
pub(crate) async fn note(node: &RaftNode, dataset: &str, failure: Option<&Error>) {
    let (state, name, trouble) =
        (node.state(), TableName::of_dataset(dataset), failure.map(|error| error.message.clone()));
    let news = state.is_dataset(&name) && state.troubles.get(dataset) != trouble.as_ref();
    if news
        && failure.is_none_or(|error| error.kind != ErrorKind::Conflict)
        && let Err(error) = propose(node, Command::NoteTrouble { name, trouble }).await
    {
        tracing::debug!(dataset, %error, "how a load ended could not be noted");
    }
}
