//! Superseded deletion vectors that are stored as their difference from the file's next one, so that a retained version
//! costs what its commit deleted. The first one raises the format, since older builds would take it for corrupt.

use std::collections::HashSet;

use roaring::RoaringTreemap;
use rusqlite::{Transaction, params};

use super::{Metastore, cold, setting, signed, unsigned};
use crate::error::Result;
use crate::format::deletion_vector::{DeletionVector, EncodedVector};
use crate::format::encoding::{Blob, Checksum};
use crate::format::layout;
use crate::manifest::partition::ManifestFile;
use crate::state::Change;

/// The format of a metastore that has had a difference. It includes that of cold files.
pub(super) const DIFFERENCE_FORMAT: i64 = 5;

/// The content of a row of `deletion_vectors`.
pub(super) enum StoredVector {
    Whole(DeletionVector),
    /// The positions that the next vector adds to this one, which has so many.
    Difference(DeletionVector, u64),
}

impl StoredVector {
    /// Checks the row of a vector of `rows` positions; the message says what is wrong.
    pub(super) fn decode(
        file: &str,
        file_rows: u64,
        rows: u64,
        positions: &[u8],
        sha256: &[u8],
    ) -> std::result::Result<Self, String> {
        match DeletionVector::decode(file, file_rows, positions, sha256) {
            Ok(vector) => counted(vector, rows).map(Self::Whole),
            Err(detail) => DeletionVector::decode(&label(file, rows), file_rows, positions, sha256)
                .map(|difference| Self::Difference(difference, rows))
                .map_err(|_| detail),
        }
    }

    /// The vector, given the next one of its file.
    pub(super) fn whole(self, next: Option<&DeletionVector>) -> std::result::Result<DeletionVector, String> {
        match (self, next) {
            (Self::Whole(vector), _) => Ok(vector),
            (Self::Difference(difference, rows), Some(next)) => {
                counted(DeletionVector::new(next.positions() ^ difference.positions()), rows)
            }
            (Self::Difference(..), None) => Err("the one that superseded it is missing".to_owned()),
        }
    }
}

fn counted(vector: DeletionVector, rows: u64) -> std::result::Result<DeletionVector, String> {
    if vector.rows() == rows {
        Ok(vector)
    } else {
        Err(format!("it names {} positions instead of {rows}", vector.rows()))
    }
}

/// What the checksum of a difference covers instead of the file's name. That tells it from a whole vector.
fn label(file: &str, rows: u64) -> String {
    format!("{file} after {rows}")
}

/// What replaces the newest vector of a file when a change supersedes it.
pub(super) struct NewDifference<'a> {
    file: &'a str,
    rows: u64,
    encoded: EncodedVector,
}

