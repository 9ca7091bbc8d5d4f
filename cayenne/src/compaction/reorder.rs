//! Rewrites a file only because its rows are out of order: one of a large, scattered write, or one that is older than a learned order.

use std::collections::{HashMap, HashSet};

use uuid::Uuid;

use super::cold::without_cold;
use super::order::MIN_ROWS;
use super::pass::{CompactionReport, Pass};
use super::policy::{CompactionTrigger, FileFacts, Pick};
use super::resources::CompactionResources;
use crate::error::{Error, Result};
use crate::partition::Partition;
use crate::partition::pin::PinnedVersion;

impl Partition {
    /// At most one pass, so that sorting a whole partition does not hold up its merges.
    pub(super) async fn reorder(&self, resources: &CompactionResources) -> Result<CompactionReport> {
        if self.inner.tuning().follows || !self.may_reorder() {
            return Ok(CompactionReport::default());
        }
        let pin = self.pin(None)?;
        let facts = self.with_kept_busy(&without_cold(self.file_facts(&pin), &pin));
        // Files that are yet to be sorted would be taken for a reason to sort them.
        if self.has_scans_to_weigh() && self.unexamined(&pin, &facts).is_empty() {
            self.learn(&pin).await?;
        }
        for at in self.unexamined(&pin, &facts) {
            let entry = &pin.files()[at];
            if facts[at].busy || !resources.has_room_for_row_map(entry.rows()) || self.is_short_of_space() {
                continue;
            }
            let order = self.pass_order(&pin, &[entry], true).await;
            if !order.is_automatic {
                self.inner.order.lock().examined.insert(entry.file.id);
                continue;
            }
            let pick = Pick { files: vec![at], trigger: CompactionTrigger::Age };
            let pass = Pass { pin: &pin, pick: &pick, target_file_bytes: None, resources };
            let done = pass.run_in(&order).await;
            if matches!(done, Err(Error::FilesChanged { .. })) {
                return Ok(CompactionReport { conflicts: 1, ..CompactionReport::default() });
            }
            // Also after a failure, which would only repeat itself.
            self.inner.order.lock().examined.insert(entry.file.id);
            return done;
        }
        Ok(CompactionReport::default())
    }

    /// The positions of the local files that may be out of order.
    pub(super) fn unexamined(&self, pin: &PinnedVersion, facts: &[FileFacts]) -> Vec<usize> {
        if !self.orders_itself(pin) {
            return Vec::new();
        }
        let learned_at = self.learned_in(&pin.view().schema).map(|learned| learned.generation);
        let mut rows_of_commits: HashMap<u64, u64> = HashMap::new();
        for (facts, entry) in facts.iter().zip(pin.files()) {
            *rows_of_commits.entry(facts.generation).or_default() += entry.rows();
        }
        let visible: HashSet<Uuid> = pin.files().iter().map(|entry| entry.file.id).collect();
        let mut state = self.inner.order.lock();
        state.examined.retain(|file| visible.contains(file));
        let is_unexamined = |at: &usize| {
            let (facts, entry) = (&facts[*at], &pin.files()[*at]);
            // A write of most of the rows sets the order rather than follows it.
            let is_addition = !facts.settled && rows_of_commits[&facts.generation] <= pin.summary().rows / 2;
            (is_addition || learned_at.is_some_and(|generation| facts.generation <= generation))
                && entry.rows() >= MIN_ROWS
                && entry.file.is_local()
                && !state.examined.contains(&entry.file.id)
        };
        (0..facts.len()).filter(is_unexamined).collect()
    }
}
