//! Applies the settings of SQLite, checkpoints its log and reclaims its free pages.

use std::time::Duration;

use super::connection::Open;
use super::pool::cache_share;
use super::{Metastore, signed};
use crate::error::Result;
use crate::format::layout;
use crate::options::maintenance::Vacuum;
use crate::options::metastore::MetastoreTuning;

/// Values of `PRAGMA auto_vacuum`.
const NONE: i64 = 0;
const FULL: i64 = 1;
const INCREMENTAL: i64 = 2;

/// Fewer free pages than these, 1 MiB, are not worth a warning.
const NOTABLE_PAGES: i64 = 256;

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

    /// Gives free pages back as `vacuum` says. The file shrinks with the next checkpoint. An idle metastore is left alone.
    pub(crate) fn vacuum(&self, vacuum: Vacuum) -> Result<()> {
        let Some(Open { connection, .. }) = self.open.get().filter(|_| !self.commit_failed) else { return Ok(()) };
        let read = |name: &str| connection.pragma_query_value(None, name, |row| row.get::<_, i64>(0));
        let reclaim = || -> rusqlite::Result<()> {
            let (mode, free) = (read("auto_vacuum")?, read("freelist_count")?);
            if mode == NONE {
                // SQLite fixes this mode when the file is created, and release 0.1.0 chose it.
                if vacuum != Vacuum::Off && free >= NOTABLE_PAGES && !self.warned_of_vacuum.replace(true) {
                    tracing::warn!(
                        partition = %self.place, path = %self.dir.join(layout::METASTORE).display(), free_pages = free,
                        "the metastore cannot shrink; stop the executor and run `PRAGMA auto_vacuum = INCREMENTAL; VACUUM;` on it"
                    );
                }
                return Ok(());
            }
            let wanted = if vacuum == Vacuum::Full { FULL } else { INCREMENTAL };
            if mode != wanted {
                connection.pragma_update(None, "auto_vacuum", wanted)?;
            }
            if let Vacuum::Incremental(pages @ 1..) = vacuum
                && free > 0
            {
                // Each step of the statement frees one page.
                connection.pragma(None, "incremental_vacuum", signed(pages).min(free), |_| Ok(()))?;
            }
            Ok(())
        };
        reclaim().map_err(self.failed("reclaim free pages"))
    }

    /// Removes what the statistics of writes, the free pages and the log hold of expired files. Free pages stay if
    /// `vacuum` gives none back.
    pub(crate) fn erase_expired(&mut self, vacuum: Vacuum, tuning: &MetastoreTuning) -> Result<()> {
        self.forget_bounds()?;
        if matches!(vacuum, Vacuum::Incremental(1..)) {
            self.vacuum(Vacuum::Incremental(u32::MAX.into()))?;
        }
        self.drain_log(&MetastoreTuning { truncate_bytes: 0, ..*tuning })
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
