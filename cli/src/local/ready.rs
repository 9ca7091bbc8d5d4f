//! Waits until a started cluster serves.
use std::{path::Path, time::Duration};

use ancho_core::error::Error;
use serde_json::Value;
use tokio::time::Instant;

use super::{
    StartFailure,
    file::ClusterFile,
    membership::{self, Joined, NeedsRestore},
    start::Spawned,
};
use crate::{cluster_status::ClusterStatus, output::counted};

const PAUSE: Duration = Duration::from_millis(100);
/// How long the other schedulers get to confirm that one which ended was removed.
const ELECTION_PATIENCE: Duration = Duration::from_secs(20);

/// How long partitions may be without an owner that serves them before the cluster counts as up all the same: one
/// that is damaged stays unserved, and the others must not wait for it.
const LOADING_PATIENCE: Duration = Duration::from_secs(20);

/// What a cluster still lacks.
pub(super) enum Missing {
    /// A part of it, in words.
    Part(String),
    /// Partitions that nobody serves.
    Owners(u64),
}

/// What one round of asking the schedulers found.
#[derive(Default)]
pub(super) struct Readiness {
    /// The first thing that is missing; `None` when nothing is.
    pub(super) missing: Option<Missing>,
    needs_restore: Option<NeedsRestore>,
    /// The schedulers that are no longer members; `None` while no majority answers.
    removed: Option<Vec<String>>,
}

/// Waits for an election, which the removal of a leader causes, to name the schedulers that were removed.
pub(super) async fn removed_schedulers(cluster: &ClusterFile) -> Vec<String> {
    while_schedulers_run(cluster, ELECTION_PATIENCE, || membership::removed_schedulers(cluster)).await
}

/// Waits until the schedulers can name the executors that were removed. If they cannot, [`wait`] will say why.
pub(super) async fn removed_executors(dir: &Path, cluster: &ClusterFile, timeout: Duration) -> Vec<String> {
    if cluster.executors.iter().all(|executor| Joined::of_stopped(dir, executor).is_none()) {
        return Vec::new();
    }
    while_schedulers_run(cluster, timeout, || membership::removed_executors(dir, cluster)).await
}

/// The first answer of `ask`, or no names.
async fn while_schedulers_run<F: Future<Output = Option<Vec<String>>>>(
    cluster: &ClusterFile,
    timeout: Duration,
    ask: impl Fn() -> F,
) -> Vec<String> {
    let answer = async {
        while cluster.schedulers.iter().any(|s| s.process.is_alive()) {
            if let Some(removed) = ask().await {
                return removed;
            }
            tokio::time::sleep(PAUSE).await;
        }
        Vec::new()
    };
    tokio::time::timeout(timeout, answer).await.unwrap_or_default()
}

