//! Applies the settings of SQLite, and checkpoints its log.

use std::time::Duration;

use super::connection::Open;
use super::pool::cache_share;
use super::{Metastore, signed};
use crate::error::Result;
use crate::format::layout;
use crate::options::metastore::MetastoreTuning;

impl Metastore {
    /// Puts settings in force, for an idle metastore when it is opened again.
    pub(crate) fn tune(&self, tuning: &MetastoreTuning) -> Result<()> {
        if let Some(open) = self.open.get() {
            self.apply_tuning(open, tuning)?;
        }
        self.tuning.set(*tuning);
        Ok(())
    }

    pub(super) fn apply_tuning(&self, open: &Open, tuning: &MetastoreTuning) -> Result<()> {
        let is_default = tuning.cache_bytes == MetastoreTuning::default().cache_bytes;
        let cache_bytes = if is_default { tuning.cache_bytes.min(cache_share()) } else { tuning.cache_bytes };
        if let Some(permit) = &open.permit {
            permit.count_cache(cache_bytes);
        }
        let small = |n: u128| i64::from(i32::try_from(n).unwrap_or(i32::MAX));
        let settings = [
            // Negative numbers are KiB, not pages.
            ("cache_size", -small((cache_bytes >> 10).into())),
            ("mmap_size", signed(tuning.mmap_bytes)),
            ("busy_timeout", small(tuning.busy_timeout.as_millis())),
            ("wal_autocheckpoint", small(tuning.checkpoint_pages.into())),
        ];
        let set = |(name, value)| open.connection.pragma_update(None, name, value);
        settings.into_iter().try_for_each(set).map_err(self.failed("change settings"))
    }

    /// Writes the log into the database if commits do not, and cuts it if it is too long. An idle metastore's is short.
    pub(crate) fn drain_log(&self, tuning: &MetastoreTuning) -> Result<()> {
        let Some(open) = self.open.get() else { return Ok(()) };
        let bytes = std::fs::metadata(self.dir.join(layout::METASTORE_LOG)).map_or(0, |log| log.len());
        let sql = if bytes > tuning.truncate_bytes {
            "PRAGMA wal_checkpoint(TRUNCATE)"
        } else if bytes > 0 && tuning.checkpoint_pages == 0 {
            "PRAGMA wal_checkpoint(PASSIVE)"
        } else {
            return Ok(());
        };
        // Commits wait for this, so it waits for nobody.
        self.apply_tuning(open, &MetastoreTuning { busy_timeout: Duration::ZERO, ..*tuning })?;
        let outcome = open.connection.query_row(sql, [], |row| <(bool, i64, i64)>::try_from(row));
        self.apply_tuning(open, tuning)?;
        let (busy, pages, written) = outcome.map_err(self.failed("write the log into the database"))?;
        if busy || written < pages {
            tracing::warn!(partition = %self.place, wal_bytes = bytes, "another process keeps the log of the metastore from being emptied");
        }
        Ok(())
    }
}
