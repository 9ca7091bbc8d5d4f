//! Brings the key index up to date with a pinned version.

use std::collections::HashSet;

use futures::StreamExt;

use crate::error::Result;
use crate::file::cold::Section;
use crate::file::data_file::DataFile;
use crate::keyed::reader::{KeyReader, StoredKeys};
use crate::keys::bloom::BloomFilter;
use crate::keys::position::Position;
use crate::keys::times::time_at;
use crate::partition::cold::load_section;
use crate::partition::keyed::{CommitGuard, Keyed};
use crate::partition::pin::PinnedVersion;
use crate::partition::{Inner, Partition};
use crate::state::VisibleFile;

impl Keyed {
    /// Returns whether the file is cold or remote and not in the index, and then loads its filter if that is on disk. It never asks
    /// the store, since commits wait for it.
    pub(crate) async fn load_cold_filter(&self, inner: &Inner, file: &DataFile) -> bool {
        if file.is_local() || self.with_index(|indexed| indexed.index.number_of(file.id).is_some()) {
            return false;
        }
        let stored = match file.cold() {
            Some(cold) => load_section(&inner.dir, file.id, cold, Section::Keys).await,
            None => {
                let (metastore, name) = (std::sync::Arc::clone(&inner.metastore), file.name.clone());
                tokio::task::spawn_blocking(move || metastore.lock().key_filter(&name)).await.ok().flatten()
            }
        };
        if let Some(filter) = stored.and_then(|bytes| BloomFilter::decode(&bytes)) {
            self.with_index(|indexed| indexed.cold.insert(file.id, filter));
        }
        true
    }

    /// Indexes new files early. A failure is harmless: whoever needs the index covers what it lacks.
    pub(crate) async fn try_cover(&self, partition: &Partition, guard: &CommitGuard) {
        let covered = async { self.cover(&partition.pin(None)?, guard).await };
        if let Err(error) = covered.await {
            tracing::debug!(%error, "the keys of new files are not indexed yet");
        }
    }

    /// Takes in the files of the pinned version that the index does not know. The caller holds the guard, so that
    /// the pinned version is the newest one.
    pub(crate) async fn cover(&self, pin: &PinnedVersion, _guard: &CommitGuard) -> Result<()> {
        let missing: Vec<VisibleFile> = self.with_index(|indexed| {
            self.reset_if_stale(indexed, pin);
            // A file that went may come back to a replica, and its keys point elsewhere by then.
            let visible: HashSet<_> = pin.files().iter().map(|entry| entry.file.id).collect();
            indexed.covered.retain(|file| visible.contains(file));
            indexed.cold.keep_only(&visible);
            pin.files().iter().filter(|entry| !indexed.covered.contains(&entry.file.id)).cloned().collect()
        });
        if !missing.is_empty() {
            self.with_index(|indexed| indexed.generation = None);
        }
        for entry in missing {
            if self.load_cold_filter(pin.inner(), &entry.file).await {
                self.with_index(|indexed| indexed.covered.insert(entry.file.id));
                continue;
            }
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
