//! What became of the latest writes, by the id of the request that asked for them: a client that lost the answer finds it
//! here, and a request that comes again is not applied again.
use std::sync::Arc;

use ancho_core::{
    error::Error,
    fingerprint::Fingerprint,
    ids::{TableId, WriteId},
    release::ClusterVersion,
};
use serde::{Deserialize, Serialize};

use super::shared_map::SharedMap;

/// At least so many writes are remembered.
const KEEP_WRITES: usize = 10_000;
/// From cluster version 2 on, so are those of this long, up to [`MAX_WRITES`]: a busy cluster makes 10,000 within a failover.
const KEEP_MS: u64 = 600_000;
const MAX_WRITES: usize = 200_000;
/// Writes per chunk.
const CHUNK: usize = 128;

/// A request that was applied, be it that it found nothing to change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenRecord {
    /// Its table; none where there was none, as for `DROP TABLE IF EXISTS`.
    pub table: Option<TableId>,
    /// The table's name then.
    pub table_name: String,
    /// The write; none where the table itself was made, dropped or renamed.
    pub write_id: Option<WriteId>,
    /// Rows that the client is told.
    pub rows: u64,
    /// Version of the table that it made.
    pub version: u64,
    /// When, milliseconds since the epoch.
    pub at_ms: u64,
    /// What was asked for, if the client chose the request's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement: Option<Fingerprint>,
}

type Chunk = SharedMap<String, WrittenRecord>;

/// A bounded map, oldest out first, a chunk at a time.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(from = "StoredWritten", into = "StoredWritten")]
pub struct Written {
    chunks: SharedMap<u64, Chunk>,
    /// The chunk of each request.
    index: SharedMap<Arc<str>, u64>,
}

#[derive(Serialize, Deserialize)]
struct StoredWritten {
    chunks: Vec<Chunk>,
}

impl From<StoredWritten> for Written {
    fn from(stored: StoredWritten) -> Self {
        let mut written = Self::default();
        for (number, chunk) in (0u64..).zip(stored.chunks) {
            written.index.extend(chunk.keys().map(|request| (Arc::<str>::from(request.as_str()), number)));
            written.chunks.insert(number, chunk);
        }
        written
    }
}

impl From<Written> for StoredWritten {
    fn from(written: Written) -> Self {
        Self { chunks: written.chunks.values().cloned().collect() }
    }
}

impl PartialEq for Written {
    /// The numbers of the chunks are not stored.
    fn eq(&self, other: &Self) -> bool {
        self.chunks.values().eq(other.chunks.values())
    }
}

impl Written {
    /// The ID that the client chose. With authentication, a space and the user's ID follow it in the key.
    #[must_use]
    pub fn request_id(key: &str) -> &str {
        key.split_once(' ').map_or(key, |(id, _)| id)
    }

    /// What a request did, if it did and is still known.
    #[must_use]
    pub fn find(&self, request: &str) -> Option<&WrittenRecord> {
        self.chunks.get(self.index.get(request)?)?.get(request)
    }

    /// As [`find`](Self::find), for a request that asks for `statement`.
    ///
    /// # Errors
    /// `Invalid`: under this id something else was asked for.
    pub fn repeated(&self, request: &str, statement: Option<Fingerprint>) -> Result<Option<&WrittenRecord>, Error> {
        let Some(record) = self.find(request) else { return Ok(None) };
        match (record.statement, statement) {
            (Some(before), Some(now)) if before != now => Err(Error::invalid(format!(
                "request id {} was used before, for another statement on table {}; nothing was changed now: give each \
                 statement an id of its own, and repeat one with the same text and values",
                Self::request_id(request),
                record.table_name
            ))),
            _ => Ok(Some(record)),
        }
    }

    /// All that is remembered, by request.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &WrittenRecord)> {
        self.chunks.values().flatten()
    }

    /// The part of it that is remembered whatever its age.
    pub(super) fn latest(&self) -> impl Iterator<Item = (&String, &WrittenRecord)> {
        self.chunks.values().skip(self.chunks.len().saturating_sub(KEEP_WRITES.div_ceil(CHUNK) + 1)).flatten()
    }

    /// Remembers a request that is not known yet.
    pub(super) fn push(&mut self, request: String, record: WrittenRecord, version: ClusterVersion) {
        let now_ms = record.at_ms;
        let number =
            self.chunks.iter().next_back().map_or(0, |(number, chunk)| number + u64::from(chunk.len() >= CHUNK));
        self.index.insert(Arc::from(request.as_str()), number);
        self.chunks.get_or_insert_with(number, Chunk::new).insert(request, record);
        let Some((&number, oldest)) = self.chunks.iter().next() else { return };
        let others = self.index.len().saturating_sub(oldest.len());
        let is_recent = |record: &WrittenRecord| now_ms.saturating_sub(record.at_ms) < KEEP_MS;
        if others < KEEP_WRITES
            || (version >= ClusterVersion::V2 && others < MAX_WRITES && oldest.values().any(is_recent))
        {
            return;
        }
        for request in oldest.keys() {
            self.index.remove(request.as_str());
        }
        self.chunks.remove(&number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_writes_are_known_and_memory_is_bounded() {
        let mut written = Written::default();
        let record = |rows| WrittenRecord {
            table: Some(TableId(1)),
            table_name: "t".into(),
            write_id: Some(WriteId::new()),
            rows,
            version: 1,
            at_ms: 0,
            statement: None,
        };
        for i in 0..10_500 {
            written.push(i.to_string(), record(i), ClusterVersion::V1);
        }
        assert!(written.find("0").is_none() && written.iter().count() < KEEP_WRITES + CHUNK);
        for i in 500..10_500 {
            assert_eq!(written.find(&i.to_string()).map(|r| r.rows), Some(i));
        }

        // From version 2 on, recent ones stay beyond that number, also in a state that was stored.
        for i in 10_500..12_000 {
            written.push(i.to_string(), record(i), ClusterVersion::V2);
        }
        let mut read: Written = serde_json::from_str(&serde_json::to_string(&written).unwrap()).unwrap();
        assert!(read == written && read.find("500").is_some());
        for i in 12_000..12_100 {
            read.push(i.to_string(), WrittenRecord { at_ms: KEEP_MS, ..record(i) }, ClusterVersion::V2);
        }
        assert!(read.find("500").is_none() && read.iter().count() < KEEP_WRITES + CHUNK);
    }

    #[test]
    fn records_of_earlier_releases_are_read() {
        let id = WriteId::new();
        let old = format!(r#"{{"table":7,"table_name":"t","write_id":"{id}","rows":2,"version":3,"at_ms":4}}"#);
        let record: WrittenRecord = serde_json::from_str(&old).unwrap();
        assert_eq!((record.table, record.write_id, record.statement), (Some(TableId(7)), Some(id), None));
        let mut written = Written::default();
        written.push("x".into(), record, ClusterVersion::V1);
        let asked = Fingerprint::of("DELETE FROM t", None).ok();
        assert_eq!(written.repeated("x", asked).unwrap().map(|r| r.rows), Some(2), "what it asked for is not known");
    }
}
