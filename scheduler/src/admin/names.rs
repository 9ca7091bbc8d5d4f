//! Keeps the executors' names in the cluster state, so that one that is down has its name too.
use std::{collections::BTreeSet, time::Duration};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ClusterState, Command, Executor},
};
use ancho_core::{
    duty::Wakeups,
    error::Result,
    node_calls::{self, decode},
    probe::NAME_CALL,
};
use ancho_exec::plan::channels::Channels;
use bytes::Bytes;
use serde_json::Value;
use tokio::time::Instant;

use crate::survey::{self, EXECUTOR};

const LOOK_EVERY: Duration = Duration::from_millis(100);
const RETRY_AFTER: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(1);

/// The cluster status with the `name` of each executor.
pub(super) fn added_to(mut status: Value, state: &ClusterState) -> Value {
    for Executor { id, url, .. } in state.executors.values() {
        if let Some(entry) = survey::in_status(&mut status, EXECUTOR, &id.0, url) {
            entry["name"] = state.executor_name(id).into();
        }
    }
    status
}

/// The leader's duty: asks each start of an executor once.
pub(crate) async fn record(node: RaftNode, channels: Channels) {
    let mut wakeups = Wakeups::new(node.watch(), LOOK_EVERY);
    let mut answered = BTreeSet::<String>::new();
    loop {
        let state = wakeups.next().await;
        let before = std::mem::take(&mut answered);
        let executors: Vec<&Executor> = state.live_executors().collect();
        for executor in executors {
            let known = state.executor_name(&executor.id);
            let is_current = known.is_some() && before.contains(&executor.incarnation);
            if !is_current && let Err(error) = ask(&node, &channels, executor, known).await {
                tracing::debug!(executor = %executor.id, %error, "an executor's name could not be recorded yet");
                wakeups.at(Instant::now() + RETRY_AFTER);
            } else {
                answered.insert(executor.incarnation.clone());
            }
        }
    }
}

async fn ask(node: &RaftNode, channels: &Channels, executor: &Executor, known: Option<&str>) -> Result<()> {
    let answer = node_calls::call(channels.get(&executor.url)?, NAME_CALL, Bytes::new(), TIMEOUT).await?;
    let name = decode::<String>(&answer)?;
    if known != Some(name.as_str()) {
        Box::pin(propose(node, Command::NameExecutor { executor: executor.id.clone(), name })).await?;
    }
    Ok(())
}
