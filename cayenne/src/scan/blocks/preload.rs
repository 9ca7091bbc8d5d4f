//! Carries the contents of the read cache over to a copy of a partition, so that its first queries are no slower than later ones.

use std::collections::VecDeque;

use uuid::Uuid;

use super::file::{BlockFile, is_mostly_cached};
use crate::cache::column_block::BLOCK_ROWS;
use crate::error::Result;
use crate::partition::Partition;
use crate::scan::reader::PinnedFile;

impl Partition {
    /// For each current file, the columns that are mostly in the read cache.
    ///
    /// # Errors
    /// Those of [`pin`](Self::pin).
    pub fn cached_columns(&self) -> Result<Vec<(Uuid, Vec<usize>)>> {
        let pin = self.pin(None)?;
        let table = &pin.view().schema;
        let files = pin.files().iter().map(|entry| {
            let file = PinnedFile::new(&pin, entry);
            let columns = (0..table.columns()).filter(|column| is_mostly_cached(table, &file, *column));
            (entry.file.id, columns.collect::<Vec<_>>())
        });
        Ok(files.filter(|(_, columns)| !columns.is_empty()).collect())
    }

    /// Offers another copy's [`cached_columns`](Self::cached_columns) to the read cache, as far as their files are local.
    ///
    /// # Errors
    /// Those of a scan.
    pub async fn preload(&self, cached: &[(Uuid, Vec<usize>)]) -> Result<()> {
        let pin = self.pin(None)?;
        let count = pin.view().schema.columns();
        for entry in pin.files().iter().filter(|entry| entry.file.is_local()) {
            let Some((_, columns)) = cached.iter().find(|(id, _)| *id == entry.file.id) else { continue };
            let columns: Vec<usize> = columns.iter().copied().filter(|column| *column < count).collect();
            let mut file = BlockFile::alone(PinnedFile::new(&pin, entry), &columns).await?;
            file.load_zone_maps(&columns).await?;
            for start in (0..file.rows()).step_by(BLOCK_ROWS) {
                let rows = start..file.rows().min(start + BLOCK_ROWS as u64);
                let mut blocks = vec![None; count];
                file.fetch(&columns, &rows, &VecDeque::new(), false, &mut blocks).await?;
            }
        }
        Ok(())
    }
}
