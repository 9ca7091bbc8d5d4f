//! Deletion vectors that are stored as their difference from the file's previous one, so that a commit writes what it
//! deletes. The first one raises the format, since older builds would take it for corrupt.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roaring::RoaringTreemap;
use rusqlite::{Transaction, params};
use uuid::Uuid;

use super::{Metastore, cold, setting, signed, unsigned};
use crate::error::Result;
use crate::format::deletion_vector::{DeletionVector, EncodedVector};
use crate::format::encoding::{Blob, Checksum};
use crate::format::layout;
use crate::manifest::partition::ManifestFile;
use crate::state::{Change, Lifetime, VectorHistory};

/// The format of a metastore that has had a difference. It includes that of cold files.
pub(super) const DIFFERENCE_FORMAT: i64 = 5;

/// Gives the vector that a generation added to a file, from memory.
pub(crate) type KnownVectors<'a> = &'a dyn Fn(Uuid, u64) -> Option<Arc<DeletionVector>>;

/// The message says what is wrong.
type Checked<T> = std::result::Result<T, String>;

/// What the checksum of a difference covers instead of the file's name. That tells it from a whole vector.
fn label(file: &str, rows: u64) -> String {
    format!("{file} up to {rows}")
}

/// The content of a row of `deletion_vectors`.
pub(super) enum StoredVector {
    Whole(DeletionVector),
    /// The positions that a vector of so many adds to its base, the file's previous one.
    Difference(DeletionVector, u64),
}

impl StoredVector {
    /// Checks the row of a vector of `rows` positions.
    pub(super) fn decode(file: &str, file_rows: u64, rows: u64, positions: &[u8], sha256: &[u8]) -> Checked<Self> {
        let decode = |name: &str| DeletionVector::decode(name, file_rows, positions, sha256);
        let detail = match decode(file) {
            Ok(vector) => return counted(vector, rows).map(Self::Whole),
            Err(detail) => detail,
        };
        decode(&label(file, rows)).map(|difference| Self::Difference(difference, rows)).map_err(|_| detail)
    }

    /// Adds it to the history of its file, which has the older ones.
    pub(super) fn add_to(self, history: &mut VectorHistory, lifetime: Lifetime) -> Checked<()> {
        match self {
            Self::Whole(vector) => history.push(Arc::new(vector), lifetime, None),
            Self::Difference(difference, rows) => {
                let vector = completed(history.newest(), &difference, rows)?;
                history.push(Arc::new(vector), lifetime, Some(difference.positions()));
            }
        }
        Ok(())
    }

    /// The whole vector, given the previous one of its file.
    pub(super) fn whole(self, base: Option<&DeletionVector>) -> Checked<DeletionVector> {
        match self {
            Self::Whole(vector) => Ok(vector),
            Self::Difference(difference, rows) => completed(base, &difference, rows),
        }
    }
}

fn completed(base: Option<&DeletionVector>, difference: &DeletionVector, rows: u64) -> Checked<DeletionVector> {
    let base = base.ok_or_else(|| "the one that it superseded is missing".to_owned())?;
    counted(DeletionVector::new(base.positions() ^ difference.positions()), rows)
}

fn counted(vector: DeletionVector, rows: u64) -> Checked<DeletionVector> {
    if vector.rows() == rows {
        Ok(vector)
    } else {
        Err(format!("it names {} positions instead of {rows}", vector.rows()))
    }
}

/// The row of a vector that a change adds.
pub(super) struct NewVector {
    pub(super) encoded: EncodedVector,
    pub(super) is_difference: bool,
}

/// The vectors of a file that expire, by the generations that added them.
pub(super) struct Expiry<'a> {
    file: &'a str,
    expired: BTreeSet<u64>,
    /// Those that lose their base, each with the number of its positions.
    whole: Vec<(u64, u64, EncodedVector)>,
}

impl Expiry<'_> {
    pub(super) fn apply(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        const DELETE: &str = "DELETE FROM deletion_vectors WHERE file = ?1 AND added_generation = ?2";
        const REWRITE: &str = "UPDATE deletion_vectors SET rows = ?3, positions = ?4, sha256 = ?5 WHERE file = ?1 AND added_generation = ?2";
        for added in &self.expired {
            tx.prepare_cached(DELETE)?.execute(params![self.file, signed(*added)])?;
        }
        for (added, rows, EncodedVector { bytes, sha256 }) in &self.whole {
            tx.execute(REWRITE, params![self.file, signed(*added), signed(*rows), bytes, sha256.as_slice()])?;
        }
        Ok(())
    }
}

