//! What SQLite may take for one metastore, and the upkeep of its log.
//!
//! The defaults are small, since a process has hundreds of metastores and reads each one once, when it is opened.

use std::time::Duration;

use super::{Metastore, signed};
use crate::error::Result;
use crate::layout;

/// Settings of SQLite for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetastoreTuning {
    /// Memory for pages.
    pub cache_bytes: u64,
    /// So much of the database is mapped into memory instead of read.
    pub mmap_bytes: u64,
    /// A lock that another process holds for longer is an error.
    pub busy_timeout: Duration,
    /// The commit that brings the log to so many pages writes it into the database. With 0 none does, and
    /// [`collect_garbage`](crate::Partition::collect_garbage) does it each time.
    pub checkpoint_pages: u64,
    /// A longer log is cut to nothing when garbage is collected.
    pub truncate_bytes: u64,
}

impl Default for MetastoreTuning {
    fn default() -> Self {
        Self {
            cache_bytes: 2000 << 10,
            mmap_bytes: 0,
            busy_timeout: Duration::from_secs(30),
            checkpoint_pages: 1000,
            truncate_bytes: 160 << 20,
        }
    }
}

impl Metastore {
    pub(crate) fn tune(&self, tuning: &MetastoreTuning) -> Result<()> {
        let small = |n: u128| i64::from(i32::try_from(n).unwrap_or(i32::MAX));
        let settings = [
            // Negative numbers are KiB, not pages.
            ("cache_size", -small((tuning.cache_bytes >> 10).into())),
            ("mmap_size", signed(tuning.mmap_bytes)),
            ("busy_timeout", small(tuning.busy_timeout.as_millis())),
            ("wal_autocheckpoint", small(tuning.checkpoint_pages.into())),
        ];
        let set = |(name, value)| self.connection.pragma_update(None, name, value);
        settings.into_iter().try_for_each(set).map_err(self.failed("change settings"))
    }

    /// Writes the log into the database if commits do not, and cuts it if it is too long.
    pub(crate) fn drain_log(&self, tuning: &MetastoreTuning) -> Result<()> {
        let bytes = std::fs::metadata(self.dir.join(layout::METASTORE_LOG)).map_or(0, |log| log.len());
        let sql = if bytes > tuning.truncate_bytes {
            "PRAGMA wal_checkpoint(TRUNCATE)"
        } else if bytes > 0 && tuning.checkpoint_pages == 0 {
            "PRAGMA wal_checkpoint(PASSIVE)"
        } else {
            return Ok(());
        };
        // Commits wait for this, so it waits for nobody.
        self.tune(&MetastoreTuning { busy_timeout: Duration::ZERO, ..*tuning })?;
        let outcome = self.connection.query_row(sql, [], |row| <(bool, i64, i64)>::try_from(row));
        self.tune(tuning)?;
        let (busy, pages, written) = outcome.map_err(self.failed("write the log into the database"))?;
        if busy || written < pages {
            tracing::warn!(partition = %self.place, wal_bytes = bytes, "another process keeps the log of the metastore from being emptied");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::SystemTime;

    use arrow::datatypes::{DataType, Field, Schema};

    use super::*;
    use crate::{Partition, PartitionIdentity, PartitionOptions, Tuning, WriteMode};

    #[tokio::test]
    async fn settings_are_in_force_and_the_log_is_drained_beside_commits() {
        let dir = tempfile::tempdir().unwrap();
        let identity = PartitionIdentity { table: "t".into(), partition: "p".into(), partition_id: 1 };
        let schema = Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, false)]));
        let partition = Partition::create(dir.path(), identity, schema, PartitionOptions::default()).unwrap();
        let tune = |metastore| partition.tune(Tuning { metastore, ..partition.tuning().as_ref().clone() }).unwrap();
        let write = async || partition.begin_write(uuid::Uuid::new_v4(), WriteMode::Append).await?.finish().await;
        let content = |name| std::fs::read(dir.path().join(name)).unwrap();
        let tuning = MetastoreTuning {
            cache_bytes: 5 << 20,
            mmap_bytes: 1 << 20,
            busy_timeout: Duration::from_millis(20),
            checkpoint_pages: 0,
            ..MetastoreTuning::default()
        };
        tune(tuning);
        write().await.unwrap();
        let before = content(layout::METASTORE);
        partition.collect_garbage(SystemTime::now()).await.unwrap();
        assert!(content(layout::METASTORE) != before && !content(layout::METASTORE_LOG).is_empty());
        tune(MetastoreTuning { truncate_bytes: 1, ..tuning });
        partition.collect_garbage(SystemTime::now()).await.unwrap();
        assert!(content(layout::METASTORE_LOG).is_empty());

        let setting = |name| -> i64 {
            partition.inner.metastore.lock().connection.pragma_query_value(None, name, |row| row.get(0)).unwrap()
        };
        assert_eq!(
            ["cache_size", "mmap_size", "busy_timeout", "wal_autocheckpoint"].map(setting),
            [-5120, 1 << 20, 20, 0]
        );
        let other = rusqlite::Connection::open(dir.path().join(layout::METASTORE)).unwrap();
        other.execute_batch("BEGIN IMMEDIATE").unwrap();
        assert!(write().await.unwrap_err().to_string().contains("locked"));
    }
}
