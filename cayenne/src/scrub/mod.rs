//! Rereads one data file at a time with its deletion vectors and index runs, at the caller's pace.
//!
//! Nothing is pinned, and no descriptor or lock is held during a pause. A file that goes meanwhile is no fault. Unlike
//! [`Partition::verify`], a fault does not mark the partition corrupt, so the caller can [repair](crate::Repair) the file
//! while the partition is served.

pub(crate) mod cold;
mod direct;

use std::io;
use std::sync::Arc;

use ancho_macros::async_trait;
use rusqlite::ErrorCode;
use uuid::Uuid;

use crate::error::{Error, Result};
use crate::file::checked::BLOCK;
use crate::file::data_file::DataFile;
use crate::file::tail::damaged;
use crate::format::hash::Sha256;
use crate::format::local_file::LocalFile;
use crate::lookup_index::run::{Place, Run};
use crate::metastore::Metastore;
use crate::partition::disk_cache::ReadPriority;
use crate::partition::remote::RemoteReader;
use crate::partition::{Inner, Partition, garbage};

/// Bytes that are read between two pauses.
const STRIDE: u64 = 1 << 20;

/// Limits the rate of a scrub.
#[async_trait]
pub trait ScrubPace: Send + Sync {
    /// Waits until so many bytes may be read. `false` ends the scrub of the file.
    async fn admit(&self, bytes: u64) -> bool;
}

/// Which of the things stored for a data file has a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultPart {
    /// Its bytes, on disk or in the metastore.
    Data,
    /// Its object in the cold tier, which all replicas share.
    ColdObject,
    /// A deletion vector.
    DeletionVector,
    /// An index run. A corrupt one is not used any more, and [`Partition::build_indexes`] replaces it.
    Index,
}

/// What is known of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultState {
    /// It is missing, or not what was written.
    Corrupt,
    /// Reading failed, which says nothing about the content.
    Unreadable,
    /// It was corrupt, and has been rewritten from memory, or from the local copy of a cold file's metadata.
    Repaired,
}

/// What [`Partition::scrub_file`] found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// Where.
    pub part: FaultPart,
    /// How it stands.
    pub state: FaultState,
    /// The error, for people.
    pub problem: String,
}

impl Partition {
    /// The data files of all versions and staged writes, sorted. None of a partition in memory.
    pub fn files_to_scrub(&self) -> Vec<Uuid> {
        if self.inner.in_memory() {
            return Vec::new();
        }
        let mut ids: Vec<Uuid> = self.inner.state.lock().all_files().iter().map(|file| file.id).collect();
        ids.sort_unstable();
        ids
    }

    /// Checks a data file, its deletion vectors and its index runs against their checksums, bypassing the caches. `None` if the
    /// partition no longer has the file, or `pace` ended the scrub.
    ///
    /// # Errors
    /// [`Error::Closed`], and a lack of file descriptors: nothing was learned about the file.
    pub async fn scrub_file(&self, id: Uuid, pace: &dyn ScrubPace) -> Result<Option<Vec<Fault>>> {
        let Some(file) = self.inner.known_file(id) else { return Ok(None) };
        let scrub = FileScrub { partition: self, file, pace };
        let mut faults = Vec::new();
        let complete =
            scrub.data(&mut faults).await? && scrub.vectors(&mut faults).await? && scrub.runs(&mut faults).await?;
        Ok((complete && scrub.is_known()).then_some(faults))
    }

    /// The files for which [`damage`](Self::damage) reports the partition.
    pub fn corrupt_files(&self) -> Vec<Uuid> {
        self.inner.corrupt_files().iter().map(|file| file.id).collect()
    }

    /// The cold files whose objects have failed a reader's checksum since the last call.
    pub fn take_corrupt_cold_files(&self) -> Vec<Uuid> {
        std::mem::take(&mut *self.inner.corrupt_cold.lock()).into_iter().collect()
    }

    /// Makes [`damage`](Self::damage) report a file, as if a reader had found it corrupt. Does nothing, and answers `false`, if
    /// only superseded versions have it, or it is cold.
    pub fn mark_corrupt(&self, id: Uuid) -> bool {
        let is_local = self.inner.state.lock().living_files().any(|file| file.id == id && file.cold().is_none());
        if is_local {
            self.inner.damage.lock().insert(id);
        }
        is_local
    }
}

