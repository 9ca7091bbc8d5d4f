//! Deletes the objects that nobody needs from a store. Journals, snapshots and cold tiers differ only in their [`Roots`].
//!
//! ```text
//!   ask executors ─► read the state and the roots ─► stream the listing ─► for each batch: ask again, check, delete
//! ```
//!
//! A file is held by its writer until a commit names it, so the first question comes before the roots are read. The second
//! finds the readers that have come since.
//!
//! * `holds` – which data files the answers protect; pure
mod holds;

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
};

use ancho_core::{
    cold_tier::ColdUsage,
    error::{Error, Result},
    ids::PartitionId,
    snapshot::{SnapshotStore, store::Listed},
};
use ancho_macros::async_trait;
use futures::{TryStreamExt, future::join_all, stream::BoxStream};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

pub use self::holds::Holds;
use self::holds::{DATA, SIDECAR};
use crate::state::{ClusterState, Executor};

/// The most folders for one sweep, which keeps the keys that executors hold in them.
pub const MAX_FOLDERS: usize = 256;
/// Objects that are asked about and deleted together.
const BATCH: usize = 1000;
/// A larger data file may have a sidecar that the listing has not shown yet.
const LARGEST_WITHOUT_SIDECAR: u64 = 1 << 20;

/// What a sweep asks of the cluster.
#[async_trait]
pub trait ClusterView: Send + Sync {
    /// The newest state.
    async fn state(&self) -> Result<Arc<ClusterState>>;

    /// The files of these folders that an executor depends on.
    async fn usage(&self, executor: &Executor, folders: &[String]) -> Result<ColdUsage>;

    /// Asks an executor to drop the superseded versions that depend on these objects of a partition's journal.
    async fn release(&self, _executor: &Executor, _partition: PartitionId, _keys: &[String]) -> Result<()> {
        Ok(())
    }

    /// See [`RaftNode::check_before_cleanup`](crate::raft::RaftNode::check_before_cleanup).
    async fn check_before_cleanup(&self) -> Result<()>;
}

/// What must stay of a folder, whatever the executors answer.
pub struct Roots {
    /// The keys that manifests name. A sidecar counts as its data file.
    pub named: HashSet<String>,
    /// Later objects may be named by manifests that were not read.
    pub needed_from_ms: u64,
    /// Objects that were written after this time are in their grace period.
    pub old_ms: u64,
}

impl Roots {
    /// Nothing is named.
    pub fn none(old_ms: u64) -> Self {
        Self { named: HashSet::new(), needed_from_ms: u64::MAX, old_ms }
    }

    fn need(&self, object: &Listed) -> bool {
        let is_named = match object.key.strip_suffix(SIDECAR) {
            Some(stem) => self.named.contains(&format!("{stem}{DATA}")),
            None => self.named.contains(&object.key),
        };
        is_named || object.modified_ms >= self.needed_from_ms
    }
}

/// What a sweep has done.
#[derive(Debug, Default)]
pub struct Report {
    pub objects: usize,
    pub bytes: u64,
    /// The folders that still have objects which their roots do not need.
    pub unfinished: BTreeSet<String>,
    /// Set if files stay because an executor is up and did not answer.
    pub unanswered: Option<Error>,
}

/// One pass over some folders of a store. They may be collected concurrently, and share its batches.
pub struct Sweep<'a> {
    cluster: &'a dyn ClusterView,
    store: &'a SnapshotStore,
    folders: &'a [String],
    /// From before the first question.
    opening: Arc<ClusterState>,
    /// From after it. Roots must be at least as new.
    pub state: Arc<ClusterState>,
    /// Of the first question.
    holds: Holds,
    checked: OnceCell<()>,
    batch: Mutex<Vec<Listed>>,
    report: Mutex<Report>,
}

impl<'a> Sweep<'a> {
    /// Asks the executors which files of these folders they hold.
    pub async fn begin(cluster: &'a dyn ClusterView, store: &'a SnapshotStore, folders: &'a [String]) -> Result<Self> {
        let opening = cluster.state().await?;
        let (holds, state) = ask(cluster, &opening, folders).await?;
        let (checked, batch, report) = (OnceCell::new(), Mutex::default(), Mutex::default());
        Ok(Self { cluster, store, folders, opening, state, holds, checked, batch, report })
    }

    /// What the executors held when it began.
    pub fn holds(&self) -> &Holds {
        &self.holds
    }

    /// Deletes the objects that neither the roots nor an executor need, at the latest in [`finish`](Self::finish). Returns
    /// when the oldest was written that only its grace period keeps.
    pub async fn collect(&self, mut objects: BoxStream<'_, Result<Listed>>, roots: &Roots) -> Result<u64> {
        let mut spared_ms = u64::MAX;
        while let Some(object) = objects.try_next().await? {
            if roots.need(&object) {
                continue;
            }
            if object.modified_ms > roots.old_ms {
                spared_ms = spared_ms.min(object.modified_ms);
            } else if let Some(batch) = self.add(object) {
                Box::pin(self.flush(batch)).await?;
            }
        }
        Ok(spared_ms)
    }

