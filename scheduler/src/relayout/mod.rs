//! Gives a table other partitions while it is in use. The leader runs one relayout at a time.
//!
//! * `check` – whether a table can have a layout
//! * `job` – one attempt: copy, catch up, swap
//! * `changes` – reads what was committed since the copy; `replay`: applies it
//! * `search` – how removed rows are found in the copy
mod changes;
mod check;
mod job;
mod replay;
mod search;

use std::{sync::Arc, time::Duration};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{
        ClusterState, Command, Outcome, Table,
        relayout::{Relayout, RelayoutChange, RelayoutPhase},
    },
};
use ancho_core::{
    clock::now_ms,
    compute::Compute,
    duty::{Wakeups, fail_on_panic},
    error::{Error, ErrorKind, Result},
    ids::TableId,
    partition::PartitionSpec,
};
use futures::FutureExt;
use tokio::time::Instant;

use crate::context::{Engine, StatementContext};

pub(crate) const DUTY: &str = "relayouts";
const LOOK_EVERY: Duration = Duration::from_millis(100);
const RESTART_PAUSE: Duration = Duration::from_millis(500);
/// A relayout that has started over so often fails.
const MAX_RESTARTS: u64 = 10;

/// Queues a relayout, and returns its ID.
///
/// # Errors
/// The table cannot have the layout, the disks cannot hold a second copy, or another relayout of it is under way.
pub(crate) async fn request(engine: &Engine, table: &Table, spec: PartitionSpec, automatic: bool) -> Result<u64> {
    if spec != table.partition_spec {
        check::first_partitions(&engine.node().state(), table, &spec, automatic)?;
        check::disk_space(table, &engine.disks().await)?;
    }
    let request = RelayoutChange::Request { table: table.id, schema_version: table.schema_version, spec, automatic };
    change(engine.node(), request).await?;
    engine.node().linearizable().await?.relayout(table.id).map(|job| job.id).ok_or_else(dropped)
}

/// Waits for the end of a relayout to `spec`.
///
/// # Errors
/// Why the table has kept its layout.
pub(crate) async fn outcome(node: &RaftNode, table: TableId, job: u64, spec: &PartitionSpec) -> Result<()> {
    let state = ended(node, table, job).await;
    let table = state.tables.get(&table).filter(|table| !table.is_dropped()).ok_or_else(dropped)?;
    if table.partition_spec == *spec {
        return Ok(());
    }
    let error = match state.relayout(table.id).filter(|found| found.id == job) {
        Some(job) if job.is_active() => return Err(Error::unknown("this scheduler is stopping; see system.relayouts")),
        Some(Relayout { phase: RelayoutPhase::Failed, error: Some(error), .. }) => error.clone().into(),
        _ => Error::new(ErrorKind::Cancelled, "it was cancelled"),
    };
    Err(crate::retry::surface(error).context(&format!("table {} was not repartitioned", table.name)))
}

pub(crate) async fn change(node: &RaftNode, change: RelayoutChange) -> Result<Outcome> {
    propose(node, Command::Relayout(Box::new(change))).boxed().await
}

fn dropped() -> Error {
    Error::not_found("the table was dropped or replaced while it was repartitioned")
}

async fn ended(node: &RaftNode, table: TableId, id: u64) -> Arc<ClusterState> {
    let mut states = node.watch();
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        if !state.relayout(table).is_some_and(|job| job.id == id && job.is_active()) || states.changed().await.is_err()
        {
            return state;
        }
    }
}

/// The leader's duty. A new leader starts over, since only the old one knew which versions the copy has.
pub(crate) async fn run(engine: Arc<StatementContext>, compute: Compute) {
    let node = engine.node();
    let mut wakeups = Wakeups::new(node.watch(), LOOK_EVERY);
    loop {
        let Some((table, job)) = next(&*wakeups.next().await) else { continue };
        wakeups.again_if(true);
        let attempt = fail_on_panic(DUTY, job::attempt(Arc::clone(&engine), table, job.clone()).boxed());
        let outcome = tokio::select! {
            outcome = compute.run(attempt) => outcome,
            _ = ended(node, table, job.id) => Ok(()),
        };
        let Err(error) = outcome else { continue };
        let is_final = job.restarts >= MAX_RESTARTS || !is_transient(&error);
        tracing::warn!(%table, %error, is_final, "a relayout was aborted");
        // If this fails, the next attempt drops the copy.
        let _ = change(node, RelayoutChange::Abort { table, job: job.id, error: error.into(), is_final }).await;
        tokio::time::sleep(RESTART_PAUSE).await;
    }
}

fn is_transient(error: &Error) -> bool {
    use ErrorKind::{Cancelled, Conflict, NotFound, StaleRoute, Unavailable, Unknown};
    matches!(error.kind, Cancelled | Conflict | NotFound | StaleRoute | Unavailable | Unknown)
}

/// The oldest relayout whose table can be read and is not moving. Those of statements go first.
fn next(state: &ClusterState) -> Option<(TableId, Relayout)> {
    let is_ready = |table: &Arc<Table>| {
        table.partitions.values().all(|partition| {
            state.serving_primary(partition).is_some()
                && state.moves.get(&partition.id).is_none_or(|moving| partition.owners.contains(&moving.to))
        })
    };
    let ready = state.relayouts().filter(|(id, job)| job.is_active() && state.tables.get(id).is_some_and(is_ready));
    ready.min_by_key(|(_, job)| (job.automatic, job.id)).map(|(table, job)| (table, job.clone()))
}

/// The leader's duty: frees the disks of former layouts.
pub(crate) async fn release_former(node: RaftNode) {
    let mut wakeups = Wakeups::new(node.watch(), RESTART_PAUSE);
    loop {
        let (state, mut tables) = (wakeups.next().await, Vec::new());
        for (table, until_ms) in state.held_layouts() {
            let left = Duration::from_millis(until_ms.saturating_sub(now_ms()));
            wakeups.at(Instant::now() + left);
            tables.extend(left.is_zero().then_some(table));
        }
        if !tables.is_empty()
            && let Err(error) = change(&node, RelayoutChange::Release { tables }).await
        {
            tracing::debug!(%error, "former layouts stay until the next round");
        }
    }
}
