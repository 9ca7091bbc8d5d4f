//! Compaction around the cold tier. The ordinary policy never picks a cold file, since rewriting one downloads it.

use std::collections::HashSet;

use uuid::Uuid;

use super::pass::{CompactionReport, Pass};
use super::policy::{self, CompactionTrigger, FileFacts, Pick, TableFacts};
use super::resources::CompactionResources;
use crate::error::{Error, Result};
use crate::options::compaction::CompactionOptions;
use crate::partition::Partition;
use crate::partition::pin::PinnedVersion;

/// A cold file is rewritten once this share of its rows is deleted.
const DELETED_SHARE: f64 = 0.5;

/// Small cold files are merged once there are this many.
const SMALL_FILES: usize = 32;

/// Larger files are not merged before an upload: their requests are cheap enough, and superseded versions would keep
/// them on disk.
const WORTH_MERGING: u64 = 8 << 20;

/// A pass before an upload reads about this many target sizes.
const TARGETS_PER_PASS: u64 = 4;

impl Partition {
    /// Rewrites those of these local files that should not go cold as they are: small ones, those far above `target_bytes`, those in
    /// the tail, and those that are not in the table's row order yet. The new files are as old as their newest input.
    ///
    /// # Errors
    /// As [`compact`](Self::compact).
    pub async fn compact_for_offload(
        &self,
        files: &[Uuid],
        target_bytes: u64,
        resources: &CompactionResources,
    ) -> Result<CompactionReport> {
        let mut left: HashSet<Uuid> = files.iter().copied().collect();
        let pick = |pin: &PinnedVersion, facts: &[FileFacts], table: TableFacts| {
            let is_unsorted = |at: usize| table.ordered && !facts[at].settled;
            let gains_alone = |at: usize| is_unsorted(at) || facts[at].bytes / 2 > target_bytes;
            let (mut picked, mut bytes) = (Vec::new(), 0);
            for (at, entry) in pin.files().iter().enumerate() {
                if bytes < target_bytes.saturating_mul(TARGETS_PER_PASS)
                    && left.remove(&entry.file.id)
                    && !facts[at].busy
                    && entry.file.is_local()
                    && (gains_alone(at) || entry.file.in_tail || facts[at].bytes < WORTH_MERGING.min(target_bytes / 4))
                {
                    picked.push(at);
                    bytes += facts[at].bytes;
                }
            }
            let gains = picked.len() > 1 || picked.iter().any(|at| gains_alone(*at));
            gains.then_some(Pick { files: picked, trigger: CompactionTrigger::Age })
        };
        self.rewrite_picks(Some(target_bytes), resources, pick).await
    }

    /// One pass over cold files, if half of one is deleted or many are small. Its output is local, so
    /// files count as small by the lesser of `target_bytes` and the size of local files.
    ///
    /// # Errors
    /// As [`compact`](Self::compact), and [`Error::ColdUnavailable`].
    pub async fn compact_cold(&self, target_bytes: u64, resources: &CompactionResources) -> Result<CompactionReport> {
        let options = CompactionOptions {
            trigger_deleted_share: DELETED_SHARE,
            trigger_files: SMALL_FILES,
            trigger_commits: usize::MAX,
            trigger_age: None,
            ..CompactionOptions::default()
        };
        let mut is_first = true;
        let pick = |pin: &PinnedVersion, facts: &[FileFacts], table: TableFacts| {
            let only_cold = facts
                .iter()
                .zip(pin.files())
                .map(|(facts, entry)| FileFacts { busy: facts.busy || entry.file.cold().is_none(), ..facts.clone() });
            let facts: Vec<FileFacts> = only_cold.collect();
            // Not keyless: that would add small files to every pick.
            let table = TableFacts { keyless: false, target_bytes: table.target_bytes.min(target_bytes), ..table };
            if std::mem::take(&mut is_first) { policy::pick(&facts, table, &options) } else { None }
        };
        self.rewrite_picks(None, resources, pick).await
    }

    /// Rewrites each cold or remote file that has deleted rows or a base, and remote ones that may be out of order. With a cold
    /// tier, a replacement is uploaded before the next file is downloaded.
    pub(super) async fn purge_cold(&self, resources: &CompactionResources) -> Result<CompactionReport> {
        let mut report = CompactionReport::default();
        let thinned: Vec<Uuid> = {
            let pin = self.pin(None)?;
            let (cold, is_ordered) =
                (pin.files().iter().filter(|entry| !entry.file.is_local()), self.table_facts().ordered);
            let thinned = cold.filter(|entry| {
                entry.deleted_rows() > 0
                    || crate::format::layout::has_base(entry.file.id)
                    || (is_ordered && entry.file.remote().is_some())
            });
            thinned.map(|entry| entry.file.id).collect()
        };
        for id in thinned {
            let before: HashSet<Uuid> = self.tier_files().iter().map(|file| file.id).collect();
            let mut wanted = Some(id);
            let pick = |pin: &PinnedVersion, facts: &[FileFacts], _: TableFacts| {
                let id = wanted.take()?;
                let at = pin.files().iter().position(|entry| entry.file.id == id).filter(|at| !facts[*at].busy)?;
                Some(Pick { files: vec![at], trigger: CompactionTrigger::Asked })
            };
            report.add(&self.rewrite_picks(None, resources, pick).await?);
            let written_ms = crate::format::layout::written_ms(id);
            for file in self.tier_files() {
                if file.written_ms == written_ms && !before.contains(&file.id) {
                    self.offload(file.id).await?;
                }
            }
        }
        Ok(report)
    }

    /// Rewrites what `pick` chooses until it chooses nothing. A pass that meets a write is not repeated.
    async fn rewrite_picks(
        &self,
        target_bytes: Option<u64>,
        resources: &CompactionResources,
        mut pick: impl FnMut(&PinnedVersion, &[FileFacts], TableFacts) -> Option<Pick>,
    ) -> Result<CompactionReport> {
        self.inner.check_writable()?;
        let mut report = CompactionReport::default();
        while !self.inner.tuning().follows {
            let pin = self.pin(None)?;
            let Some(chosen) = pick(&pin, &self.file_facts(&pin), self.table_facts()) else { break };
            let pass = Pass { pin: &pin, pick: &chosen, target_file_bytes: target_bytes, resources };
            match pass.run().await {
                Ok(done) => report.add(&done),
                Err(Error::FilesChanged { .. }) => report.conflicts += 1,
                Err(error) => return Err(error),
            }
        }
        Ok(report)
    }
}

/// The facts with cold and remote files marked as busy, which keeps the policy from them. A remote one that is mostly deleted
/// is worth its download.
pub(super) fn without_cold(mut facts: Vec<FileFacts>, pin: &PinnedVersion) -> Vec<FileFacts> {
    for (facts, entry) in facts.iter_mut().zip(pin.files()) {
        let is_thin = entry.file.remote().is_some() && facts.deleted_rows as f64 >= facts.rows as f64 * DELETED_SHARE;
        facts.busy |= !entry.file.is_local() && !is_thin;
    }
    facts
}
