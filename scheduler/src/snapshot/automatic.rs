//! Snapshots that are made unasked, by the leader.
use ancho_control::raft::{RaftNode, submit::propose};
use ancho_core::{
    duty::{Wakeups, fail_on_panic},
    error::Error,
    ids::TableId,
};
use futures::{StreamExt, stream::FuturesUnordered};
use tokio::{
    task::JoinHandle,
    time::{Duration, Instant},
};

use super::{due::Due, publisher::Publisher, withheld::Withheld};

pub(crate) const DUTY: &str = "snapshots";
/// How often tables are looked at, at most.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Snapshots that are made at a time.
const AT_ONCE: usize = 2;

/// The leader's duty.
pub(crate) async fn run(node: RaftNode, publisher: Publisher) {
    let mut due = Due::default();
    let mut withheld = Withheld::default();
    let mut waiting: Vec<TableId> = Vec::new();
    // Not aborted with the term: each holds its table's lease, which the next leader would have to wait for.
    let mut running: FuturesUnordered<JoinHandle<(TableId, Option<Error>)>> = FuturesUnordered::new();
    let mut wakeups = Wakeups::new(node.watch(), LOOK_EVERY);
    loop {
        tokio::select! {
            _ = wakeups.next() => {}
            Some(Ok((table, failure))) = running.next() => {
                due.ended(table, failure.is_none(), Instant::now());
                withheld.ended(&node.state(), table, failure.as_ref());
            }
        }
        let state = node.state();
        waiting.extend(due.sweep(&state, Instant::now()));
        wakeups.at(due.next);
        for command in withheld.updates(&state) {
            if let Err(error) = Box::pin(propose(&node, command)).await {
                tracing::debug!(%error, "the status of a dataset could not be updated");
                wakeups.again_if(true);
                break;
            }
        }
        while running.len() < AT_ONCE && !waiting.is_empty() {
            let id = waiting.remove(0);
            let Some(table) = state.tables.get(&id) else {
                due.ended(id, true, Instant::now());
                continue;
            };
            let (publisher, name) = (publisher.clone(), table.name.clone());
            running.push(tokio::spawn(async move {
                let made = fail_on_panic(DUTY, Box::pin(publisher.automatic(&name))).await;
                if let Err(error) = &made {
                    tracing::warn!(table = %name, %error, "a snapshot could not be made yet");
                }
                (id, made.err())
            }));
        }
    }
}