impl Metastore {
    /// A difference where that is allowed and has fewer positions than its base, or else the whole vector.
    pub(super) fn encode_vectors(&self, change: &Change) -> Result<Vec<NewVector>> {
        let mut vectors = Vec::with_capacity(change.vectors.len());
        for (file, vector) in &change.vectors {
            let (name, rows) = (&file.name, vector.rows());
            let is_small = |difference: &DeletionVector| (1..rows - difference.rows()).contains(&difference.rows());
            let difference = change.differences.get(&file.id);
            let difference = difference.filter(|difference| is_small(difference));
            let encoded = match difference {
                Some(difference) => difference.encode(&label(name, rows)),
                None => vector.encode(name),
            };
            vectors.push(NewVector { encoded: self.encoded(name, encoded)?, is_difference: difference.is_some() });
        }
        Ok(vectors)
    }

    /// Gives the exported files of a pinned generation whole vectors.
    pub(super) fn complete_vectors(&self, files: &mut [ManifestFile], known: KnownVectors<'_>) -> Result<()> {
        if !self.has_differences()? {
            return Ok(());
        }
        for file in files {
            let Some(deleted) = &mut file.deleted else { continue };
            // Counting is cheaper than hashing, which the check of the manifest does.
            let stored = RoaringTreemap::deserialize_from(deleted.positions.0.as_slice());
            if stored.is_ok_and(|positions| positions.len() < deleted.rows) {
                let name = layout::file_name(file.id);
                let vector = known(file.id, deleted.added_generation);
                let vector = vector.ok_or_else(|| self.bad_vector(&name, "it is missing"))?;
                let EncodedVector { bytes, sha256 } = self.encoded(&name, vector.encode(&name))?;
                (deleted.positions, deleted.sha256) = (Blob(bytes), Checksum(sha256));
            }
        }
        Ok(())
    }

    /// What it takes to drop vectors, which are named by file and the generation that added them.
    pub(super) fn plan_expiry<'a>(
        &self,
        vectors: &[(&'a str, u64)],
        known: KnownVectors<'_>,
    ) -> Result<Vec<Expiry<'a>>> {
        let mut by_file: BTreeMap<&'a str, BTreeSet<u64>> = BTreeMap::new();
        for &(file, added) in vectors {
            by_file.entry(file).or_default().insert(added);
        }
        let mut planned = Vec::with_capacity(by_file.len());
        for (file, expired) in by_file {
            let mut whole = Vec::new();
            for added in self.dependents(file, &expired)? {
                // From memory, since a scrub could not repair an expired base any more.
                let vector = layout::file_id(file).and_then(|id| known(id, added));
                let vector = vector.ok_or_else(|| self.bad_vector(file, "no version has it"))?;
                whole.push((added, vector.rows(), self.encoded(file, vector.encode(file))?));
            }
            planned.push(Expiry { file, expired, whole });
        }
        Ok(planned)
    }

    /// The vectors of a file that stay and may be differences from expired ones.
    fn dependents(&self, file: &str, expired: &BTreeSet<u64>) -> Result<BTreeSet<u64>> {
        if !self.has_differences()? {
            return Ok(BTreeSet::new());
        }
        let stored: Vec<i64> = self
            .connection()?
            .prepare("SELECT added_generation FROM deletion_vectors WHERE file = ?1")
            .and_then(|mut select| select.query_map([file], |row| row.get::<_, i64>(0))?.collect())
            .map_err(self.failed("read deletion vectors"))?;
        let mut all: Vec<u64> = stored.into_iter().map(unsigned).chain(expired.iter().copied()).collect();
        all.sort_unstable();
        let successors = all.windows(2).filter(|pair| expired.contains(&pair[0]) && !expired.contains(&pair[1]));
        let is_whole =
            |added: u64| matches!(self.stored_vector(file, u64::MAX, added), Ok((StoredVector::Whole(_), _)));
        Ok(successors.map(|pair| pair[1]).filter(|added| !is_whole(*added)).collect())
    }

    fn has_differences(&self) -> Result<bool> {
        let format: i64 = setting(self.connection()?, "format").map_err(self.failed("read the format"))?;
        Ok(format >= DIFFERENCE_FORMAT)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_is_known_by_its_checksum() {
        let decode = |name: &str| {
            let EncodedVector { bytes, sha256 } =
                DeletionVector::new([7_u64].into_iter().collect()).encode(name).unwrap();
            StoredVector::decode("files/a.vortex", 100, 5, &bytes, &sha256)
        };
        assert!(matches!(decode("files/a.vortex up to 5"), Ok(StoredVector::Difference(_, 5))));
        assert!(matches!(decode("files/a.vortex up to 6"), Err(detail) if detail.contains("SHA-256")));
    }
}
