//! Single rows that a scrub reads, and rewrites if they are corrupt.

use rusqlite::{OptionalExtension, params};

use super::differences::StoredVector;
use super::{Metastore, signed, unsigned};
use crate::error::{Error, Result};
use crate::format::deletion_vector::DeletionVector;

impl Metastore {
    /// Empties SQLite's page cache.
    pub(crate) fn drop_cache(&self) -> Result<()> {
        self.connection()?.release_memory().map_err(self.failed("empty the page cache"))
    }

    /// Checks the deletion vector that a generation added to a file of so many rows. Answers its size.
    pub(crate) fn check_vector(&self, file: &str, file_rows: u64, added: u64) -> Result<u64> {
        self.stored_vector(file, file_rows, added).map(|(_, bytes)| bytes)
    }

    /// The same, with the content of its row.
    pub(super) fn stored_vector(&self, file: &str, file_rows: u64, added: u64) -> Result<(StoredVector, u64)> {
        let sql = "SELECT rows, positions, sha256 FROM deletion_vectors WHERE file = ?1 AND added_generation = ?2";
        let found = self
            .connection()?
            .query_row(sql, params![file, signed(added)], |row| <(i64, Vec<u8>, Vec<u8>)>::try_from(row))
            .optional()
            .map_err(self.failed("read a deletion vector"))?;
        let (rows, positions, sha256) = found.ok_or_else(|| self.bad_vector(file, "it is missing"))?;
        let stored = StoredVector::decode(file, file_rows, unsigned(rows), &positions, &sha256)
            .map_err(|detail| self.bad_vector(file, &detail))?;
        Ok((stored, positions.len() as u64))
    }

    /// Stores a vector again, with the generations that added and removed it.
    pub(crate) fn rewrite_vector(
        &mut self,
        file: &str,
        (added, removed): (u64, Option<u64>),
        vector: &DeletionVector,
    ) -> Result<()> {
        let encoded = vector
            .encode(file)
            .map_err(|source| Error::io("encode a deletion vector of", self.dir.join(file), source))?;
        let sql = "INSERT INTO deletion_vectors (file, added_generation, removed_generation, rows, positions, sha256)
                   VALUES (?1, ?2, ?3, ?4, ?5, ?6)
                   ON CONFLICT (file, added_generation) DO UPDATE SET rows = ?4, positions = ?5, sha256 = ?6";
        let (added, removed, rows) = (signed(added), removed.map(signed), signed(vector.rows()));
        self.commit_durably("repair a deletion vector", |tx| {
            tx.execute(sql, params![file, added, removed, rows, encoded.bytes, encoded.sha256.as_slice()]).map(drop)
        })
    }

    /// Stores the bytes of a file of the tail again.
    pub(crate) fn rewrite_tail_file(&mut self, file: &str, content: &[u8]) -> Result<()> {
        let sql = "INSERT OR REPLACE INTO tail (path, content) VALUES (?1, ?2)";
        self.commit_durably("repair a small file", |tx| tx.execute(sql, params![file, content]).map(drop))
    }

    /// The bytes of an index run that is stored in the metastore.
    pub(crate) fn inline_run(&self, file: &str, definition: &str) -> Result<Option<Vec<u8>>> {
        let sql = "SELECT run FROM lookup_runs WHERE file = ?1 AND definition = ?2";
        let found = self.connection()?.query_row(sql, [file, definition], |row| {
            // A value of another type is a corrupt run.
            Ok(row.get_ref(0)?.as_blob().unwrap_or_default().to_vec())
        });
        found.optional().map_err(self.failed("read an index"))
    }
}
