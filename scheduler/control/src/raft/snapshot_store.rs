//! The latest snapshot of the state, in `raft.db` and in memory.
//!
//! It is compressed, and written in chunks, one transaction each, so that appends pass between them. Cluster version 2
//! stored chunks of plain JSON, and version 1 one row.
use std::{io, sync::Arc};

use parking_lot::Mutex;
use rusqlite::{OptionalExtension, params};

use super::{
    chunks,
    compression::{compress, decompress},
    database::{self, Database, sql_index},
    log_store::{from_json, to_json},
    types::{Snapshot, SnapshotData, SnapshotMeta},
};
use crate::state::ClusterState;

/// Stands in the column `state` for a chunked snapshot. The first release fails to decode it and prints it, where it
/// would silently drop the fields of a state that it does not know.
const CHUNKED: &str = r#""this snapshot needs cluster version 2 or later: run a newer release on this scheduler""#;
/// The same for a snapshot whose chunks are the blobs of a zstd frame.
const COMPRESSED: &str = r#""this snapshot needs cluster version 3 or later: run a newer release on this scheduler""#;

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
    sizes: Arc<Mutex<Sizes>>,
}

/// Bytes of JSON, which the cost of encoding a snapshot and of replaying the log both follow.
#[derive(Debug, Clone, Copy, Default)]
struct Sizes {
    snapshot: u64,
    /// Of the entries after the snapshot, up to the index `counted`.
    log: u64,
    counted: i64,
}

fn last_index(meta: &SnapshotMeta) -> i64 {
    meta.last_log_id.map_or(-1, |id| sql_index(id.index))
}

impl SnapshotStore {
    pub(super) fn new(db: Database) -> Self {
        Self { db, latest: Arc::default(), access: Arc::default(), sizes: Arc::default() }
    }

    /// Whether the log up to this index outweighs the last snapshot. So snapshots cost about as much as the log, however
    /// large the state is.
    pub(super) async fn is_due(&self, index: u64) -> io::Result<bool> {
        let (after, last) = (self.sizes.lock().counted, sql_index(index));
        let sum = "SELECT coalesce(sum(octet_length(entry)), 0) FROM log WHERE idx > ?1 AND idx <= ?2";
        let bytes: i64 = self.db.run(move |c| c.query_row(sum, [after, last], |row| row.get(0))).await?;
        let mut sizes = self.sizes.lock();
        // Unless a snapshot was saved meanwhile.
        if sizes.counted == after {
            sizes.log += bytes.unsigned_abs();
            sizes.counted = last.max(after);
        }
        Ok(sizes.log >= sizes.snapshot)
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
        let (frame, json_bytes) = tokio::task::spawn_blocking(move || compress(&*encoded))
            .await
            .map_err(|e| io::Error::other(format!("encoding the snapshot: {e}")))??;
        self.db.run(|c| c.execute_batch(CHUNKS_TABLE)).await?;
        // A crash may have left a part of this very snapshot.
        self.delete_chunks_except(stored.unwrap_or(-1)).await?;
        self.write_chunks(index, &frame).await?;
        self.db
            .run(move |c| {
                let transaction = c.transaction()?;
                database::raise_cluster_version(&transaction, version)?;
                transaction.execute(
                    "INSERT OR REPLACE INTO snapshot (slot, last_index, meta, state) VALUES (1, ?1, ?2, ?3)",
                    params![index, header, COMPRESSED],
                )?;
                transaction.commit()
            })
            .await?;
        *self.sizes.lock() = Sizes { snapshot: json_bytes, log: 0, counted: index };
        *self.latest.lock() = Some((meta.clone(), state));
        self.delete_chunks_except(index).await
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
        let Some((meta, text)) = stored else { return Ok(None) };
        let meta: SnapshotMeta = from_json("snapshot header", &meta)?;
        let index = last_index(&meta);
        let text = match text.as_str() {
            COMPRESSED => decompress(&self.read_chunks(index).await?)?,
            CHUNKED => String::from_utf8(self.read_chunks(index).await?).map_err(io::Error::other)?,
            _ => text,
        };
        *self.sizes.lock() = Sizes { snapshot: text.len() as u64, log: 0, counted: index };
        let state: ClusterState = from_json("snapshot", &text)?;
        *self.latest.lock() = Some((meta, Arc::new(state)));
        Ok(self.cached())
    }

    /// In one go, since this happens only before the node takes part.
    async fn read_chunks(&self, index: i64) -> io::Result<Vec<u8>> {
        self.db
            .run(move |c| {
                let mut select =
                    c.prepare("SELECT CAST(text AS BLOB) FROM snapshot_chunks WHERE last_index = ?1 ORDER BY number")?;
                let mut rows = select.query([index])?;
                let mut bytes = Vec::new();
                while let Some(row) = rows.next()? {
                    bytes.extend(row.get::<_, Vec<u8>>(0)?);
                }
                Ok(bytes)
            })
            .await
    }

    async fn write_chunks(&self, index: i64, frame: &[u8]) -> io::Result<()> {
        let insert = "INSERT INTO snapshot_chunks (last_index, number, text) VALUES (?1, ?2, ?3)";
        for (number, chunk) in (0_i64..).zip(frame.chunks(chunks::CHUNK_BYTES)) {
            let chunk = chunk.to_vec();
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
