//! A pack: the manifests and small data files of several partitions in one object. Pure.
//!
//! ```text
//!   v1/packs/<cluster>/<table>/<first partition>_<id>.pack
//!   ┌───────────────────────────┬──────────────┬──────────────────────────────────┬─────────┐
//!   │ data files and manifests  │ index (JSON) │ its length (8 bytes, big-endian) │ "APCK"  │
//!   └───────────────────────────┴──────────────┴──────────────────────────────────┴─────────┘
//! ```
//!
//! The key of a part is `<key of the pack>#<offset>+<length>`, which a [`SnapshotStore`](super::SnapshotStore) reads like
//! an object's. A manifest in a pack has the further field `packed`, with the keys of its files that are in this pack or
//! an earlier one. Its other files are in the partition's journal.
use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{StoredObject, names::escaped, newer};
use crate::runtime::{
    error::{Error, Result},
    ids::{PartitionId, TableId, WriteId},
};

const PACK_FORMAT: u32 = 1;
const MAGIC: &[u8; 4] = b"APCK";
/// The bytes after the index.
const TRAILER: usize = 12;
const EXTENSION: &str = ".pack";

/// The keys of the files of a manifest that are in packs.
pub type Addresses = BTreeMap<Uuid, String>;

/// The folder of all packs of a cluster.
#[must_use]
pub fn root(cluster_id: &str) -> String {
    format!("v1/packs/{}", escaped(cluster_id))
}

/// The folder of a table's packs.
#[must_use]
pub fn folder(cluster_id: &str, table: TableId) -> String {
    format!("{}/{table}", root(cluster_id))
}

/// The pack that has a part, and which of its bytes that is; `None` for the key of a whole object.
#[must_use]
pub fn locate(key: &str) -> Option<(&str, Range<u64>)> {
    let (pack, place) = key.rsplit_once('#').filter(|(pack, _)| pack.ends_with(EXTENSION))?;
    let (offset, length) = place.split_once('+')?;
    let offset: u64 = offset.parse().ok()?;
    Some((pack, offset..offset.checked_add(length.parse().ok()?)?))
}

/// One of the partitions in a pack. The others belong to the same layout of the table.
#[must_use]
pub fn first_partition(pack: &str) -> Option<PartitionId> {
    let (_, name) = pack.strip_suffix(EXTENSION)?.rsplit_once('/')?;
    name.split_once('_')?.0.parse().ok().map(PartitionId)
}

/// Which files of the manifest with this key and JSON are in packs.
///
/// # Errors
/// `Corrupt` for what is no manifest.
pub fn addresses(key: &str, json: &[u8]) -> Result<Addresses> {
    #[derive(Deserialize)]
    struct Field {
        packed: Addresses,
    }
    if locate(key).is_none() {
        return Ok(Addresses::new());
    }
    let field: Field =
        serde_json::from_slice(json).map_err(|e| Error::corrupt(format!("{key} is no manifest: {e}")))?;
    Ok(field.packed)
}

/// What a purge has to know of a pack that no journal names.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackIndex {
    format: u32,
    /// The write that it was uploaded for.
    pub write: Option<WriteId>,
    /// The offsets and lengths of its checkpoints.
    checkpoints: Vec<(PartitionId, u64, u64)>,
}

impl PackIndex {
    /// How many of the last bytes of a pack [`decode`](Self::decode) needs, given at least its trailer.
    #[must_use]
    pub fn length(end: &[u8]) -> Option<usize> {
        let length = u64::from_be_bytes(*end.strip_suffix(MAGIC)?.last_chunk::<8>()?);
        usize::try_from(length).ok()?.checked_add(TRAILER)
    }

    /// Reads it from the last bytes of the pack with this key.
    ///
    /// # Errors
    /// `Corrupt`; `Unsupported` for the pack of a newer release.
    pub fn decode(key: &str, end: &[u8]) -> Result<Self> {
        #[derive(Deserialize)]
        struct Versioned {
            format: u32,
        }
        let start = Self::length(end).and_then(|length| end.len().checked_sub(length));
        let json = &end[start.ok_or_else(|| Error::corrupt(format!("{key} has no index")))?..end.len() - TRAILER];
        let corrupt = |e: serde_json::Error| Error::corrupt(format!("the index of {key} cannot be read: {e}"));
        let Versioned { format } = serde_json::from_slice(json).map_err(corrupt)?;
        if format > PACK_FORMAT {
            return Err(newer::refusal(&format!(
                "{key} has format {format}, and this release reads format {PACK_FORMAT}"
            )));
        }
        serde_json::from_slice(json).map_err(corrupt)
    }

    /// The keys of the checkpoints in the pack with this key.
    #[must_use]
    pub fn checkpoints(&self, pack: &str) -> Vec<(PartitionId, String)> {
        self.checkpoints.iter().map(|(id, offset, length)| (*id, part_key(pack, *offset, *length))).collect()
    }
}

fn part_key(pack: &str, offset: u64, length: u64) -> String {
    format!("{pack}#{offset}+{length}")
}

/// A pack in memory.
#[derive(Debug)]
pub struct PackWriter {
    key: String,
    body: Vec<u8>,
    index: PackIndex,
}

