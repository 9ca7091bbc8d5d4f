//! Reading a whole partition again to see whether it still holds what was written.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use uuid::Uuid;

use crate::error::{Error, Result};
use crate::file::data_file::DataFile;
use crate::format::layout;
use crate::format::sink::hash_file;
use crate::partition::{Inner, Partition};

/// A file that is not what it should be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedFile {
    /// Path inside the partition directory.
    pub file: String,
    /// The error a reader would get, naming table, partition and file.
    pub problem: String,
}

/// What [`Partition::verify`] found.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VerifyReport {
    /// Files that were read.
    pub files: u64,
    /// Bytes that were read.
    pub bytes: u64,
    /// Deletion vectors that were read.
    pub vectors: u64,
    /// Runs of indexes that were read. Damaged ones are made again and are no loss.
    pub indexes: u64,
    /// Files that are missing, have another length or another SHA-256, or whose deletion vector is damaged.
    pub damaged: Vec<DamagedFile>,
}

impl Partition {
    /// What is known to be wrong with the directory, without reading it: the metastore or the folder of files is gone, or a reader
    /// or [`verify`](Self::verify) has met a damaged file that is still needed. Opens no file.
    pub fn damage(&self) -> Option<String> {
        let inner = &self.inner;
        let is_gone = |name: &&str| !inner.in_memory() && matches!(inner.dir.join(name).try_exists(), Ok(false));
        if let Some(gone) = [layout::METASTORE, layout::FILES].into_iter().find(is_gone) {
            return Some(format!("{} is gone", inner.dir.join(gone).display()));
        }
        if inner.metastore.try_lock().is_some_and(|metastore| metastore.is_replaced()) {
            return Some(format!("{} or its log was replaced", inner.dir.join(layout::METASTORE).display()));
        }
        inner.corrupt_files().first().map(|file| format!("data file '{}' is missing or damaged", file.name))
    }
    /// Reads every file and every deletion vector of every version and staged write and compares it with its recorded SHA-256.
    ///
    /// # Errors
    /// Only when reading could not be tried; damage is in the report.
    pub async fn verify(&self) -> Result<VerifyReport> {
        // The pin keeps the files of the current version; files of older ones may go meanwhile, which is no damage.
        let pin = self.pin(None)?;
        let report = self.blocking("verifying the partition", verify).await?;
        drop(pin);
        Ok(report)
    }
}

impl Inner {
    /// A data file of any version or staged write.
    pub(crate) fn known_file(&self, id: Uuid) -> Option<Arc<DataFile>> {
        let state = self.state.lock();
        state.file(id).or_else(|| state.staged_file(id)).cloned()
    }

    /// The corrupt files that the current version or a staged write needs. Forgets those that no version has.
    pub(crate) fn corrupt_files(&self) -> Vec<Arc<DataFile>> {
        let marked = self.damage.lock().clone();
        if marked.is_empty() {
            return Vec::new();
        }
        let known: HashSet<Uuid> = self.state.lock().all_files().iter().map(|file| file.id).collect();
        self.damage.lock().retain(|id| known.contains(id) || !marked.contains(id));
        self.state.lock().living_files().filter(|file| marked.contains(&file.id)).cloned().collect()
    }

    /// A file is known to be valid again.
    pub(crate) fn clear_damage(&self, id: Uuid) {
        self.damage.lock().remove(&id);
    }
}

fn verify(inner: &Arc<Inner>) -> Result<VerifyReport> {
    let mut report = VerifyReport::default();
    {
        let metastore = inner.metastore.lock();
        let rows: HashMap<String, u64> =
            inner.state.lock().all_files().iter().map(|file| (file.name.clone(), file.summary.rows)).collect();
        let (vectors, bad) = metastore.check_vectors(|file| rows.get(file).copied())?;
        report.vectors = vectors;
        report.damaged.extend(bad.into_iter().map(|(file, error)| DamagedFile { file, problem: error.to_string() }));
    }
    for (file, run) in inner.lookup.all() {
        report.indexes += 1;
        if let Err(error) = run.verify() {
            inner.lookup.give_up(&inner.place, file, &run, &error);
        }
    }
    let files = inner.state.lock().all_files();
    for file in files {
        match verify_file(inner, &file) {
            Ok(bytes) => report.bytes += bytes,
            Err(_) if !still_known(inner, &file) => continue,
            Err(error) if error.is_out_of_descriptors() => return Err(error),
            Err(error) => report.damaged.push(DamagedFile { file: file.name.clone(), problem: error.to_string() }),
        }
        report.files += 1;
    }
    Ok(report)
}

fn still_known(inner: &Inner, file: &Arc<DataFile>) -> bool {
    inner.state.lock().all_files().iter().any(|known| Arc::ptr_eq(known, file))
}

/// Compares a file with its recorded length and SHA-256. Blocks.
pub(crate) fn verify_file(inner: &Inner, file: &Arc<DataFile>) -> Result<u64> {
    if file.remote().is_some() {
        // What is known of its object stays.
        return Ok(0);
    }
    // A cold file is not downloaded. One that went cold during the check is not missing.
    let checked = if file.cold().is_some() { Ok(0) } else { check_file(inner, file) };
    let checked = checked.or_else(|error| if file.is_local() { Err(error) } else { Ok(0) });
    match &checked {
        Err(error) if error.is_damage() => {
            inner.damage.lock().insert(file.id);
        }
        Err(_) => {}
        // It may have been put right.
        Ok(_) => inner.clear_damage(file.id),
    }
    checked
}

fn check_file(inner: &Inner, file: &DataFile) -> Result<u64> {
    if file.in_tail {
        return super::tail::load(inner, file).map(|bytes| bytes.len() as u64);
    }
    inner.check_length(file)?;
    let digest = hash_file(&file.path).map_err(|source| Error::io("read", &file.path, source))?;
    if digest.sha256 != file.sha256 {
        return Err(Error::FileDamaged {
            place: Arc::clone(&inner.place),
            file: file.name.clone(),
            detail: "its SHA-256 differs from the recorded one".to_owned(),
        });
    }
    Ok(digest.bytes)
}
