//! Datasets that mirror what another cluster publishes are looked at, by the leader, and brought to the snapshot that they should
//! show: at their interval, and when an S3 event names their head.
use std::sync::Arc;

use ancho_control::{raft::RaftNode, state::TableName};
use ancho_core::{
    compute::Compute,
    duty::{Wakeups, fail_on_panic},
    error::{Error, Result},
    snapshot::{
        SnapshotLocation, names,
        store::{Look as Found, ObjectVersion},
    },
};
use futures::{StreamExt, stream::FuturesUnordered};
use tokio::time::{Duration, Instant};

use super::{
    mirror::mirrored_if_current,
    mirrors::{Look, Mirrors},
    notifications::Listeners,
    pool,
};
use crate::{context::StatementContext, datasets};

pub(crate) const DUTY: &str = "mirrors";
/// How often it is looked which datasets are due, at most.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Datasets that are looked at at a time.
const AT_ONCE: usize = 4;

/// The leader's duty; rows are planned and moved on `compute`.
pub(crate) async fn run(node: RaftNode, engine: Arc<StatementContext>, compute: Compute) {
    let mut mirrors = Mirrors::default();
    let (mut listeners, mut events) = Listeners::new();
    let mut waiting: Vec<Look> = Vec::new();
    let mut running = FuturesUnordered::new();
    let mut wakeups = Wakeups::new(node.watch(), LOOK_EVERY);
    loop {
        waiting.extend(mirrors.sweep(&node.state(), Instant::now()));
        wakeups.at(mirrors.next_due());
        // A restored copy would take the original's events out of the queues.
        listeners.keep(&if node.state().is_copy() { Default::default() } else { mirrors.queues() });
        while running.len() < AT_ONCE && !waiting.is_empty() {
            let look = waiting.remove(0);
            let (engine, wanted) = (Arc::clone(&engine), look.clone());
            let work = compute.run(async move {
                let found = fail_on_panic(DUTY, Box::pin(looked(&engine, &wanted))).await;
                datasets::note(engine.node(), &wanted.name, found.as_ref().err()).await;
                found
            });
            running.push(async move { (look, work.await) });
        }
        tokio::select! {
            _ = wakeups.next() => {}
            Some(changed) = events.recv() => mirrors.notify(&changed),
            Some((look, found)) = running.next() => {
                if let Err(error) = &found {
                    tracing::warn!(table = %look.name, %error, "what a dataset mirrors could not be taken yet");
                }
                mirrors.ended(&look, found.map_err(|_| ()), Instant::now());
            }
        }
    }
}

/// Looks at the head of a dataset, and brings its table to the snapshot that it should show if the head is another one.
async fn looked(engine: &Arc<StatementContext>, look: &Look) -> Result<Option<ObjectVersion>> {
    let name = TableName::of_dataset(&look.name);
    let store = SnapshotLocation::of(&look.spec.source).map_err(Error::invalid)?.open()?;
    let key = names::head(&names::dataset_folder(&name.dataset_name()));
    // Only its version counts here: the refresh reads it after the cluster state, so that it never goes back.
    match store.read_start_if_changed(&key, look.known.as_ref(), Some(1)).await? {
        Found::Same => Ok(look.known.clone()),
        Found::Missing if engine.node().state().table(&name).is_none() => Ok(None),
        Found::Missing => {
            Err(Error::not_found(format!("{}: {key} is gone; table {name} keeps the rows that it has", store.place())))
        }
        Found::Other(_, version) => {
            let (engine, spec) = (Arc::clone(engine), look.spec.clone());
            let load = Box::pin(async move { mirrored_if_current(&engine, &spec).await });
            let done = pool::run(&look.spec, load).await?;
            // One that still waits is looked at again whatever the head says.
            Ok(done.is_some_and(|done| done["action"] != "waiting").then_some(version))
        }
    }
}
