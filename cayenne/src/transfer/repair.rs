//! Replaces one corrupt or missing data file with a verified copy.
//!
//! A file never changes and has the same ID everywhere, so any replica or snapshot that has it will do, whatever its version.
//! The copy is fetched into a scratch directory, checked against the recorded SHA-256, and only then renamed into place, or
//! uploaded if the file is cold.

use std::fs;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ancho_macros::async_trait;
use bytes::Bytes;
use uuid::Uuid;

use super::fetch::Fetch;
use super::install::InstallOptions;
use super::source::{FileSource, read_range};
use crate::error::{Error, Place, Result};
use crate::failpoint::Step;
use crate::file::data_file::DataFile;
use crate::file::record::Storage;
use crate::format::encoding::{Blob, Checksum};
use crate::format::{layout, local_file};
use crate::manifest::partition::ManifestFile;
use crate::metastore::Metastore;
use crate::offload::fill::make_local;
use crate::partition::read::read_file;
use crate::partition::{Inner, Partition};
use crate::scrub::cold::probe;
use crate::stats::DataSummary;

/// Inside the partition's directory. Alignments and restores use `files/`, and may fetch the same file meanwhile.
const SCRATCH: &str = "repair";

/// A data file that is to be replaced. A partition must have only one repair under way.
#[derive(Debug)]
pub struct Repair {
    dir: PathBuf,
    place: Arc<Place>,
    file: ManifestFile,
    /// `None` if the partition cannot be opened.
    partition: Option<Partition>,
    /// The file, if its object in the cold tier is to be replaced.
    cold: Option<Arc<DataFile>>,
}

impl Repair {
    /// Of a file of an open partition. `None` if that no longer has it.
    pub fn of(partition: &Partition, id: Uuid) -> Option<Self> {
        let inner = &partition.inner;
        let file = inner.known_file(id).filter(|_| !inner.in_memory())?;
        Some(Self {
            dir: inner.dir.clone(),
            place: Arc::clone(&inner.place),
            file: to_fetch(id, &file.summary, file.sha256),
            partition: Some(partition.clone()),
            cold: file.cold().is_some().then_some(file),
        })
    }

    /// Of the files that keep the partition in `dir` from opening: those that are missing or have another length. Blocks.
    ///
    /// # Errors
    /// The metastore cannot be read.
    pub fn of_closed(dir: &Path) -> Result<Vec<Self>> {
        let (metastore, identity) = Metastore::open(dir, true, None, || Ok(()))?;
        let records = metastore.lock().load()?.files;
        let place = Arc::new(Place { table: identity.table, partition: identity.partition });
        let mut repairs = Vec::new();
        for record in records.iter().filter(|record| matches!(record.storage, Storage::File)) {
            let is_corrupt = match local_file::metadata(&dir.join(&record.path)) {
                Ok((found, _)) => found != record.summary.bytes,
                Err(error) => error.kind() == io::ErrorKind::NotFound,
            };
            if let Some(id) = layout::file_id(&record.path).filter(|_| is_corrupt) {
                let file = to_fetch(id, &record.summary, record.sha256);
                repairs.push(Self {
                    dir: dir.to_path_buf(),
                    place: Arc::clone(&place),
                    file,
                    partition: None,
                    cold: None,
                });
            }
        }
        Ok(repairs)
    }

    /// The file's ID.
    pub fn file(&self) -> Uuid {
        self.file.id
    }

    /// Replaces the file with the one that `source` has. Readers and writers are not held up.
    ///
    /// # Errors
    /// [`Error::CopyFailed`] if the source does not give the file, [`Error::CopyDamaged`] if its copy is corrupt too;
    /// [`Error::NoRoomForCopy`]; of the disk. The file is then as it was.
    pub async fn run(&self, source: Arc<dyn FileSource>, options: &InstallOptions) -> Result<()> {
        let inner = self.partition.as_ref().map(|partition| Arc::clone(&partition.inner));
        if let Some(inner) = &inner {
            inner.check_writable()?;
            inner.options.disk.check_copy(&self.dir, &self.place, self.file.bytes)?;
        }
        let scratch = Scratch::new(self.dir.join(SCRATCH))?;
        let (files, place) = (std::slice::from_ref(&self.file), Arc::clone(&self.place));
        let fetch = Fetch { dir: &scratch.0, files, place, source, options, alone: true };
        fetch.fetch(vec![Arc::new(self.file.clone())]).await?;
        if let (Some(inner), Some(file)) = (&inner, &self.cold) {
            return upload(inner, file, &scratch.0).await;
        }
        let (dir, id) = (self.dir.clone(), self.file.id);
        let swap = tokio::task::spawn_blocking(move || match inner {
            Some(inner) => replace(&inner, &scratch.0, id),
            None => move_into_place(&scratch.0, &dir, id).and_then(|()| sync_files(&dir)),
        });
        let place = Arc::clone(&self.place);
        swap.await.map_err(|error| Error::TaskDied { place, task: "repairing a file", detail: error.to_string() })?
    }
}

