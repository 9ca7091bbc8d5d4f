//! Which data files are remote, and where they are. The first one creates their table and raises the format, so that older
//! builds, which would take the files for missing, refuse the partition.

use std::collections::HashMap;

use rusqlite::{Transaction, params};

use super::Metastore;
use super::differences::raise_format;
use super::statistics::insert_checksums;
use crate::error::Result;
use crate::file::remote::StoreFolder;
use crate::format::hash::BlockSums;

const TABLE: &str = "
CREATE TABLE IF NOT EXISTS remote_files (
    path TEXT PRIMARY KEY REFERENCES files (path) ON DELETE CASCADE,
    location TEXT NOT NULL,
    folder TEXT NOT NULL
) WITHOUT ROWID;
";

/// A data file that was found in a store.
#[derive(Debug, Clone)]
pub(crate) struct RemoteRecord {
    pub(crate) path: String,
    pub(crate) folder: StoreFolder,
    pub(crate) sha256: [u8; 32],
    pub(crate) sums: BlockSums,
}

impl RemoteRecord {
    pub(super) fn insert(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        insert_remote(tx, &self.path, &self.folder)?;
        insert_checksums(tx, &self.path, &self.sha256, &self.sums)
    }
}

impl Metastore {
    /// The folders of all remote files, by the names of the files.
    pub(super) fn remote_files(&self) -> Result<HashMap<String, StoreFolder>> {
        let connection = self.connection()?;
        let read = || {
            if !connection.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'remote_files'")?.exists([])? {
                return Ok(HashMap::new());
            }
            let mut select = connection.prepare("SELECT path, location, folder FROM remote_files")?;
            select
                .query_map([], |row| Ok((row.get(0)?, StoreFolder { location: row.get(1)?, folder: row.get(2)? })))?
                .collect()
        };
        read().map_err(self.failed("read remote files"))
    }

    /// Durable, so the local copy may go.
    pub(crate) fn set_remote(&mut self, record: &RemoteRecord) -> Result<()> {
        self.commit_durably("record a remote file", |tx| record.insert(tx))
    }

    /// Durable, since its object may be deleted afterwards.
    pub(crate) fn set_local(&mut self, path: &str) -> Result<()> {
        self.commit_durably("record a local file", |tx| {
            tx.execute_batch(TABLE)?;
            tx.execute("DELETE FROM remote_files WHERE path = ?1", [path]).map(drop)
        })
    }
}

pub(super) fn insert_remote(tx: &Transaction<'_>, path: &str, folder: &StoreFolder) -> rusqlite::Result<()> {
    const INSERT: &str = "INSERT OR REPLACE INTO remote_files (path, location, folder) VALUES (?1, ?2, ?3)";
    raise_format(tx)?;
    tx.execute_batch(TABLE)?;
    tx.execute(INSERT, params![path, folder.location, folder.folder]).map(drop)
}
