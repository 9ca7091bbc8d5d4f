//! Brings the key index up to date with a pinned version.

use std::collections::HashSet;

use futures::StreamExt;

use crate::error::Result;
use crate::keyed::reader::{KeyReader, StoredKeys};
use crate::keys::position::Position;
use crate::keys::times::time_at;
use crate::partition::keyed::{CommitGuard, Keyed};
use crate::partition::pin::PinnedVersion;
use crate::state::VisibleFile;

impl Keyed {
    /// Takes in the files of the pinned version that the index does not know. The caller holds the guard, so that
    /// the pinned version is the newest one.
    pub(crate) async fn cover(&self, pin: &PinnedVersion, _guard: &CommitGuard) -> Result<()> {
        let missing: Vec<VisibleFile> = self.with_index(|indexed| {
            self.reset_if_stale(indexed, pin);
            // A file that went may come back to a replica, and its keys point elsewhere by then.
            let visible: HashSet<_> = pin.files().iter().map(|entry| entry.file.id).collect();
            indexed.covered.retain(|file| visible.contains(file));
            pin.files().iter().filter(|entry| !indexed.covered.contains(&entry.file.id)).cloned().collect()
        });
        if !missing.is_empty() {
            self.with_index(|indexed| indexed.generation = None);
        }
        for entry in missing {
            let mut batches = KeyReader::new(pin, self).read(&entry, Vec::new())?;
            let file = self.with_index(|indexed| indexed.index.add_file(entry.file.id, entry.file.summary.rows));
            while let Some(batch) = batches.next().await {
                let StoredKeys { keys, times, rows } = batch?;
                self.with_index(|indexed| {
                    for (index, &row) in rows.iter().enumerate() {
                        let time = times.as_ref().and_then(|times| time_at(times, index));
                        indexed.index.insert(keys.get(index), Position { file, row }, time);
                    }
                });
            }
            self.with_index(|indexed| indexed.covered.insert(entry.file.id));
        }
        self.with_index(|indexed| {
            indexed.generation = Some(pin.generation());
            indexed.index.mark_complete(pin.generation());
        });
        Ok(())
    }
}