/// Fetching needs only a file's ID, length and SHA-256.
fn to_fetch(id: Uuid, summary: &DataSummary, sha256: [u8; 32]) -> ManifestFile {
    ManifestFile {
        id,
        bytes: summary.bytes,
        sha256: Checksum(sha256),
        rows: summary.rows,
        schema_id: 0,
        statistics: Blob(Vec::new()),
        write_id: Uuid::nil(),
        added_generation: 0,
        sequence: 0,
        deleted: None,
        cold: None,
    }
}

/// Under the same key, which every replica and reader knows.
async fn upload(inner: &Inner, file: &DataFile, scratch: &Path) -> Result<()> {
    let failed = |detail| Error::ColdUnavailable { place: Arc::clone(&inner.place), file: file.name.clone(), detail };
    let (Some(tier), Some(cold)) = (inner.cold_tier(), file.cold()) else {
        return Err(failed("its store is not known yet".to_owned()));
    };
    let (key, path) = (cold.object.data_key(), scratch.join(&file.name));
    let uploaded = tier.store.put_file(&key, &path, file.summary.bytes, Checksum(file.sha256)).await;
    uploaded.map_err(|error| failed(error.to_string()))?;
    probe(inner, file, cold).await
}

fn replace(inner: &Inner, scratch: &Path, id: Uuid) -> Result<()> {
    inner.step(Step::InstallFiles)?;
    // Garbage collection, offloading and closing take this lock, so the file cannot go in between and leave its copy behind.
    let mut metastore = inner.metastore.lock();
    inner.check_writable()?;
    let Some(file) = inner.known_file(id).filter(|file| file.cold().is_none()) else { return Ok(()) };
    if file.in_tail {
        let path = scratch.join(&file.name);
        let content = fs::read(&path).map_err(|source| Error::io("read", &path, source))?;
        metastore.rewrite_tail_file(&file.name, &content)?;
    } else {
        move_into_place(scratch, &inner.dir, id)?;
        if file.is_local() {
            drop(metastore);
            sync_files(&inner.dir)?;
        } else {
            sync_files(&inner.dir)?;
            make_local(inner, &mut metastore, &file)?;
        }
    }
    inner.clear_damage(id);
    Ok(())
}

fn move_into_place(scratch: &Path, dir: &Path, id: Uuid) -> Result<()> {
    create_directory(&dir.join(layout::FILES))?;
    let name = layout::file_name(id);
    let path = dir.join(&name);
    fs::rename(scratch.join(&name), &path).map_err(|source| Error::io("move into place", &path, source))?;
    if layout::pieces(&path).iter().any(|piece| piece.exists()) {
        // Or a power loss could leave the file in neither form.
        layout::sync_directory(&dir.join(layout::FILES))?;
        layout::remove_pieces(&path)?;
    }
    Ok(())
}

/// The directory of files may be new too.
fn sync_files(dir: &Path) -> Result<()> {
    layout::sync_directory(&dir.join(layout::FILES))?;
    layout::sync_directory(dir)
}

/// Not its parents: a partition that was removed must not come back.
fn create_directory(dir: &Path) -> Result<()> {
    match fs::create_dir(dir) {
        Err(source) if source.kind() != io::ErrorKind::AlreadyExists => Err(Error::io("create directory", dir, source)),
        _ => Ok(()),
    }
}

/// A directory that is removed when this is dropped, with whatever an interrupted repair left in it.
struct Scratch(PathBuf);

impl Scratch {
    fn new(dir: PathBuf) -> Result<Self> {
        create_directory(&dir)?;
        let scratch = Self(dir);
        create_directory(&scratch.0.join(layout::FILES))?;
        Ok(scratch)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Partition {
    /// Bytes of a data file of any version, for a [`Repair`]. That verifies them, so a fault here does not mark this partition
    /// corrupt.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if the partition has no such file; [`io::ErrorKind::InvalidData`] if it should have.
    pub async fn read_for_repair(&self, id: Uuid, range: Range<u64>) -> io::Result<Bytes> {
        match self.inner.known_file(id) {
            Some(file) if file.in_tail || !file.is_local() => {
                read_file(self.clone(), file, range).await.map_err(as_corrupt)
            }
            Some(_) => Self::read_closed_for_repair(self.dir(), id, range).await,
            None => Err(io::Error::new(io::ErrorKind::NotFound, "it does not have the file")),
        }
    }

    /// The same for the directory of a partition that cannot be opened, and without its tail.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if the bytes are not there.
    pub async fn read_closed_for_repair(dir: &Path, id: Uuid, range: Range<u64>) -> io::Result<Bytes> {
        read_range(dir.join(layout::file_name(id)), range).await.map_err(as_corrupt)
    }
}

fn as_corrupt(error: io::Error) -> io::Error {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<Error>());
    let is_corrupt = matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
        || cause.is_some_and(|cause| cause.is_damage() || matches!(cause, Error::ColdFileCorrupt { .. }));
    if is_corrupt { io::Error::new(io::ErrorKind::InvalidData, error) } else { error }
}

/// The files of all versions. These reads use the caches, which may still hold what the disk has lost.
#[async_trait]
impl FileSource for Partition {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        self.read_for_repair(file.id, range).await
    }
}