/// The steps add to a list of faults, and answer whether to go on.
struct FileScrub<'a> {
    partition: &'a Partition,
    file: Arc<DataFile>,
    pace: &'a dyn ScrubPace,
}

impl FileScrub<'_> {
    fn is_known(&self) -> bool {
        self.partition.inner.known_file(self.file.id).is_some()
    }

    async fn admit(&self, bytes: u64) -> bool {
        self.pace.admit(bytes).await && self.is_known()
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Inner, &DataFile) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let file = Arc::clone(&self.file);
        self.partition.blocking("scrubbing a file", move |inner| work(inner, &file)).await
    }

    async fn data(&self, faults: &mut Vec<Fault>) -> Result<bool> {
        if self.file.cold().is_some() {
            return self.cold_object(faults).await;
        }
        // One bad read proves nothing.
        let outcome = match self.read_data().await {
            Err(_) => self.read_data().await,
            first => first,
        };
        match outcome {
            Ok(false) => return Ok(false),
            Ok(true) => self.partition.inner.clear_damage(self.file.id),
            // It was uploaded and removed meanwhile.
            Err(_) if self.file.cold().is_some() => return self.cold_object(faults).await,
            // An outage says nothing about the file.
            Err(Error::ColdUnavailable { .. }) => {}
            Err(error) => faults.push(fault(FaultPart::Data, error)?),
        }
        Ok(true)
    }

    async fn cold_object(&self, faults: &mut Vec<Fault>) -> Result<bool> {
        // What was wrong with a local copy has gone with it.
        self.partition.inner.clear_damage(self.file.id);
        match self.read_cold(faults).await {
            Ok(goes_on) => return Ok(goes_on),
            Err(error) => faults.push(fault(FaultPart::ColdObject, error)?),
        }
        Ok(true)
    }

    async fn read_cold(&self, faults: &mut Vec<Fault>) -> Result<bool> {
        let (inner, bytes) = (&self.partition.inner, self.file.summary.bytes);
        let Some(object) = self.file.cold() else { return Ok(true) };
        if !self.admit(object.object.metadata_bytes()).await {
            return Ok(false);
        }
        if let Some(problem) = cold::check_metadata(inner, &self.file, object).await? {
            faults.push(Fault { part: FaultPart::ColdObject, state: FaultState::Repaired, problem });
        }
        // Replicas share the object, so only the primary downloads all of it.
        let first = if inner.tuning().follows { bytes.saturating_sub(1) / BLOCK as u64 * BLOCK as u64 } else { 0 };
        for start in (first..bytes).step_by(STRIDE as usize) {
            let end = bytes.min(start + STRIDE);
            if !self.admit(end - start).await {
                return Ok(false);
            }
            cold::check_range(inner, &self.file, object, start..end).await?;
        }
        Ok(true)
    }

    /// Its object. Replicas share that, so only the primary downloads all of it.
    async fn read_remote(&self, reader: &RemoteReader) -> Result<bool> {
        let bytes = self.file.summary.bytes;
        let first = if self.partition.inner.tuning().follows { reader.blocks_of(&(bytes - 1..bytes)).start } else { 0 };
        for start in (first..bytes).step_by(STRIDE as usize) {
            let end = bytes.min(start + STRIDE);
            // A file that was filled meanwhile has just been verified.
            if !self.admit(end - start).await || self.file.remote().is_none() {
                return Ok(false);
            }
            reader.fetch(start..end, ReadPriority::Background).await?;
        }
        Ok(true)
    }

    async fn read_data(&self) -> Result<bool> {
        if let Some(remote) = self.file.remote() {
            return self.read_remote(&RemoteReader::open(&self.partition.inner, &self.file, remote).await?).await;
        }
        let bytes = self.file.summary.bytes;
        let mut hasher = Sha256::default();
        if self.file.in_tail {
            if !self.admit(bytes).await {
                return Ok(false);
            }
            let read = |inner: &Inner, file: &DataFile| {
                uncached(inner, |metastore| metastore.tail_file(&file.name))?.ok_or_else(|| inner.missing(&file.name))
            };
            hasher.update(&self.blocking(read).await?);
        } else {
            for start in (0..bytes).step_by(STRIDE as usize) {
                let length = STRIDE.min(bytes - start);
                if !self.admit(length).await {
                    return Ok(false);
                }
                let read = move |inner: &Inner, file: &DataFile| {
                    inner.check_length(file)?;
                    let failed = |source| Error::io("read", &file.path, source);
                    let local = LocalFile::open(&file.path).map_err(failed)?;
                    for (piece, offset, length) in local.locate(start, length as usize) {
                        direct::read(&piece.path, offset, length, |bytes| hasher.update(bytes)).map_err(failed)?;
                    }
                    Ok(hasher)
                };
                hasher = self.blocking(read).await?;
            }
        }
        if hasher.finish() != self.file.sha256 {
            let detail = "its SHA-256 differs from the recorded one".to_owned();
            return Err(damaged(&self.partition.inner, &self.file.name, detail));
        }
        Ok(true)
    }

    async fn vectors(&self, faults: &mut Vec<Fault>) -> Result<bool> {
        let generations = self.partition.inner.state.lock().vector_generations(self.file.id);
        for added in generations {
            let bytes = match self.blocking(move |inner, file| scrub_vector(inner, file, added)).await {
                Ok((bytes, problem)) => {
                    let (part, state) = (FaultPart::DeletionVector, FaultState::Repaired);
                    faults.extend(problem.map(|problem| Fault { part, state, problem }));
                    bytes
                }
                Err(error) => {
                    faults.push(fault(FaultPart::DeletionVector, error)?);
                    0
                }
            };
            // Afterwards, since only the metastore knows the size.
            if !self.admit(bytes).await {
                return Ok(false);
            }
        }
        if self.partition.inner.state.lock().has_expiring_vectors(self.file.id) {
            match self.blocking(scrub_expired_vectors).await {
                Ok(problem) => {
                    let (part, state) = (FaultPart::DeletionVector, FaultState::Repaired);
                    faults.extend(problem.map(|problem| Fault { part, state, problem }));
                }
                Err(error) => faults.push(fault(FaultPart::DeletionVector, error)?),
            }
        }
        Ok(true)
    }

    async fn runs(&self, faults: &mut Vec<Fault>) -> Result<bool> {
        for (definition, run) in self.partition.inner.lookup.of_file(self.file.id) {
            if !self.admit(run.place().bytes()).await {
                return Ok(false);
            }
            match self.blocking(move |inner, file| scrub_run(inner, file, &definition, &run)).await {
                Ok(problem) => {
                    let (part, state) = (FaultPart::Index, FaultState::Corrupt);
                    faults.extend(problem.map(|problem| Fault { part, state, problem }));
                }
                Err(error) => faults.push(fault(FaultPart::Index, error)?),
            }
        }
        Ok(true)
    }
}

