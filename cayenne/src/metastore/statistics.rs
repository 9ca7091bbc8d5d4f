//! The optimizer statistics, block checksums and key filters of data files.
//!
//! Nothing depends on them, so the format is the same with and without their table, which the first entry creates. An
//! older build ignores it, and removes a file's entries through the foreign key.

use rusqlite::{Transaction, params};

use super::Metastore;
use crate::error::Result;
use crate::file::checked::BlockSums;
use crate::file::record::FileRecord;
use crate::file::statistics::Entry;

const TABLE: &str = "
CREATE TABLE IF NOT EXISTS file_statistics (
    file TEXT NOT NULL REFERENCES files (path) ON DELETE CASCADE,
    name TEXT NOT NULL,
    crc32 INTEGER NOT NULL,
    content BLOB NOT NULL,
    PRIMARY KEY (file, name)
);
";

/// The entry with a file's SHA-256 and then the CRC-32 of each block, little-endian.
const CHECKSUMS: &str = "block checksums";
/// The entry with the Bloom filter of a remote file's keys.
const KEY_FILTER: &str = "key filter";
/// A file of fewer blocks is hashed about as fast as its checksums are looked up.
pub(crate) const MIN_STORED_CHECKSUMS: usize = 16;

impl Metastore {
    /// The block checksums of the file with this content. `None` if they are missing or corrupt.
    pub(crate) fn checksums(&self, file: &str, sha256: &[u8; 32]) -> Option<BlockSums> {
        decode_checksums(&self.statistics(file, &[CHECKSUMS.to_owned()])?.pop()?, sha256)
    }

    /// Not synced, since they can be computed again.
    pub(crate) fn set_checksums(&mut self, file: &str, sha256: &[u8; 32], sums: &[u32]) -> Result<()> {
        self.commit("record checksums", |tx| insert_checksums(tx, file, sha256, sums)).map(|_| ())
    }

    /// `None` if it is missing or corrupt.
    pub(crate) fn key_filter(&self, file: &str) -> Option<Vec<u8>> {
        self.statistics(file, &[KEY_FILTER.to_owned()])?.pop()
    }

    /// Not synced, since it can be computed again.
    pub(crate) fn set_key_filter(&mut self, file: &str, content: Vec<u8>) -> Result<()> {
        let entry = Entry { name: KEY_FILTER.to_owned(), content };
        self.commit("record a key filter", |tx| insert(tx, file, &[entry])).map(|_| ())
    }

    /// All optimizer statistics of a file. None if any is corrupt.
    pub(crate) fn all_statistics(&self, file: &str) -> Vec<Entry> {
        let read = || {
            let sql = "SELECT name FROM file_statistics WHERE file = ?1 AND name NOT IN (?2, ?3)";
            let mut select = self.connection().ok()?.prepare(sql).ok()?;
            let names = select.query_map(params![file, CHECKSUMS, KEY_FILTER], |row| row.get(0)).ok()?;
            let names: Vec<String> = names.collect::<rusqlite::Result<_>>().ok()?;
            let contents = self.statistics(file, &names)?;
            Some(names.into_iter().zip(contents).map(|(name, content)| Entry { name, content }).collect())
        };
        read().unwrap_or_default()
    }

    /// The contents of a file's entries of these names. `None` if one is missing or corrupt.
    pub(crate) fn statistics(&self, file: &str, names: &[String]) -> Option<Vec<Vec<u8>>> {
        let sql = "SELECT crc32, content FROM file_statistics WHERE file = ?1 AND name = ?2";
        let mut select = self.connection().ok()?.prepare(sql).ok()?;
        let mut contents = Vec::with_capacity(names.len());
        for name in names {
            let (crc32, content): (u32, Vec<u8>) =
                select.query_row(params![file, name], |row| Ok((row.get(0)?, row.get(1)?))).ok()?;
            if crc32fast::hash(&content) != crc32 {
                return None;
            }
            contents.push(content);
        }
        Some(contents)
    }

    /// Replaces the optimizer statistics of a file.
    pub(crate) fn set_statistics(&mut self, file: &str, entries: &[Entry]) -> Result<()> {
        self.commit_durably("record statistics", |tx| replace(tx, file, entries))
    }
}

/// Records the entries of a new file. A failure does not fail the write, unless it ended the transaction.
pub(super) fn insert_statistics(tx: &Transaction<'_>, record: &FileRecord) -> rusqlite::Result<()> {
    let file = record.path.as_str();
    let sums = record.sums.as_ref().filter(|sums| sums.len() >= MIN_STORED_CHECKSUMS);
    let sums = sums.map(|sums| checksums_entry(&record.sha256, sums));
    match insert(tx, file, &record.statistics).and_then(|()| insert(tx, file, sums.as_slice())) {
        Err(error) if !tx.is_autocommit() => {
            tracing::warn!(file, %error, "the statistics of a data file were not recorded");
            Ok(())
        }
        outcome => outcome,
    }
}

fn replace(tx: &Transaction<'_>, file: &str, entries: &[Entry]) -> rusqlite::Result<()> {
    tx.execute_batch(TABLE)?;
    tx.execute(
        "DELETE FROM file_statistics WHERE file = ?1 AND name NOT IN (?2, ?3)",
        params![file, CHECKSUMS, KEY_FILTER],
    )?;
    insert(tx, file, entries)
}

pub(super) fn insert_checksums(
    tx: &Transaction<'_>,
    file: &str,
    sha256: &[u8; 32],
    sums: &[u32],
) -> rusqlite::Result<()> {
    insert(tx, file, &[checksums_entry(sha256, sums)])
}

fn checksums_entry(sha256: &[u8; 32], sums: &[u32]) -> Entry {
    let content = sha256.iter().copied().chain(sums.iter().flat_map(|sum| sum.to_le_bytes())).collect();
    Entry { name: CHECKSUMS.to_owned(), content }
}

fn decode_checksums(content: &[u8], sha256: &[u8; 32]) -> Option<BlockSums> {
    let sums = content.strip_prefix(sha256.as_slice())?.as_chunks::<4>().0;
    Some(sums.iter().map(|sum| u32::from_le_bytes(*sum)).collect())
}

fn insert(tx: &Transaction<'_>, file: &str, entries: &[Entry]) -> rusqlite::Result<()> {
    if entries.is_empty() {
        return Ok(());
    }
    tx.execute_batch(TABLE)?;
    let mut insert =
        tx.prepare("INSERT OR REPLACE INTO file_statistics (file, name, crc32, content) VALUES (?1, ?2, ?3, ?4)")?;
    for entry in entries {
        insert.execute(params![file, entry.name, crc32fast::hash(&entry.content), entry.content])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::hash::FileHasher;

    #[test]
    fn stored_checksums_keep_their_format_and_serve_only_their_file() {
        let stored = include_bytes!("../../fixtures/block_checksums_1.bin").as_slice();
        let mut hasher = FileHasher::default();
        hasher.update(&(0..40_000).map(|at| (at % 251) as u8).collect::<Vec<u8>>());
        let (sha256, sums) = hasher.finish();
        assert_eq!(checksums_entry(&sha256, &sums).content, stored);
        assert_eq!(decode_checksums(stored, &sha256), Some(sums));
        assert_eq!(decode_checksums(stored, &[0; 32]), None);
    }
}
