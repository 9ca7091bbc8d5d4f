//! The latest snapshot of the state, in `raft.db` and in memory.
//!
//! From cluster version 2 on it is written in chunks, one transaction each, so that appends pass between them. At
//! version 1 it stays one row, which the first release can read.
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use ancho_core::release::ClusterVersion;
use parking_lot::Mutex;
use rusqlite::{OptionalExtension, params};

use super::{
    chunks,
    database::{self, Database, sql_index},
    log_store::{from_json, to_json},
    types::{Snapshot, SnapshotData, SnapshotMeta},
};
use crate::state::ClusterState;

/// Stands in the column `state` for a chunked snapshot. The first release fails to decode it and prints it, where it
/// would silently drop the fields of a state that it does not know.
const CHUNKED: &str = r#""this snapshot needs cluster version 2 or later: run a newer release on this scheduler""#;

/// A large snapshot is put off until it costs no more than this for each entry since the last one.
const BYTES_PER_ENTRY: u64 = 1024;
/// A smaller one is never put off.
const SMALL_BYTES: u64 = 8 << 20;
/// Bounds what a restart has to replay.
const MAX_DEFERRED_ENTRIES: u64 = 50_000;

const CHUNKS_TABLE: &str = "CREATE TABLE IF NOT EXISTS snapshot_chunks (
    last_index INTEGER NOT NULL, number INTEGER NOT NULL, text TEXT NOT NULL, PRIMARY KEY (last_index, number))";

/// Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct SnapshotStore {
    db: Database,
    /// Spares the leader decoding it for every attempt to send it.
    latest: Arc<Mutex<Option<(SnapshotMeta, SnapshotData)>>>,
    /// Held while the stored snapshot is read or replaced.
    access: Arc<tokio::sync::Mutex<()>>,
    /// Encoded size of the last one that this process saved.
    bytes: Arc<AtomicU64>,
}

fn last_index(meta: &SnapshotMeta) -> i64 {
    meta.last_log_id.map_or(-1, |id| sql_index(id.index))
}

/// Fewest entries between two snapshots of this size.
fn entries_between(bytes: u64) -> u64 {
    if bytes < SMALL_BYTES { 0 } else { (bytes / BYTES_PER_ENTRY).min(MAX_DEFERRED_ENTRIES) }
}

impl SnapshotStore {
    pub(super) fn new(db: Database) -> Self {
        Self { db, latest: Arc::default(), access: Arc::default(), bytes: Arc::default() }
    }

    /// Whether a snapshot at this index is worth its cost.
    pub(super) fn is_due(&self, index: u64) -> bool {
        let last = self.latest.lock().as_ref().and_then(|(meta, _)| meta.last_log_id).map_or(0, |id| id.index);
        index.saturating_sub(last) >= entries_between(self.bytes.load(Ordering::Relaxed))
    }

    pub(super) async fn current(&self) -> io::Result<Option<Snapshot>> {
        if let Some(snapshot) = self.cached() {
            return Ok(Some(snapshot));
        }
        let _access = self.access.lock().await;
        self.load().await
    }

    /// Replaces the stored snapshot, unless that is as new: a received one may have overtaken a build.
    pub(super) async fn save(&self, meta: &SnapshotMeta, state: SnapshotData) -> io::Result<()> {
        let _access = self.access.lock().await;
        let index = last_index(meta);
        let stored = self.load().await?.map(|snapshot| last_index(&snapshot.meta));
        if stored >= Some(index) {
            return Ok(());
        }
        let (header, version) = (to_json("snapshot header", meta)?, state.cluster_version());
        let encoded = Arc::clone(&state);
        let mut text = tokio::task::spawn_blocking(move || to_json("snapshot", &*encoded))
            .await
            .map_err(|e| io::Error::other(format!("encoding the snapshot: {e}")))??;
        self.bytes.store(text.len() as u64, Ordering::Relaxed);
        let chunked = version >= ClusterVersion::V2;
        if chunked {
            self.db.run(|c| c.execute_batch(CHUNKS_TABLE)).await?;
            // A crash may have left a part of this very snapshot.
            self.delete_chunks_except(stored.unwrap_or(-1)).await?;
            self.write_chunks(index, &text).await?;
            text = CHUNKED.to_owned();
        }
        self.db
            .run(move |c| {
                let transaction = c.transaction()?;
                database::raise_cluster_version(&transaction, version)?;
                transaction.execute(
                    "INSERT OR REPLACE INTO snapshot (slot, last_index, meta, state) VALUES (1, ?1, ?2, ?3)",
                    params![index, header, text],
                )?;
                transaction.commit()
            })
            .await?;
        *self.latest.lock() = Some((meta.clone(), state));
        if chunked {
            self.delete_chunks_except(index).await?;
        }
        Ok(())
    }

    fn cached(&self) -> Option<Snapshot> {
        self.latest.lock().clone().map(|(meta, snapshot)| Snapshot { meta, snapshot })
    }

    async fn load(&self) -> io::Result<Option<Snapshot>> {
        if let Some(snapshot) = self.cached() {
            return Ok(Some(snapshot));
        }
        let stored: Option<(String, String)> = self
            .db
            .run(|c| {
                c.query_row("SELECT meta, state FROM snapshot", [], |row| Ok((row.get(0)?, row.get(1)?))).optional()
            })
            .await?;
        let Some((meta, mut text)) = stored else { return Ok(None) };
        let meta: SnapshotMeta = from_json("snapshot header", &meta)?;
        if text == CHUNKED {
            text = self.read_chunks(last_index(&meta)).await?;
        }
        let state: ClusterState = from_json("snapshot", &text)?;
        *self.latest.lock() = Some((meta, Arc::new(state)));
        Ok(self.cached())
    }

    /// In one go, since this happens only before the node takes part.
    async fn read_chunks(&self, index: i64) -> io::Result<String> {
        self.db
            .run(move |c| {
                let mut select = c.prepare("SELECT text FROM snapshot_chunks WHERE last_index = ?1 ORDER BY number")?;
                let mut rows = select.query([index])?;
                let mut text = String::new();
                while let Some(row) = rows.next()? {
                    text.push_str(&row.get::<_, String>(0)?);
                }
                Ok(text)
            })
            .await
    }

    async fn write_chunks(&self, index: i64, text: &str) -> io::Result<()> {
        let insert = "INSERT INTO snapshot_chunks (last_index, number, text) VALUES (?1, ?2, ?3)";
        for (number, chunk) in (0_i64..).zip(chunks::split(text)) {
            let chunk = chunk.to_owned();
            self.db.run(move |c| c.execute(insert, params![index, number, chunk])).await?;
        }
        Ok(())
    }

    async fn delete_chunks_except(&self, index: i64) -> io::Result<()> {
        let delete = "DELETE FROM snapshot_chunks
                      WHERE rowid IN (SELECT rowid FROM snapshot_chunks WHERE last_index <> ?1 LIMIT 4)";
        while self.db.run(move |c| c.execute(delete, [index])).await? > 0 {}
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::entries_between;

    #[test]
    fn larger_snapshots_are_rarer_up_to_a_bound() {
        assert_eq!([1 << 20, 20 << 20, 1 << 30].map(entries_between), [0, 20_480, 50_000]);
    }
}
