//! Deletes the objects of cold tiers that nobody uses. They have no roots: the leader sweeps a table's folder, and deletes
//! what no executor holds in two sweeps in a row.
//!
//! An executor holds a key from before its upload, and every upload has a new key. So an object that was listed before the
//! question and is in no answer will never be used again. Snapshots and journals have their own copies.
//!
//! * `claims` – no deletes while a restored or copied cluster shares the folder
//! * `probe` – tries a store before a table gets it
mod claims;
pub(crate) mod probe;

use std::{
    collections::{BTreeSet, HashMap},
    time::{Duration, Instant},
};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::Command,
};
use ancho_core::{
    cold_tier::{ColdSettings, parse_key},
    duty::{Wakeups, catch_panic},
    error::Result,
    ids::TableId,
    snapshot::{SnapshotStore, store::Listed},
};
use ancho_exec::plan::channels::Channels;
use futures::{StreamExt, TryStreamExt, future::ready};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use self::claims::{Claimant, RENEW_EVERY};
use crate::collector::{Connected, Roots, Sweep};

pub(crate) const DUTY: &str = "cold_tier_cleanup";
const TICK: Duration = Duration::from_millis(250);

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
    let cluster = Connected { node, channels };
    let mut tasks: HashMap<TableId, (watch::Sender<ColdSettings>, AbortOnDropHandle<()>)> = HashMap::new();
    loop {
        let tiers: HashMap<TableId, ColdSettings> = wakeups.next().await.cold_tiers().collect();
        tasks.retain(|table, _| tiers.contains_key(table));
        for (table, settings) in tiers {
            let (known, _) = tasks.entry(table).or_insert_with(|| {
                let tier = Tier { cluster: cluster.clone(), table, settings: settings.clone() };
                let (sender, changes) = watch::channel(settings.clone());
                (sender, AbortOnDropHandle::new(tokio::spawn(tier.run(changes))))
            });
            known.send_if_modified(|known| std::mem::replace(known, settings) != *known);
        }
    }
}

struct Tier {
    cluster: Connected,
    table: TableId,
    settings: ColdSettings,
}

impl Tier {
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
        progress.claimant.renew(&self.cluster.node, &store, self.table).await?;
        if is_due {
            let earlier = std::mem::take(&mut progress.unused);
            if progress.claimant.is_alone(&self.cluster.node, &store, self.table).await? {
                progress.unused = Box::pin(self.sweep(&store, &earlier)).await?;
            }
        }
        Ok(())
    }

    /// `earlier` is what the sweep before found unused. Returns the objects that are unused and still there.
    async fn sweep(&self, store: &SnapshotStore, earlier: &BTreeSet<String>) -> Result<BTreeSet<String>> {
        let state = self.cluster.node.linearizable().await?;
        let folders = state.cold_folders(self.table);
        let sweep = Sweep::begin(&self.cluster, store, &folders).await?;
        let (roots, mut unused, mut is_empty) = (Roots::none(u64::MAX), BTreeSet::new(), true);
        for folder in &folders {
            let is_candidate = |object: &Listed| {
                // Anything else in the folder is left alone.
                let is_cold_file = parse_key(folder, &object.key).is_some();
                let is_held = sweep.holds().keep(&object.key);
                is_empty &= !is_cold_file;
                let is_new = is_cold_file && !is_held && !earlier.contains(&object.key);
                if is_new {
                    unused.insert(object.key.clone());
                }
                ready(is_cold_file && !is_new)
            };
            sweep.collect(store.objects(folder).try_filter(is_candidate).boxed(), &roots).await?;
        }
        if is_empty && !state.tables.contains_key(&self.table) {
            if let Some(error) = sweep.holds().unanswered.clone() {
                return Err(error);
            }
            if sweep.holds().keys.is_empty() {
                Box::pin(propose(&self.cluster.node, Command::ForgetColdTier { table: self.table })).await?;
            }
        }
        let report = sweep.finish().await?;
        metrics::counter!(DELETED).increment(report.objects as u64);
        report.unanswered.map_or(Ok(unused), Err)
    }
}
