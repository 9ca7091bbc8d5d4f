//! What is known locally of a data file that lives in an object store, and which objects this process uses.
//!
//! A cold file is two objects: `<key>.vortex` is the unchanged data file, and `<key>.meta` has its block checksums, its key
//! filter and its optimizer statistics. Each upload gets a new key, so an object that nobody uses is never used again.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;

use super::checked::BlockSums;
use super::statistics::Entry;
use crate::format::encoding::Checksum;

/// The keys that are held, and how many were left when the released ones were last removed.
static HELD: Mutex<(Vec<Weak<str>>, usize)> = Mutex::new((Vec::new(), 0));

/// Where a cold file is in the store. The sections of its metadata object follow each other in the order of the fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColdObject {
    /// The name of both objects, without their extensions.
    pub key: String,
    /// The CRC-32 of each block of the file.
    pub checksums: ColdSection,
    /// A Bloom filter of its primary keys; empty without a key.
    pub keys: ColdSection,
    /// Its optimizer statistics.
    pub statistics: ColdSection,
}

/// A section of a cold file's metadata object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColdSection {
    /// Its length.
    pub bytes: u64,
    /// SHA-256 of its bytes.
    pub sha256: Checksum,
}

/// Names one of the sections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Section {
    Checksums,
    Keys,
    Statistics,
}

impl Section {
    /// In their order in the object.
    pub(crate) const ALL: [Self; 3] = [Self::Checksums, Self::Keys, Self::Statistics];
}

impl ColdSection {
    pub(crate) fn of(content: &[u8]) -> Self {
        Self { bytes: content.len() as u64, sha256: Checksum::of(content) }
    }
}

impl ColdObject {
    pub(crate) fn data_key(&self) -> String {
        format!("{}.vortex", self.key)
    }

    pub(crate) fn metadata_key(&self) -> String {
        format!("{}.meta", self.key)
    }

    pub(crate) fn metadata_bytes(&self) -> u64 {
        self.section(Section::Statistics).0.end
    }

    /// Whether these bytes are its metadata object.
    pub(crate) fn is_metadata(&self, bytes: &[u8]) -> bool {
        Section::ALL.into_iter().all(|section| {
            let (range, sha256) = self.section(section);
            bytes.get(range.start as usize..range.end as usize).is_some_and(|found| Checksum::of(found) == sha256)
        })
    }

    /// Where a section is in the metadata object, and its SHA-256.
    pub(crate) fn section(&self, section: Section) -> (Range<u64>, Checksum) {
        let (start, found) = match section {
            Section::Checksums => (0, self.checksums),
            Section::Keys => (self.checksums.bytes, self.keys),
            Section::Statistics => (self.checksums.bytes.saturating_add(self.keys.bytes), self.statistics),
        };
        (start..start.saturating_add(found.bytes), found.sha256)
    }
}

/// A cold file in use. Its objects must not be deleted while this lives.
#[derive(Debug)]
pub(crate) struct Cold {
    pub(crate) object: ColdObject,
    /// Loaded by the first read.
    pub(crate) sums: OnceCell<BlockSums>,
    _held: Arc<str>,
}

impl Cold {
    pub(crate) fn new(object: ColdObject) -> Self {
        Self { _held: hold(&object.key), object, sums: OnceCell::new() }
    }
}

/// Counts a key as in use until the result is dropped.
pub(crate) fn hold(key: &str) -> Arc<str> {
    let key: Arc<str> = key.into();
    let (keys, living) = &mut *HELD.lock();
    if keys.len() > 2 * *living {
        keys.retain(|key| key.strong_count() > 0);
        *living = keys.len();
    }
    keys.push(Arc::downgrade(&key));
    key
}

/// The keys with this prefix of all cold files that this process uses: in any version, pin or staged write of an open
/// partition, or in an upload or a copy that is under way. A key has no extension.
pub fn cold_keys_in_use(prefix: &str) -> BTreeSet<String> {
    let held: Vec<Arc<str>> = HELD.lock().0.iter().filter_map(Weak::upgrade).collect();
    held.iter().filter(|key| key.starts_with(prefix)).map(|key| key.to_string()).collect()
}

/// Names and contents, each after its length.
pub(crate) fn encode_entries(entries: &[Entry]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for part in entries.iter().flat_map(|entry| [entry.name.as_bytes(), entry.content.as_slice()]) {
        bytes.extend((part.len() as u64).to_le_bytes());
        bytes.extend(part);
    }
    bytes
}

/// The inverse of [`encode_entries`].
pub(crate) fn decode_entries(mut bytes: &[u8]) -> Option<Vec<Entry>> {
    fn next<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
        let (length, rest) = bytes.split_first_chunk::<8>()?;
        let (part, rest) = rest.split_at_checked(usize::try_from(u64::from_le_bytes(*length)).ok()?)?;
        *bytes = rest;
        Some(part)
    }
    let mut entries = Vec::new();
    while !bytes.is_empty() {
        let name = std::str::from_utf8(next(&mut bytes)?).ok()?.to_owned();
        entries.push(Entry { name, content: next(&mut bytes)?.to_vec() });
    }
    Some(entries)
}
