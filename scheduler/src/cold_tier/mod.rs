//! Deletes the objects of cold tiers that nobody uses. The leader lists a table's folder, then asks every executor what it
//! holds, and deletes what is unused in two such sweeps in a row.
//!
//! An executor holds a key from before its upload, and every upload has a new key. So an object that was listed before the
//! question and is in no answer will never be used again. Snapshots and journals have their own copies.
//!
//! * `claims` – no deletes while a restored or copied cluster shares the folder
//! * `probe` – tries a store before a table gets it
//! * `unused` – which objects nobody uses; pure
mod claims;
pub(crate) mod probe;
mod unused;

use std::{
    collections::{BTreeSet, HashMap},
    time::{Duration, Instant},
};

use ancho_common::{
    cold_tier::{ColdSettings, ColdUsage, USAGE_CALL},
    duty::{Wakeups, catch_panic},
    error::Result,
    ids::TableId,
    node_calls::{self, decode, encode},
    plan::channels::Channels,
    snapshot::SnapshotStore,
};
use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ClusterState, Command},
};
use futures::future::try_join_all;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use self::{
    claims::{Claimant, RENEW_EVERY},
    unused::Answers,
};

pub(crate) const DUTY: &str = "cold_tier_cleanup";
const TICK: Duration = Duration::from_millis(250);

/// How long an executor may take to answer. Far less than it keeps a partition that it has handed over.
const TIMEOUT: Duration = Duration::from_secs(10);

const DELETED: &str = "ancho_cold_objects_deleted_total";
const FAILURES: &str = "ancho_cold_cleanup_failures_total";

/// What one round of a table hands to the next.
struct Progress {
    claimant: Claimant,
    /// When the last sweep ended.
    swept: Instant,
    /// What it found unused and left.
    unused: BTreeSet<String>,
}

impl Progress {
    fn new() -> Self {
        Self { claimant: Claimant::default(), swept: Instant::now(), unused: BTreeSet::new() }
    }
}

/// The leader's duty. Each table has its own task, so a store that hangs delays no other.
pub(crate) async fn run(node: RaftNode, channels: Channels) {
    metrics::describe_counter!(DELETED, "Unused objects that were deleted from cold tiers");
    metrics::describe_counter!(FAILURES, "Clean-ups of a cold tier that failed");
    let mut wakeups = Wakeups::new(node.watch(), TICK);
    let mut tasks: HashMap<TableId, (watch::Sender<ColdSettings>, AbortOnDropHandle<()>)> = HashMap::new();
    loop {
        let tiers: HashMap<TableId, ColdSettings> = wakeups.next().await.cold_tiers().collect();
        tasks.retain(|table, _| tiers.contains_key(table));
        for (table, settings) in tiers {
            let (known, _) = tasks.entry(table).or_insert_with(|| {
                let sweep = Sweep { node: node.clone(), channels: channels.clone(), table, settings: settings.clone() };
                let (sender, changes) = watch::channel(settings.clone());
                (sender, AbortOnDropHandle::new(tokio::spawn(sweep.run(changes))))
            });
            known.send_if_modified(|known| std::mem::replace(known, settings) != *known);
        }
    }
}

struct Sweep {
    node: RaftNode,
    channels: Channels,
    table: TableId,
    settings: ColdSettings,
}

impl Sweep {
    async fn run(mut self, changes: watch::Receiver<ColdSettings>) {
        let (mut wakeups, mut progress) = (Wakeups::new(changes, TICK), Progress::new());
        loop {
            progress = catch_panic(DUTY, self.round(progress)).await.unwrap_or_else(Progress::new);
            let until_due = self.settings.gc_interval.saturating_sub(progress.swept.elapsed());
            wakeups.at(tokio::time::Instant::now() + until_due.min(RENEW_EVERY));
            self.settings = wakeups.next().await;
        }
    }

    async fn round(&self, mut progress: Progress) -> Progress {
        let is_due = progress.swept.elapsed() >= self.settings.gc_interval;
        if let Err(error) = Box::pin(self.work(&mut progress, is_due)).await {
            tracing::warn!(table = %self.table, %error, "unused objects of a cold tier stay for now");
            metrics::counter!(FAILURES).increment(1);
            progress.unused.clear();
        }
        if is_due {
            progress.swept = Instant::now();
        }
        progress
    }

    /// Renews the claim, and sweeps if that is due.
    async fn work(&self, progress: &mut Progress, is_due: bool) -> Result<()> {
        let store = self.settings.location.open()?;
        progress.claimant.renew(&self.node, &store, self.table).await?;
        if is_due {
            let earlier = std::mem::take(&mut progress.unused);
            if progress.claimant.is_alone(&self.node, &store, self.table).await? {
                progress.unused = Box::pin(self.sweep(&store, &earlier)).await?;
            }
        }
        Ok(())
    }

    /// `earlier` is what the sweep before found unused. Returns the objects that are unused and still there.
    async fn sweep(&self, store: &SnapshotStore, earlier: &BTreeSet<String>) -> Result<BTreeSet<String>> {
        let folders = self.node.state().cold_folders(self.table);
        let mut listed = Vec::new();
        for folder in &folders {
            listed.extend(store.list(folder).await?.into_iter().map(|object| object.key));
        }
        let objects = unused::objects(&folders, &listed);
        let before = self.node.linearizable().await?;
        let is_dropped = !before.tables.contains_key(&self.table);
        if objects.is_empty() && !is_dropped {
            return Ok(BTreeSet::new());
        }
        let answers = self.ask_executors(&before, &folders).await?;
        if objects.is_empty() && answers.usage.keys.is_empty() {
            Box::pin(propose(&self.node, Command::ForgetColdTier { table: self.table })).await?;
            return Ok(BTreeSet::new());
        }
        let after = self.node.linearizable().await?;
        let found = unused::among(&objects, &answers, self.table, &before, &after);
        let due: Vec<String> = found.intersection(earlier).cloned().collect();
        if !due.is_empty() {
            Box::pin(self.node.check_before_cleanup()).await?;
            store.remove_all(&due).await?;
            metrics::counter!(DELETED).increment(due.len() as u64);
        }
        Ok(&found - earlier)
    }

    /// Fails unless every executor that is up answers: any of them may have a reader.
    async fn ask_executors(&self, state: &ClusterState, folders: &[String]) -> Result<Answers> {
        let (request, mut answers, mut calls) = (encode(&folders)?, Answers::default(), Vec::new());
        for executor in state.live_executors() {
            answers.executors.insert(executor.id.clone());
            calls.push(node_calls::call(self.channels.get(&executor.url)?, USAGE_CALL, request.clone(), TIMEOUT));
        }
        for body in try_join_all(calls).await? {
            let usage: ColdUsage = decode(&body)?;
            answers.usage.keys.extend(usage.keys);
            answers.usage.unknown.extend(usage.unknown);
        }
        Ok(answers)
    }
}
