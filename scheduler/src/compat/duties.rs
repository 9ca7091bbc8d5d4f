//! The released functions that do background work for as long as they are polled.
use std::sync::Arc;

use ancho_common::{compute::Compute, duty::Supervisor, plan::channels::Channels};
use ancho_control::{raft::RaftNode, sessions::absence::Absence};
use tokio_util::sync::CancellationToken;

use crate::{
    context::StatementContext,
    datasets,
    snapshot::{self, Publisher},
};

async fn supervise(node: &RaftNode, start: impl FnOnce(&Supervisor)) {
    let stop = CancellationToken::new();
    start(&node.duties().scope(stop.clone()));
    let _guard = stop.drop_guard();
    std::future::pending::<()>().await;
}

/// Makes automatic snapshots while the node leads.
pub async fn automatic(node: RaftNode, publisher: Publisher) {
    supervise(&node, |duties| {
        duties.always("snapshot_metrics", &node, snapshot::metrics::run);
        duties.leading(snapshot::automatic::DUTY, &node, move |node| snapshot::automatic::run(node, publisher.clone()));
    })
    .await;
}

/// Keeps the history of journals and cleans them up while the node leads.
pub async fn journals(node: RaftNode) {
    supervise(&node, |duties| {
        duties.leading("journal_history", &node, snapshot::history::run);
        duties.always("journal_cleanup", &node, |node| snapshot::journals::clean_hourly(node, Channels::default()));
    })
    .await;
}

/// Keeps mirrors current while the node leads.
pub async fn mirroring(node: RaftNode, engine: Arc<StatementContext>, compute: Compute) {
    let work = move |node| datasets::mirroring::run(node, Arc::clone(&engine), compute.clone());
    supervise(&node, |duties| duties.leading(datasets::mirroring::DUTY, &node, work)).await;
}

/// Reloads lost datasets while the node leads.
pub async fn reloading(engine: Arc<StatementContext>, compute: Compute, absence: Absence) {
    let work = move |engine| datasets::reloading::run(engine, compute.clone(), absence.clone());
    supervise(engine.node(), |duties| duties.leading(datasets::reloading::DUTY, &engine, work)).await;
}
