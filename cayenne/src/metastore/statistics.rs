//! The optimizer statistics of data files.
//!
//! Nothing depends on them, so the format is the same with and without their table, which the first entry creates. An
//! older build ignores it, and removes a file's entries through the foreign key.

use rusqlite::{Transaction, params};

use super::Metastore;
use crate::error::Result;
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

impl Metastore {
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

    /// Replaces all entries of a file.
    pub(crate) fn set_statistics(&mut self, file: &str, entries: &[Entry]) -> Result<()> {
        self.commit_durably("record statistics", |tx| replace(tx, file, entries))
    }
}

/// Records the entries of a new file. A failure does not fail the write, unless it ended the transaction.
pub(super) fn insert_statistics(tx: &Transaction<'_>, file: &str, entries: &[Entry]) -> rusqlite::Result<()> {
    if entries.is_empty() {
        return Ok(());
    }
    match replace(tx, file, entries) {
        Err(error) if !tx.is_autocommit() => {
            tracing::warn!(file, %error, "the statistics of a data file were not recorded");
            Ok(())
        }
        outcome => outcome,
    }
}

fn replace(tx: &Transaction<'_>, file: &str, entries: &[Entry]) -> rusqlite::Result<()> {
    tx.execute_batch(TABLE)?;
    tx.execute("DELETE FROM file_statistics WHERE file = ?1", params![file])?;
    let mut insert = tx.prepare("INSERT INTO file_statistics (file, name, crc32, content) VALUES (?1, ?2, ?3, ?4)")?;
    for entry in entries {
        insert.execute(params![file, entry.name, crc32fast::hash(&entry.content), entry.content])?;
    }
    Ok(())
}