/// Until every started process has said that it is up, and every scheduler knows a leader, all executors of the file
/// as up, and an owner that serves each partition. Returns the names of the removed schedulers, which it skips.
pub(super) async fn wait(
    cluster: &ClusterFile,
    spawned: &[Spawned],
    timeout: Duration,
    tell: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<Vec<String>> {
    let end = Instant::now() + timeout;
    let election_end = end.min(Instant::now() + ELECTION_PATIENCE);
    let mut told = String::new();
    let mut loading_since = None;
    let mut removed: Vec<String> = Vec::new();
    loop {
        let members = membership::without(cluster, &removed);
        let dead = spawned.iter().find(|s| !removed.contains(&s.name) && !s.process.is_alive());
        let starting = spawned.iter().find(|s| !removed.contains(&s.name) && !s.ready_file.exists());
        // Only a majority can tell a removed scheduler from one that has failed, or from a member until it learns of it.
        let found = match (dead, starting) {
            (None, None) => round(&members, |found| found.removed.is_some()).await,
            (Some(dead), _) if members.schedulers.iter().any(|s| s.name == dead.name) => {
                Readiness { removed: membership::removed_schedulers(&members).await, ..Readiness::default() }
            }
            _ => Readiness { removed: Some(Vec::new()), ..Readiness::default() },
        };
        let newly_removed = found.removed;
        if let Some(name) = newly_removed.iter().flatten().next() {
            tell(&format!("skipping {name}: it was removed from the cluster"));
            removed.push(name.clone());
            continue;
        }
        if let Some(dead) = dead {
            let running = cluster.schedulers.iter().any(|s| s.process.is_alive());
            if newly_removed.is_none() && running && Instant::now() < election_end {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            return Err(dead.failure(format!("{} ended before it was ready", dead.name)).into());
        }
        if let Some(needed) = found.needs_restore {
            return Err(needed.into());
        }
        let missing = match starting {
            Some(slow) => format!("{} is starting", slow.name),
            None => match found.missing {
                None if newly_removed.is_none() => "the schedulers know no leader yet".to_owned(),
                None => return Ok(removed),
                Some(Missing::Part(part)) => part,
                Some(Missing::Owners(partitions)) => {
                    let text = format!("{} without an owner that serves it", counted(partitions, "partition"));
                    if loading_since.get_or_insert_with(Instant::now).elapsed() >= LOADING_PATIENCE {
                        tell(&format!("warning: {text}; `ancho cluster status` names the tables"));
                        return Ok(removed);
                    }
                    text
                }
            },
        };
        if missing != told {
            tell(&missing);
            told.clone_from(&missing);
        }
        if Instant::now() >= end {
            let summary = format!("the cluster is not ready after {} s: {missing}", timeout.as_secs());
            let to_blame = spawned.iter().find(|s| missing.starts_with(&format!("{} ", s.name))).or(spawned.first());
            return Err(to_blame
                .map_or(StartFailure { summary: summary.clone(), log: None }, |s| s.failure(summary))
                .into());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Asks each scheduler once, up to the first that finds something missing.
pub(super) async fn readiness(cluster: &ClusterFile) -> Readiness {
    round(cluster, |_| true).await
}

/// Asks each scheduler once. After one has found something missing, it asks those that run until `suffices`.
async fn round(cluster: &ClusterFile, suffices: fn(&Readiness) -> bool) -> Readiness {
    let mut found = Readiness::default();
    for scheduler in &cluster.schedulers {
        if found.missing.is_some() && (suffices(&found) || !scheduler.process.is_alive()) {
            continue;
        }
        let name = &scheduler.name;
        let url = cluster.flight_url(scheduler);
        let missing = match status_at(cluster, &url).await {
            Ok((status, awaits_restore)) => {
                if awaits_restore {
                    found.needs_restore.get_or_insert(NeedsRestore(cluster.client_flags(&url)));
                }
                if found.removed.is_none() && status.has_leader() {
                    found.removed = Some(membership::unlisted_schedulers(cluster, &status));
                }
                first_missing(cluster, name, &status)
            }
            Err(error) => {
                let reason = error.downcast::<Error>().map_or_else(|other| format!("{other:#}"), |ours| ours.message);
                Some(Missing::Part(format!("{name} does not answer: {reason}")))
            }
        };
        found.missing = found.missing.take().or(missing);
    }
    found
}

/// The status that a majority confirms, and whether executors wait for a restore, for which the status has no field.
async fn status_at(cluster: &ClusterFile, url: &str) -> anyhow::Result<(ClusterStatus, bool)> {
    let reply = cluster.connect(url).await?.act("ancho.cluster_status", Vec::new()).await?;
    let unreadable =
        |e: serde_json::Error| Error::internal(format!("{url} answers the cluster's status in another form: {e}"));
    let reply: Value = serde_json::from_slice(&reply).map_err(unreadable)?;
    let awaits_restore = reply.get("awaiting_restore").is_some();
    let status: ClusterStatus = serde_json::from_value(reply).map_err(unreadable)?;
    match status.problem {
        Some(problem) => Err(Error::unavailable(problem).into()),
        None => Ok((status, awaits_restore)),
    }
}

/// What is missing in the status of the scheduler `name`.
fn first_missing(cluster: &ClusterFile, name: &str, status: &ClusterStatus) -> Option<Missing> {
    if !status.has_leader() {
        return Some(Missing::Part(format!("{name} knows no leader yet")));
    }
    for executor in &cluster.executors {
        let url = format!("http://{}", executor.address);
        if !status.up_executors().any(|up| up.url.trim_end_matches('/') == url) {
            return Some(Missing::Part(format!("{} is not known to {name} yet", executor.name)));
        }
    }
    (status.unassigned() > 0).then(|| Missing::Owners(status.unassigned()))
}