    /// Deletes the last batch.
    pub async fn finish(self) -> Result<Report> {
        let batch = std::mem::take(&mut *self.batch.lock());
        Box::pin(self.flush(batch)).await?;
        Ok(self.report.into_inner())
    }

    /// Those of the objects that no executor held at the beginning, or holds now.
    pub async fn unheld(&self, mut objects: Vec<Listed>) -> Result<Vec<Listed>> {
        objects.retain(|object| !self.is_kept(&self.holds, object));
        let files = objects.iter().filter(|object| holds::stem(&object.key).is_some());
        let folders = Vec::from_iter(self.folders_of(files.collect()));
        if !folders.is_empty() {
            let (second, _) = ask(self.cluster, &self.opening, &folders).await?;
            objects.retain(|object| !self.is_kept(&second, object));
        }
        Ok(objects)
    }

    /// Asks the executors to release those objects of a partition's journal that they held at the beginning. A later sweep
    /// learns whether they did.
    pub async fn ask_to_release(&self, partition: PartitionId, objects: &[Listed]) {
        let is_held = |key: &String| holds::stem(key).is_some_and(|stem| self.holds.keys.contains(stem));
        let keys: Vec<String> = objects.iter().map(|object| object.key.clone()).filter(is_held).collect();
        if keys.is_empty() {
            return;
        }
        let mut calls = Vec::new();
        for executor in self.state.live_executors() {
            calls.push(self.cluster.release(executor, partition, &keys));
        }
        for error in join_all(calls).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%partition, %error, "an executor has not released purged files");
        }
    }

    /// Deletes objects immediately, sidecars first. Data files must come from [`unheld`](Self::unheld).
    pub async fn delete(&self, objects: &[Listed]) -> Result<()> {
        if objects.is_empty() {
            return Ok(());
        }
        // Once is enough: from then on, the stored catalog is at least as new as the roots.
        self.checked.get_or_try_init(|| self.cluster.check_before_cleanup()).await?;
        let (mut sidecars, mut others) = (BTreeSet::new(), Vec::new());
        for Listed { key, bytes, .. } in objects {
            if key.ends_with(SIDECAR) {
                sidecars.insert(key.clone());
                continue;
            }
            let large = key.strip_suffix(DATA).filter(|_| *bytes > LARGEST_WITHOUT_SIDECAR);
            sidecars.extend(large.map(|stem| format!("{stem}{SIDECAR}")));
            others.push(key.clone());
        }
        self.store.remove_all(&Vec::from_iter(sidecars)).await?;
        self.store.remove_all(&others).await?;
        let mut report = self.report.lock();
        report.objects += objects.len();
        report.bytes += objects.iter().map(|object| object.bytes).sum::<u64>();
        Ok(())
    }

    /// Returns the batch once it is full.
    fn add(&self, object: Listed) -> Option<Vec<Listed>> {
        if self.is_kept(&self.holds, &object) {
            return None;
        }
        let mut batch = self.batch.lock();
        batch.push(object);
        (batch.len() >= BATCH).then(|| std::mem::take(&mut *batch))
    }

    async fn flush(&self, batch: Vec<Listed>) -> Result<()> {
        let folders = self.folders_of(batch.iter().collect());
        let deleted = match self.unheld(batch).await {
            Ok(unheld) => self.delete(&unheld).await,
            Err(error) => Err(error),
        };
        deleted.inspect_err(|_| self.report.lock().unfinished.extend(folders))
    }

    /// Notes in the report what is kept.
    fn is_kept(&self, holds: &Holds, object: &Listed) -> bool {
        let is_kept = holds.keep(&object.key);
        if is_kept {
            let mut report = self.report.lock();
            report.unfinished.extend(self.folders_of(vec![object]));
            report.unanswered = report.unanswered.take().or_else(|| holds.unanswered.clone());
        }
        is_kept
    }

    fn folders_of(&self, objects: Vec<&Listed>) -> BTreeSet<String> {
        let has_any = |folder: &&String| objects.iter().any(|object| is_below(folder, &object.key));
        self.folders.iter().filter(has_any).cloned().collect()
    }
}

/// Whether a key is in a folder, at any depth.
pub fn is_below(folder: &str, key: &str) -> bool {
    key.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/'))
}

/// Asks the executors that were up in `opening`. Returns the state from afterwards too.
async fn ask(
    cluster: &dyn ClusterView,
    opening: &ClusterState,
    folders: &[String],
) -> Result<(Holds, Arc<ClusterState>)> {
    let (mut asked, mut calls) = (Vec::new(), Vec::new());
    for executor in opening.live_executors() {
        asked.push(executor.id.clone());
        calls.push(cluster.usage(executor, folders));
    }
    let answers = join_all(calls).await;
    let after = cluster.state().await?;
    Ok((Holds::new(asked.into_iter().zip(answers).collect(), opening, &after), after))
}
