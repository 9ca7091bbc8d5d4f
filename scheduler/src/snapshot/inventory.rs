//! Whether what a snapshot names is in the store: people and expiry rules remove objects, too.
use std::collections::{BTreeMap, HashMap};

use ancho_control::state::PublishedSnapshot;
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::PartitionId,
    snapshot::{SetPartition, SnapshotSet, SnapshotStore, StoredObject, names, newer, pack, store::Listed},
};
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, de::IgnoredAny};
use uuid::Uuid;

/// Documents that are read at a time.
pub(super) const AT_ONCE: usize = 16;

/// The format of Cayenne's manifests that [`files_of`] reads.
const MANIFEST_FORMAT: u32 = 1;
/// The fields of its manifests of versions and of writes that name no object. An unknown one might.
const MANIFEST_FIELDS: [&str; 19] = [
    "format",
    "table",
    "partition",
    "partition_id",
    "version",
    "generation",
    "published_ms",
    "rows",
    "bytes",
    "settings",
    "schema_id",
    "schema_fingerprint",
    "schemas",
    "kind",
    "write",
    "version_write",
    "schema",
    "deleted_keys",
    "deletes",
];

/// The objects below a folder at one moment, by key.
pub(super) struct Inventory(pub(super) BTreeMap<String, Listed>);

/// A data file or the run of an index, as manifests of versions and of writes both name it.
#[derive(Deserialize)]
pub(super) struct File {
    pub(super) id: Uuid,
    bytes: u64,
    sha256: String,
    /// Its key in a pack.
    #[serde(skip)]
    pub(super) packed: Option<String>,
}

impl File {
    /// What it must be in a table's folder.
    pub(super) fn object(&self, folder: &str) -> StoredObject {
        StoredObject { key: names::file(folder, self.id), bytes: self.bytes, sha256: self.sha256.clone() }
    }
}

impl Inventory {
    pub(super) async fn of(store: &SnapshotStore, folder: &str) -> Result<Self> {
        Ok(Self(store.list(folder).await?.into_iter().map(|object| (object.key.clone(), object)).collect()))
    }

    /// The first object of a snapshot that is gone, or its set if that is damaged.
    pub(super) async fn lacks(
        &self,
        store: &SnapshotStore,
        folder: &str,
        set: &StoredObject,
    ) -> Result<Option<String>> {
        Ok(match unless_damaged(named_by(store, folder, set).await)? {
            Some(named) => named.into_iter().find(|key| !self.0.contains_key(key)),
            None => Some(set.key.clone()),
        })
    }
}

/// The keys of a snapshot's objects; of one whose set is gone only that one's is known.
pub(super) async fn named_by(store: &SnapshotStore, folder: &str, set: &StoredObject) -> Result<Vec<String>> {
    let mut named = vec![set.key.clone()];
    let bytes = match store.read_checked(set).await {
        Ok(bytes) => bytes,
        Err(error) => {
            let is_gone = error.kind == ErrorKind::Corrupt && store.look(&set.key).await?.is_none();
            return if is_gone { Ok(named) } else { Err(error) };
        }
    };
    for partition in SnapshotSet::decode_complete(&bytes)?.partitions {
        named.push(partition.manifest.key);
        named.extend(partition.files.into_iter().map(|id| names::file(folder, id)));
    }
    Ok(named)
}

/// The files that a manifest names.
///
/// # Errors
/// `Unsupported` for a manifest of a newer release, whose files are not known.
pub(super) async fn files_of(store: &SnapshotStore, manifest: &StoredObject) -> Result<Vec<File>> {
    files_in(&manifest.key, &store.read_checked(manifest).await?)
}

pub(super) fn files_in(key: &str, json: &[u8]) -> Result<Vec<File>> {
    #[derive(Deserialize)]
    struct Versioned {
        #[serde(default)]
        format: u32,
    }
    #[derive(Deserialize)]
    struct Manifest {
        files: Vec<File>,
        #[serde(default)]
        runs: Vec<File>,
        #[serde(default)]
        packed: pack::Addresses,
        #[serde(flatten)]
        others: BTreeMap<String, IgnoredAny>,
    }
    let corrupt = |e: serde_json::Error| Error::corrupt(format!("{key} is no manifest: {e}"));
    let Versioned { format } = serde_json::from_slice(json).map_err(corrupt)?;
    if format > MANIFEST_FORMAT {
        let found = format!("manifest {key} has format {format}, and this release reads format {MANIFEST_FORMAT}");
        return Err(newer::refusal(&found));
    }
    let Manifest { mut files, runs, mut packed, others } = serde_json::from_slice(json).map_err(corrupt)?;
    if let Some(field) = others.keys().find(|field| !MANIFEST_FIELDS.contains(&field.as_str())) {
        return Err(newer::refusal(&format!("manifest {key} has the unknown field `{field}`")));
    }
    for file in &mut files {
        file.packed = packed.remove(&file.id);
    }
    // Short runs are in the manifest itself.
    Ok(files.into_iter().chain(runs).filter(|file| !file.id.is_nil()).collect())
}