/// Uses the metastore without its page cache. An idle one is closed again, or a scrub would fill the pool of open ones.
fn uncached<T>(inner: &Inner, work: impl FnOnce(&mut Metastore) -> Result<T>) -> Result<T> {
    let mut metastore = inner.metastore.lock();
    let was_idle = metastore.is_idle();
    let outcome = metastore.drop_cache().and_then(|()| work(&mut metastore));
    if was_idle {
        metastore.close_idle();
    }
    outcome
}

/// Checks a vector, and rewrites a corrupt one from the copy in memory, which was checked when it was loaded. Answers the bytes
/// read and what was wrong.
fn scrub_vector(inner: &Inner, file: &DataFile, added: u64) -> Result<(u64, Option<String>)> {
    uncached(inner, |metastore| {
        let problem = match metastore.check_vector(&file.name, file.summary.rows, added) {
            Ok(bytes) => return Ok((bytes, None)),
            Err(error) if is_corruption(&error) => error,
            Err(error) => return Err(error),
        };
        // It may have expired since it was listed. That cannot happen while the metastore is locked.
        let Some((vector, removed)) = inner.state.lock().vector_added_in(file.id, added) else { return Ok((0, None)) };
        if let Err(error) = metastore.rewrite_vector(&file.name, (added, removed), &vector) {
            tracing::warn!(partition = %inner.place, file = %file.name, %error, "cannot rewrite a deletion vector");
            return Err(problem);
        }
        Ok((0, Some(problem.to_string())))
    })
}

