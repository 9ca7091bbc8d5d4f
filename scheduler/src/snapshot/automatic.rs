//! Snapshots that are made unasked, by the leader.
use std::collections::BTreeMap;

use ancho_common::{error::Error, ids::TableId};
use ancho_control::raft::{RaftNode, submit::propose};
use tokio::{
    task::JoinSet,
    time::{Duration, Instant, MissedTickBehavior},
};

use super::{due::Due, metrics, publisher::Publisher, withheld::Withheld};

/// How often tables are looked at.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Snapshots that are made at a time.
const AT_ONCE: usize = 2;

/// Makes them for as long as it is polled.
pub async fn run(node: RaftNode, publisher: Publisher) {
    let mut due = Due::default();
    let mut withheld = Withheld::default();
    let mut shown = BTreeMap::new();
    let mut waiting: Vec<TableId> = Vec::new();
    let mut running: JoinSet<(TableId, Option<Error>)> = JoinSet::new();
    let mut term = None;
    let mut ticker = tokio::time::interval(LOOK_EVERY);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticker.tick() => {}
            Some(ended) = running.join_next() => match ended {
                Ok((table, failure)) => {
                    due.ended(table, failure.is_none(), Instant::now());
                    withheld.ended(&node.state(), table, failure.as_ref());
                }
                Err(error) => tracing::error!(%error, "making a snapshot"),
            },
        }
        let led = Some(node.leadership().borrow().clone()).filter(|now| now.is_leader).map(|now| now.term);
        if led != term {
            due.clear();
            withheld = Withheld::default();
            term = led;
        }
        let state = node.state();
        metrics::follow(&state, &mut shown);
        if led.is_some() {
            waiting.extend(due.sweep(&state, Instant::now()));
            for command in withheld.updates(&state) {
                if let Err(error) = Box::pin(propose(&node, command)).await {
                    tracing::debug!(%error, "the status of a dataset could not be updated");
                    break;
                }
            }
        }
        while running.len() < AT_ONCE && !waiting.is_empty() {
            let id = waiting.remove(0);
            let Some(table) = state.tables.get(&id).filter(|_| led.is_some()) else {
                due.ended(id, true, Instant::now());
                continue;
            };
            let (publisher, name) = (publisher.clone(), table.name.clone());
            running.spawn(async move {
                let made = publisher.automatic(&name).await;
                if let Err(error) = &made {
                    tracing::warn!(table = %name, %error, "a snapshot could not be made yet");
                }
                (id, made.err())
            });
        }
    }
}
