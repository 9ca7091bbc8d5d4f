//! A folder as a store of objects. What is written is on the disk before it has its name. Conditional writes hold a lock beside
//! the object, so that of two writers, in whichever process, one sees what the other has written.
use std::{
    fs::{self, File},
    io::{self, Read, Write},
    ops::Range,
    os::unix::fs::{DirBuilderExt, FileExt},
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use bytes::Bytes;
use object_store::UpdateVersion;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::{
    probe::PROBE,
    set::sha256_hex,
    store::{Conditional, Listed, ObjectVersion},
};

/// What the names of files that are being written begin with.
const UNFINISHED: &str = ".unfinished-";
/// What the names of lock files end in.
const LOCK: &str = ".lock";
/// Bytes copied at a time.
const COPY_BYTES: usize = 1 << 20;

/// See the module. All of it blocks.
#[derive(Debug)]
pub(super) struct Folder {
    root: PathBuf,
}

impl Folder {
    pub(super) fn new(root: PathBuf) -> Self {
        Self { root }
    }

    fn path(&self, key: &str) -> PathBuf {
        self.root.join(key)
    }

    pub(super) fn is_empty(&self) -> io::Result<bool> {
        Ok(unless_missing(fs::read_dir(&self.root))?.is_none_or(|mut entries| entries.next().is_none()))
    }

    pub(super) fn read(&self, key: &str) -> io::Result<Bytes> {
        fs::read(self.path(key)).map(Bytes::from)
    }

    pub(super) fn read_range(&self, key: &str, range: Range<u64>) -> io::Result<Bytes> {
        let mut bytes = vec![0; usize::try_from(range.end - range.start).map_err(io::Error::other)?];
        File::open(self.path(key))?.read_exact_at(&mut bytes, range.start)?;
        Ok(Bytes::from(bytes))
    }

    pub(super) fn look(&self, key: &str) -> io::Result<Listed> {
        let metadata = fs::metadata(self.path(key))?;
        let modified = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        let modified_ms = u64::try_from(modified.as_millis()).unwrap_or(u64::MAX);
        Ok(Listed { key: key.to_owned(), bytes: metadata.len(), modified_ms })
    }

    pub(super) fn children(&self, key: &str) -> io::Result<(Vec<String>, Vec<Listed>)> {
        let (mut folders, mut objects) = (Vec::new(), Vec::new());
        for entry in unless_missing(fs::read_dir(self.path(key)))?.into_iter().flatten() {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            if entry.file_type()?.is_dir() {
                folders.push(name);
            } else if !name.ends_with(LOCK) {
                objects.extend(unless_missing(self.look(&format!("{key}/{name}")))?);
            }
        }
        Ok((folders, objects))
    }

    /// Fine if some are missing.
    pub(super) fn remove_all(&self, keys: &[String]) -> io::Result<()> {
        for key in keys {
            let path = self.path(key);
            if key.starts_with(PROBE) {
                // Each probe has a name of its own, so nobody else waits for its lock.
                let _ = fs::remove_file(path.with_added_extension("lock"));
            }
            unless_missing(fs::remove_file(path))?;
        }
        Ok(())
    }

    pub(super) fn write(&self, key: &str, bytes: &[u8]) -> io::Result<()> {
        self.put(key, |file| file.write_all(bytes))
    }

    /// Copies a file in if it has this SHA-256, and answers the one that it has.
    pub(super) fn copy_in(&self, key: &str, from: &Path, sha256: &str) -> io::Result<String> {
        let mut source = File::open(from)?;
        let mut other = None;
        let written = self.put(key, |file| {
            let (mut hasher, mut buffer) = (Sha256::new(), vec![0; COPY_BYTES]);
            while let length @ 1.. = source.read(&mut buffer)? {
                hasher.update(&buffer[..length]);
                file.write_all(&buffer[..length])?;
            }
            other = Some(hex::encode(hasher.finalize())).filter(|found| found != sha256);
            if other.is_some() { Err(io::ErrorKind::InvalidData.into()) } else { Ok(()) }
        });
        other.map_or_else(|| written.map(|()| sha256.to_owned()), Ok)
    }

    pub(super) fn read_versioned(&self, key: &str) -> io::Result<(Bytes, ObjectVersion)> {
        let bytes = self.read(key)?;
        let version = version_of(&bytes);
        Ok((bytes, version))
    }

    pub(super) fn write_if(&self, key: &str, bytes: &[u8], there: Option<&ObjectVersion>) -> io::Result<Conditional> {
        let path = self.path(key);
        if let Some(parent) = path.parent() {
            create_directories(parent)?;
        }
        // It stays: whoever removed it would let in one that waits for it and one that makes it anew.
        let lock = File::options().create(true).truncate(false).write(true).open(path.with_added_extension("lock"))?;
        lock.lock()?;
        let found = unless_missing(self.read_versioned(key))?.map(|(_, version)| version);
        if found.as_ref() != there {
            return Ok(Conditional::Refused);
        }
        self.write(key, bytes)?;
        Ok(Conditional::Written)
    }

    fn put(&self, key: &str, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
        let path = self.path(key);
        let parent = path.parent().ok_or_else(|| io::Error::other("an object without a name"))?;
        create_directories(parent)?;
        let unfinished = parent.join(format!("{UNFINISHED}{}", Uuid::new_v4()));
        let written = (|| {
            let mut file = File::create(&unfinished)?;
            fill(&mut file)?;
            file.sync_all()?;
            fs::rename(&unfinished, &path)?;
            File::open(parent)?.sync_all()
        })();
        if written.is_err() {
            // What is left of it goes with the clean-up.
            let _ = fs::remove_file(&unfinished);
        }
        written
    }
}

/// A listing that is under way.
#[derive(Debug)]
pub(super) struct Walk {
    waiting: Vec<String>,
    open: Option<(String, fs::ReadDir)>,
}

impl Walk {
    pub(super) fn new(key: &str) -> Self {
        Self { waiting: vec![key.to_owned()], open: None }
    }

    /// Up to `most` further objects; none at the end.
    pub(super) fn next_page(&mut self, root: &Folder, most: usize) -> io::Result<Vec<Listed>> {
        let mut page = Vec::new();
        while page.len() < most {
            let Some((folder, entry)) = self.open.as_mut().and_then(|(folder, open)| Some((folder, open.next()?)))
            else {
                self.open = None;
                let Some(folder) = self.waiting.pop() else { break };
                self.open = unless_missing(fs::read_dir(root.path(&folder)))?.map(|open| (folder, open));
                continue;
            };
            let entry = entry?;
            // Other names were not written by this.
            let Some(key) = entry.file_name().to_str().map(|name| format!("{folder}/{name}")) else { continue };
            if entry.file_type()?.is_dir() {
                self.waiting.push(key);
            } else if !key.ends_with(LOCK) {
                // It may have been renamed or removed meanwhile.
                page.extend(unless_missing(root.look(&key))?);
            }
        }
        Ok(page)
    }
}

/// A store has rows and the hashes of passwords. Its group keeps its rights, since clusters may share it.
fn create_directories(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o770).create(path)
}

fn unless_missing<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

/// The content is the version: two heads are never the same.
fn version_of(bytes: &[u8]) -> ObjectVersion {
    ObjectVersion(UpdateVersion { e_tag: Some(sha256_hex(bytes)), version: None })
}