impl Metastore {
    /// For the vectors that a change supersedes, where the difference is the smaller.
    pub(super) fn differences<'a>(&self, change: &'a Change) -> Result<Vec<NewDifference<'a>>> {
        let mut differences = Vec::new();
        for (file, vector) in &change.vectors {
            let Some(former) = change.former.get(&file.id) else { continue };
            let (rows, difference) = (former.rows(), DeletionVector::new(vector.positions() ^ former.positions()));
            if (1..rows).contains(&difference.rows()) {
                let encoded = self.encoded(&file.name, difference.encode(&label(&file.name, rows)))?;
                differences.push(NewDifference { file: &file.name, rows, encoded });
            }
        }
        Ok(differences)
    }

    /// Gives the exported files of a generation whole vectors.
    pub(super) fn complete_vectors(&self, files: &mut [ManifestFile], generation: u64) -> Result<()> {
        if !self.has_differences()? {
            return Ok(());
        }
        let superseded: HashSet<String> = self
            .connection()?
            .prepare("SELECT file FROM deletion_vectors WHERE added_generation <= ?1 AND ?1 < removed_generation")
            .and_then(|mut select| select.query_map([signed(generation)], |row| row.get::<_, String>(0))?.collect())
            .map_err(self.failed("export deletion vectors"))?;
        for file in files {
            let name = layout::file_name(file.id);
            if let Some(deleted) = &mut file.deleted
                && superseded.contains(&name)
            {
                let vector = self.whole_vector(&name, deleted.added_generation)?;
                let EncodedVector { bytes, sha256 } = self.encoded(&name, vector.encode(&name))?;
                (deleted.positions, deleted.sha256) = (Blob(bytes), Checksum(sha256));
            }
        }
        Ok(())
    }

    /// Stores those vectors whole that outlive their successors, as those of a pinned version may.
    pub(super) fn complete_before(&mut self, expired: &[(&str, u64)]) -> Result<()> {
        const BEFORE: &str =
            "SELECT max(added_generation) FROM deletion_vectors WHERE file = ?1 AND added_generation < ?2";
        if expired.is_empty() || !self.has_differences()? {
            return Ok(());
        }
        let goes: HashSet<(&str, u64)> = expired.iter().copied().collect();
        for &(file, added) in expired {
            let before: Option<i64> = self
                .connection()?
                .prepare_cached(BEFORE)
                .and_then(|mut select| select.query_row(params![file, signed(added)], |row| row.get(0)))
                .map_err(self.failed("read a deletion vector"))?;
            if let Some(before) = before.map(unsigned).filter(|before| !goes.contains(&(file, *before))) {
                let vector = self.whole_vector(file, before)?;
                self.rewrite_vector(file, (before, Some(added)), &vector)?;
            }
        }
        Ok(())
    }

    fn has_differences(&self) -> Result<bool> {
        let format: i64 = setting(self.connection()?, "format").map_err(self.failed("read the format"))?;
        Ok(format >= DIFFERENCE_FORMAT)
    }

    /// The vector that a generation added to a file.
    fn whole_vector(&self, file: &str, added: u64) -> Result<DeletionVector> {
        const FROM: &str = "SELECT rows, positions, sha256 FROM deletion_vectors
             WHERE file = ?1 AND added_generation >= ?2 ORDER BY added_generation";
        let failed = || self.failed("read deletion vectors");
        let bad = |detail: String| self.bad_vector(file, &detail);
        let mut select = self.connection()?.prepare(FROM).map_err(failed())?;
        let mut found = select.query(params![file, signed(added)]).map_err(failed())?;
        let (mut later, mut own_rows) = (RoaringTreemap::new(), None);
        while let Some(row) = found.next().map_err(failed())? {
            let (rows, positions, sha256) = <(i64, Vec<u8>, Vec<u8>)>::try_from(row).map_err(failed())?;
            let own_rows = *own_rows.get_or_insert(unsigned(rows));
            match StoredVector::decode(file, u64::MAX, unsigned(rows), &positions, &sha256).map_err(bad)? {
                StoredVector::Difference(difference, _) => later ^= difference.positions(),
                StoredVector::Whole(vector) => {
                    return counted(DeletionVector::new(vector.positions() ^ &later), own_rows).map_err(bad);
                }
            }
        }
        Err(self.bad_vector(file, "it is missing"))
    }
}

/// Also for a data file in pieces, which older builds would take for missing.
pub(super) fn raise_format(tx: &Transaction<'_>) -> rusqlite::Result<()> {
    const RAISE: &str = "UPDATE settings SET value = ?1 WHERE key = 'format' AND value < ?1";
    if tx.prepare_cached(RAISE)?.execute([DIFFERENCE_FORMAT])? > 0 {
        tx.execute_batch(cold::TABLE)?;
    }
    Ok(())
}

/// Ends the newest vectors of files in a generation, and keeps only their differences.
pub(super) fn store(tx: &Transaction<'_>, generation: u64, differences: &[NewDifference<'_>]) -> rusqlite::Result<()> {
    const END: &str = "UPDATE deletion_vectors SET removed_generation = ?2, rows = ?3, positions = ?4, sha256 = ?5
         WHERE file = ?1 AND removed_generation IS NULL
           AND added_generation = (SELECT max(added_generation) FROM deletion_vectors WHERE file = ?1)";
    if !differences.is_empty() {
        raise_format(tx)?;
    }
    for NewDifference { file, rows, encoded } in differences {
        let mut end = tx.prepare_cached(END)?;
        end.execute(params![file, signed(generation), signed(*rows), encoded.bytes, encoded.sha256.as_slice()])?;
    }
    Ok(())
}