/// The partitions of a snapshot that the next one can build on: their manifests are sound, and their files are there at full length
/// and were not written to since.
pub(super) async fn sound_parts(
    store: &SnapshotStore,
    snapshot: &PublishedSnapshot,
) -> Result<HashMap<PartitionId, SetPartition>> {
    let set = store.read_checked(&snapshot.set).await.and_then(|bytes| SnapshotSet::decode(&bytes));
    let Some(set) = unless_damaged(set)? else { return Ok(HashMap::new()) };
    let there = &Inventory::of(store, &names::files(&snapshot.folder)).await?;
    // From a listing too: stores tell times in other ways less exactly.
    let sets = Inventory::of(store, &names::sets(&snapshot.folder)).await?;
    let published_ms = sets.0.get(&snapshot.set.key).map_or(0, |set| set.modified_ms);
    let checked = |part: SetPartition| async move {
        let files = unless_damaged(files_of(store, &part.manifest).await)?;
        let is_there = |file: &File| {
            there
                .0
                .get(&names::file(&snapshot.folder, file.id))
                .is_some_and(|found| found.bytes == file.bytes && found.modified_ms <= published_ms)
        };
        let sound =
            snapshot.partitions.contains_key(&part.partition) && files.is_some_and(|files| files.iter().all(is_there));
        if !sound {
            tracing::warn!(snapshot = %snapshot.id, manifest = part.manifest.key, "the next snapshot takes nothing over from a damaged partition");
        }
        Ok::<_, Error>(sound.then_some((part.partition, part)))
    };
    let parts: Vec<_> = stream::iter(set.partitions).map(checked).buffer_unordered(AT_ONCE).try_collect().await?;
    Ok(parts.into_iter().flatten().collect())
}

pub(super) fn unless_damaged<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error) if error.kind == ErrorKind::Corrupt => Ok(None),
        read => read.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::snapshot::{Head, change::change_head, head::GRACE};
    use serde_json::json;

    use super::{super::cleanup::clean, *};
    use crate::collector::Offline;

    #[test]
    fn a_manifest_of_a_newer_release_is_not_taken_for_corrupt() {
        let read = |json: &str| unless_damaged(files_in("m", json.as_bytes())).map(|files| files.map(|f| f.len()));
        assert_eq!(read(r#"{"format": 1, "rows": 0, "files": []}"#), Ok(Some(0)));
        assert_eq!(read(r#"{"format": 1}"#), Ok(None));
        for (json, named) in
            [(r#"{"format": 2}"#, "format 2"), (r#"{"format": 1, "files": [], "blobs": [1]}"#, "`blobs`")]
        {
            let error = read(json).unwrap_err();
            assert!(error.kind == ErrorKind::Unsupported && error.message.contains(named), "{error}");
        }
    }

    #[tokio::test]
    async fn a_head_of_a_newer_release_is_neither_rewritten_nor_cleaned_up_after() {
        let memory = std::sync::Arc::new(object_store::memory::InMemory::new());
        let store = SnapshotStore::bucket(memory, "below".into(), "memory".into());
        let (folder, head) = ("v1/dataset=t", Head::new("t", "c"));
        let file = names::file(folder, Uuid::from_u128(1));
        store.write(&file, "rows".into()).await.unwrap();
        for (field, value) in [("format", json!(2)), ("held_files", json!([file]))] {
            let mut newer = serde_json::to_value(&head).unwrap();
            newer[field] = value;
            store.write(&names::head(folder), newer.to_string().into()).await.unwrap();
            let changed = change_head(&store, folder, 1, &head, |_| Ok(true.into())).await;
            assert_eq!(changed.unwrap_err().kind, ErrorKind::Unsupported);
            let cleaned = clean(&Offline(Default::default()), &store, folder, u64::MAX, GRACE).await;
            assert_eq!(cleaned.unwrap_err().kind, ErrorKind::Unsupported);
            assert_eq!(store.read(&names::head(folder)).await.unwrap(), newer.to_string());
            assert!(store.look(&file).await.unwrap().is_some());
        }
    }
}
