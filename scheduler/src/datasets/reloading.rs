//! The last resort of a dataset: when neither an executor nor the store has one of its partitions, the leader loads it from its
//! source again. Queries wait meanwhile.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_control::{
    placement::is_lost,
    sessions::absence::Absence,
    state::{Executor, Table},
};
use ancho_core::{
    compute::Compute,
    duty::{Wakeups, fail_on_panic},
    ids::TableId,
};
use backon::{BackoffBuilder, ExponentialBuilder};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::queries::graph::Graph;
use crate::{context::StatementContext, datasets};

pub(crate) const DUTY: &str = "reloads";
/// How often it is looked what is lost, at most.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The first pause after a failure, and where it stops to double.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));

/// The leader's duty; rows are planned and moved on `compute`.
pub(crate) async fn run(engine: Arc<StatementContext>, compute: Compute, mut absence: Absence) {
    let mut running: BTreeMap<TableId, (String, AbortOnDropHandle<()>)> = BTreeMap::new();
    // One at a time, so that a loss of many disks does not overrun the sources.
    let turn = Arc::new(tokio::sync::Mutex::new(()));
    let mut wakeups = Wakeups::new(engine.node().watch(), LOOK_EVERY);
    loop {
        let state = wakeups.next().await;
        if !state.executors.values().any(Executor::may_take) {
            running.clear();
            absence.clear();
            continue;
        }
        let (given_up, next) = absence.look(&state, Instant::now());
        wakeups.at(next);
        let has_lost = |table: &Table| table.partitions.values().any(|p| is_lost(&state, table, p, &given_up));
        let lost: BTreeMap<TableId, &Arc<Table>> = state
            .listed()
            .filter(|table| table.is_reloadable() && has_lost(table))
            .map(|table| (table.id, table))
            .collect();
        // It is loaded, or its owner is back: then the load is broken off.
        let over: Vec<String> =
            running.extract_if(.., |id, _| !lost.contains_key(id)).map(|(_, (name, _))| name).collect();
        for name in over {
            datasets::note(engine.node(), &name, None).await;
        }
        // A dataset over a query would keep its lost parent waiting for its turn.
        let graph = Graph::of(&state, &[]);
        let waits = |table: &Table| {
            graph.ancestors(&table.name).is_ok_and(|all| lost.values().any(|other| all.contains(&other.name)))
        };
        for (&id, &table) in lost.iter().filter(|(_, table)| !waits(table)) {
            running.entry(id).or_insert_with(|| {
                let work = reload(Arc::clone(&engine), compute.clone(), Arc::clone(table), Arc::clone(&turn));
                (table.name.to_string(), AbortOnDropHandle::new(tokio::spawn(work)))
            });
        }
    }
}

async fn reload(engine: Arc<StatementContext>, compute: Compute, table: Arc<Table>, turn: Arc<tokio::sync::Mutex<()>>) {
    tracing::warn!(dataset = %table.name, "a partition is lost; the dataset is loaded from its source again");
    let mut pauses =
        ExponentialBuilder::new().with_min_delay(PAUSES.0).with_max_delay(PAUSES.1).without_max_times().build();
    // As it is declared by now.
    while let Some(lost) = engine.node().state().tables.get(&table.id).filter(|table| table.is_reloadable()).cloned() {
        let (loader, one) = (Arc::clone(&engine), turn.lock().await);
        let load = fail_on_panic(DUTY, Box::pin(async move { datasets::reloaded(&loader, &lost).await }));
        let Err(error) = compute.run(load).await else { return };
        drop(one);
        let pause = pauses.next().unwrap_or(PAUSES.1);
        tracing::warn!(dataset = %table.name, %error, ?pause, "a dataset could not be loaded again yet");
        datasets::note(engine.node(), &table.name.to_string(), Some(&error)).await;
        sleep(pause).await;
    }
}
