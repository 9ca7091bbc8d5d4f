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

/// The vector of the same file that a difference applies to.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Base {
    Previous,
    /// Read, and never written.
    Next,
}

impl Base {
    /// What the checksum of a difference covers instead of the file's name. That tells it from a whole vector.
    fn label(self, file: &str, rows: u64) -> String {
        match self {
            Self::Previous => format!("{file} up to {rows}"),
            Self::Next => format!("{file} after {rows}"),
        }
    }
}

/// The content of a row of `deletion_vectors`.
pub(super) enum StoredVector {
    Whole(DeletionVector),
    /// The positions in which a vector of so many differs from its base.
    Difference(Base, DeletionVector, u64),
}

impl StoredVector {
    /// Checks the row of a vector of `rows` positions.
    pub(super) fn decode(file: &str, file_rows: u64, rows: u64, positions: &[u8], sha256: &[u8]) -> Checked<Self> {
        let difference = |base: Base| {
            let decoded = DeletionVector::decode(&base.label(file, rows), file_rows, positions, sha256);
            decoded.ok().map(|difference| Self::Difference(base, difference, rows))
        };
        match DeletionVector::decode(file, file_rows, positions, sha256) {
            Ok(vector) => counted(vector, rows).map(Self::Whole),
            Err(detail) => difference(Base::Previous).or_else(|| difference(Base::Next)).ok_or(detail),
        }
    }
}

fn counted(vector: DeletionVector, rows: u64) -> Checked<DeletionVector> {
    if vector.rows() == rows {
        Ok(vector)
    } else {
        Err(format!("it names {} positions instead of {rows}", vector.rows()))
    }
}

/// Makes the history of a file from its rows, oldest first, without holding all its vectors whole at once.
#[derive(Default)]
pub(super) struct HistoryBuilder {
    history: VectorHistory,
    /// Differences from the next vector, with the number of positions of their own.
    waiting: Vec<(DeletionVector, u64, Lifetime)>,
}

impl HistoryBuilder {
    pub(super) fn push(&mut self, stored: StoredVector, lifetime: Lifetime) -> Checked<()> {
        match stored {
            StoredVector::Difference(Base::Previous, difference, rows) => {
                let previous = self.history.newest().filter(|_| self.waiting.is_empty());
                let previous = previous.ok_or_else(|| "the one that it superseded is missing".to_owned())?;
                let vector = counted(DeletionVector::new(previous.positions() ^ difference.positions()), rows)?;
                self.history.push(Arc::new(vector), lifetime, Some(difference.positions()));
            }
            StoredVector::Difference(Base::Next, difference, rows) => self.waiting.push((difference, rows, lifetime)),
            StoredVector::Whole(vector) => {
                let mut later = RoaringTreemap::new();
                for (difference, ..) in &self.waiting {
                    later ^= difference.positions();
                }
                for (difference, rows, lifetime) in self.waiting.drain(..) {
                    let older = counted(DeletionVector::new(vector.positions() ^ &later), rows)?;
                    self.history.push(Arc::new(older), lifetime, None);
                    later ^= difference.positions();
                }
                self.history.push(Arc::new(vector), lifetime, None);
            }
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Checked<VectorHistory> {
        if self.waiting.is_empty() { Ok(self.history) } else { Err("the one that superseded it is missing".to_owned()) }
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
            let difference = difference.filter(|difference| change.stores_differences && is_small(difference));
            let encoded = match difference {
                Some(difference) => difference.encode(&Base::Previous.label(name, rows)),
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
        'files: for (file, expired) in by_file {
            let mut whole = Vec::new();
            for added in self.dependents(file, &expired)? {
                // From memory, since a scrub could not repair an expired base any more. After a failed expiry, memory lacks
                // vectors that are still stored. Their bases then stay until the partition is opened again.
                let Some(vector) = layout::file_id(file).and_then(|id| known(id, added)) else { continue 'files };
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
        let mut dependents = BTreeSet::new();
        for (&older, &newer) in all.iter().zip(all.iter().skip(1)) {
            let (added, lost) = match (expired.contains(&older), expired.contains(&newer)) {
                (true, false) => (newer, Base::Previous),
                (false, true) => (older, Base::Next),
                _ => continue,
            };
            let depends = match self.stored_vector(file, u64::MAX, added) {
                Ok((StoredVector::Whole(_), _)) => false,
                Ok((StoredVector::Difference(base, ..), _)) => base == lost,
                Err(_) => true,
            };
            if depends {
                dependents.insert(added);
            }
        }
        Ok(dependents)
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