impl PackWriter {
    /// Begins one in a table's folder.
    #[must_use]
    pub fn new(folder: &str, first: PartitionId, write: Option<WriteId>) -> Self {
        let key = format!("{folder}/{first}_{}{EXTENSION}", Uuid::now_v7().simple());
        Self { key, body: Vec::new(), index: PackIndex { format: PACK_FORMAT, write, checkpoints: Vec::new() } }
    }

    /// The length of its parts.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.body.len() as u64
    }

    /// Adds a data file, and returns its key.
    pub fn add(&mut self, bytes: &[u8]) -> String {
        let key = part_key(&self.key, self.bytes(), bytes.len() as u64);
        self.body.extend_from_slice(bytes);
        key
    }

    /// Adds the manifest of a write.
    ///
    /// # Errors
    /// `Internal` if it is no JSON object.
    pub fn add_manifest<M: Serialize>(&mut self, manifest: &M, packed: &Addresses) -> Result<StoredObject> {
        #[derive(Serialize)]
        struct PackedManifest<'a, M> {
            #[serde(flatten)]
            manifest: &'a M,
            packed: &'a Addresses,
        }
        let json = serde_json::to_vec(&PackedManifest { manifest, packed }).map_err(not_encoded)?;
        Ok(StoredObject::of(self.add(&json), &json))
    }

    /// Adds the manifest of a version.
    ///
    /// # Errors
    /// As [`add_manifest`](Self::add_manifest).
    pub fn add_checkpoint<M: Serialize>(
        &mut self,
        id: PartitionId,
        manifest: &M,
        packed: &Addresses,
    ) -> Result<StoredObject> {
        let offset = self.bytes();
        let object = self.add_manifest(manifest, packed)?;
        self.index.checkpoints.push((id, offset, object.bytes));
        Ok(object)
    }

    /// Its key and bytes.
    ///
    /// # Errors
    /// `Internal`, which does not happen: the index has a form in JSON.
    pub fn finish(mut self) -> Result<(String, Bytes)> {
        let index = serde_json::to_vec(&self.index).map_err(not_encoded)?;
        self.body.extend_from_slice(&index);
        self.body.extend_from_slice(&(index.len() as u64).to_be_bytes());
        self.body.extend_from_slice(MAGIC);
        Ok((self.key, self.body.into()))
    }
}

fn not_encoded(error: serde_json::Error) -> Error {
    Error::internal(format!("encoding a pack: {error}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use object_store::memory::InMemory;
    use serde_json::json;

    use super::{super::SnapshotStore, *};
    use crate::runtime::error::ErrorKind;

    #[tokio::test]
    async fn parts_are_read_like_objects_and_a_truncated_pack_is_corrupt() {
        let dir = tempfile::tempdir().unwrap();
        let bucket = SnapshotStore::bucket(Arc::new(InMemory::new()), "below".into(), "memory".into());
        for store in [bucket, SnapshotStore::folder(dir.path().to_owned(), "folder".into())] {
            let (id, write) = (PartitionId(7), WriteId::new());
            let mut pack = PackWriter::new(&folder("c", TableId(3)), id, Some(write));
            pack.add(b"other");
            let file = StoredObject::of(pack.add(b"some rows"), b"some rows");
            let packed = Addresses::from([(Uuid::nil(), file.key.clone())]);
            // An index that is longer than the first read of one.
            let manifests: Vec<_> =
                (0..600).map(|_| pack.add_checkpoint(id, &json!({ "files": [] }), &packed).unwrap()).collect();
            let (key, bytes) = pack.finish().unwrap();
            store.write(&key, bytes.clone()).await.unwrap();

            assert_eq!(first_partition(&key), Some(id));
            assert_eq!(store.read_range(&file.key, 5..9).await.unwrap(), "rows");
            assert!(store.has(&file).await.unwrap());
            let json = store.read_checked(&manifests[0]).await.unwrap();
            assert_eq!(addresses(&manifests[0].key, &json), Ok(packed));
            let index = store.pack_index(&store.look(&key).await.unwrap().unwrap()).await.unwrap();
            assert_eq!(index.write, Some(write));
            assert_eq!(index.checkpoints(&key), manifests.iter().map(|m| (id, m.key.clone())).collect::<Vec<_>>());

            store.write(&key, bytes.slice(..8)).await.unwrap();
            assert_eq!(store.look(&file.key).await.unwrap().unwrap().bytes, 3);
            for part in [&file, &manifests[0]] {
                assert_eq!(store.read_checked(part).await.unwrap_err().kind, ErrorKind::Corrupt);
            }
            let cut = store.look(&key).await.unwrap().unwrap();
            assert_eq!(store.pack_index(&cut).await.unwrap_err().kind, ErrorKind::Corrupt);
            store.remove(&key).await.unwrap();
            assert_eq!(store.look(&file.key).await, Ok(None));
            assert_eq!(store.read(&file.key).await.unwrap_err().kind, ErrorKind::NotFound);
        }
        let newer = [&br#"{"format":2}"#[..], &12u64.to_be_bytes()[..], &MAGIC[..]].concat();
        assert_eq!(PackIndex::decode("k", &newer).unwrap_err().kind, ErrorKind::Unsupported);
    }
}