/// Checks the bases that a failed expiry has left in the metastore. Memory no longer has them, so a fault is repaired by
/// repeating the expiry, which stores their successors whole. Answers what was wrong.
fn scrub_expired_vectors(inner: &Inner, file: &DataFile) -> Result<Option<String>> {
    let rows = |name: &str| (name == file.name).then_some(file.summary.rows);
    let (_, mut bad) = uncached(inner, |metastore| metastore.check_vectors(rows))?;
    let Some((_, problem)) = bad.pop() else { return Ok(None) };
    // At time 0, no other version is due.
    if let Err(error) = inner.check_writable().and_then(|()| garbage::collect(inner, 0)) {
        tracing::warn!(partition = %inner.place, file = %file.name, %error, "cannot drop an expired deletion vector");
        return Err(problem);
    }
    Ok(Some(problem.to_string()))
}

/// Checks a run and gives up a corrupt one. Answers what was wrong.
fn scrub_run(inner: &Inner, file: &DataFile, definition: &str, run: &Arc<Run>) -> Result<Option<String>> {
    let checked = match run.place() {
        Place::File { path, .. } => direct::evict(path).and_then(|()| run.verify()),
        Place::Inline(_) => match uncached(inner, |metastore| metastore.inline_run(&file.name, definition))? {
            Some(bytes) => Run::new(Place::Inline(bytes.into()), file.summary.rows, None).verify(),
            None => Err(io::ErrorKind::NotFound.into()),
        },
    };
    let Err(error) = checked else { return Ok(None) };
    let is_in_use = inner.lookup.find(file.id, definition).is_some_and(|known| Arc::ptr_eq(&known, run));
    match error.kind() {
        _ if !is_in_use => Ok(None),
        // A newer release wrote it.
        io::ErrorKind::Unsupported => Ok(None),
        io::ErrorKind::NotFound | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
            inner.lookup.give_up(&inner.place, file.id, run, &error);
            Ok(Some(format!("{}: an index of data file '{}' is corrupt: {error}", inner.place, file.name)))
        }
        _ => Err(Error::io("read an index of", &file.path, error)),
    }
}

/// Whether an error proves that stored bytes are wrong.
fn is_corruption(error: &Error) -> bool {
    match error {
        Error::Metastore { source: rusqlite::Error::InvalidColumnType(..), .. } | Error::ColdFileCorrupt { .. } => true,
        Error::Metastore { source, .. } => {
            matches!(source.sqlite_error_code(), Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase))
        }
        other => other.is_damage(),
    }
}

/// An error as a fault, unless it is about the process and not the file.
fn fault(part: FaultPart, error: Error) -> Result<Fault> {
    if error.is_out_of_descriptors() || matches!(error, Error::Closed { .. } | Error::TaskDied { .. }) {
        return Err(error);
    }
    let state = if is_corruption(&error) { FaultState::Corrupt } else { FaultState::Unreadable };
    Ok(Fault { part, state, problem: error.to_string() })
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn a_failed_read_is_not_corruption() {
        let state =
            |errno: Errno| fault(FaultPart::Data, Error::io("read", "f", errno.into())).map(|fault| fault.state);
        assert!(state(Errno::MFILE).is_err() && state(Errno::NFILE).is_err());
        for errno in [Errno::IO, Errno::NOMEM, Errno::ACCESS, Errno::STALE] {
            assert_eq!(state(errno).unwrap(), FaultState::Unreadable, "{errno}");
        }
        let sqlite = |code| Error::Metastore {
            action: "read",
            path: "f".into(),
            source: rusqlite::Error::SqliteFailure(rusqlite::ffi::Error::new(code), None),
        };
        assert!(is_corruption(&sqlite(rusqlite::ffi::SQLITE_CORRUPT)));
        assert!(!is_corruption(&sqlite(rusqlite::ffi::SQLITE_IOERR)));
    }
}
